//! Failed requests behind Traefik and HAProxy during routine operations, beside Consul:
//! `bash .ci/run proxies`. Fails if Ifrit loses a request.
//!
//! The proxies run the shipped files. Upgrades, reloads and the deploy affect the service's only
//! instance. Consul restarts without leaving, and has a separate server.
#![expect(clippy::unwrap_used, reason = "a benchmark should panic on failure")]

#[path = "../tests/common/mod.rs"]
mod common;
mod proxy;

use common::{
    Ca, Process, World, consul, free_port,
    http::{self, App},
    pause,
};
use proxy::{Count, Meter, Proxy};
use serde_json::{Value, json};
use std::{collections::BTreeMap, fs, time::Duration};

/// Time for which an old process keeps serving, and for which requests are counted after an
/// operation.
const SETTLE: Duration = Duration::from_secs(3);
const TOKEN: &str = "0123456789abcdef";

/// A cluster of either system. Both take their ports from Consul's settings.
struct ProxiedCluster {
    hosts: BTreeMap<&'static str, (Value, Option<Process>)>,
    /// `None` for Consul.
    ca: Option<Ca>,
    seed: u16,
    world: World,
}

impl ProxiedCluster {
    /// Writes a host's settings, which may define an instance with a check of the given path.
    fn configure(&mut self, name: &'static str, instance: Option<(&App, &str)>) {
        let new = || (consul::config(&self.world, name, self.seed, name == "server"), None);
        let (config, _) = self.hosts.entry(name).or_insert_with(new);
        let services = Vec::from_iter(instance.map(|(app, path)| {
            let mut service = definition(app, path);
            service["name"] = "web".into();
            service
        }));
        (config["domain"], config["skip_leave_on_interrupt"]) = ("ifrit".into(), true.into());
        config["services"] = json!(services);
        consul::write(config);
        let (Some(ca), ports) = (&self.ca, &config["ports"]) else { return };
        let settings = json!({
            "join": ca.invite(&self.world, &["--role", "web"]), "service": services,
            "consul_api": ports["http"], "dns": ports["dns"], "api": ports["server"],
            "write_token_file": self.world.path("token"),
        });
        fs::write(self.world.path("token"), TOKEN).unwrap();
        fs::write(self.world.path(&format!("{name}.toml")), toml::to_string(&settings).unwrap())
            .unwrap();
    }

    fn port(&self, name: &str, kind: &str) -> u16 {
        consul::port(&self.hosts[name].0, kind)
    }

    fn start(&mut self, name: &str) {
        let process = if self.ca.is_some() {
            let (file, listen) = (
                self.world.path(&format!("{name}.toml")),
                format!("127.0.0.1:{}", self.port(name, "serf_lan")),
            );
            self.world
                .agent(
                    name,
                    &["--supervisor", "--listen", &listen, "--config", file.to_str().unwrap()],
                )
                .started()
                .process
        } else {
            consul::start(&self.world, &self.hosts[name].0)
        };
        self.hosts.get_mut(name).unwrap().1 = Some(process);
    }

    fn process(&mut self, name: &str) -> &mut Process {
        self.hosts.get_mut(name).unwrap().1.as_mut().unwrap()
    }

    fn stop(&mut self, names: &[&str], signal: &str) {
        names.iter().for_each(|name| self.process(name).signal(signal));
        names.iter().for_each(|name| _ = self.process(name).wait());
    }

    fn restart(&mut self, names: &[&str]) {
        self.stop(names, if self.ca.is_some() { "-USR2" } else { "-INT" });
        names.iter().for_each(|name| self.start(name));
    }

