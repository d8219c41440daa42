//! Records a member's inputs in a *trace*, so that its behaviour can be reproduced with [`replay`].
//!
//! ```text
//!   driver ──► Recorder::handle(member, now, input) ──► Protocol::handle
//!                 │ the input, new signatures, a digest of the result
//!                 ▼
//!              bytes ──► a file ──► replay() ──► an identical Protocol, record by record
//! ```
//!
//! [`replay_with`] also shows each step, which a [`Decoder`] turns into text.
//! `ifrit-sim replay FILE --timeline` is built on them.
//!
//! # Secrets
//!
//! A trace never contains the private key. It stores the signatures instead, which the replay
//! verifies against the certificate's key and passes to the member. **Keep it secret nonetheless:**
//!
//! - It contains the seed, which determines the nonces of the member's probes. A member reseeds
//!   every 10 s, so an old copy predicts nothing. However, an attacker who can read the file while
//!   it grows can collect the answers to those probes in advance, and so hide a crash from the
//!   member.
//! - It contains the payload of every application message sent or received, and all values.
//!
//! # Format
//!
//! `"ifrit tr"`, version `u8`, then records: kind `u8`, length `u32`, checksum `[8]` (the first
//! bytes of SHA-256 over kind, length and payload), payload. Integers are big-endian; payloads
//! marked * are postcard.
//!
//! | kind | payload |
//! |---|---|
//! | 1 header * | crate version, root, addresses, tags, seeds, packet support, certificate, persisted state, seed, start |
//! | 2 input * | time, [`Input`] |
//! | 3 signature | 64 bytes; follows the input that caused it |
//! | 4 check | actions drained since the last check `u32`, running digest `[16]` |
//! | 5 gap | empty; later records were lost, so the replay ends here |
//! | 6 end | empty; the recording ended normally |
//!
//! The header comes first, followed by a check covering the member's creation. Each input is
//! followed by its signatures and a check. The digest covers all actions drained so far, in the
//! postcard encoding, and the digest of the view after each input. Rejected inputs have no effect
//! and are not recorded.
//!
//! A trace may be truncated at any point, or end in zeros. The replay runs up to that point and reports what is
//! missing.

mod decode;
mod digest;
mod format;
mod replay;

pub use decode::{Decoded, Decoder};
pub use format::MAGIC;
pub use replay::{
    Difference, Ended, Mismatch, ReplayError, Replayed, Step, replay, replay_beyond, replay_with,
    started,
};

use self::{
    digest::RunningDigest,
    format::{Header, Record},
};
use crate::{
    Now, RngSeed,
    api::{
        action::Action,
        config::{Config, ConfigError, LocalIdentity, PersistedState},
        input::{Input, Refused},
    },
    crypto::{PublicKey, Signature, Signer},
    protocol::Protocol,
};
use alloc::{boxed::Box, vec::Vec};
use core::mem;

/// Records one member, from its start. After [`Recorder::start`], all calls to the member must go
/// through the recorder.
///
/// The overhead is one hash over all input and output, and one copy of the input.
#[derive(Debug)]
pub struct Recorder {
    out: Vec<u8>,
    buffered_max: usize,
    /// Number of header bytes not yet taken. The header contains the stored view, so it is exempt
    /// from `buffered_max`.
    header: usize,
    digest: RunningDigest,
    /// Number of actions drained since the last check.
    drained: u32,
    /// Whether a check must be written before the next input.
    needs_check: bool,
    /// Whether the last action was a wait. Consecutive waits are recorded only once.
    is_waiting: bool,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Running,
    Gap,
    Ended,
}

