//! Each call waits in the node, and has exactly one outcome.

use super::*;
use crate::{BroadcastError, CallError};

#[test]
fn messages_and_broadcasts_wait_within_a_limit_and_can_be_cancelled() {
    let mut world = World::joined(2);
    let (body, timeout) = (Bytes::from(vec![0; 60_000]), Duration::from_secs(60));
    let ids = world.call(1, |node, now| {
        let mut ids = Vec::new();
        for _ in 0..400 {
            ids.push(node.send(now, id(2), body.clone(), timeout));
            ids.push(node.broadcast(now, body.clone()));
        }
        ids[100..102].iter().for_each(|id| node.requests(now).cancel(*id));
        ids
    });
    world.run(timeout * 2);

    let outcome = |event: &NodeEvent| match *event {
        NodeEvent::Sent { id, result: Ok(()), .. } => Some((id, "sent")),
        NodeEvent::Published { id, result: Ok(_) } => Some((id, "published")),
        NodeEvent::Sent { id, result: Err(CallError::Cancelled), .. }
        | NodeEvent::Published { id, result: Err(BroadcastError::Cancelled) } => {
            Some((id, "cancelled"))
        }
        NodeEvent::Sent { id, result: Err(CallError::Busy), .. }
        | NodeEvent::Published { id, result: Err(BroadcastError::Busy { .. }) } => {
            Some((id, "busy"))
        }
        NodeEvent::Sent { .. } | NodeEvent::Published { .. } => panic!("{event:?}"),
        _ => None,
    };
    let mut outcomes = Vec::from_iter(world.end(1).events.iter().filter_map(outcome));
    outcomes.sort();
    assert_eq!(Vec::from_iter(outcomes.iter().map(|(id, _)| *id)), ids);

    let count = |name| outcomes.iter().filter(|(_, outcome)| *outcome == name).count();
    assert!(count("sent") > 200 && count("published") > 200 && count("busy") > 0);
    assert_eq!(count("cancelled"), 2);
    assert_eq!(world.end(1).unfinished().messages, 0);
}
