//! Replays a trace and compares the results.

use super::{
    digest::{RunningDigest, ShortDigest},
    format::{Header, OpenError, ReadError, Record, Records, VERSION},
};
use crate::{
    MemberId, Now,
    api::{
        action::Action,
        config::{Config, ConfigError, LocalIdentity, PersistedState},
        input::{Input, Refused},
    },
    certificate::{Certificate, CertificateError, Root},
    crypto::{PublicKey, Signature, Signer, Verifier},
    protocol::{Protocol, view::View},
};
use alloc::{borrow::ToOwned, boxed::Box, string::String, sync::Arc, vec, vec::Vec};
use core::{
    fmt,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

/// Maximum number of actions listed in a [`Difference`].
const LISTED_ACTIONS_MAX: usize = 32;

/// Maximum number of characters in the description of an input or action, which may hold a frame.
const DESCRIPTION_MAX: usize = 200;

/// The result of a replay that matched the recording.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replayed {
    /// The recorded member.
    pub member: MemberId,
    /// The version of this crate that recorded the trace.
    pub version: String,
    /// Number of records read, including the header.
    pub records: u64,
    /// Number of inputs that were replayed with identical results.
    pub inputs: u64,
    /// Number of actions that those inputs produced.
    pub actions: u64,
    /// Time of the last replayed input, or the start time if there was none.
    pub end: Now,
    /// How the trace ends.
    pub ended: Ended,
}

/// One step of a replay: an input, and what the member did in response.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Step<'a> {
    /// The time of the input on the recorded member's clocks.
    pub now: Now,
    /// The input, or `None` at the start and for further actions of the previous input.
    pub input: Option<&'a Input<'a>>,
    /// The actions that the recorded member's event loop drained before its next input.
    pub actions: &'a [Action],
    /// The view after the input.
    pub view: View<'a>,
    /// Whether this or an earlier step differs from the recording. See [`replay_beyond`].
    pub has_diverged: bool,
}

/// How a trace ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The recording ended normally.
    Complete,
    /// The recorder's buffer overflowed, and later records were lost.
    Gap,
    /// The trace was truncated, or its writer was killed. Actions after the last input may be
    /// missing.
    Truncated {
        /// Whether the trace ends in the middle of a record.
        mid_record: bool,
    },
}

/// Error returned when a replay fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The input is not a member trace.
    #[error("not a member trace")]
    NotATrace,
    /// The trace has an unsupported format version.
    #[error("unsupported trace format {0} (expected {ours}): replay the trace with the version that recorded it", ours = VERSION)]
    UnsupportedFormat(u8),
    /// The trace ends before its first input.
    #[error("the trace header is truncated")]
    NoHeader,
    /// A record is damaged. All earlier records were replayed successfully.
    #[error("record {record} is damaged; the preceding {inputs} inputs replayed successfully")]
    Damaged {
        /// Index of the damaged record. The header is record 0.
        record: u64,
        /// Number of inputs before the damaged record.
        inputs: u64,
    },
    /// The root or certificate in the header is invalid.
    #[error("invalid certificate in the trace header: {0}")]
    Certificate(CertificateError),
    /// The member could not be created from the header.
    #[error("failed to create the member from the trace header: {0}")]
    Config(ConfigError),
    /// The replay diverged from the recording.
    #[error(transparent)]
    Differs(Box<Difference>),
}

impl From<ConfigError> for ReplayError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<CertificateError> for ReplayError {
    fn from(error: CertificateError) -> Self {
        Self::Certificate(error)
    }
}

/// The first divergence between a replay and its recording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct Difference {
    /// Record index of the input, or 0 if the replay diverged at startup.
    pub record: u64,
    /// Number of preceding inputs, all of which matched.
    pub inputs: u64,
    /// Time of the input.
    pub at: Now,
    /// A description of the input.
    pub input: String,
    /// Kind of mismatch.
    pub mismatch: Mismatch,
    /// Descriptions of the first 32 actions that followed the input in the replay.
    pub actions: Vec<String>,
    /// Number of actions that the recorded member drained before its next input, if known.
    pub recorded: Option<u32>,
    /// The version of this crate that recorded the trace.
    pub version: String,
}

