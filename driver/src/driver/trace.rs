//! Writes a member's trace to a file on a dedicated thread, so that the event loop never blocks on
//! disk I/O.
#![expect(
    clippy::disallowed_methods,
    reason = "a trace is for a human, so it always goes to the real disk"
)]

use super::{runtime::Runtime, tasks::in_span, timeline::TimelineWriter};
use crate::host::create_private;
use futures_util::{FutureExt, pin_mut, select_biased};
use ifrit_core::{
    Now,
    recorder::{MAGIC, Recorder},
};
use ifrit_node::{Event, Node};
use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::Path,
    sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

/// Maximum number of chunks queued for the writer thread. Each chunk holds at most 4 MiB. Further
/// data stays in the recorder, which has the same limit, for a total of 24 MiB.
const CHUNKS_MAX: usize = 4;
/// Maximum number of traces of earlier generations, so that a crash loop does not fill the
/// directory. The timeline keeps the events of those that are deleted.
const OLD_TRACES_MAX: usize = 100;

/// All that a member records: its inputs, and its [timeline](super::timeline).
pub(crate) struct Recording {
    inputs: TraceWriter,
    timeline: TimelineWriter,
}

impl Recording {
    /// Creates the files, which together with those of earlier generations stay within `limit`
    /// bytes. This function blocks.
    pub(crate) fn create(path: &Path, limit: u64) -> io::Result<Self> {
        // An eighth remains for what a timeline's files exceed their size by.
        let timeline = TimelineWriter::open(path, limit / 8)?;
        Ok(Self { inputs: TraceWriter::create(path, limit / 4 * 3)?, timeline })
    }

    /// Begins a run. `now` must be the time with which the node was created.
    pub(crate) fn begin(&mut self, node: &Node, now: Now) {
        self.timeline.begin(node, now);
    }

    pub(super) fn on_event(&mut self, node: &Node, event: &Event, now: Now) {
        self.timeline.on_event(node, event, now);
    }

    /// Forwards what is new to the writer threads.
    pub(super) fn write(&mut self, node: &mut Node, now: Now) {
        self.timeline.flush(node, now);
        if let Some(recorder) = node.recorder() {
            self.inputs.write(recorder);
        }
    }

    /// Ends the recording. The future waits until all data is on disk, or until `timeout` elapses.
    pub(super) fn end<R: Runtime>(
        self,
        node: &mut Node,
        now: Now,
        runtime: R,
        timeout: Duration,
    ) -> impl Future<Output = ()> + use<R> {
        let tail = self.inputs.end(node.recorder());
        let finish = move || {
            self.timeline.finish(now);
            tail.write_blocking();
        };

        async move {
            let written = runtime.spawn_blocking(finish).fuse();
            let timeout = runtime.sleep_until(runtime.now() + timeout).fuse();
            pin_mut!(written, timeout);
            select_biased! {
                _ = written => {}
                () = timeout => tracing::warn!("timed out waiting for the trace to be written"),
            }
        }
    }
}

/// The event loop's handle to the writer thread.
struct TraceWriter {
    /// Channel to the writer thread, or `None` if the thread has exited with an error.
    chunks: Option<SyncSender<Vec<u8>>>,
    /// Bytes that could not be sent because the channel was full.
    pending: Vec<u8>,
    writer: Option<JoinHandle<()>>,
    has_logged_gap: bool,
}

/// Trace data that remains to be written at shutdown.
struct TraceTail {
    trace: TraceWriter,
    last: Vec<u8>,
}

impl TraceWriter {
    /// Creates the trace file, after rotating the traces of earlier generations so that all traces
    /// together stay within `limit` bytes. This function blocks. If startup fails later, an empty
    /// file is left behind, which is reused at the next startup.
    fn create(path: &Path, limit: u64) -> io::Result<Self> {
        rotate(path, limit / 2)?;
        let output = Capped { file: create_private(path)?, left: limit / 2 };
        Self::start(path.display().to_string(), output, |output| output.file.sync_all())
    }

    fn start<W: Write + Send + 'static>(
        name: String,
        output: W,
        sync: impl FnOnce(&W) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (chunks, receiver) = sync_channel(CHUNKS_MAX);
        let work = in_span(move || {
            if let Err(error) = write(&receiver, output, sync) {
                if error.kind() == io::ErrorKind::QuotaExceeded {
                    tracing::info!(%name, "the trace has no more room for inputs; the timeline goes on");
                } else {
                    tracing::error!(%name, %error, "failed to write the trace; only the timeline goes on");
                }
            }
        });
        let writer = thread::Builder::new().name("ifrit-record".into()).spawn(work)?;

