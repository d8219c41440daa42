//! chitchat, configured as in Quickwit. The attacker gossips inflated heartbeats for the other
//! members, so that their real heartbeats look stale.

use crate::member::{Commands, FANOUT, addr, report_value, report_view};
use anyhow::Result;
use chitchat::{
    ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion, Serializable,
    spawn_chitchat, transport::UdpTransport,
};
use rand::seq::IndexedRandom;
use std::{net::UdpSocket, time::Duration};
use tokio::select;

const CLUSTER: &str = "beside";
const GOSSIP_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(me: usize, extension: f64, mut commands: Commands) -> Result<()> {
    // With the default initial interval, a new cluster would detect crashes later than one that has
    // run for a while.
    let mut detector =
        FailureDetectorConfig { initial_interval: GOSSIP_INTERVAL, ..Default::default() };
    // The threshold is a multiple of the mean interval between heartbeats.
    detector.phi_threshold += extension / GOSSIP_INTERVAL.as_secs_f64();

    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(me.to_string(), 0, addr(me)),
        cluster_id: CLUSTER.into(),
        gossip_interval: GOSSIP_INTERVAL,
        listen_addr: addr(me),
        seed_nodes: vec![addr(0).to_string()],
        failure_detector_config: detector,
        marked_for_deletion_grace_period: Duration::from_secs(3600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let handle = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let chitchat = handle.chitchat();
    let mut live = {
        let chitchat = chitchat.lock().await;
        chitchat.subscribe_event("", |change| report_value(change.value)).forever();
        chitchat.live_nodes_watcher()
    };
    loop {
        select! {
            changed = live.changed() => {
                changed?;
                report_view(live.borrow_and_update().keys().map(|id| &id.node_id));
            }
            Some(command) = commands.recv() => match command.split_once(' ') {
                Some((key, value)) => chitchat.lock().await.self_node_state().set(key, value),
                None => lie(live.borrow().keys().filter(|id| id.gossip_advertise_addr != addr(me)))?,
            }
        }
    }
}

fn lie<'a>(others: impl Iterator<Item = &'a ChitchatId>) -> Result<()> {
    let others: Vec<&ChitchatId> = others.collect();
    // A version 0 SYN message, with a heartbeat and two versions per member.
    let mut packet = 45_139_u16.to_le_bytes().to_vec();
    packet.extend([0, 0]);
    (others.len() as u16).serialize(&mut packet);
    for id in &others {
        id.serialize(&mut packet);
        for number in [u64::MAX, 0, u64::MAX] {
            number.serialize(&mut packet);
        }
    }
    CLUSTER.serialize(&mut packet);
    let socket = UdpSocket::bind(("127.0.0.1", 0))?;
    for to in others.sample(&mut rand::rng(), FANOUT) {
        socket.send_to(&packet, to.gossip_advertise_addr)?;
    }
    Ok(())
}
