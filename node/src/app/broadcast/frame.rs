//! Framing of broadcast streams.
//!
//! A frame consists of a tag (u8), a length (u32) and a payload. Unknown tags are skipped for
//! forward compatibility.

use ifrit_core::{
    MemberId,
    records::{BroadcastMessage, SeriesId},
};
use std::mem::take;

const TAG_RANGE: u8 = 1;
const TAG_BODY: u8 = 2;
const TAG_PULL: u8 = 3;
const TAG_AGAIN: u8 = 4;
const TAG_TIPS: u8 = 5;
const TAG_UNKNOWN: u8 = 6;
const TAG_CONFIRM: u8 = 7;
const TAG_DELIVERED: u8 = 8;
const TAG_ASK_AGE: u8 = 9;
const TAG_AGE: u8 = 10;

const HEADER_LEN: usize = 5;

/// A frame on a broadcast stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BroadcastFrame {
    /// Offers the broadcasts `first..next` of a series. `is_start` claims that the earlier ones are
    /// from before the receiver's start, rather than lost.
    Range { series_id: SeriesId, first: u64, next: u64, tip: Tip, is_start: bool },
    /// The age of a broadcast in milliseconds, and the broadcast as signed by its author.
    Body(u32, Vec<u8>),
    /// Requests those of the broadcasts `first..next` that the receiver stores, up to
    /// [`BROADCAST_PULL_BYTES`](crate::limits::BROADCAST_PULL_BYTES). Replaces the series' last
    /// request, so an empty range cancels that.
    Pull { series_id: SeriesId, first: u64, next: u64 },
    /// Requests that all announcements be resent, because some were dropped for lack of capacity.
    Again,
    /// Tips of up to [`TIPS_MAX`] series, identifying broadcasts that the neighbour probably
    /// already has.
    Tips(Vec<Tip>),
    /// Requests announcements for the series whose tips the sender does not recognise.
    Unknown(Vec<Tip>),
    /// Asks how far the receiver has delivered a series of the sender, after an upload or before a
    /// stop.
    Confirm { series_id: SeriesId },
    /// Responds to [`BroadcastFrame::Confirm`] with the next sequence number to be delivered.
    Delivered { series_id: SeriesId, next: u64 },
    /// Asks for [`BroadcastFrame::Age`].
    AskAge,
    /// The age in milliseconds of the oldest broadcasts that the sender wants.
    Age(u64),
}

/// Maximum number of tips per frame, chosen so that the frame fits in the same packet as a ping.
pub(super) const TIPS_MAX: usize = 128;

/// Hash prefix of the last broadcast in a range, or all zeros if the range is empty. Two different
/// tips for the same sequence number indicate equivocation.
pub(crate) type Tip = [u8; 8];

/// Error returned for bytes that cannot be the start of a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl BroadcastFrame {
    /// Encoded size of an announcement.
    pub(crate) const RANGE_BYTES: usize = HEADER_LEN + 32 + 4 * 8 + size_of::<Tip>() + 1;

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Range { series_id, first, next, tip, is_start } => {
                let range = encode_series(series_id, &[*first, *next]);
                join(TAG_RANGE, &[&range, tip, &[u8::from(*is_start)]])
            }
            Self::Body(age, bytes) => join(TAG_BODY, &[&age.to_be_bytes(), bytes]),
            Self::Pull { series_id, first, next } => {
                join(TAG_PULL, &[&encode_series(series_id, &[*first, *next])])
            }
            Self::Confirm { series_id } => join(TAG_CONFIRM, &[&encode_series(series_id, &[])]),
            Self::Delivered { series_id, next } => {
                join(TAG_DELIVERED, &[&encode_series(series_id, &[*next])])
            }
            Self::Again => join(TAG_AGAIN, &[]),
            Self::Tips(tips) => join(TAG_TIPS, &[tips.as_flattened()]),
            Self::Unknown(tips) => join(TAG_UNKNOWN, &[tips.as_flattened()]),
            Self::AskAge => join(TAG_ASK_AGE, &[]),
            Self::Age(age) => join(TAG_AGE, &[&age.to_be_bytes()]),
        }
    }

    /// Parses a frame's payload. Returns `Ok(None)` if the tag is unknown.
    fn parse(tag: u8, content: &[u8]) -> Result<Option<Self>, Malformed> {
        let mut fields = Fields(content);
        let frame = match tag {
            TAG_RANGE => {
                let series_id = fields.series_id()?;
                let (first, next) = fields.range()?;
                let tip = fields.array()?;
                let is_start = fields.array()? != [0];
                Self::Range { series_id, first, next, tip, is_start }
            }
            TAG_BODY => {
                let age = u32::from_be_bytes(fields.array()?);
                Self::Body(age, take(&mut fields.0).to_vec())
            }
            TAG_PULL => {
                let series_id = fields.series_id()?;
                let (first, next) = fields.range()?;
                Self::Pull { series_id, first, next }
            }
            TAG_AGAIN => Self::Again,
            TAG_TIPS => Self::Tips(fields.tips()),
            TAG_UNKNOWN => Self::Unknown(fields.tips()),
            TAG_CONFIRM => Self::Confirm { series_id: fields.series_id()? },
            TAG_DELIVERED => {
                Self::Delivered { series_id: fields.series_id()?, next: fields.number()? }
            }
            TAG_ASK_AGE => Self::AskAge,
            TAG_AGE => Self::Age(fields.number()?),
            _ => return Ok(None),
        };

        if fields.0.is_empty() { Ok(Some(frame)) } else { Err(Malformed) }
    }
}

