//! Writes a member's trace to its file, on a thread of its own, so that the loop never waits for the disk.

use super::{runtime::Runtime, tasks::in_span};
use crate::store::file;
use futures_util::{FutureExt, pin_mut, select_biased};
use ifrit_core::recorder::Recorder;
use std::{
    fs::File,
    io::{self, Write},
    path::Path,
    sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

/// Chunks that wait for the writer. Each has at most
/// [`RECORD_WAITING_MAX`](crate::limits::RECORD_WAITING_MAX) bytes. The rest stays in the recorder, which has
/// the same limit: 24 MiB in total.
const PIECES_MAX: usize = 4;

/// The loop's end of the channel to the writer.
pub(crate) struct TraceWriter {
    /// `None` once the writer has ended because of an error.
    pieces: Option<SyncSender<Vec<u8>>>,
    /// Bytes for which the channel had no room.
    waiting: Vec<u8>,
    writer: Option<JoinHandle<()>>,
    has_logged_gap: bool,
}

/// What is still unwritten at the end.
pub(crate) struct TraceTail {
    trace: TraceWriter,
    last: Vec<u8>,
}

impl TraceWriter {
    /// Creates the file; blocks. If a later step of the start fails, an empty file remains, which the next
    /// start accepts.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        Self::start(path.display().to_string(), file::create_private(path)?, File::sync_all)
    }

    fn start<W: Write + Send + 'static>(
        name: String,
        to: W,
        sync: impl FnOnce(&W) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (pieces, received) = sync_channel(PIECES_MAX);
        let writer = thread::Builder::new().name("ifrit-record".into()).spawn(in_span(move || {
            if let Err(error) = write(&received, to, sync) {
                tracing::error!(%name, %error, "the trace ends here");
            }
        }))?;
        Ok(Self { pieces: Some(pieces), waiting: Vec::new(), writer: Some(writer), has_logged_gap: false })
    }

    /// Passes on new recorder output, as far as there is room.
    pub(super) fn write(&mut self, recorder: &mut Recorder) {
        if self.waiting.is_empty() {
            self.waiting = recorder.take();
        }
        if recorder.has_gap() && !self.has_logged_gap {
            self.has_logged_gap = true;
            tracing::error!("the disk is too slow for the trace: the trace ends here");
        }
        if self.waiting.is_empty() {
            return;
        }
        let piece = std::mem::take(&mut self.waiting);
        match self.pieces.as_ref().map(|pieces| pieces.try_send(piece)) {
            Some(Err(TrySendError::Full(piece))) => self.waiting = piece,
            Some(Err(TrySendError::Disconnected(_))) => self.pieces = None,
            Some(Ok(())) | None => {}
        }
    }

    /// Ends the trace. Writing the rest blocks, so the caller does it later.
    pub(super) fn end(self, recorder: Option<&mut Recorder>) -> TraceTail {
        let mut last = Vec::new();
        if let Some(recorder) = recorder {
            recorder.finish();
            last = recorder.take();
        }
        TraceTail { trace: self, last }
    }
}

impl TraceTail {
    /// Waits until everything is on disk, up to `limit`.
    pub(super) async fn write<R: Runtime>(self, runtime: &R, limit: Duration) {
        let written = runtime.spawn_blocking(move || self.write_blocking()).fuse();
        let limit = runtime.sleep_until(runtime.now() + limit).fuse();
        pin_mut!(written, limit);
        select_biased! {
            _ = written => {}
            () = limit => tracing::warn!("the trace is still being written"),
        }
    }

    fn write_blocking(mut self) {
        if let Some(pieces) = self.trace.pieces.take() {
            for piece in [std::mem::take(&mut self.trace.waiting), self.last] {
                // If the writer has ended, it has logged why.
                drop(pieces.send(piece));
            }
        }
        if let Some(writer) = self.trace.writer.take() {
            drop(writer.join());
        }
    }
}

