//! Members that are Byzantine at the protocol level while their application runs normally.

use super::{TICK, Virtual};
use crate::world::interceptor::{AdversaryAction, AdversaryCtx, Interceptor};
use ifrit_core::crypto::Signer;
use ifrit_driver::{Client, driver::Runtime};

/// Runs an adversary with a member's key and links until the member stops.
pub(super) async fn run_adversary(
    runtime: Virtual,
    client: Client,
    mut interceptor: Box<dyn Interceptor>,
    mut signer: Box<dyn Signer>,
) {
    loop {
        let now = client.now();
        let step = client.query(move |node| {
            let view = node.view();
            let peers: Vec<_> = view.links().copied().collect();
            let mut ctx = AdversaryCtx {
                now,
                id: view.me(),
                params: &view.root().params,
                signer: &mut *signer,
                member: Some(node.protocol()),
                peers: &peers,
                actions: Vec::new(),
                wake_at: None,
            };

            interceptor.on_wake(&mut ctx);
            let AdversaryCtx { actions, wake_at, .. } = ctx;
            (interceptor, signer, actions, wake_at)
        });

        // The query takes ownership of the interceptor and the signer, and hands them back.
        let Ok((next_interceptor, next_signer, actions, Some(wake_at))) = step.await else {
            return;
        };
        interceptor = next_interceptor;
        signer = next_signer;

        for action in actions {
            if let AdversaryAction::Frame(to, _, frame) = action
                && client.send_raw(to, frame).await.is_err()
            {
                return;
            }
        }

        let delay = wake_at.since(client.now().mono).max(TICK);
        runtime.sleep_until(runtime.now() + delay).await;
    }
}
