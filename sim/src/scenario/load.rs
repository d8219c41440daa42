//! The load that the applications of real clients put on each other.

use super::{Selector, is_default, value};
use crate::world::loads::{CallKind, Route, Workload};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A workload: each sender runs `concurrency` loops per recipient, and each loop makes one call
/// after the other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// The senders.
    pub members: Selector,
    /// The recipients. If `None`, each call goes to the owner of a key, which is looked up as
    /// `route` specifies.
    pub to: Option<Selector>,
    /// How the owner of a key is found.
    #[serde(default, skip_serializing_if = "is_default")]
    pub route: Route,
    /// The kind of call: a request, a stream or a broadcast.
    #[serde(default, skip_serializing_if = "is_default")]
    pub call: CallKind,
    /// The topic of the calls, from 0 to 8. Topic 8 handles at most four requests at a time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub topic: u8,
    /// Number of calls in flight per sender and recipient.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub concurrency: usize,
    /// Calls per second and recipient, however long they take. Replaces `concurrency` and
    /// `interval`.
    pub rate: Option<u32>,
    /// Size of a call's body in bytes. It is padded to at least 8 bytes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes: usize,
    /// Size of a response in bytes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_bytes: usize,
    /// Time for which the handler sleeps before it responds.
    #[serde(default, with = "value::duration", skip_serializing_if = "is_default")]
    pub delay: Duration,
    /// Time for which the caller leaves a stream's response unread.
    #[serde(default, with = "value::duration", skip_serializing_if = "is_default")]
    pub unread: Duration,
    /// The timeout of a call. Defaults to 10 s.
    #[serde(default, with = "value::duration")]
    pub timeout: Option<Duration>,
    /// Time after which the caller drops a call.
    #[serde(default, with = "value::duration")]
    pub cancel_after: Option<Duration>,
    /// Shortest time between the starts of two calls of one loop. Defaults to 10 ms.
    #[serde(default, with = "value::duration")]
    pub interval: Option<Duration>,
    /// Time during which new calls start.
    #[serde(rename = "for", with = "value::duration")]
    pub span: Duration,
}

impl Load {
    /// Maximum `concurrency`. Each loop is a task.
    pub(super) const CONCURRENCY_MAX: usize = 100_000;

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(10))
    }

    pub(crate) fn interval(&self) -> Duration {
        self.interval.unwrap_or(Duration::from_millis(10))
    }

    pub(crate) fn workload(&self) -> Workload {
        // At a fixed rate, there are so many loops that each call ends before its loop's next one
        // is due.
        let loops =
            |rate| ((self.timeout().as_secs_f64() * f64::from(rate)) as u32).saturating_add(2);
        let (concurrency, interval, stagger) = match self.rate.filter(|rate| *rate > 0) {
            Some(rate) => {
                let stagger = Duration::from_secs(1) / rate;
                (loops(rate) as usize, stagger * loops(rate), stagger)
            }
            None => (self.concurrency, self.interval(), Duration::ZERO),
        };

        Workload {
            route: self.route,
            call: self.call,
            topic: self.topic,
            concurrency,
            bytes: self.bytes,
            response_bytes: self.response_bytes,
            delay: self.delay,
            unread: self.unread,
            cancel_after: self.cancel_after,
            span: self.span,
            timeout: self.timeout(),
            interval,
            stagger,
        }
    }
}

fn one() -> usize {
    1
}

fn is_one(number: &usize) -> bool {
    *number == 1
}
