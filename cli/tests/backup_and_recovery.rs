//! Runs each recovery procedure of docs/guide/ca.md, as written there. Some wait for
//! half a minute, so this module's name sorts early: tests start in alphabetical order.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, Process, World, free_port, json_lines, wait_for};
use serde_json::json;
use std::{fs, path::Path, process::Command, sync::LazyLock};

static GUIDE: LazyLock<String> = LazyLock::new(|| crate::common::document("guide/ca.md"));

/// The name and roles of the member to which the procedures apply.
const GRANT: &[&str] = &["--name", "web-1", "--role", "web,db"];

/// Returns the title and the shell script of each procedure.
fn procedures() -> impl Iterator<Item = (&'static str, &'static str)> {
    let (_, section) = GUIDE.split_once("\n## Recovery\n").unwrap();
    section.split("\n### ").skip(1).map(|text| {
        let blocks: Vec<_> = text.split("```").collect();
        assert_eq!(blocks.len(), 3, "a procedure has exactly one script: {text}");
        (text.lines().next().unwrap(), blocks[1].strip_prefix("sh\n").unwrap().trim_end())
    })
}

#[test]
fn every_procedure_is_tested() {
    for (title, _) in procedures() {
        assert!(include_str!("backup_and_recovery.rs").contains(&format!("{title:?}")), "{title}");
    }
}

/// A CA and a bystander. The procedures apply to a second member, in the directory `member`.
struct Site {
    peer: Agent,
    ca: Ca,
    world: World,
}

impl Site {
    fn new(init: fn(&World, &str) -> Ca) -> (Self, Agent) {
        let world = World::new();
        let ca = init(&world, "ca").serve(&world);
        let (peer, member) = (ca.admit(&world, "peer", &[]), ca.admit(&world, "member", GRANT));
        peer.wait_for_live(&world, 2);
        (Self { peer, ca, world }, member)
    }

    fn spawn(&self, title: &str, vars: &[(&str, &str)]) -> Process {
        let (_, script) = procedures().find(|(found, _)| *found == title).unwrap();
        // Let a service replace the shell, so that it is killed when the test ends.
        let script =
            ["ifrit agent", "ifrit ca serve"].iter().fold(script.to_owned(), |script, service| {
                script.replace(service, &format!("exec {service}"))
            });
        let bin = Path::new(env!("CARGO_BIN_EXE_ifrit")).parent().unwrap();
        let settings = self.world.path("settings.toml");
        fs::write(&settings, format!("listen = '127.0.0.1:{}'", self.ca.port)).unwrap();

        let mut shell = Command::new("sh");
        shell
            .args(["-euc", &script])
            .current_dir(self.world.path(""))
            .env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()))
            .env("CA", &self.ca.dir)
            .env("DIR", self.world.path("member"))
            .env("IFRIT_LISTEN", format!("127.0.0.1:{}", free_port()))
            .env("NAME", GRANT[1])
            .env("ROLES", GRANT[3])
            .env("SETTINGS", settings)
            .envs(vars.iter().copied());
        Process::spawn(&self.world, "procedure", shell)
    }

    /// Runs a procedure to completion, and returns its output.
    fn run(&self, title: &str, vars: &[(&str, &str)]) -> String {
        let mut process = self.spawn(title, vars);
        assert_eq!(process.wait(), Some(0));
        process.output().concat()
    }

    /// Runs a procedure that ends by starting the agent.
    fn start_agent(&self, title: &str, vars: &[(&str, &str)]) -> Agent {
        let process = self.spawn(title, vars);
        let dir = self.world.path("member");
        let mut agent = Agent { dir, process, id: String::new(), addr: String::new() };
        agent.wait_for_log("started");
        let members = agent.query(&self.world, "members", &[]);
        let me = members.iter().find(|member| member["me"] == true).unwrap();
        agent.id = me["id"].as_str().unwrap().to_owned();
        agent
    }

    fn expect_live(&self, member: &Agent) {
        member.wait_for_state(&self.world, &self.peer.id, "live");
        self.peer.wait_for_state(&self.world, &member.id, "live");
    }

    fn expect_name_and_roles(&self, member: &Agent) {
        let rows = member.query(&self.world, "members", &[]);
        let me = rows.iter().find(|row| row["me"] == true).unwrap();
        assert_eq!((&me["name"], &me["roles"]), (&json!("web-1"), &json!(["db", "web"])));
    }

    fn state_at_ca(&self, id: &str) -> Option<String> {
        let row = self.ca.list(&self.world).into_iter().find(|row| row["id"] == id)?;
        Some(row["state"].as_str().unwrap().to_owned())
    }

    fn lose_ca(&mut self) {
        self.ca.stop();
        fs::remove_dir_all(&self.ca.dir).unwrap();
    }
}

