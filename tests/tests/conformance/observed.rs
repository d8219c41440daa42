//! Metrics and log lines of members inside a program.

use crate::{cluster::Cluster, driver::Driver};
use ifrit_node::{
    METRICS, Metric,
    client::Client,
    driver::Runtime,
    prometheus_client::{encoding::text::encode, registry::Registry},
};
use std::{
    io::{self, Write},
    sync::Mutex,
    time::Duration,
};

pub(crate) async fn a_registry_has_the_agents_metrics_as_long_as_the_member_runs<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let mut registry = Registry::default();
    registry.register_collector(cluster.members[0].metrics().await.expect("it runs"));
    let scrape = || {
        let mut text = String::new();
        encode(&mut text, &registry).expect("a String has room");
        text
    };
    let text = scrape();
    let families = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let names = families
        .map(|(name, kind)| if kind == "counter" { format!("{name}_total") } else { name.to_owned() });
    // cli/tests/metrics.rs compares the agent with the same list.
    assert_eq!(names.collect::<Vec<_>>(), METRICS.iter().map(Metric::name).collect::<Vec<_>>());
    assert!(text.contains("ifrit_members{state=\"live\"} 2"), "{text}");
    cluster.add::<D>(|builder| builder).await;
    cluster.complete::<D>().await;
    let newer = async {
        while !scrape().contains("ifrit_members{state=\"live\"} 3") {
            D::RUNTIME.sleep_until(D::RUNTIME.now() + Duration::from_millis(50)).await;
        }
    };
    D::within("a newer sample", newer).await;
    cluster.stop::<D>().await;
    assert_eq!(scrape(), "# EOF\n");
}

/// The log of this process.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LOG.lock().expect("no test panics with it").write(line)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) async fn log_lines_name_their_member<D: Driver>() {
    // This fails for the second driver, which uses the subscriber of the first.
    drop(tracing_subscriber::fmt().with_ansi(false).with_writer(|| Log).try_init());
    let mut cluster = Cluster::new();
    for name in ["one", "two"] {
        let answer = |_, _| async {
            tracing::info!("a handler runs");
            Ok("")
        };
        cluster.add::<D>(|builder| builder.name(name).on_request(answer)).await;
    }
    cluster.complete::<D>().await;
    let [one, two] = &cluster.members[..] else { panic!("there are two") };
    one.request(two.id(), "").await.expect("an answer");
    let log = String::from_utf8(LOG.lock().expect("no test panics with it").clone()).expect("text");
    let count = |member: &Client, name: &str, what: &str| {
        let span = format!("member{{label=\"{name}\" id={}}}: ", member.id().short());
        log.lines().filter(|line| line.contains(&span) && line.contains(what)).count()
    };
    assert_eq!([count(one, "one", "event=joined"), count(two, "two", "event=joined")], [1, 1], "{log}");
    assert_eq!([count(one, "one", "a handler"), count(two, "two", "a handler")], [0, 1], "{log}");
    cluster.stop::<D>().await;
}
