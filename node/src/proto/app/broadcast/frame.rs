//! Relay stream framing. The stream's initiator sends announcements and broadcasts; the acceptor
//! sends requests.
//!
//! A frame consists of a tag (u8), a length (u32) and a payload. Unknown tags are skipped for
//! forward compatibility.

use ifrit_core::{
    MemberId,
    records::{BroadcastMessage, RunId},
};

const TAG_RANGE: u8 = 1;
const TAG_BODY: u8 = 2;
const TAG_PULL: u8 = 3;
const TAG_AGAIN: u8 = 4;
const TAG_TIPS: u8 = 5;
const TAG_UNKNOWN: u8 = 6;
const TAG_CONFIRM: u8 = 7;
const TAG_DELIVERED: u8 = 8;

const HEADER_LEN: usize = 5;

/// A frame on a relay stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RelayFrame {
    /// Announces that the sender has delivered broadcasts `first..next` of a run and no longer
    /// stores any before `first`.
    Range { run_id: RunId, first: u64, next: u64, tip: Tip },
    /// A single broadcast, as signed by its author.
    Body(Vec<u8>),
    /// Requests `count` broadcasts of a run, starting at `from`.
    Pull { run_id: RunId, from: u64, count: u32 },
    /// Requests that all announcements be resent, because some were dropped for lack of capacity.
    Again,
    /// Tips of up to [`TIPS_MAX`] runs, identifying broadcasts that the neighbour probably already
    /// has.
    Tips(Vec<Tip>),
    /// Requests announcements for the runs whose tips the sender does not recognise.
    Unknown(Vec<Tip>),
    /// Asks how far the receiver has delivered a run of the sender, which is about to stop.
    Confirm { run: u64 },
    /// Responds to [`RelayFrame::Confirm`] with the next sequence number to be delivered.
    Delivered { next: u64 },
}

/// Maximum number of tips per frame, chosen so that the frame fits in the same packet as a ping.
pub(super) const TIPS_MAX: usize = 128;

/// Hash prefix of the last broadcast in a range, or all zeros if the range is empty. Two different
/// tips for the same sequence number indicate equivocation.
pub(crate) type Tip = [u8; 8];

/// Error returned for bytes that cannot be the start of a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl RelayFrame {
    /// Encoded size of an announcement.
    pub(crate) const RANGE_BYTES: usize = HEADER_LEN + 32 + 3 * 8 + size_of::<Tip>();

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Range { run_id, first, next, tip } => {
                let numbers = [run_id.run, *first, *next].map(u64::to_be_bytes).concat();
                join(TAG_RANGE, &[&run_id.author.0, &numbers, tip])
            }
            Self::Body(bytes) => join(TAG_BODY, &[bytes]),
            Self::Pull { run_id, from, count } => {
                let numbers = [run_id.run, *from].map(u64::to_be_bytes).concat();
                join(TAG_PULL, &[&run_id.author.0, &numbers, &count.to_be_bytes()])
            }
            Self::Confirm { run } => join(TAG_CONFIRM, &[&run.to_be_bytes()]),
            Self::Delivered { next } => join(TAG_DELIVERED, &[&next.to_be_bytes()]),
            Self::Again => join(TAG_AGAIN, &[]),
            Self::Tips(tips) => join(TAG_TIPS, &[tips.as_flattened()]),
            Self::Unknown(tips) => join(TAG_UNKNOWN, &[tips.as_flattened()]),
        }
    }

    /// Parses a frame's payload. Returns `Ok(None)` if the tag is unknown.
    fn parse(tag: u8, content: &[u8]) -> Result<Option<Self>, Malformed> {
        let parsed = match tag {
            TAG_RANGE => parse_range(content),
            TAG_BODY => Some(Self::Body(content.to_vec())),
            TAG_PULL => parse_pull(content),
            TAG_AGAIN => content.is_empty().then_some(Self::Again),
            TAG_TIPS => parse_tips(content).map(Self::Tips),
            TAG_UNKNOWN => parse_tips(content).map(Self::Unknown),
            TAG_CONFIRM => parse_number(content).map(|run| Self::Confirm { run }),
            TAG_DELIVERED => parse_number(content).map(|next| Self::Delivered { next }),
            _ => return Ok(None),
        };
        parsed.map(Some).ok_or(Malformed)
    }
}

/// Incremental frame decoder.
#[derive(Debug, Default)]
pub(crate) struct FrameReader {
    bytes: Vec<u8>,
    /// Number of buffered bytes already decoded.
    consumed: usize,
}

impl FrameReader {
    /// Returns the buffer to which received bytes should be appended.
    pub(crate) fn fill(&mut self) -> &mut Vec<u8> {
        self.bytes.drain(..std::mem::take(&mut self.consumed));
        &mut self.bytes
    }