/// The way in which a replay diverged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mismatch {
    /// The actions or the view differ.
    Actions,
    /// The replay rejected the input.
    Refused(Refused),
    /// The replay signed different or additional messages.
    UnexpectedSignature,
    /// The replay signed fewer messages.
    MissingSignature,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "replay diverged from the recording at record {}", self.record)?;
        writeln!(
            f,
            "  after {} matching inputs, at {} ns: {}",
            self.inputs, self.at.mono.0, self.input
        )?;

        match self.mismatch {
            Mismatch::Actions => {
                writeln!(f, "  the actions or the view differ from the recording")?
            }
            Mismatch::Refused(refused) => writeln!(f, "  the input was rejected: {refused}")?,
            Mismatch::UnexpectedSignature => {
                writeln!(f, "  the replay signed a message that is not in the recording")?
            }
            Mismatch::MissingSignature => {
                writeln!(f, "  the replay did not sign a message that is in the recording")?
            }
        }

        if let Some(recorded) = self.recorded {
            writeln!(f, "  the recorded run produced {recorded} actions at this point")?;
        }
        writeln!(f, "  actions in the replay:")?;
        for action in &self.actions {
            writeln!(f, "    {action}")?;
        }

        write!(
            f,
            "  recorded with version {}, replayed with version {}",
            self.version,
            env!("CARGO_PKG_VERSION")
        )
    }
}

/// Recreates the recorded member, feeds it the recorded inputs, and compares the results.
///
/// `verifier` must accept the same signatures as the recorded member's verifier, which any correct
/// verifier does.
///
/// # Errors
/// Returns a [`ReplayError`] at the first divergence, or if the trace is damaged. A truncated trace
/// is not an error; see [`Ended`].
pub fn replay(bytes: &[u8], verifier: Arc<dyn Verifier>) -> Result<Replayed, ReplayError> {
    replay_with(bytes, verifier, |_| {})
}

/// Like [`replay`], but calls `on_step` with every step that has matched the recording.
///
/// ```
/// use ifrit_core::{Action, Notification, crypto::Verifier, recorder};
/// use std::sync::Arc;
///
/// fn print_crashes(trace: &[u8], verifier: Arc<dyn Verifier>) -> Result<(), recorder::ReplayError> {
///     recorder::replay_with(trace, verifier, |step| {
///         for action in step.actions {
///             if let Action::Notify(Notification::Down { member, .. }) = action {
///                 let heard = step.view.reachability(member).heard;
///                 println!("{member} is down at {:?}, last heard at {heard:?}", step.now.mono);
///             }
///         }
///     })?;
///     Ok(())
/// }
/// ```
///
/// # Errors
/// Returns the same errors as [`replay`], after the steps that preceded them.
pub fn replay_with(
    bytes: &[u8],
    verifier: Arc<dyn Verifier>,
    mut on_step: impl FnMut(Step<'_>),
) -> Result<Replayed, ReplayError> {
    Playback::new(bytes, verifier)?.run(&mut on_step, false)
}

/// Like [`replay_with`], but goes on after a divergence. The later steps show what this version does
/// with the recorded inputs, which may be far from what the member did.
///
/// # Errors
/// Returns the same errors as [`replay`], after the last step.
pub fn replay_beyond(
    bytes: &[u8],
    verifier: Arc<dyn Verifier>,
    mut on_step: impl FnMut(Step<'_>),
) -> Result<Replayed, ReplayError> {
    Playback::new(bytes, verifier)?.run(&mut on_step, true)
}

/// Returns the time at which the recorded member started, if the header can be read.
pub fn started(bytes: &[u8]) -> Option<Now> {
    Records::open(bytes).ok().map(|(header, _)| header.now)
}

fn describe(item: &impl fmt::Debug) -> String {
    alloc::format!("{item:?}").chars().take(DESCRIPTION_MAX).collect()
}

/// A replay in progress.
struct Playback<'a> {
    records: Records<'a>,
    header: Header<'a>,
    member: Protocol,
    signature_check: Arc<SignatureCheck>,
    digest: RunningDigest,
    /// Number of signature records read.
    signatures: usize,
    last_input: Option<RecordedInput<'a>>,
    /// Whether the check that follows the header or the last input has yet to be read.
    awaits_check: bool,
    /// The first divergence.
    difference: Option<ReplayError>,
    result: Replayed,
}

struct RecordedInput<'a> {
    /// Index of the record.
    record: u64,
    now: Now,
    input: Input<'a>,
}

