//! `ifrit ca init`: a new network.

use super::admin::explain;
use crate::{
    commands::args::{Ppm, Preset, share},
    output::{BOLD, DIM, Out, error::bad_input, hex, paint, parameters, span},
};
use anyhow::Context;
use clap::Args;
use ifrit_core::{
    certificate::Root,
    params::{Params, Wish},
};
use ifrit_node::{
    ca::{Ca, wall},
    enrol,
    store::ROOT_FILE,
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

All members share these parameters. Later, you can change only --cert-lifetime, and --patience with `ifrit ca \
rotate`. The defaults are \
fine for a first try. They tolerate one Byzantine member of 3, and two of 5.

On every ring, one other member watches a member. A member is safe while fewer than half of these are \
liars. `ca init` takes the smallest number of rings for which this fails with a probability of at most \
--epsilon at any one time. The risk grows as members are replaced: with the defaults it is 1 in 2400 at \
any one time, and 1 in 44 until all 1000 members have been replaced once. `ifrit plan` prints both for any \
network.")]
pub(crate) struct InitArgs {
    /// The CA's directory, for its key, invites and certificates. Created if missing.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// How many members you expect. Fewer or more may run.
    #[arg(long, value_name = "COUNT", default_value_t = 1000, conflicts_with = "rings",
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) members: u32,
    /// Share of members that may lie, below 0.5.
    #[arg(long, value_name = "SHARE", default_value = "0.10", conflicts_with = "rings", value_parser = share)]
    pub(crate) byzantine: Ppm,
    /// Accepted probability that too many liars watch one member.
    #[arg(long, value_name = "SHARE", default_value = "1e-3", conflicts_with = "rings", value_parser = share)]
    pub(crate) epsilon: Ppm,
    /// The number of rings, instead of --members, --byzantine and --epsilon. An odd number.
    #[arg(long, value_name = "COUNT")]
    pub(crate) rings: Option<u8>,
    /// Create a network without a CA. Anybody who has its root file can add members, so it tolerates no
    /// liars.
    #[arg(long, conflicts_with = "cert_lifetime")]
    pub(crate) open: bool,
    /// Where the network runs. It determines all timeouts.
    #[arg(long, value_enum, default_value_t = Preset::Lan)]
    pub(crate) preset: Preset,
    /// How long a healthy member may pause without being reported down. On a LAN, a crash is known less than a
    /// second later.
    /// [default: by preset, 2s for lan]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) patience: Option<Duration>,
    /// Time after which a silent member is forgotten [default: 24h, or more beyond 10,000 members]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) lease: Option<Duration>,
    /// How long members' certificates are valid. Agents renew them in time. [default: 365d]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) cert_lifetime: Option<Duration>,
}

pub(super) fn run(args: &InitArgs, out: Out) -> anyhow::Result<()> {
    let wish = Wish {
        members: args.members,
        byzantine_ppm: args.byzantine.0,
        epsilon_ppm: args.epsilon.0,
        rings: args.rings,
        preset: args.preset.into(),
        patience: args.patience,
        lease: args.lease,
    };
    let root = if args.open { make_open(&args.dir, &wish)? } else { make_ca(args, &wish)? };
    let (next, warning) = if args.open { after_open(&args.dir) } else { after_ca(&args.dir) };
    let params = Params::derive(&root.params);
    out.print(
        &json!({
            "network": root.params.id.to_string(),
            "fingerprint": hex(&root.fingerprint),
            "dir": args.dir,
            "open": args.open,
            "rings": root.params.rings,
            "tolerance": root.params.tolerance(),
            "members": root.params.members,
            "liars": root.params.liars(),
            "byzantine": f64::from(root.params.byzantine_ppm) / 1e6,
            "epsilon": f64::from(root.params.epsilon_ppm) / 1e6,
            "preset": format!("{:?}", root.params.preset).to_lowercase(),
            "patience_ms": root.params.patience_ms,
            "delta_ms": params.delta.as_millis() as u64,
            "lease_ms": params.lease.as_millis() as u64,
            "detection_bound_ms": params.detection.as_millis() as u64,
        }),
        format!(
            "{}\n\n{}\n\n{}\n{next}\n\n{}",
            paint(BOLD, format!("Network {} is created.", root.params.id)),
            describe(&root, &params, args.open),
            paint(BOLD, "Next"),
            paint(DIM, warning)
        ),
    )
}

