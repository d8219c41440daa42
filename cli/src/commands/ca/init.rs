//! `ifrit ca init`: creates a cluster.

use super::admin::to_cli_error;
use crate::{
    commands::args::{Ppm, Preset, parse_fraction},
    output::{BOLD, DIM, Out, error::bad_input, format_duration, hex, paint, parameters},
    settings::{directory::check_root_version, values::parse_duration},
};
use anyhow::Context;
use clap::Args;
use ifrit_ca::{Ca, CaError, CaErrorKind, DATABASE_FILE, wall};
use ifrit_core::{
    certificate::Root,
    params::{ClusterParams, ClusterSpec, Params},
};
use ifrit_driver::{
    enrol,
    store::{ROOT_FILE, load_root},
};
use serde_json::json;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca init --dir ca
  ifrit ca init --dir ca --members 100 --byzantine 0.2 --preset wan
  ifrit ca init --dir net --open           without a CA: see `ifrit agent --open`

These parameters apply to all members. The defaults are a good starting point. Only five parameters can change \
later: `ifrit ca serve` changes --cert-lifetime and --grace, and `ifrit ca rotate` changes --patience, --preset \
and --values-rate.

Members are arranged on several rings, in a different order on each. A member's predecessor on a ring is its \
monitor, which pings it. A crash is detected within seconds as long as fewer than half of the member's monitors are \
Byzantine. Otherwise the crash is found more slowly, by the audits in which each member probes all others in turn.

`ca init` picks the smallest number of rings for which the risk of such a slow detection, at any given time, is at \
most --epsilon. The risk accumulates as members are replaced. With the defaults, it is 1 in 1300000 at any given \
time, and 1 in 16000 while all 1000 members are replaced once. `ifrit plan` prints both values for any cluster.")]
pub(crate) struct InitArgs {
    /// Directory for the CA's key, invites and certificates. Created if missing.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// Succeed without a change if the directory already has a CA with the same size, rings and
    /// lease.
    #[arg(long, conflicts_with = "open")]
    pub(crate) if_missing: bool,
    /// Expected number of members. The actual number may be lower or higher.
    #[arg(long, value_name = "COUNT", default_value_t = 1000, conflicts_with = "rings",
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) members: u32,
    /// Fraction of members that may be Byzantine, below 0.5.
    #[arg(long, value_name = "SHARE", default_value = "0.10", conflicts_with = "rings", value_parser = parse_fraction)]
    pub(crate) byzantine: Ppm,
    /// Accepted risk: the probability that some member has so many Byzantine monitors that they can
    /// delay the detection of its crash.
    #[arg(long, value_name = "SHARE", default_value = "1e-6", conflicts_with = "rings", value_parser = parse_fraction)]
    pub(crate) epsilon: Ppm,
    /// Number of rings, and thus of monitors per member. Must be odd. Replaces --members,
    /// --byzantine and --epsilon.
    #[arg(long, value_name = "COUNT")]
    pub(crate) rings: Option<u8>,
    /// Create a cluster without a CA, whose root file is a shared secret. Anyone with that file can
    /// add members, so the cluster has no Byzantine fault tolerance.
    #[arg(long, conflicts_with = "cert_lifetime")]
    pub(crate) open: bool,
    /// Kind of network. Together with the patience, it determines all timeouts.
    #[arg(long, value_enum, default_value_t = Preset::Lan)]
    pub(crate) preset: Preset,
    /// Maximum time a healthy member can pause without being reported down. On a LAN, crash
    /// detection takes less than a second longer. [default: depends on the preset, 2s for lan]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) patience: Option<Duration>,
    /// Time within which a member that does not return is removed from all views. Clocks may differ
    /// by a sixteenth of it, and by at most 10 minutes [default: 24h, longer above 10,000 members]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) lease: Option<Duration>,
    /// Value rate, which limits how often members can change the key-value pairs that they publish.
    /// It is the most traffic, in bytes per second, that all tolerated attackers together can cause
    /// at each member with such changes. From 2000 to 1000000. [default: 20000, or 5000 for wan]
    #[arg(long, value_name = "BYTES")]
    pub(crate) values_rate: Option<u32>,
    /// Lifetime of member certificates. Agents renew them automatically. [default: 365d]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) cert_lifetime: Option<Duration>,
    /// Time after its expiry during which a certificate can still be renewed [default: 30d]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "open")]
    pub(crate) grace: Option<Duration>,
}

pub(super) fn run(args: &InitArgs, out: Out) -> anyhow::Result<()> {
    let mut spec = ClusterSpec::default();
    spec.members = args.members;
    spec.byzantine_ppm = args.byzantine.0;
    spec.epsilon_ppm = args.epsilon.0;
    spec.rings = args.rings;
    spec.preset = args.preset.into();
    spec.patience = args.patience;
    spec.lease = args.lease;
    spec.values_rate = args.values_rate;

    check_root_version(&args.dir)?;
    if args.if_missing {
        match Ca::open(&args.dir) {
            Ok(ca) => return keep(&ca.root(), &spec, out),
            Err(error) if error.kind() == CaErrorKind::Busy => {
                return keep(&load_root(&args.dir.join(ROOT_FILE))?, &spec, out);
            }
            Err(error) if error.kind() == CaErrorKind::Missing => {}
            Err(error) => return Err(to_cli_error(error)),
        }
    }

    let root =
        if args.open { create_open_cluster(&args.dir, &spec)? } else { create_ca(args, &spec)? };
    print_created(&root, args, out)
}