impl<'a> Playback<'a> {
    fn new(bytes: &'a [u8], verifier: Arc<dyn Verifier>) -> Result<Self, ReplayError> {
        let (header, records) = Records::open(bytes)?;
        let root = Root::from_bundle(&header.root, &*verifier)?;
        let certificate = Certificate::parse(header.certificate, &root)?;

        let signature_check = Arc::new(SignatureCheck::default());
        let signer = ReplaySigner {
            key: certificate.key(),
            signatures: signatures(records.clone()).into_iter(),
            verifier: Arc::clone(&verifier),
            check: Arc::clone(&signature_check),
        };

        let config = Config {
            root,
            addrs: header.addrs.clone(),
            tags: header.tags.to_vec(),
            seeds: header.seeds,
            has_packets: header.has_packets,
            is_draining: header.is_draining,
            drains_when_lossy: header.drains_when_lossy,
            verifier,
        };
        let me =
            LocalIdentity { certificate: header.certificate.to_vec(), signer: Box::new(signer) };
        let stored = PersistedState {
            epoch_ceiling: header.epoch_ceiling,
            records: header.records.to_vec(),
        };
        let member = Protocol::new(config, me, stored, header.seed, header.now)?;

        let result = Replayed {
            member: certificate.id,
            version: header.version.to_owned(),
            records: 1,
            inputs: 0,
            actions: 0,
            end: header.now,
            ended: Ended::Truncated { mid_record: false },
        };

        let mut digest = RunningDigest::default();
        digest.view(&member.view().digest());

        Ok(Self {
            records,
            header,
            member,
            signature_check,
            digest,
            signatures: 0,
            last_input: None,
            awaits_check: true,
            difference: None,
            result,
        })
    }