/// The unread part of a frame's payload.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (array, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*array)
    }

    fn number(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_be_bytes)
    }

    fn range(&mut self) -> Result<(u64, u64), Malformed> {
        let first = self.number()?;
        let next = self.number()?;
        if first <= next { Ok((first, next)) } else { Err(Malformed) }
    }

    fn series_id(&mut self) -> Result<SeriesId, Malformed> {
        Ok(SeriesId {
            author: MemberId(self.array()?),
            generation: self.number()?,
            topic: self.array()?,
        })
    }

    fn tips(&mut self) -> Vec<Tip> {
        std::iter::from_fn(|| self.array().ok()).take(TIPS_MAX).collect()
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
        self.bytes.drain(..self.consumed);
        self.consumed = 0;
        &mut self.bytes
    }

    /// Returns `true` if the incomplete frame is a broadcast.
    pub(crate) fn is_in_body(&self) -> bool {
        self.bytes.get(self.consumed) == Some(&TAG_BODY)
    }

    /// Returns the next frame, or `None` if it is incomplete. Frames longer than the largest
    /// broadcast are rejected without waiting for their payload.
    pub(crate) fn next(&mut self) -> Result<Option<BroadcastFrame>, Malformed> {
        loop {
            let unread = &self.bytes[self.consumed..];
            let Some((head, rest)) = unread.split_first_chunk::<HEADER_LEN>() else {
                return Ok(None);
            };
            let [tag, len @ ..] = *head;
            let len = u32::from_be_bytes(len) as usize;
            if len > size_of::<u32>() + BroadcastMessage::MAX {
                return Err(Malformed);
            }

            let Some(content) = rest.get(..len) else { return Ok(None) };
            let frame = BroadcastFrame::parse(tag, content)?;
            self.consumed += HEADER_LEN + len;
            if frame.is_some() {
                return Ok(frame);
            }
        }
    }
}

/// Encodes a series id followed by sequence numbers.
fn encode_series(series_id: &SeriesId, numbers: &[u64]) -> Vec<u8> {
    let mut out =
        [&series_id.author.0[..], &series_id.generation.to_be_bytes(), &series_id.topic].concat();
    for number in numbers {
        out.extend(number.to_be_bytes());
    }
    out
}

/// Encodes a frame whose payload is the concatenation of `parts`.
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

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn frames() -> Vec<BroadcastFrame> {
        let series_id = SeriesId { author: MemberId([7; 32]), generation: 9, topic: [3; 8] };
        vec![
            BroadcastFrame::Range { series_id, first: 3, next: 5, tip: [1; 8], is_start: true },
            BroadcastFrame::Body(9, vec![1, 2, 3]),
            BroadcastFrame::Confirm { series_id },
            BroadcastFrame::Delivered { series_id, next: 5 },
            BroadcastFrame::AskAge,
            BroadcastFrame::Age(7),
            BroadcastFrame::Pull { series_id, first: 4, next: 32 },
            BroadcastFrame::Again,
            BroadcastFrame::Tips(vec![[1; 8], [2; 8]]),
            BroadcastFrame::Unknown(vec![[3; 8]]),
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
            [&[TAG_BODY][..], &(BroadcastMessage::MAX as u32 + 5).to_be_bytes()].concat();
        let series_id = SeriesId { author: MemberId([7; 32]), generation: 9, topic: [3; 8] };
        let backwards =
            BroadcastFrame::Range { series_id, first: 5, next: 4, tip: [0; 8], is_start: false }
                .encode();
        let mut short = BroadcastFrame::Pull { series_id, first: 4, next: 32 }.encode();
        short[4] -= 1;
        let too_many = BroadcastFrame::Tips(vec![[0; 8]; TIPS_MAX + 1]).encode();
        for bytes in [too_long, backwards, short, too_many] {
            assert_eq!(FrameReader { bytes, consumed: 0 }.next(), Err(Malformed));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(tag in 0..=TAG_AGE + 1, body in proptest::collection::vec(any::<u8>(), 0..300)) {
            // A random length would almost never fit the input, so nothing would be parsed.
            let mut reader = FrameReader { bytes: join(tag, &[&body]), consumed: 0 };
            let is_rejected = reader.next().is_err();
            prop_assert!(is_rejected || reader.consumed > 0 || reader.bytes.is_empty());
        }
    }
}
