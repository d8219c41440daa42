//! Sends the same HTTP and DNS requests to Ifrit and to Consul, and compares the responses.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, World, consul, dns, free_port, http::get, wait_for};
use domain::base::Rtype;
use serde_json::{Value, json};

/// Requests that both must answer alike, apart from what [`normalise`] removes.
const SAME: &str = "/catalog/services /catalog/nodes /catalog/nodes?tag=x /catalog/service/web
    /catalog/service/db?passing /catalog/service/web?tag=x /catalog/service/none /health/service/web
    /health/service/WEB?tag=V1.2&tag=a /health/service/db /health/service/db?passing
    /health/service/db?passing=false /health/service/web?passing=x /health/service/web?index=x
    /health/service/web?wait=x /health/service/web?dc=eu&stale&near=_agent /health/service/
    /health/checks/db?tag=x&passing /health/state/any /health/state/passing /health/state/critical
    /health/state/other /health/service/web?datacenter=eu&max_stale=5s
    web.service.consul:A WEB.service.eu.consul:A web.service.consul:AAAA web.service.consul:ANY
    web.service.consul:SRV a.web.service.consul:A v1.2.web.service.consul:A x.web.service.consul:A
    _web._tcp.service.consul:SRV _web._a.service.eu.consul:SRV _web._tcp.consul:SRV
    _web._udp.service.consul:SRV db.service.consul:A none.service.consul:A 7f000001.addr.eu.consul:A
    consul:NS consul:SOA";

/// Intended differences, with the beginning of Ifrit's response.
const DIFFERENT: &[(&str, &str)] = &[
    // Ignoring a parameter could return the wrong instances.
    ("/health/service/web?other=1", "400"),
    ("/health/service/web?filter=Service.Port==1", "400"),
    // There is no other data centre, so a retry cannot help.
    ("/health/service/web?dc=us", "400"),
    ("web.service.us.consul:A", "NXDOMAIN"),
    // Consul has this spelling only in later versions than the one that conda-forge offers.
    ("web.service.eu.dc.consul:A", r#"NOERROR ["127.0.0.1"]"#),
    // Names below these exist (RFC 8020).
    ("service.consul:A", "NOERROR []"),
    ("2.web.service.consul:A", "NOERROR []"),
    // There are no node lookups, no recursion, and no records of other types.
    ("host.node.consul:A", "NXDOMAIN"),
    ("example.org:A", "REFUSED"),
    ("web.service.consul:TXT", "NOERROR []"),
];

/// Removes the intended differences between fields.
fn normalise(value: &mut Value) {
    match value {
        Value::Array(rows) => {
            // An instance's only check includes its member's health.
            rows.retain(|row| row["CheckID"] != "serfHealth");
            rows.iter_mut().for_each(normalise);
            rows.sort_by_key(Value::to_string);
        }
        Value::Object(fields) => {
            fields.retain(|key, _| !["consul", "consul-network-segment"].contains(&key.as_str()));
            for (key, value) in fields {
                match key.as_str() {
                    "ID" | "ServiceID" | "CheckID" | "Output" => *value = value.is_string().into(),
                    "CreateIndex" | "ModifyIndex" => *value = (value.as_u64() > Some(0)).into(),
                    // Ifrit always gives the instance's address, and an object.
                    "Address" | "ServiceAddress" if value == "" => *value = "127.0.0.1".into(),
                    "Meta" if value.is_null() => *value = json!({}),
                    _ => normalise(value),
                }
            }
        }
        _ => {}
    }
}

fn ask([http, dns]: [u16; 2], request: &str) -> String {
    if let Some((name, rtype)) = request.split_once(':') {
        let rtype = rtype.parse().unwrap();
        let answer = dns::udp(dns, name, rtype);
        // Targets and serial numbers differ.
        let skipped = match rtype {
            Rtype::NS => 0,
            Rtype::SOA => 2,
            _ => 3,
        };
        let fields = answer.records.iter().flat_map(|it| it.split(' ').enumerate());
        let fields =
            Vec::from_iter(fields.map(|(at, field)| if at == skipped { "" } else { field }));
        return format!("{} {fields:?}", answer.rcode);
    }
    let response = get(http, &format!("/v1{request}")).unwrap();
    if response.status != 200 {
        return response.status.to_string();
    }
    let mut body = response.json();
    normalise(&mut body);
    let names = response
        .headers
        .lines()
        .filter_map(|line| line.strip_prefix("x-consul-")?.split(':').next());
    format!("200 {:?} {body}", std::collections::BTreeSet::from_iter(names))
}

#[test]
#[ignore = "needs consul"]
fn lookups_match_consuls() {
    let (world, ours) = (World::new(), [free_port(), free_port()]);
    let mut config = consul::config(&world, "host", free_port(), true);
    let ca = Ca::init(&world, "ca").serve(&world);
    let flags =
        format!("--consul-api={} --dns={} --dns-domain=consul. --datacenter=eu", ours[0], ours[1]);
    let agent = ca.admit_with(
        &world,
        "host",
        &["--role=*", "--name=host"],
        &Vec::from_iter(flags.split(' ')),
    );
    let services = [("web", json!(["a", "v1.2"]), "passing"), ("db", json!([]), "critical")].map(
        |(name, tags, status)| {
            let mut service = json!({ "port": 80, "tags": tags, "check": { "ttl": "1h" } });
            agent.api(&format!("PUT agent/services/{name}"), &service.to_string()).expect(200);
            let report = json!({ "passing": status == "passing" }).to_string();
            agent.api(&format!("PUT agent/services/{name}/check"), &report).expect(204);
            (service["name"], service["check"]["status"]) = (name.into(), status.into());
            service
        },
    );
    (config["services"], config["datacenter"]) = (json!(services), "eu".into());
    let (_consul, theirs) =
        (consul::start(&world, &config), ["http", "dns"].map(|it| consul::port(&config, it)));
    for ports in [ours, theirs] {
        wait_for("both services are listed", || {
            (ask(ports, "/health/state/any").matches("CheckID").count() == 2).then_some(())
        });
    }
    wait_for("Consul has synced its node's addresses", || {
        ask(theirs, "/catalog/nodes").contains("lan_ipv4").then_some(())
    });
    for request in SAME.split_whitespace() {
        assert_eq!(ask(ours, request), ask(theirs, request), "{request}");
    }
    for (request, expected) in DIFFERENT {
        let found = ask(ours, request);
        assert!(found.starts_with(expected) && found != ask(theirs, request), "{request}: {found}");
    }
}