impl Recorder {
    /// Creates a member as [`Protocol::new`] does, and starts recording it. The recording ends with
    /// a gap if more than `buffered_max` bytes accumulate without being taken.
    ///
    /// A recording contains the root certificate, so it stays empty if the cluster's key
    /// [follows from that certificate](crate::certificate::Root::derived_key).
    ///
    /// # Errors
    /// Returns the same errors as [`Protocol::new`].
    pub fn start(
        config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        seed: RngSeed,
        now: Now,
        buffered_max: usize,
    ) -> Result<(Protocol, Self), ConfigError> {
        let (out, state) = if config.root.derived_key().is_some() {
            (Vec::new(), State::Ended)
        } else {
            let header = Header::of(&config, &me.certificate, &stored, seed, now);
            (format::begin(&header), State::Running)
        };

        let signer = Box::new(LoggingSigner { signer: me.signer, signatures: Vec::new() });
        let me = LocalIdentity { certificate: me.certificate, signer };
        let mut member = Protocol::new(config, me, stored, seed, now)?;

        let mut recorder = Self {
            header: out.len(),
            out,
            buffered_max,
            digest: RunningDigest::default(),
            drained: 0,
            needs_check: false,
            is_waiting: false,
            state,
        };
        recorder.record_results(&mut member);
        Ok((member, recorder))
    }

    /// Records the input, then calls [`Protocol::handle`].
    ///
    /// # Errors
    /// Returns the same errors as [`Protocol::handle`]. A rejected input is not recorded.
    pub fn handle(
        &mut self,
        member: &mut Protocol,
        now: Now,
        input: Input<'_>,
    ) -> Result<(), Refused> {
        self.write_pending_check();

        // The member consumes the input, so write it first and take it back if it is rejected.
        let record_start = self.out.len();
        self.write(&Record::Input(now, input.clone()));

        let result = member.handle(now, input);
        match result {
            Ok(()) => self.record_results(member),
            Err(_) if self.is_running() => self.out.truncate(record_start),
            Err(_) => {}
        }
        result
    }

    /// Calls [`Protocol::poll_action`] and records the action.
    pub fn poll_action(&mut self, member: &mut Protocol) -> Action {
        let action = member.poll_action();
        let is_waiting = matches!(action, Action::Wait { .. });
        let is_repeated_wait = is_waiting && self.is_waiting;

        if self.is_running() && !is_repeated_wait {
            self.is_waiting = is_waiting;
            self.digest.action(&action);
            self.drained += 1;
            self.needs_check = true;
        }
        action
    }

    /// Ends the recording normally.
    pub fn finish(&mut self) {
        self.write_pending_check();
        self.write(&Record::End);
        if self.is_running() {
            self.state = State::Ended;
        }
    }

    /// Returns the bytes recorded since the last call, to be appended to the file. They may end in
    /// the middle of a record.
    pub fn take(&mut self) -> Vec<u8> {
        self.header = 0;
        mem::take(&mut self.out)
    }

    /// Returns `true` if the recording ended because the buffer overflowed.
    pub fn has_gap(&self) -> bool {
        self.state == State::Gap
    }

    fn is_running(&self) -> bool {
        self.state == State::Running
    }

    /// Records the signatures and the view that resulted from an input.
    fn record_results(&mut self, member: &mut Protocol) {
        for signature in member.take_signatures() {
            self.write(&Record::Signature(signature));
        }

        self.digest.view(&member.view().digest());
        self.needs_check = true;
        self.is_waiting = false;
    }

    fn write_pending_check(&mut self) {
        if !self.needs_check {
            return;
        }

        self.write(&Record::Check { drained: self.drained, digest: self.digest.value() });
        self.needs_check = false;
        self.drained = 0;
    }

    /// Appends a record, or ends the recording with a gap if the record does not fit.
    fn write(&mut self, record: &Record<'_>) {
        if !self.is_running() {
            return;
        }

        let record_start = self.out.len();
        format::write(record, &mut self.out);
        if self.out.len() - self.header > self.buffered_max {
            self.out.truncate(record_start);
            format::write(&Record::Gap, &mut self.out);
            self.state = State::Gap;
        }
    }
}

/// A signer that buffers its signatures until they are recorded.
#[derive(Debug)]
struct LoggingSigner {
    signer: Box<dyn Signer>,
    signatures: Vec<Signature>,
}

impl Signer for LoggingSigner {
    fn sign(&mut self, message: &[u8]) -> Signature {
        let signature = self.signer.sign(message);
        self.signatures.push(signature);
        signature
    }

    fn public_key(&self) -> PublicKey {
        self.signer.public_key()
    }

    fn take_log(&mut self) -> Vec<Signature> {
        mem::take(&mut self.signatures)
    }
}