    fn run(
        mut self,
        on_step: &mut dyn FnMut(Step<'_>),
        goes_beyond: bool,
    ) -> Result<Replayed, ReplayError> {
        let ended = loop {
            let record = match self.records.next() {
                Ok(Some(record)) => record,
                Ok(None) => break Ended::Truncated { mid_record: false },
                Err(ReadError::Truncated) => break Ended::Truncated { mid_record: true },
                Err(ReadError::Damaged) => return Err(self.damaged()),
            };
            self.result.records += 1;

            match record {
                Record::Input(now, input) => self.feed(now, input)?,
                Record::Signature(_) => self.signatures += 1,
                Record::Check { drained, digest } => {
                    let actions = self.compare(drained, &digest);
                    if self.difference.is_some() && !goes_beyond {
                        break Ended::Gap;
                    }
                    self.finish_step(&actions, on_step);
                }
                Record::Gap => break Ended::Gap,
                Record::End => break Ended::Complete,
            }
        };

        self.difference.map_or(Ok(Replayed { ended, ..self.result }), Err)
    }

    fn feed(&mut self, now: Now, input: Input<'a>) -> Result<(), ReplayError> {
        if self.awaits_check {
            // The previous input has no check record.
            return Err(self.damaged());
        }

        self.last_input =
            Some(RecordedInput { record: self.records.number, now, input: input.clone() });
        self.awaits_check = true;

        if let Err(refused) = self.member.handle(now, input) {
            self.differs(Mismatch::Refused(refused), None, &[]);
        }
        self.digest.view(&self.member.view().digest());
        Ok(())
    }

    /// Returns the actions that follow the last input, and notes if they differ from the recording.
    fn compare(&mut self, drained: u32, digest: &ShortDigest) -> Vec<Action> {
        let actions = self.drain(if self.difference.is_some() { u32::MAX } else { drained });
        let signed = self.signature_check.signed.load(Ordering::Relaxed);
        let is_wrong = self.signature_check.is_wrong.load(Ordering::Relaxed);

        let mismatch = if is_wrong || signed > self.signatures {
            Mismatch::UnexpectedSignature
        } else if signed < self.signatures {
            Mismatch::MissingSignature
        } else if self.digest.value() != *digest {
            Mismatch::Actions
        } else {
            return actions;
        };
        self.differs(mismatch, Some(drained), &actions);
        actions
    }

    /// Counts a step, and passes it to the caller.
    fn finish_step(&mut self, actions: &[Action], on_step: &mut dyn FnMut(Step<'_>)) {
        let is_first_check = core::mem::take(&mut self.awaits_check);
        let fed = self.last_input.as_ref().filter(|_| is_first_check);

        self.result.actions += actions.len() as u64;
        if let Some(fed) = fed {
            self.result.inputs += 1;
            self.result.end = fed.now;
        }

        let input = fed.map(|fed| &fed.input);
        let has_diverged = self.difference.is_some();
        on_step(Step {
            now: self.result.end,
            input,
            actions,
            view: self.member.view(),
            has_diverged,
        });
    }

    /// Drains up to `wanted` actions, stopping after a wait.
    fn drain(&mut self, wanted: u32) -> Vec<Action> {
        let mut actions = Vec::new();
        while actions.len() < wanted as usize
            && !matches!(actions.last(), Some(Action::Wait { .. }))
        {
            let action = self.member.poll_action();
            self.digest.action(&action);
            actions.push(action);
        }
        actions
    }

    fn damaged(&self) -> ReplayError {
        let damaged =
            ReplayError::Damaged { record: self.records.number, inputs: self.result.inputs };
        self.difference.clone().unwrap_or(damaged)
    }

    /// Notes a divergence, unless there has been one.
    fn differs(&mut self, mismatch: Mismatch, recorded: Option<u32>, actions: &[Action]) {
        if self.difference.is_some() {
            return;
        }

        let (record, at, input) = match &self.last_input {
            Some(last) => (last.record, last.now, describe(&last.input)),
            None => (0, self.header.now, String::from("the start")),
        };

        self.difference = Some(ReplayError::Differs(Box::new(Difference {
            record,
            inputs: self.result.inputs,
            at,
            input,
            mismatch,
            actions: actions.iter().take(LISTED_ACTIONS_MAX).map(describe).collect(),
            recorded,
            version: self.result.version.clone(),
        })));
    }
}

impl From<OpenError> for ReplayError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Magic => Self::NotATrace,
            OpenError::Version(version) => Self::UnsupportedFormat(version),
            OpenError::Header(ReadError::Truncated) => Self::NoHeader,
            OpenError::Header(ReadError::Damaged) => Self::Damaged { record: 0, inputs: 0 },
        }
    }
}

/// Collects all signatures in a trace, in order. Read errors are left for the main pass to report.
fn signatures(mut records: Records<'_>) -> Vec<Signature> {
    let mut signatures = Vec::new();
    while let Ok(Some(record)) = records.next() {
        if let Record::Signature(signature) = record {
            signatures.push(signature);
        }
    }
    signatures
}

/// A signer that returns the recorded signatures and verifies that they match the messages.
#[derive(Debug)]
struct ReplaySigner {
    key: PublicKey,
    signatures: vec::IntoIter<Signature>,
    verifier: Arc<dyn Verifier>,
    check: Arc<SignatureCheck>,
}

/// State shared between the signer and the replay.
#[derive(Debug, Default)]
struct SignatureCheck {
    /// Number of messages that the replay has signed.
    signed: AtomicUsize,
    /// Whether a recorded signature did not match the message that the replay signed.
    is_wrong: AtomicBool,
}

impl Signer for ReplaySigner {
    fn sign(&mut self, message: &[u8]) -> Signature {
        self.check.signed.fetch_add(1, Ordering::Relaxed);

        // If no signature is left, either the trace is truncated here or the replay has diverged.
        // The next comparison determines which.
        let Some(signature) = self.signatures.next() else { return Signature([0; 64]) };
        if !self.verifier.verify(&self.key, message, &signature) {
            self.check.is_wrong.store(true, Ordering::Relaxed);
        }
        signature
    }

    fn public_key(&self) -> PublicKey {
        self.key
    }
}