fn print_created(root: &Root, args: &InitArgs, out: Out) -> anyhow::Result<()> {
    let NextSteps { commands, warning } =
        if args.open { open_next_steps(&args.dir) } else { ca_next_steps(&args.dir) };
    let params = Params::derive(&root.params);

    out.print(
        &json!({
            "cluster": root.params.id.to_string(),
            "fingerprint": hex(&root.fingerprint),
            "dir": args.dir,
            "open": args.open,
            "rings": root.params.rings,
            "tolerance": root.params.tolerance(),
            "members": root.params.members,
            "attackers": root.params.byzantine_max(),
            "byzantine": f64::from(root.params.byzantine_ppm) / 1e6,
            "epsilon": f64::from(root.params.epsilon_ppm) / 1e6,
            "preset": format!("{:?}", root.params.preset).to_lowercase(),
            "patience_ms": root.params.patience_ms,
            "gossip_time_ms": params.gossip_time.as_millis() as u64,
            "lease_ms": params.lease.as_millis() as u64,
            "detection_bound_ms": params.detection.as_millis() as u64,
        }),
        format!(
            "{}\n\n{}\n\n{}\n{commands}\n\n{}",
            paint(BOLD, format!("Created cluster {}.", root.params.id)),
            describe(root, &params, args.open),
            paint(BOLD, "Next steps"),
            paint(DIM, warning)
        ),
    )
}

/// Checks the parameters of an existing cluster, except those that `ifrit ca rotate` changes.
fn keep(root: &Root, spec: &ClusterSpec, out: Out) -> anyhow::Result<()> {
    let id = root.params.id;
    let wanted = ClusterParams::new(id, spec).map_err(|error| bad_input(error.to_string()))?;
    if !wanted.can_replace(&root.params) {
        return Err(bad_input(format!(
            "the CA exists, but has other parameters for its size, rings or lease: {:?}",
            root.params
        )));
    }

    out.print(
        &json!({ "cluster": id.to_string(), "fingerprint": hex(&root.fingerprint) }),
        format!("Cluster {id} already exists."),
    )
}

fn create_ca(args: &InitArgs, spec: &ClusterSpec) -> anyhow::Result<Root> {
    let configure = |ca: &Ca| {
        if let Some(lifetime) = args.cert_lifetime {
            ca.set_lifetime(lifetime)?;
        }
        if let Some(grace) = args.grace {
            ca.set_grace(grace)?;
        }
        Ok::<_, CaError>(())
    };

    let ca = Ca::init_on(ifrit_driver::host::system(), &args.dir, spec, wall(), configure)
        .map_err(to_cli_error)?;
    Ok(ca.root())
}

/// Creates an open cluster, which has a root certificate but no CA.
fn create_open_cluster(dir: &Path, spec: &ClusterSpec) -> anyhow::Result<Root> {
    let file = dir.join(ROOT_FILE);
    if let Some(taken) = [&file, &dir.join(DATABASE_FILE)].into_iter().find(|path| path.exists()) {
        return Err(bad_input(format!(
            "{} already exists: choose a different directory",
            taken.display()
        )));
    }

    let (root, pem) =
        enrol::create_open_cluster(spec, wall()).map_err(|error| bad_input(error.to_string()))?;

    std::fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    ifrit_driver::host::system()
        .write_atomic(&file, pem.as_bytes())
        .with_context(|| format!("failed to write {}", file.display()))?;
    Ok(root)
}

/// The advice that is printed after creating a cluster.
struct NextSteps {
    commands: String,
    warning: String,
}

fn ca_next_steps(dir: &Path) -> NextSteps {
    let dir = dir.display();
    let commands = format!(
        "  ifrit ca serve --dir {dir}      admit new members\n  ifrit ca invite --dir {dir}     create an invite for one member"
    );
    let warning = format!("{dir} contains the CA's key: keep it private, and back it up.");
    NextSteps { commands, warning }
}

fn open_next_steps(dir: &Path) -> NextSteps {
    let file = dir.join(ROOT_FILE);
    let path = file.display();
    let commands = format!(
        "  ifrit agent --dir node1 --open {path}                           run the first member\n  \
           ifrit agent --dir node2 --open {path} --seed-addr HOST:8301     run a second member on another host"
    );
    let warning = "Keep this file secret: anyone who has it can add any number of members, so there is no Byzantine fault tolerance.";
    NextSteps { commands, warning: warning.to_owned() }
}

fn describe(root: &Root, params: &Params, open: bool) -> String {
    let cluster = &root.params;
    let guarantees = format!(
        "  members      {} expected; more than {} Byzantine members can delay the detection of a crash\n  \
           rings        {}; {}\n  \
           risk         {} at any given time that some member has too many Byzantine monitors;\n               \
                        {} while every member is replaced once\n",
        cluster.members,
        cluster.byzantine_max(),
        cluster.rings,
        parameters::describe_tolerance(cluster),
        parameters::odds(cluster.risk(0)),
        parameters::odds(cluster.risk(cluster.members)),
    );

    format!(
        "{}  timing       a member may pause for {}; a crash is typically detected after {}\n  \
           lease        a member that does not return is removed from all views within {}",
        if open { "" } else { &guarantees },
        format_duration(params.patience),
        format_duration(params.expected_detection()),
        format_duration(params.lease),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::{ClusterId, params::ClusterParams};

    #[test]
    fn help_states_risk_of_default_parameters() {
        let cluster = ClusterParams::new(ClusterId([0; 32]), &ClusterSpec::default())
            .expect("defaults are valid");
        let command = InitArgs::augment_args(clap::Command::new("init"));
        let help = command.get_after_help().expect("command has examples").to_string();
        for risk in [cluster.risk(0), cluster.risk(1000)] {
            let risk = parameters::odds(risk);
            assert!(help.contains(&risk), "{risk} not found in {help}");
        }
    }
}