fn stop(agent: Agent) -> String {
    agent.id
}

#[test]
fn member_is_restored_from_backup() {
    let (site, member) = Site::new(Ca::init);
    site.run("Back up a member", &[]);
    let id = stop(member);
    fs::remove_dir_all(site.world.path("member")).unwrap();
    let member = site.start_agent("Restore a member", &[]);
    assert_eq!(member.id, id);
    site.expect_live(&member);
}

#[test]
fn r18_expired_member_enrols_again() {
    let title = "Enrol an expired or damaged member again";
    let (mut site, member) = Site::new(Ca::with_short_certificates);
    site.ca.stop();
    site.ca.start(&site.world, &["--grace", "0s"]);
    let id = stop(member);
    site.peer.wait_for_log("event=expired");
    site.world.agent("member", &[]).expect_retries("new invite");
    let member = site.start_agent(title, &[]);
    site.expect_live(&member);
    site.expect_name_and_roles(&member);
    assert_eq!(member.id, id);
}

#[test]
fn r18_damaged_member_enrols_again_within_the_grace_period() {
    let (site, member) = Site::new(Ca::init);
    let id = stop(member);
    let title = "Enrol an expired or damaged member again";
    site.spawn(title, &[]).expect_failure(2, &["already has the name", "revoke it first"]);

    fs::write(site.world.path("member/cert.pem"), "damaged").unwrap();
    let member = site.ca.admit(&site.world, "member", &[]);
    site.expect_name_and_roles(&member);
    assert_eq!(stop(member), id);

    // An invite without the name replaces a damaged key, which is kept as evidence.
    fs::write(site.world.path("member/key.pem"), "damaged key").unwrap();
    let member = site.ca.admit(&site.world, "member", &[]);
    assert_ne!(member.id, id);
    site.expect_live(&member);
    let mut files = fs::read_dir(&member.dir).unwrap().map(|entry| fs::read(entry.unwrap().path()));
    assert!(files.any(|bytes| bytes.is_ok_and(|bytes| bytes == b"damaged key")));
}

#[test]
fn r18_revoked_member_stops_and_returns_only_as_a_new_member() {
    let (site, mut member) = Site::new(Ca::init);
    site.run("Revoke a member", &[("ID", &member.id)]);
    member.process.expect_failure(2, &["revoked"]);
    let invite = site.ca.invite(&site.world, &[]);
    site.world.agent("member", &["--join", &invite]).process.expect_failure(2, &["revoked"]);
    let readmitted = site.start_agent("Readmit a revoked host", &[]);
    assert_ne!(readmitted.id, member.id);
    site.expect_live(&readmitted);
    site.expect_name_and_roles(&readmitted);
    site.peer.wait_for_state(&site.world, &member.id, "revoked");
}

#[test]
fn r18_offline_member_learns_of_its_revocation_without_the_ca() {
    let (mut site, member) = Site::new(Ca::init);
    site.ca.stop();
    let id = stop(member);
    site.run("Revoke a member without the CA service", &[("ID", &id), ("DIR", site.peer.dir())]);
    site.peer.wait_for_state(&site.world, &id, "revoked");
    let mut member = site.world.agent("member", &["--seed-addr", &site.peer.addr]);
    member.process.expect_failure(2, &["revoked"]);
}