    /// Registers or deregisters an instance through the API.
    fn set_registered(&self, name: &str, app: &App, is_registered: bool) {
        let (mut body, id) = (definition(app, "health"), format!("web:{}", app.port));
        let (kind, method, path) = match (&self.ca, is_registered) {
            (Some(_), true) => ("server", "PUT", "services/web".into()),
            (Some(_), false) => ("server", "DELETE", format!("services/{id}")),
            (None, true) => {
                (body["name"], body["id"]) = ("web".into(), id.into());
                ("http", "PUT", "service/register".into())
            }
            (None, false) => ("http", "PUT", format!("service/deregister/{id}")),
        };
        let (path, bearer) =
            (format!("/v1/agent/{path}"), format!("Authorization: Bearer {TOKEN}"));
        http::request_with_body(
            self.port(name, kind),
            method,
            &path,
            &[&bearer],
            &body.to_string(),
        )
        .unwrap()
        .expect(200);
    }
}

fn definition(app: &App, path: &str) -> Value {
    let check =
        json!({ "http": format!("http://127.0.0.1:{}/{path}", app.port), "interval": "1s" });
    json!({ "port": app.port, "tags": ["public"], "check": check })
}

fn measure(is_ifrit: bool) -> Vec<(&'static str, [Count; 2])> {
    let world = World::new();
    let ca = is_ifrit.then(|| {
        let dir = world.path("ca").to_str().unwrap().to_owned();
        world.ok(&["ca", "init", "--dir", &dir]);
        Ca { dir, port: free_port(), process: None }.serve(&world)
    });
    let mut cluster = ProxiedCluster { hosts: BTreeMap::new(), ca, seed: free_port(), world };
    let [first, moved, old, new, extra] = [(); 5].map(|()| App::start());
    for (name, instance) in [("server", None), ("proxy", None), ("a", Some((&first, "health")))] {
        cluster.configure(name, instance);
        cluster.start(name);
    }
    let proxies = Proxy::start_both(
        &cluster.world,
        cluster.port("proxy", "http"),
        cluster.port("proxy", "dns"),
    );
    let wait_until_routed =
        |app: &App| proxies.iter().for_each(|proxy| proxy.wait_until_routed(app));
    wait_until_routed(&first);

    let meters = proxies.each_ref().map(Proxy::meter);
    let mut rows = Vec::new();
    let mut record = |name| {
        pause(SETTLE);
        let counts = meters.each_ref().map(Meter::take);
        eprintln!("{name}: {counts:?}");
        rows.push((name, counts));
    };
    record("none");
    for (name, hosts) in [
        ("upgrade of the backend's agent", &["a"][..]),
        ("upgrade of the proxy's agent", &["proxy"]),
        ("upgrade of both at once", &["proxy", "a"]),
    ] {
        cluster.restart(hosts);
        record(name);
    }
    for (name, app) in [("reload with another check", &first), ("reload with another port", &moved)]
    {
        cluster.configure("a", Some((app, "ready")));
        cluster.process("a").signal("-HUP");
        wait_until_routed(app);
        record(name);
    }
    drop(first);
    for (name, app) in [("b", &old), ("c", &extra)] {
        cluster.configure(name, None);
        cluster.start(name);
        cluster.set_registered(name, app, true);
        wait_until_routed(app);
    }
    record("scale-out");
    cluster.stop(&["a"], "-TERM");
    drop(moved);
    record("host shutdown");
    cluster.set_registered("c", &extra, false);
    pause(SETTLE);
    drop(extra);
    cluster.stop(&["c"], "-TERM");
    record("scale-in");
    cluster.set_registered("b", &new, true);
    wait_until_routed(&new);
    cluster.set_registered("b", &old, false);
    pause(SETTLE);
    drop(old);
    record("deploy on one host");
    cluster.restart(&["b"]);
    record("upgrade after the scale-in");
    rows
}

fn main() {
    let [ours, theirs] = [true, false].map(measure);
    println!("| operation | Ifrit, Traefik | Ifrit, HAProxy | Consul, Traefik | Consul, HAProxy |");
    println!("|---|---|---|---|---|");
    for ((name, [a, b]), (_, [c, d])) in ours.iter().zip(&theirs) {
        let cells = [a, b, c, d].map(Count::to_string);
        println!("| {name} | {} |", cells.join(" | "));
    }
    assert!(ours.iter().flat_map(|(_, counts)| counts).all(Count::is_flawless));
}