    /// Returns the next frame, or `None` if it is incomplete. Frames longer than the largest
    /// broadcast are rejected without waiting for their payload.
    pub(crate) fn next(&mut self) -> Result<Option<RelayFrame>, Malformed> {
        loop {
            let unread = &self.bytes[self.consumed..];
            let Some((head, rest)) = unread.split_first_chunk::<HEADER_LEN>() else {
                return Ok(None);
            };
            let [tag, len @ ..] = *head;
            let len = u32::from_be_bytes(len) as usize;
            if len > BroadcastMessage::MAX {
                return Err(Malformed);
            }
            let Some(content) = rest.get(..len) else { return Ok(None) };
            let frame = RelayFrame::parse(tag, content)?;
            self.consumed += HEADER_LEN + len;
            if frame.is_some() {
                return Ok(frame);
            }
        }
    }
}

fn join(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(HEADER_LEN + len);
    out.push(tag);
    out.extend((len as u32).to_be_bytes());
    for part in parts {
        out.extend_from_slice(part);
    }
    out
}

fn parse_range(content: &[u8]) -> Option<RelayFrame> {
    let (run_id, rest) = parse_run(content)?;
    let (first, rest) = rest.split_first_chunk()?;
    let (next, rest) = rest.split_first_chunk()?;
    let (first, next) = (u64::from_be_bytes(*first), u64::from_be_bytes(*next));
    (first <= next).then_some(RelayFrame::Range { run_id, first, next, tip: rest.try_into().ok()? })
}

fn parse_pull(content: &[u8]) -> Option<RelayFrame> {
    let (run_id, rest) = parse_run(content)?;
    let (from, rest) = rest.split_first_chunk()?;
    let count = u32::from_be_bytes(rest.try_into().ok()?);
    Some(RelayFrame::Pull { run_id, from: u64::from_be_bytes(*from), count })
}

fn parse_number(content: &[u8]) -> Option<u64> {
    content.try_into().ok().map(u64::from_be_bytes)
}

fn parse_tips(content: &[u8]) -> Option<Vec<Tip>> {
    let (tips, rest) = content.as_chunks();
    (rest.is_empty() && tips.len() <= TIPS_MAX).then(|| tips.to_vec())
}

fn parse_run(content: &[u8]) -> Option<(RunId, &[u8])> {
    let (author, rest) = content.split_first_chunk()?;
    let (run, rest) = rest.split_first_chunk()?;
    Some((RunId { author: MemberId(*author), run: u64::from_be_bytes(*run) }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn frames() -> Vec<RelayFrame> {
        let run_id = RunId { author: MemberId([7; 32]), run: 9 };
        vec![
            RelayFrame::Range { run_id, first: 3, next: 5, tip: [1; 8] },
            RelayFrame::Body(vec![1, 2, 3]),
            RelayFrame::Pull { run_id, from: 4, count: 32 },
            RelayFrame::Again,
            RelayFrame::Tips(vec![[1; 8], [2; 8]]),
            RelayFrame::Unknown(vec![[3; 8]]),
        ]
    }

    #[test]
    fn frames_round_trip_with_any_chunk_size() {
        let unknown = join(99, &[b"from a future version"]);
        let bytes: Vec<u8> =
            frames().iter().flat_map(|frame| [frame.encode(), unknown.clone()].concat()).collect();
        for step in [1, 7, bytes.len()] {
            let (mut reader, mut out) = (FrameReader::default(), Vec::new());
            for chunk in bytes.chunks(step) {
                reader.fill().extend_from_slice(chunk);
                while let Some(frame) = reader.next().expect("frame should be well-formed") {
                    out.push(frame);
                }
            }
            assert_eq!(out, frames());
            assert!(reader.fill().is_empty());
        }
    }

    #[test]
    fn malformed_frames_are_rejected_early() {
        let too_long =
            [&[TAG_BODY][..], &(BroadcastMessage::MAX as u32 + 1).to_be_bytes()].concat();
        let run_id = RunId { author: MemberId([7; 32]), run: 9 };
        let backwards = RelayFrame::Range { run_id, first: 5, next: 4, tip: [0; 8] }.encode();
        let mut short = RelayFrame::Pull { run_id, from: 4, count: 32 }.encode();
        short[4] -= 1;
        let too_many = RelayFrame::Tips(vec![[0; 8]; TIPS_MAX + 1]).encode();
        for bytes in [too_long, backwards, short, too_many] {
            assert_eq!(FrameReader { bytes, consumed: 0 }.next(), Err(Malformed));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let mut reader = FrameReader { bytes, consumed: 0 };
            while let Ok(Some(_)) = reader.next() {}
        }
    }
}