        Ok(Self {
            chunks: Some(chunks),
            pending: Vec::new(),
            writer: Some(writer),
            has_logged_gap: false,
        })
    }

    /// Forwards new recorder output to the writer thread, if the channel has capacity.
    fn write(&mut self, recorder: &mut Recorder) {
        if self.pending.is_empty() {
            self.pending = recorder.take();
        }

        if recorder.has_gap() && !self.has_logged_gap {
            self.has_logged_gap = true;
            tracing::error!("the disk cannot keep up with the trace; only the timeline goes on");
        }

        if self.pending.is_empty() {
            return;
        }

        let chunk = std::mem::take(&mut self.pending);
        let Some(chunks) = &self.chunks else { return };
        match chunks.try_send(chunk) {
            Ok(()) => {}
            Err(TrySendError::Full(chunk)) => self.pending = chunk,
            Err(TrySendError::Disconnected(_)) => self.chunks = None,
        }
    }

    /// Finishes the trace. Writing the remaining data blocks, so it is left to the caller.
    fn end(self, recorder: Option<&mut Recorder>) -> TraceTail {
        let mut last = Vec::new();
        if let Some(recorder) = recorder {
            recorder.finish();
            last = recorder.take();
        }
        TraceTail { trace: self, last }
    }
}

impl TraceTail {
    fn write_blocking(mut self) {
        if let Some(chunks) = self.trace.chunks.take() {
            for chunk in [std::mem::take(&mut self.trace.pending), self.last] {
                // If the writer thread has exited, it has already logged the error.
                drop(chunks.send(chunk));
            }
        }

        // The sender has been dropped, so the thread exits once it has written everything.
        if let Some(writer) = self.trace.writer.take() {
            drop(writer.join());
        }
    }
}

/// Renames the trace at `path` to `path.1`, that one to `path.2`, and so on. Keeps the newest
/// traces that fit in `limit` bytes. Files that are not traces are never renamed or deleted.
fn rotate(path: &Path, limit: u64) -> io::Result<()> {
    let numbered = |n: usize| match n {
        0 => path.to_owned(),
        n => path.with_added_extension(n.to_string()),
    };

    let mut kept = 0;
    let mut total = 0;
    for n in 0..=OLD_TRACES_MAX {
        let Some(len) = trace_len(&numbered(n))? else { break };
        total += len;
        if total <= limit && n < OLD_TRACES_MAX {
            kept = n + 1;
        } else {
            fs::remove_file(numbered(n))?;
        }
    }

    // Oldest first, so that no trace overwrites another.
    for n in (0..kept).rev() {
        fs::rename(numbered(n), numbered(n + 1))?;
    }
    Ok(())
}

/// Returns whether `path` holds something other than a trace. A member refuses to record to such a
/// file, so that it never overwrites one. This function blocks.
pub fn is_unrelated_file(path: &Path) -> bool {
    trace_len(path).is_err_and(|error| error.kind() == io::ErrorKind::AlreadyExists)
}

/// Returns the size of a trace, or `None` if the file is missing or empty. Fails with
/// `AlreadyExists` if it has other content.
fn trace_len(path: &Path) -> io::Result<Option<u64>> {
    let len = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_file() && metadata.len() > 0 => metadata.len(),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => return Ok(None),
    };

    // A power failure can leave zeros. Other files, such as disk images, may begin with fewer.
    let mut start = Vec::new();
    File::open(path)?.take(64 * 1024).read_to_end(&mut start)?;
    let is_own = start.iter().zip(MAGIC).all(|(byte, expected)| *byte == expected)
        || start.iter().all(|byte| *byte == 0);
    if is_own { Ok(Some(len)) } else { Err(io::ErrorKind::AlreadyExists.into()) }
}

/// A file that accepts a limited number of bytes.
struct Capped {
    file: File,
    left: u64,
}

