//! The agent's answer to each request.

use super::{Request, Response, queries};
use crate::{
    api::model::EventRow,
    output::error::{bad_input, exit_code, format_error},
    settings::agent::AgentSettings,
};
use anyhow::Context;
use ifrit_tokio::Client;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::{
    io::AsyncWriteExt,
    net::unix::OwnedWriteHalf,
    sync::{mpsc, oneshot, watch},
    time::timeout,
};

/// Time for a tool to read a line. `ifrit monitor | less` may stop reading.
const WRITE_LIMIT: Duration = Duration::from_secs(60);

/// The longest timeout of `ifrit request`.
const SEND_LIMIT: Duration = Duration::from_secs(3600);

/// The present settings.
pub(crate) type Current = watch::Receiver<AgentSettings>;

/// A tool wants the agent to leave the network.
pub(crate) struct LeaveRequest {
    /// Takes the result.
    pub(crate) done: oneshot::Sender<Result<(), String>>,
    /// Ends when the tool has the result.
    pub(crate) answered: oneshot::Receiver<()>,
}

/// Writes answers to a tool.
pub(super) struct Writer(pub(super) OwnedWriteHalf);

impl Writer {
    pub(super) async fn write(&mut self, response: &Response) -> anyhow::Result<()> {
        let mut line = serde_json::to_vec(response)?;
        line.push(b'\n');
        Ok(timeout(WRITE_LIMIT, self.0.write_all(&line)).await??)
    }

    async fn write_all<T>(
        &mut self,
        rows: Vec<T>,
        response: fn(T) -> Response,
    ) -> anyhow::Result<()> {
        for row in rows {
            self.write(&response(row)).await?;
        }
        Ok(())
    }
}

/// What answers are made from.
#[derive(Clone)]
pub(super) struct Agent {
    pub(super) client: Client,
    pub(super) settings: Current,
    pub(super) leave: mpsc::Sender<LeaveRequest>,
    /// The address of the web page, with its token.
    pub(super) page: Option<String>,
}

impl Agent {
    /// Answers a request.
    pub(super) async fn answer(&self, request: Request, writer: &mut Writer) {
        // Dropped after the last line: an agent that leaves waits for it before its process ends.
        let (_answering, answered) = oneshot::channel::<()>();
        let last = match self.handle(request, writer, answered).await {
            Ok(()) => Response::Done,
            Err(error) => {
                Response::Error { bad_input: exit_code(&error) == 2, message: format_error(&error) }
            }
        };
        let _ = writer.write(&last).await;
    }

    async fn handle(
        &self,
        request: Request,
        writer: &mut Writer,
        answered: oneshot::Receiver<()>,
    ) -> anyhow::Result<()> {
        let client = &self.client;
        match request {
            Request::Members => {
                writer.write_all(queries::members(client).await?, Response::Member).await
            }
            Request::Explain { member } => {
                let row = queries::explain(client, &member).await?;
                writer.write(&Response::Explained(Box::new(row))).await
            }
            Request::Monitor => self.monitor(writer).await,
            Request::Send { member, text, timeout_ms } => {
                let timeout = Duration::from_millis(timeout_ms).min(SEND_LIMIT);
                let reply = queries::send(client, &member, text, timeout).await?;
                writer.write(&Response::Reply(reply)).await
            }
            Request::Metrics => {
                writer
                    .write_all(
                        crate::api::metrics::sample(client).await?.values(),
                        Response::Figure,
                    )
                    .await
            }
            Request::RoundTrips => {
                writer.write_all(queries::round_trips(client).await?, Response::Watched).await
            }
            Request::Ping { member, timeout_ms } => {
                let row = queries::ping(client, &member, Duration::from_millis(timeout_ms)).await?;
                writer.write(&Response::Pong(row)).await
            }
            Request::History => {
                let events = queries::history(client).await?.into_iter().map(|row| row.event);
                writer.write_all(events.collect(), Response::Event).await
            }
            Request::About => {
                let settings = self.settings.borrow().clone();
                let row = queries::about(client, &settings).await?;
                writer.write(&Response::About(Box::new(row))).await
            }
            Request::Revocations { import } => {
                let row = queries::revocations(client, import.as_deref()).await?;
                writer.write(&Response::Revocations(row)).await
            }
            Request::Web => {
                let no_page = || bad_input("this agent has no page: start it with --web 8391");
                let url = self.page.clone().ok_or_else(no_page)?;
                writer.write(&Response::Page { url }).await
            }
            Request::Leave => self.leave(answered).await,
        }
    }

    async fn monitor(&self, writer: &mut Writer) -> anyhow::Result<()> {
        let mut events = self.client.events();
        let live = self.client.query(|node| node.view().live()).await?;
        writer.write(&now(EventRow::watching(self.client.id(), live))).await?;
        while let Some(event) = events.next().await {
            writer.write(&now(EventRow::from(&event))).await?;
        }
        Ok(())
    }

    async fn leave(&self, answered: oneshot::Receiver<()>) -> anyhow::Result<()> {
        let (done, outcome) = oneshot::channel();
        let sent = self.leave.send(LeaveRequest { done, answered }).await;
        sent.ok().context("the agent is stopping already")?;
        outcome.await.context("the agent stopped before it had left")?.map_err(anyhow::Error::msg)
    }
}

fn now(mut row: EventRow) -> Response {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    row.at_ms = now.as_millis().try_into().ok();
    Response::Event(row)
}
