//! The frames on a relay stream. The side that opened the stream sends announcements and broadcasts, the
//! other side sends requests.
//!
//! A frame is a tag (u8), a length (u32) and its content. Unknown tags are skipped, because a later version
//! may use them.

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

const HEAD: usize = 5;

/// One frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RelayFrame {
    /// Announces the broadcasts `first..next` of a run, all of which this member has delivered. Also tells
    /// which ones it no longer has.
    Range { of: RunId, first: u64, next: u64, tip: Tip },
    /// One broadcast as its author signed it.
    Body(Vec<u8>),
    /// Requests `count` broadcasts of a run, starting at `from`.
    Pull { of: RunId, from: u64, count: u32 },
    /// Requests all announcements again, because some had no room.
    Again,
    /// Names the last broadcasts of some runs, which the neighbour probably has by now. At most [`TIPS_MAX`].
    Tips(Vec<Tip>),
    /// Requests the announcements of runs whose last broadcasts it does not know.
    Unknown(Vec<Tip>),
}

/// Tips in a frame: as many as fit the packet of a ping.
pub(super) const TIPS_MAX: usize = 128;

/// The first bytes of the hash of the last broadcast of a range; zeros if it is empty. Two different tips for
/// one number mean that the author has signed two broadcasts with it.
pub(crate) type Tip = [u8; 8];

/// The bytes are not a frame, whatever follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl RelayFrame {
    /// Size of an announcement.
    pub(crate) const RANGE_BYTES: usize = HEAD + 32 + 3 * 8 + size_of::<Tip>();

    /// As it travels.
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Range { of, first, next, tip } => {
                let numbers = [of.run, *first, *next].map(u64::to_be_bytes).concat();
                join(TAG_RANGE, &[&of.author.0, &numbers, tip])
            }
            Self::Body(bytes) => join(TAG_BODY, &[bytes]),
            Self::Pull { of, from, count } => {
                let numbers = [of.run, *from].map(u64::to_be_bytes).concat();
                join(TAG_PULL, &[&of.author.0, &numbers, &count.to_be_bytes()])
            }
            Self::Again => join(TAG_AGAIN, &[]),
            Self::Tips(tips) => join(TAG_TIPS, &[tips.as_flattened()]),
            Self::Unknown(tips) => join(TAG_UNKNOWN, &[tips.as_flattened()]),
        }
    }

    /// `None` for an unknown tag.
    fn parse(tag: u8, content: &[u8]) -> Result<Option<Self>, Malformed> {
        let parsed = match tag {
            TAG_RANGE => parse_range(content),
            TAG_BODY => Some(Self::Body(content.to_vec())),
            TAG_PULL => parse_pull(content),
            TAG_AGAIN => content.is_empty().then_some(Self::Again),
            TAG_TIPS => parse_tips(content).map(Self::Tips),
            TAG_UNKNOWN => parse_tips(content).map(Self::Unknown),
            _ => return Ok(None),
        };
        parsed.map(Some).ok_or(Malformed)
    }
}

/// Received bytes that are not decoded yet.
#[derive(Debug, Default)]
pub(crate) struct FrameReader {
    bytes: Vec<u8>,
    /// How many of them are decoded.
    taken: usize,
}

impl FrameReader {
    /// The buffer to append to.
    pub(crate) fn fill(&mut self) -> &mut Vec<u8> {
        self.bytes.drain(..std::mem::take(&mut self.taken));
        &mut self.bytes
    }

    /// The next frame; `None` while it is incomplete. Never waits for more than the largest broadcast.
    pub(crate) fn next(&mut self) -> Result<Option<RelayFrame>, Malformed> {
        loop {
            let waiting = &self.bytes[self.taken..];
            let Some((head, rest)) = waiting.split_first_chunk::<HEAD>() else { return Ok(None) };
            let [tag, len @ ..] = *head;
            let len = u32::from_be_bytes(len) as usize;
            if len > BroadcastMessage::MAX {
                return Err(Malformed);
            }
            let Some(content) = rest.get(..len) else { return Ok(None) };
            let frame = RelayFrame::parse(tag, content)?;
            self.taken += HEAD + len;
            if frame.is_some() {
                return Ok(frame);
            }
        }
    }
}

fn join(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(HEAD + len);
    out.push(tag);
    out.extend((len as u32).to_be_bytes());
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

fn parse_range(content: &[u8]) -> Option<RelayFrame> {
    let (of, rest) = parse_run(content)?;
    let (first, rest) = rest.split_first_chunk()?;
    let (next, rest) = rest.split_first_chunk()?;
    let (first, next) = (u64::from_be_bytes(*first), u64::from_be_bytes(*next));
    (first <= next).then_some(RelayFrame::Range { of, first, next, tip: rest.try_into().ok()? })
}

fn parse_pull(content: &[u8]) -> Option<RelayFrame> {
    let (of, rest) = parse_run(content)?;
    let (from, rest) = rest.split_first_chunk()?;
    let count = u32::from_be_bytes(rest.try_into().ok()?);
    Some(RelayFrame::Pull { of, from: u64::from_be_bytes(*from), count })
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
        let of = RunId { author: MemberId([7; 32]), run: 9 };
        vec![
            RelayFrame::Range { of, first: 3, next: 5, tip: [1; 8] },
            RelayFrame::Body(vec![1, 2, 3]),
            RelayFrame::Pull { of, from: 4, count: 32 },
            RelayFrame::Again,
            RelayFrame::Tips(vec![[1; 8], [2; 8]]),
            RelayFrame::Unknown(vec![[3; 8]]),
        ]
    }

    #[test]
    fn frames_come_out_as_they_went_in_however_they_are_cut() {
        let unknown = join(99, &[b"of a later version"]);
        let bytes: Vec<u8> =
            frames().iter().flat_map(|frame| [frame.encode(), unknown.clone()].concat()).collect();
        for step in [1, 7, bytes.len()] {
            let (mut reader, mut out) = (FrameReader::default(), Vec::new());
            for chunk in bytes.chunks(step) {
                reader.fill().extend_from_slice(chunk);
                while let Some(frame) = reader.next().expect("well-formed") {
                    out.push(frame);
                }
            }
            assert_eq!(out, frames());
            assert!(reader.fill().is_empty());
        }
    }

    #[test]
    fn what_is_no_frame_is_seen_before_it_is_waited_for() {
        let too_long = [&[TAG_BODY][..], &(BroadcastMessage::MAX as u32 + 1).to_be_bytes()].concat();
        let of = RunId { author: MemberId([7; 32]), run: 9 };
        let backwards = RelayFrame::Range { of, first: 5, next: 4, tip: [0; 8] }.encode();
        let mut short = RelayFrame::Pull { of, from: 4, count: 32 }.encode();
        short[4] -= 1;
        let too_many = RelayFrame::Tips(vec![[0; 8]; TIPS_MAX + 1]).encode();
        for bytes in [too_long, backwards, short, too_many] {
            assert_eq!(FrameReader { bytes, taken: 0 }.next(), Err(Malformed));
        }
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let mut reader = FrameReader { bytes, taken: 0 };
            while let Ok(Some(_)) = reader.next() {}
        }
    }
}
