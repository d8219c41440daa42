//! A withdrawn role ends the streams that were opened with it, and no others.

use ifrit_driver::{
    Client, Code, Context, Handlers, MessageStream, error::StreamError, identity::Grant,
};
use ifrit_sim::app::{CaSetup, Simulation};
use std::time::Duration;

/// Returns a server and a client, both of which have the roles `admin` and `other`.
fn cluster() -> (Simulation, Client, Client) {
    let serve = |context: Context, mut stream: MessageStream| async move {
        context.require_role("admin")?;
        while stream.recv().await?.is_some() {
            stream.send("secret").await?;
        }
        Ok(stream.finish().await?)
    };

    let mut net = Simulation::with_ca(1, CaSetup::default());
    let grant = Grant::default().with_role("admin").with_role("other");
    let started = net.start_with(3, &grant, move |builder| async move {
        builder.handlers(Handlers::new().on_stream(serve)).start().await.map(|me| (me, ()))
    });
    net.run_for(Duration::from_secs(10));
    (net, started[0].0.clone(), started[1].0.clone())
}

fn change_roles(net: &mut Simulation, member: &Client, add: &[&str], remove: &[&str]) {
    let [add, remove] =
        [add, remove].map(|roles| Vec::from_iter(roles.iter().map(|it| it.to_string())));
    net.ca().command(|ca, now| ca.change_roles(&member.id(), &add, &remove, now)).unwrap();
    net.run_for(Duration::from_mins(1));
}

async fn ask(stream: &mut MessageStream) -> Result<(), StreamError> {
    stream.send("?").await?;
    assert!(stream.recv().await?.is_some());
    Ok(())
}

#[test]
fn r18_withdrawal_ends_only_streams_that_were_opened_with_the_role() {
    let (mut net, server, client) = cluster();
    change_roles(&mut net, &client, &[], &["other"]);
    let mut stream = net.run(client.open_stream(server.id())).unwrap();

    change_roles(&mut net, &client, &["third"], &[]);
    change_roles(&mut net, &server, &[], &["admin"]);
    assert_eq!(net.run(ask(&mut stream)), Ok(()));

    change_roles(&mut net, &client, &[], &["admin"]);
    assert_eq!(net.run(ask(&mut stream)), Err(StreamError::Reset { code: Code::Forbidden }));
}