fn write<W: Write>(
    pieces: &Receiver<Vec<u8>>,
    mut to: W,
    sync: impl FnOnce(&W) -> io::Result<()>,
) -> io::Result<()> {
    for piece in pieces {
        to.write_all(&piece)?;
    }
    to.flush()?;
    sync(&to)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{pki::verifier::RingVerifier, proto::tests::network};
    use ifrit_core::{
        Action, Command, Config, Event, Mono, Now, PersistedState, Protocol, RecoveryPolicy, RngSeed, Seeds,
        recorder::{Ended, replay},
    };
    use std::sync::{Arc, Mutex, mpsc};

    /// A disk that writes only when it is let, into a shared buffer.
    struct Slow {
        may: Receiver<()>,
        written: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Slow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.may.recv().map_err(|_| io::ErrorKind::StorageFull)?;
            self.written.lock().expect("no panic").extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn now() -> Now {
        Now { mono: Mono(1), wall: network::START + std::time::Duration::from_secs(60) }
    }

    fn recorded(waiting_max: usize) -> (Protocol, Recorder) {
        let me = network::identity(&network::authority(0), 1);
        let verifier = Arc::new(RingVerifier);
        let config = Config {
            root: me.root.clone(),
            addrs: vec![],
            tags: vec![],
            seeds: Seeds::named(0),
            recovery: RecoveryPolicy::default(),
            verifier,
        };
        let started = Recorder::start(
            config,
            me.local(),
            PersistedState::default(),
            RngSeed([3; 32]),
            now(),
            waiting_max,
        );
        started.expect("a member")
    }

    /// One event, with all that follows.
    fn step(member: &mut Protocol, recorder: &mut Recorder, n: u8) {
        let tags = Event::Command(Command::SetTags(vec![n; 100]));
        recorder.handle(member, now(), tags).expect("not refused");
        while !matches!(recorder.poll_action(member), Action::Wait { .. }) {}
    }

    #[test]
    fn a_disk_that_stalls_makes_a_gap_and_the_member_goes_on() {
        let (let_write, may) = mpsc::sync_channel(1_000);
        let written = Arc::<Mutex<Vec<u8>>>::default();
        let disk = Slow { may, written: Arc::clone(&written) };
        let mut trace = TraceWriter::start("slow".into(), disk, |_| Ok(())).expect("a thread");
        let (mut member, mut recorder) = recorded(4_000);
        for n in 0..=250 {
            step(&mut member, &mut recorder, n);
            trace.write(&mut recorder);
        }
        assert!(recorder.has_gap() && trace.has_logged_gap);
        (0..100).for_each(|_| let_write.send(()).expect("room"));
        trace.end(Some(&mut recorder)).write_blocking();
        let replayed = replay(&written.lock().expect("no panic"), Arc::new(RingVerifier)).expect("equal");
        assert_eq!(replayed.ended, Ended::Gap);
        assert!((5..100).contains(&replayed.events), "{replayed:?}");
    }

    #[test]
    fn a_disk_that_fails_ends_the_record_and_nothing_else() {
        let (let_write, may) = mpsc::sync_channel(1_000);
        let written = Arc::<Mutex<Vec<u8>>>::default();
        let disk = Slow { may, written: Arc::clone(&written) };
        let mut trace = TraceWriter::start("full".into(), disk, |_| Ok(())).expect("a thread");
        let (mut member, mut recorder) = recorded(usize::MAX);
        let_write.send(()).expect("room");
        drop(let_write);
        for n in 0..=250 {
            step(&mut member, &mut recorder, n);
            trace.write(&mut recorder);
        }
        trace.end(Some(&mut recorder)).write_blocking();
        let replayed = replay(&written.lock().expect("no panic"), Arc::new(RingVerifier)).expect("equal");
        assert_eq!(replayed.ended, Ended::Truncated { mid_record: false });
    }

    #[test]
    fn only_an_empty_plain_file_is_written_over() {
        let dir = tempfile::tempdir().expect("a directory");
        let create = |name: &str| match TraceWriter::create(&dir.path().join(name)) {
            Ok(trace) => {
                trace.end(None).write_blocking();
                None
            }
            Err(error) => Some(error.kind()),
        };
        assert_eq!((create("new"), create("new")), (None, None), "it is still empty");
        std::fs::write(dir.path().join("full"), b"x").expect("written");
        assert_eq!(create("full"), Some(io::ErrorKind::AlreadyExists));
        assert_eq!(create(""), Some(io::ErrorKind::AlreadyExists), "a directory");
        assert_eq!(create("no/such"), Some(io::ErrorKind::NotFound));
        assert!(!file::is_open_to_others(&dir.path().join("new")));
    }
}
