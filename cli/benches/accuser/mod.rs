//! The attack of a member that accuses its peers falsely.

use ifrit::Client;
use ifrit_core::{MemberId, records::AccusationFields};
use ifrit_node::{Node, pki::Identity};
use std::time::Duration;

/// Once a second, accuses every member that `client` monitors, and tells all but the accused.
pub(crate) async fn attack(client: Client, identity: Identity) -> ! {
    let Identity { root, mut signer, .. } = identity;
    loop {
        let links = links(&client).await;
        for fields in client.diagnostics().query(accusations).await.expect("member is running") {
            let accusation = fields.sign(&root.params, &mut signer);
            for to in links.iter().filter(|to| **to != accusation.accused) {
                client.send_raw(*to, accusation.frame()).await.expect("member is running");
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

pub(crate) async fn links(client: &Client) -> Vec<MemberId> {
    let links = |node: &Node| node.view().links().copied().collect();
    client.diagnostics().query(links).await.expect("member is running")
}

/// Returns one accusation against each member that `node` monitors.
fn accusations(node: &Node) -> Vec<AccusationFields> {
    let view = node.view();
    let accuse = |accused| {
        let why = view.explain(&accused)?;
        let (ring, accuser) = why.monitors.into_iter().find(|(_, it)| *it == view.me())?;
        Some(AccusationFields { accused, epoch: why.suspicion.member.epoch, ring, accuser })
    };
    view.neighbours().copied().filter_map(accuse).collect()
}
