//! Prints a digest of all packets for several application workloads. `sim/digests` runs this to
//! show that a refactoring of `ifrit-node` or its driver does not change behaviour.

use ifrit_driver::{Builder, Bytes, Client, Failure, Handlers, driver::Runtime, error::StartError};
use ifrit_sim::app::Simulation;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const MEMBERS: usize = 5;

type Workload = fn(&mut Simulation, &[Client]);

fn main() {
    let workloads: [(&str, Workload); 5] = [
        ("requests", requests),
        ("streams", streams),
        ("broadcasts", broadcasts),
        ("gossip", gossip),
        ("lifecycle", lifecycle),
    ];
    for (name, workload) in workloads {
        for (seed, loss) in [(1, 0.0), (2, 0.05)] {
            let mut net = Simulation::new(seed);
            net.set_reordering(true);
            net.set_loss(loss);
            let members = net.start(MEMBERS, service);
            workload(&mut net, &members);
            net.run_for(SECOND * 2);
            println!("app-{name} {seed} {:016x}", net.digest());
        }
    }
}

async fn service<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
    let builder = builder.handlers(
        Handlers::new()
            .on_request(|_, body| async {
                tokio::time::sleep(Duration::from_millis(30)).await;
                if body == "fail" { Err(Failure::new(400, "as requested")) } else { Ok(body) }
            })
            .concurrency(8192)
            .on_gossip(|_, content| async { Ok(content) })
            .on_stream(|_, mut stream| async move {
                while let Some(message) = stream.recv().await? {
                    if message == "reset" {
                        stream.reset(7);
                        return Ok(());
                    }
                    stream.send(message).await?;
                }
                Ok(stream.finish().await?)
            }),
    );
    let member = builder.start().await?;
    member.joined().await.expect("the member joins");
    Ok(member)
}

fn payload(len: usize) -> Bytes {
    vec![0xab; len].into()
}

fn requests(net: &mut Simulation, members: &[Client]) {
    let (me, peer) = (&members[0], members[1].id());
    net.run(async {
        for len in [0, 100, 300_000] {
            assert_eq!(me.request(peer, payload(len)).await, Ok(payload(len)));
        }
        assert!(me.request(peer, "fail").await.is_err());
        assert!(me.request(peer, "late").timeout(Duration::from_millis(10)).await.is_err());
        assert!(
            tokio::time::timeout(Duration::from_millis(10), me.request(peer, "dropped"))
                .await
                .is_err()
        );
        me.request(me.id(), "local").await.expect("the local handler responds");
        me.request_addr(members[2].local_addr(), "by address")
            .await
            .expect("a member listens at this address");
        assert!(me.request_addr(([10, 0, 0, 99], 7000).into(), "").timeout(SECOND).await.is_err());
        me.ping(peer).timeout(SECOND * 10).await.expect("the peer responds");
    });
}

fn streams(net: &mut Simulation, members: &[Client]) {
    net.run(async {
        let open = || members[0].open_stream(members[1].id());
        let mut stream = open().await.expect("the peer is reachable");
        for len in [0, 10, 70_000, 600_000] {
            stream.send(payload(len)).await.expect("send succeeds");
            assert_eq!(stream.recv().await, Ok(Some(payload(len))));
        }
        stream.finish().await.expect("stream finishes cleanly");
        assert_eq!(stream.recv().await, Ok(None));

        let mut stream = open().await.expect("the peer is reachable");
        stream.send("reset").await.expect("send succeeds");
        assert!(stream.recv().await.is_err());
        open().await.expect("the peer is reachable").send("dropped").await.expect("send succeeds");
    });
}

fn broadcasts(net: &mut Simulation, members: &[Client]) {
    net.cut(&[4]);
    net.run(async {
        for len in [0, 100, 50_000] {
            for author in &members[..2] {
                author.broadcast(payload(len)).await.expect("the payload is within the limit");
            }
        }
    });
    net.run_for(SECOND);
    net.heal();
}

fn gossip(net: &mut Simulation, members: &[Client]) {
    net.run(async {
        members[0].set_gossip(Some(payload(100))).await.expect("the member is running");
        members[1].set_tags([("role", "db")]).await.expect("the member is running");
    });
    net.run_for(SECOND * 2);
}

fn lifecycle(net: &mut Simulation, members: &[Client]) {
    net.crash(1);
    assert!(net.run(members[0].request(members[1].id(), "").timeout(SECOND * 8)).is_err());
    net.restart(1);
    net.pause(2, SECOND);
    net.run(members[3].leave()).expect("the member is running");
    net.run(members[4].stop()).expect("the member is running");
}
