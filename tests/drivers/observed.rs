//! Metrics and logs of members embedded in an application.

use crate::{cluster::Cluster, driver::Driver};
use ifrit_driver::{
    Client, Handlers,
    driver::Runtime,
    metrics::{
        METRICS, Metric,
        prometheus_client::{encoding::text::encode, registry::Registry},
    },
};
use std::{
    io::{self, Write},
    sync::Mutex,
    time::Duration,
};

pub(crate) async fn registry_exports_agent_metrics_while_member_runs<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let mut registry = Registry::default();
    registry.register_collector(
        cluster.members[0].diagnostics().metrics().await.expect("member is running"),
    );
    let scrape = || {
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to a String cannot fail");
        text
    };
    let text = scrape();
    let families = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let names =
        families.map(
            |(name, kind)| {
                if kind == "counter" { format!("{name}_total") } else { name.to_owned() }
            },
        );
    // cli/tests/metrics.rs checks the agent against the same list.
    assert_eq!(names.collect::<Vec<_>>(), METRICS.iter().map(Metric::name).collect::<Vec<_>>());
    assert!(text.contains("ifrit_members{state=\"live\"} 2"), "{text}");
    cluster.add::<D>(|builder| builder).await;
    cluster.converge::<D>().await;
    let newer = async {
        while !scrape().contains("ifrit_members{state=\"live\"} 3") {
            D::RUNTIME.sleep_until(D::RUNTIME.now() + Duration::from_millis(50)).await;
        }
    };
    D::within("a newer sample", newer).await;
    cluster.stop::<D>().await;
    assert_eq!(scrape(), "# EOF\n");
}

/// Captured log output of this process.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LOG.lock().expect("lock is not poisoned").write(line)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) async fn log_lines_identify_member<D: Driver>() {
    // Initialisation fails for the second driver, which reuses the first driver's subscriber.
    drop(tracing_subscriber::fmt().with_ansi(false).with_writer(|| Log).try_init());
    let mut cluster = Cluster::new();
    for name in ["one", "two"] {
        let handler = |_, _| async {
            tracing::info!("a handler runs");
            Ok("")
        };
        cluster
            .add::<D>(|builder| {
                builder
                    .declared_name(name)
                    .handlers(Handlers::new().on_request(handler).concurrency(8192))
            })
            .await;
    }
    cluster.converge::<D>().await;
    let [one, two] = &cluster.members[..] else { panic!("expected two members") };
    one.request(two.id(), "").await.expect("request succeeds");
    let log =
        String::from_utf8(LOG.lock().expect("lock is not poisoned").clone()).expect("valid UTF-8");
    let count = |member: &Client, name: &str, what: &str| {
        let span = format!("member{{label=\"{name}\" id={}}}: ", member.id().short());
        log.lines().filter(|line| line.contains(&span) && line.contains(what)).count()
    };
    assert_eq!(
        [count(one, "one", "event=joined"), count(two, "two", "event=joined")],
        [1, 1],
        "{log}"
    );

    // A line lists its spans from the root, which must not be the member's endless one.
    let (from, member) = (one.id().short(), two.id().short());
    let root = format!("INFO handler{{kind=\"request\" topic=\"\" from={from} member={member}}}: ");
    assert!(log.lines().any(|line| line.contains(&root) && line.contains("a handler")), "{log}");
    cluster.stop::<D>().await;
}