fn make_ca(args: &InitArgs, wish: &Wish) -> anyhow::Result<Root> {
    check_lifetime(args.cert_lifetime)?;
    let ca = Ca::init(&args.dir, wish, wall()).map_err(explain)?;
    args.cert_lifetime.map_or(Ok(()), |lifetime| ca.set_lifetime(lifetime))?;
    Ok(ca.root())
}

/// An open network has a root, but no CA.
fn make_open(dir: &Path, wish: &Wish) -> anyhow::Result<Root> {
    let file = dir.join(ROOT_FILE);
    if file.exists() {
        return Err(bad_input(format!("{} exists already: choose another directory", file.display())));
    }
    let (root, pem) =
        enrol::create_open_network(wish, wall()).map_err(|error| bad_input(error.to_string()))?;
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    std::fs::write(&file, pem).with_context(|| format!("cannot write {}", file.display()))?;
    Ok(root)
}

fn after_ca(dir: &Path) -> (String, String) {
    let dir = dir.display();
    let next = format!(
        "  ifrit ca serve --dir {dir}      admit newcomers\n  ifrit ca invite --dir {dir}     create an invite for one member"
    );
    (next, format!("{dir} contains the CA's key: keep it private, and back it up."))
}

fn after_open(dir: &Path) -> (String, String) {
    let file = dir.join(ROOT_FILE);
    let at = file.display();
    let next = format!(
        "  ifrit agent --dir node1 --open {at}                           run the first member\n  \
           ifrit agent --dir node2 --open {at} --seed-addr HOST:8301     run another one, on another host"
    );
    let warning =
        "Anybody who has this file can add any number of members, so an open network tolerates no liars.";
    (next, warning.to_owned())
}

fn describe(root: &Root, params: &Params, open: bool) -> String {
    let network = &root.params;
    let promise = format!(
        "  members      {} expected, at most {} of them liars\n  \
           rings        {}; {}\n  \
           risk         {} that too many liars watch one member, at any one time;\n               \
                        {} until every member has been replaced once\n",
        network.members,
        network.liars(),
        network.rings,
        parameters::tolerates(network),
        parameters::chance(network.risk(0)),
        parameters::chance(network.risk(network.members)),
    );
    format!(
        "{}  timing       a member may pause for {}; a crash is usually known after {}\n  \
           lease        a silent member is forgotten after {}",
        if open { "" } else { &promise },
        span(params.patience),
        span(params.expected_detection(params.loss_ppm)),
        span(params.lease),
    )
}

/// A shorter one expires before it can be renewed.
const LIFETIME_MIN: Duration = Duration::from_secs(2);

pub(super) fn check_lifetime(lifetime: Option<Duration>) -> anyhow::Result<()> {
    match lifetime {
        Some(lifetime) if lifetime < LIFETIME_MIN => {
            Err(bad_input(format!("--cert-lifetime must be at least {}", span(LIFETIME_MIN))))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::{id::NetworkId, params::NetworkParams};

    #[test]
    fn the_help_says_the_risk_of_the_defaults() {
        let network = NetworkParams::new(NetworkId([0; 32]), &Wish::default()).expect("defaults");
        let command = InitArgs::augment_args(clap::Command::new("init"));
        let help = command.get_after_help().expect("it has examples").to_string();
        for risk in [network.risk(0), network.risk(1000)] {
            let risk = parameters::chance(risk);
            assert!(help.contains(&risk), "{risk} is not in {help}");
        }
    }
}
