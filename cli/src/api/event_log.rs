//! Recent events, numbered so that a subscriber can resume.

use super::model::EventRow;
use crate::output::hex;
use ifrit_node::pki;
use std::{collections::VecDeque, sync::Arc};
use tokio::sync::watch;

/// A bounded log shared by all subscribers, so a slow one holds no events of its own.
#[derive(Clone)]
pub(crate) struct EventLog {
    /// A random prefix that distinguishes this process's event ids from those of the agent's
    /// earlier generations.
    id_prefix: Arc<str>,
    capacity: usize,
    ring: watch::Sender<Ring>,
}

#[derive(Default)]
struct Ring {
    events: VecDeque<EventRow>,
    /// Number of events ever pushed.
    end: u64,
}

/// A position in the log.
pub(crate) struct Cursor {
    id_prefix: Arc<str>,
    ring: watch::Receiver<Ring>,
    /// Number of events before this position, or `None` if it belongs to another generation.
    position: Option<u64>,
}

impl EventLog {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            id_prefix: hex(&pki::random::<8>()).into(),
            capacity: capacity.max(1),
            ring: watch::Sender::default(),
        }
    }

    pub(crate) fn push(&self, event: EventRow) {
        self.ring.send_modify(|ring| {
            if ring.events.len() >= self.capacity {
                ring.events.pop_front();
            }
            ring.events.push_back(event);
            ring.end += 1;
        });
    }

    /// Returns a cursor after the event with the id `last`, or at the end of the log.
    pub(crate) fn cursor(&self, last: Option<&str>) -> Cursor {
        let end = self.ring.borrow().end;
        let parse = |id: &str| {
            let position = id.strip_prefix(&*self.id_prefix)?.strip_prefix('-')?;
            position.parse().ok().filter(|position| *position <= end)
        };

        Cursor {
            id_prefix: self.id_prefix.clone(),
            ring: self.ring.subscribe(),
            position: last.map_or(Some(end), parse),
        }
    }
}

impl Cursor {
    /// Returns the id from which a subscriber can resume at this position.
    pub(crate) fn id(&self) -> Option<String> {
        self.position.map(|position| format!("{}-{position}", self.id_prefix))
    }

    /// Waits for the next event. Reports a gap as `lagged`. Returns `None` once the log is gone.
    pub(crate) async fn next(&mut self) -> Option<EventRow> {
        let known = self.position;
        let ring = self.ring.wait_for(|ring| Some(ring.end) != known).await.ok()?;
        let start = ring.end - ring.events.len() as u64;

        let (event, position) = match known {
            None => {
                (EventRow::gap("the agent has restarted, or the event id is invalid".into()), start)
            }
            Some(known) if known < start => {
                let missed = start - known;
                let detail = format!("dropped {missed} events because the subscriber was too slow");
                (EventRow::gap(detail), start)
            }
            Some(known) => (ring.events[(known - start) as usize].clone(), known + 1),
        };

        self.position = Some(position);
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn cursor_resumes_or_reports_a_gap() {
        let log = EventLog::new(2);
        let push = |kind: &str| log.push(EventRow { event: kind.into(), ..EventRow::default() });
        let read = async |id: Option<String>, count| {
            let (mut cursor, mut kinds) = (log.cursor(id.as_deref()), Vec::new());
            while kinds.len() < count {
                kinds.push(cursor.next().await.expect("log exists").event);
            }
            kinds
        };
        let start = log.cursor(None).id();
        push("a");
        let after_a = log.cursor(None).id();
        push("b");
        push("c");
        assert_eq!(read(after_a, 2).await, ["b", "c"]);
        for id in [start, EventLog::new(2).cursor(None).id(), Some(format!("{}-4", log.id_prefix))]
        {
            assert_eq!(read(id, 3).await, ["lagged", "b", "c"]);
        }
    }
}