#[test]
fn stolen_invite_is_withdrawn() {
    let (site, _member) = Site::new(Ca::init);
    let created = site.world.ok(&["ca", "invite", "--json", "--uses", "9", "--dir", &site.ca.dir]);
    let created = &json_lines(&created)[0];
    let join = ["--join", created["invite"].as_str().unwrap()];
    let thief = site.world.agent("thief", &join).started();
    let listed =
        site.run("Withdraw a stolen invite", &[("INVITE_ID", created["id"].as_str().unwrap())]);
    assert!(listed.contains(&thief.id[..10]) && !listed.contains(&site.peer.id[..10]), "{listed}");
    site.world.agent("second", &join).process.expect_failure(2, &["withdrawn"]);
}

#[test]
fn r18_agent_renews_at_a_ca_that_has_moved() {
    let (mut site, member) = Site::new(Ca::with_short_certificates);
    site.ca.stop();
    site.ca.port = free_port();
    site.ca.start(&site.world, &[]);
    stop(member);
    let certificate = || fs::read(site.world.path("member/cert.pem")).unwrap();
    let (before, address) = (certificate(), format!("127.0.0.1:{}", site.ca.port));
    let _member =
        site.start_agent("Point an agent to a CA that has moved", &[("CA_ADDRESS", &address)]);
    wait_for("the certificate is renewed", || (certificate() != before).then_some(()));
}

#[test]
fn r18_restored_ca_renews_later_members_and_readmits_nobody() {
    let (mut site, member) = Site::new(Ca::init);
    site.ca.stop();
    site.run("Back up the CA", &[]);
    site.ca.start(&site.world, &[]);
    let later = site.ca.admit(&site.world, "later", &[]);
    let revoked = stop(member);
    site.world.ok(&["ca", "revoke", "--dir", &site.ca.dir, &revoked, "--notify", site.peer.dir()]);
    site.lose_ca();
    site.ca.process = Some(site.spawn("Restore the CA", &[]).serving());

    let newcomer = site.ca.admit(&site.world, "newcomer", &[]);
    site.expect_live(&newcomer);
    for (id, state) in [(&revoked, "revoked"), (&later.id, "current")] {
        wait_for("the CA has recovered the member", || {
            site.state_at_ca(id).filter(|found| found == state)
        });
    }
    site.world.agent("member", &[]).process.expect_failure(2, &["revoked"]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r18_lost_revocation_is_repeated() {
    let (mut site, _member) = Site::new(Ca::init);
    site.ca.stop();
    site.run("Back up the CA", &[]);
    site.ca.start(&site.world, &[]);
    let mut stolen = site.ca.admit(&site.world, "stolen", &[]);
    site.lose_ca();
    drop(site.spawn("Restore the CA", &[]).serving());
    site.run("Repeat a lost revocation", &[("ID", &stolen.id)]);
    site.ca.start(&site.world, &[]);
    stolen.process.expect_failure(2, &["revoked"]);
}

#[test]
fn r18_timing_changes_and_key_is_replaced_while_a_member_is_offline() {
    let (site, member) = Site::new(Ca::init);
    let id = stop(member);
    site.run("Change the cluster's parameters", &[]);
    site.peer.wait_for_log("timing-changed");
    assert!(site.run("Replace the CA's key", &[]).contains(&id[..10]));
    site.peer.wait_for_log("root-rotated");
    let member = site.world.agent("member", &["--seed-addr", &site.peer.addr]).started();
    site.expect_live(&member);
    member.wait_for_log("root-rotated");
    let config = site.world.ok(&["config", "show", "--effective", "--dir", member.dir()]);
    assert!(config.contains("wan") && config.contains("10.0 s"), "{config}");
    assert!(config.contains("4000 B/s"), "{config}");
}

#[test]
fn hosts_move_to_a_new_cluster() {
    let (mut site, member) = Site::new(Ca::init);
    site.lose_ca();
    site.ca.process = Some(site.spawn("Replace a lost or abused CA", &[]).serving());
    stop(member);
    let invite = site.ca.invite(&site.world, &[]);
    let mut unmoved = site.world.agent("member", &["--join", &invite]);
    unmoved.process.expect_failure(2, &["holds a member of cluster", "use a new directory"]);
    let member = site.start_agent("Readmit a revoked host", &[]);
    member.wait_for_log("joined");
    assert_eq!(site.state_at_ca(&member.id).as_deref(), Some("current"));
}