impl Write for Capped {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }

        let len = usize::try_from(self.left).map_or(bytes.len(), |left| left.min(bytes.len()));
        let written = self.file.write(&bytes[..len])?;
        self.left -= written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn write<W: Write>(
    chunks: &Receiver<Vec<u8>>,
    mut output: W,
    sync: impl FnOnce(&W) -> io::Result<()>,
) -> io::Result<()> {
    for chunk in chunks {
        output.write_all(&chunk)?;
    }
    output.flush()?;
    sync(&output)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing;
    use ifrit_core::{
        Action, Command, Config, Input, Mono, Now, PersistedState, Protocol, RngSeed,
        recorder::{Ended, replay},
    };
    use ifrit_node::pki::RingVerifier;
    use std::sync::{Arc, Mutex, mpsc};

    /// A mock disk that appends to a shared buffer. Each write blocks until it receives a permit.
    struct SlowDisk {
        permits: Receiver<()>,
        written: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for SlowDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.permits.recv().map_err(|_| io::ErrorKind::StorageFull)?;
            self.written.lock().expect("lock is not poisoned").extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn now() -> Now {
        Now { mono: Mono::from_nanos(1), wall: testing::START + std::time::Duration::from_secs(60) }
    }

    fn recorded_member(waiting_max: usize) -> (Protocol, Recorder) {
        let me = testing::identity();
        let verifier = Arc::new(RingVerifier);
        let mut config = Config::new(me.root.clone());
        config.verifier = verifier;
        let started = Recorder::start(
            config,
            me.local(),
            PersistedState::default(),
            RngSeed([3; 32]),
            now(),
            waiting_max,
        );
        started.expect("valid configuration")
    }

    /// Handles one event and drains the resulting actions.
    fn step(member: &mut Protocol, recorder: &mut Recorder, n: u8) {
        let tags = Input::Command(Command::SetTags(vec![n; 100]));
        recorder.handle(member, now(), tags).expect("command is accepted");
        while !matches!(recorder.poll_action(member), Action::Wait { .. }) {}
    }

    #[test]
    fn stalled_disk_causes_gap_without_blocking_member() {
        let (permit_tx, permits) = mpsc::sync_channel(1_000);
        let written = Arc::<Mutex<Vec<u8>>>::default();
        let disk = SlowDisk { permits, written: Arc::clone(&written) };
        let mut trace =
            TraceWriter::start("slow".into(), disk, |_| Ok(())).expect("spawn writer thread");
        let (mut member, mut recorder) = recorded_member(4_000);
        for n in 0..=250 {
            step(&mut member, &mut recorder, n);
            trace.write(&mut recorder);
        }
        assert!(recorder.has_gap() && trace.has_logged_gap);
        for _ in 0..100 {
            permit_tx.send(()).expect("channel is open");
        }
        trace.end(Some(&mut recorder)).write_blocking();
        let replayed =
            replay(&written.lock().expect("lock is not poisoned"), Arc::new(RingVerifier))
                .expect("replay matches");
        assert_eq!(replayed.ended, Ended::Gap);
        assert!((5..100).contains(&replayed.inputs), "{replayed:?}");
    }

    #[test]
    fn disk_failure_only_stops_recording() {
        let (permit_tx, permits) = mpsc::sync_channel(1_000);
        let written = Arc::<Mutex<Vec<u8>>>::default();
        let disk = SlowDisk { permits, written: Arc::clone(&written) };
        let mut trace =
            TraceWriter::start("full".into(), disk, |_| Ok(())).expect("spawn writer thread");
        let (mut member, mut recorder) = recorded_member(usize::MAX);
        permit_tx.send(()).expect("channel is open");
        drop(permit_tx);
        for n in 0..=250 {
            step(&mut member, &mut recorder, n);
            trace.write(&mut recorder);
        }
        trace.end(Some(&mut recorder)).write_blocking();
        let replayed =
            replay(&written.lock().expect("lock is not poisoned"), Arc::new(RingVerifier))
                .expect("replay matches");
        assert_eq!(replayed.ended, Ended::Truncated { mid_record: false });
    }

    #[test]
    fn only_empty_regular_file_is_overwritten() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let create = |name: &str| match TraceWriter::create(&dir.path().join(name), 1000) {
            Ok(trace) => {
                trace.end(None).write_blocking();
                None
            }
            Err(error) => Some(error.kind()),
        };
        assert_eq!((create("new"), create("new")), (None, None), "an empty file should be reused");
        std::fs::write(dir.path().join("full"), b"x").expect("write file");
        assert_eq!(create("full"), Some(io::ErrorKind::AlreadyExists));
        assert_eq!(
            create(""),
            Some(io::ErrorKind::AlreadyExists),
            "a directory should be rejected"
        );
        assert_eq!(create("no/such"), Some(io::ErrorKind::NotFound));
        assert!(!crate::host::system().metadata(&dir.path().join("new")).unwrap().is_exposed);
    }

    #[test]
    fn traces_of_earlier_generations_are_kept_within_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let (path, limit) = (dir.path().join("trace"), 1000);
        for generation in 0..10 {
            let len = if generation == 9 { 5000 } else { 200 };
            let last = [&MAGIC[..], &vec![generation; len - MAGIC.len()]].concat();
            TraceTail { trace: TraceWriter::create(&path, limit).unwrap(), last }.write_blocking();
        }
        let mut files: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path()).collect();
        files.sort();
        let contents: Vec<_> = files.iter().map(|file| fs::read(file).unwrap()).collect();
        let generations: Vec<_> =
            contents.iter().map(|bytes| (bytes[MAGIC.len()], bytes.len())).collect();
        assert_eq!(generations, [(9, 500), (8, 200), (7, 200)], "{files:?}");
    }
}
