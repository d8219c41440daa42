//! Unsigned frames and datagrams: a tag byte, then a strictly decoded postcard body. WIRE.md has the format, with an
//! example of each. Only hellos and datagrams may be longer than this version knows: the rest is ignored.
//!
//! postcard accepts several encodings of a value, and any count. So no bytes may be left over, and counts are checked
//! against [`limits`](crate::limits). List elements take at least one byte each, so a frame's length bounds the
//! memory for it. Lists with duplicates and empty bundles are refused: packed, they would cost the sender almost
//! nothing and the receiver a look-up each.

pub(crate) mod pack;

use crate::{
    crypto::{Hash, ShortHash},
    id::{IdPrefix, MemberId},
    limits::{ANNOUNCE_MAX, DATAGRAM_MAX, DOWN_PAGE_MAX, FRAME_MAX, VALUES_ASKED_MAX, WANT_MAX},
    merkle::walk::{Ask, Tell},
    records::{
        revocation::ListVersion,
        values::{Change, SetVersion},
    },
    tags,
};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Records about one member. Each depends on those before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bundle<'a> {
    pub(crate) id: MemberId,
    #[serde(borrow)]
    pub(crate) certificate: Option<&'a [u8]>,
    #[serde(borrow)]
    pub(crate) note: Option<&'a [u8]>,
    #[serde(borrow)]
    pub(crate) accusations: Vec<&'a [u8]>,
}

impl Bundle<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.certificate.is_none() && self.note.is_none() && self.accusations.is_empty()
    }

    fn is_well_formed(&self) -> bool {
        !self.is_empty() && is_distinct(&self.accusations, |accusation| *accusation)
    }
}

/// Identifies all records held about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) id: IdPrefix,
    pub(crate) leaf: IdPrefix,
}

impl Summary {
    pub(crate) fn new(id: &MemberId, leaf: &Hash) -> Self {
        let mut short = [0; 8];
        short.copy_from_slice(&leaf[..8]);
        Self { id: id.prefix(), leaf: short }
    }
}

/// The first bytes of an accusation's hash. So few are enough, because its signer cannot choose anything in the body.
pub(crate) type Held = [u8; 4];

/// A request for records about a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Want {
    pub(crate) id: IdPrefix,
    /// The epoch of the note held; 0 if none.
    pub(crate) epoch: u64,
    /// The start of that note's hash. Of two notes with one epoch the sender may hold the one with the higher hash
    /// (R12).
    pub(crate) note: IdPrefix,
    /// The certificate is wanted too.
    pub(crate) certificate: bool,
    /// Valid accusations are wanted too, except these, which the sender holds.
    pub(crate) accusations: Option<Vec<Held>>,
}

/// Valid accusations of one member: at most one per ring.
const HELD_MAX: usize = u8::MAX as usize;

pub(crate) fn held(hash: &Hash) -> Held {
    [hash[0], hash[1], hash[2], hash[3]]
}

impl Want {
    /// A request for all records about an unknown member, with or without accusations.
    pub(crate) fn stranger(id: IdPrefix, accusations: bool) -> Self {
        Self { id, epoch: 0, note: [0; 8], certificate: true, accusations: accusations.then(Vec::new) }
    }

    fn is_well_formed(&self) -> bool {
        self.accusations.as_ref().is_none_or(|held| held.len() <= HELD_MAX && is_distinct(held, |hash| *hash))
    }

    /// Whether the sender needs this note: it is newer, or another one with the same epoch.
    pub(crate) fn lacks(&self, epoch: u64, hash: &Hash) -> bool {
        epoch > self.epoch || epoch == self.epoch && hash[..8] != self.note
    }
}

/// Which set of a member's values the sender holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShownSet {
    pub(crate) id: IdPrefix,
    pub(crate) version: SetVersion,
}

/// A member that is not live for the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct DownEntry {
    pub(crate) id: IdPrefix,
    /// The epoch of its note.
    pub(crate) epoch: u64,
    /// Whether accusations keep it down. Otherwise its own note says that it is not live, or the sender is in doubt.
    pub(crate) is_down: bool,
}

/// The first frame on a link. It is repeated to a peer that is down here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) minor: u16,
    pub(crate) features: u64,
    /// The epoch at which the sender sees the receiver as down (R3); 0 if it does not.
    pub(crate) down_at: u64,
}

/// A frame on a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame<'a> {
    Hello(Hello),
    Records(Vec<Bundle<'a>>),
    Announce(Vec<Summary>),
    Want(Vec<Want>),
    Ask(Ask),
    Tell(Tell),
    /// Names other members that the receiver should ask. Their records follow on request.
    Redirect(Vec<Summary>),
    /// The sender's wall clock in ms. It answers a note with a wrong date, or [`Frame::ClockAsk`] (R9).
    Clock(u64),
    /// Asks for the receiver's wall clock.
    ClockAsk,
    /// Which revocation list the sender holds.
    Holds(ListVersion),
    /// A signed revocation list.
    Revocations(&'a [u8]),
    /// Answers a request: the sender holds nothing newer about these members.
    NoNews(Vec<IdPrefix>),
    /// The sender holds these sets of values.
    ValuesAnnounce(Vec<ShownSet>),
    /// The same, and asks for newer ones.
    ValuesWant(Vec<ShownSet>),
    Values(Change<'a>),
    ValuesAsk(Ask),
    ValuesTell(Tell),
    /// A joining member asks which members are down (R16).
    DownAsk,
    /// One page of the answer.
    Down(Vec<DownEntry>),
}

/// The contents of a snapshot.
pub(crate) struct Saved<'a> {
    pub(crate) list: Option<&'a [u8]>,
    pub(crate) bundles: Vec<Bundle<'a>>,
    /// Whether it came from enough contacts (R16).
    pub(crate) is_confirmed: bool,
}

/// Why a frame was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameError {
    /// A tag of a newer version: skipped and counted.
    Unknown,
    /// A known frame that does not parse: misbehaviour.
    Malformed,
    /// Over a limit: misbehaviour.
    TooLarge,
}

impl<'a> Frame<'a> {
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, FrameError> {
        if bytes.len() > FRAME_MAX {
            return Err(FrameError::TooLarge);
        }
        let (tag, body) = bytes.split_first().ok_or(FrameError::Malformed)?;
        match *tag {
            tags::FRAME_HELLO => match postcard::take_from_bytes(body) {
                Ok((hello, _later)) => Ok(Self::Hello(hello)),
                Err(_) => Err(FrameError::Malformed),
            },
            tags::FRAME_RECORDS => {
                let bundles = list(body, FRAME_MAX, |bundle: &Bundle<'_>| bundle.id)?;
                well_formed(bundles.iter().all(Bundle::is_well_formed))?;
                Ok(Self::Records(bundles))
            }
            tags::FRAME_ANNOUNCE => {
                Ok(Self::Announce(list(body, ANNOUNCE_MAX, |summary: &Summary| summary.id)?))
            }
            tags::FRAME_WANT => {
                let wants = list(body, WANT_MAX, |want: &Want| want.id)?;
                well_formed(wants.iter().all(Want::is_well_formed))?;
                Ok(Self::Want(wants))
            }
            tags::FRAME_WALK_ASK => Ok(Self::Ask(ask(body)?)),
            tags::FRAME_WALK_TELL => Ok(Self::Tell(tell(body)?)),
            tags::FRAME_REDIRECT => {
                Ok(Self::Redirect(list(body, ANNOUNCE_MAX, |summary: &Summary| summary.id)?))
            }
            tags::FRAME_CLOCK => Ok(Self::Clock(strict(body)?)),
            tags::FRAME_CLOCK_ASK => {
                let () = strict(body)?;
                Ok(Self::ClockAsk)
            }
            tags::FRAME_HOLDS => Ok(Self::Holds(strict(body)?)),
            tags::FRAME_REVOCATIONS => Ok(Self::Revocations(strict(body)?)),
            tags::FRAME_NO_NEWS => Ok(Self::NoNews(list(body, WANT_MAX, |id: &IdPrefix| *id)?)),
            tags::FRAME_VALUES_ANNOUNCE => Ok(Self::ValuesAnnounce(shown_sets(body)?)),
            tags::FRAME_VALUES_WANT => Ok(Self::ValuesWant(shown_sets(body)?)),
            tags::FRAME_VALUES => Ok(Self::Values(strict(body)?)),
            tags::FRAME_VALUES_ASK => Ok(Self::ValuesAsk(ask(body)?)),
            tags::FRAME_VALUES_TELL => Ok(Self::ValuesTell(tell(body)?)),
            tags::FRAME_DOWN_ASK => strict(body).map(|()| Self::DownAsk),
            tags::FRAME_DOWN => Ok(Self::Down(list(body, DOWN_PAGE_MAX, |entry: &DownEntry| entry.id)?)),
            _ => Err(FrameError::Unknown),
        }
    }

    /// Decodes one of our own snapshots: a mark if it is unconfirmed, the revocation list if there is one, and
    /// records without a limit.
    pub(crate) fn decode_saved(bytes: &'a [u8]) -> Result<Saved<'a>, FrameError> {
        let marked = bytes.strip_prefix(&[tags::SAVED_UNCONFIRMED]);
        let (is_confirmed, bytes) = (marked.is_none(), marked.unwrap_or(bytes));
        let (list, records) = match bytes.split_first() {
            Some((&tags::FRAME_REVOCATIONS, body)) => {
                let (list, rest) = postcard::take_from_bytes(body).map_err(|_| FrameError::Malformed)?;
                (Some(list), rest)
            }
            _ => (None, bytes),
        };
        match records.split_first() {
            Some((&tags::FRAME_RECORDS, body)) => Ok(Saved { list, bundles: strict(body)?, is_confirmed }),
            Some(_) | None => Err(FrameError::Malformed),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Hello(hello) => framed(tags::FRAME_HELLO, hello),
            Self::Records(bundles) => framed(tags::FRAME_RECORDS, bundles),
            Self::Announce(summaries) => framed(tags::FRAME_ANNOUNCE, summaries),
            Self::Want(wants) => framed(tags::FRAME_WANT, wants),
            Self::Ask(ask) => framed(tags::FRAME_WALK_ASK, ask),
            Self::Tell(tell) => framed(tags::FRAME_WALK_TELL, tell),
            Self::Redirect(summaries) => framed(tags::FRAME_REDIRECT, summaries),
            Self::Clock(wall) => framed(tags::FRAME_CLOCK, wall),
            Self::ClockAsk => framed(tags::FRAME_CLOCK_ASK, &()),
            Self::Holds(held) => framed(tags::FRAME_HOLDS, held),
            Self::Revocations(list) => framed(tags::FRAME_REVOCATIONS, list),
            Self::NoNews(ids) => framed(tags::FRAME_NO_NEWS, ids),
            Self::ValuesAnnounce(sets) => framed(tags::FRAME_VALUES_ANNOUNCE, sets),
            Self::ValuesWant(sets) => framed(tags::FRAME_VALUES_WANT, sets),
            Self::Values(change) => framed(tags::FRAME_VALUES, change),
            Self::ValuesAsk(ask) => framed(tags::FRAME_VALUES_ASK, ask),
            Self::ValuesTell(tell) => framed(tags::FRAME_VALUES_TELL, tell),
            Self::DownAsk => framed(tags::FRAME_DOWN_ASK, &()),
            Self::Down(entries) => framed(tags::FRAME_DOWN, entries),
        }
    }
}

fn ask(body: &[u8]) -> Result<Ask, FrameError> {
    let ask: Ask = strict(body)?;
    well_formed(is_distinct(&ask.nodes, |(prefix, _)| *prefix))?;
    Ok(ask)
}

fn tell(body: &[u8]) -> Result<Tell, FrameError> {
    let tell: Tell = strict(body)?;
    well_formed(tell.is_well_formed() && is_distinct(&tell.nodes, |(prefix, _)| *prefix))?;
    Ok(tell)
}

fn shown_sets(body: &[u8]) -> Result<Vec<ShownSet>, FrameError> {
    list(body, VALUES_ASKED_MAX, |shown: &ShownSet| shown.id)
}

fn strict<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, FrameError> {
    match postcard::take_from_bytes(body) {
        Ok((value, [])) => Ok(value),
        Ok(_) | Err(_) => Err(FrameError::Malformed),
    }
}

/// Decodes a list of at most `max` items with distinct keys.
fn list<'a, T: Deserialize<'a>, K: Ord>(
    body: &'a [u8],
    max: usize,
    key: impl Fn(&T) -> K,
) -> Result<Vec<T>, FrameError> {
    let items: Vec<T> = strict(body)?;
    if items.len() > max {
        return Err(FrameError::TooLarge);
    }
    well_formed(is_distinct(&items, key))?;
    Ok(items)
}

fn is_distinct<'t, T, K: Ord>(items: &'t [T], key: impl Fn(&'t T) -> K) -> bool {
    let mut keys: Vec<K> = items.iter().map(key).collect();
    keys.sort_unstable();
    keys.windows(2).all(|pair| pair[0] != pair[1])
}

fn well_formed(is: bool) -> Result<(), FrameError> {
    if is { Ok(()) } else { Err(FrameError::Malformed) }
}

fn framed<T: Serialize>(tag: u8, body: &T) -> Vec<u8> {
    // Most frames fit, so the buffer need not grow.
    let mut frame = Vec::with_capacity(512);
    frame.push(tag);
    // Serialising plain data into a growing buffer cannot fail.
    postcard::to_extend(body, frame).expect("no serializer here fails")
}

/// What a datagram is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Ping,
    /// The pong may be left out if it says nothing new.
    QuietPing,
    Pong,
}

/// A ping or pong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Datagram {
    pub(crate) kind: Kind,
    /// Copied from ping to pong.
    pub(crate) token: u64,
    /// The digest of the sender's view.
    pub(crate) digest: ShortHash,
    /// Percentage of the other members watched by the sender whose last answer was late; 255 if unknown (R8).
    pub(crate) strain: u8,
    /// Left out at the end of a datagram while nobody publishes values.
    pub(crate) values: ValuesDigest,
}

/// A short digest of all values, for one token; zero while there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ValuesDigest(pub(crate) [u8; 4]);

/// Tag, token, digest, strain, digest of values.
pub(crate) const DATAGRAM_LEN: usize = 1 + 8 + 16 + 1 + 4;

impl Datagram {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FrameError> {
        if bytes.len() > DATAGRAM_MAX {
            return Err(FrameError::TooLarge);
        }
        let kind = match bytes.first() {
            Some(&tags::DATAGRAM_PING) => Kind::Ping,
            Some(&tags::DATAGRAM_QUIET_PING) => Kind::QuietPing,
            Some(&tags::DATAGRAM_PONG) => Kind::Pong,
            Some(_) => return Err(FrameError::Unknown),
            None => return Err(FrameError::Malformed),
        };
        // Later minor versions may append fields, which are ignored.
        let mut reader = crate::read::Reader::new(&bytes[1..]);
        let read = (|| Some((reader.u64()?, reader.array()?, reader.u8()?)))();
        let (token, digest, strain) = read.ok_or(FrameError::Malformed)?;
        let values = ValuesDigest(reader.array().unwrap_or_default());
        Ok(Self { kind, token, digest: ShortHash(digest), strain, values })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(DATAGRAM_LEN);
        out.push(match self.kind {
            Kind::Ping => tags::DATAGRAM_PING,
            Kind::QuietPing => tags::DATAGRAM_QUIET_PING,
            Kind::Pong => tags::DATAGRAM_PONG,
        });
        out.extend(self.token.to_be_bytes());
        out.extend(self.digest.0);
        out.push(self.strain);
        if self.values != ValuesDigest::default() {
            out.extend(self.values.0);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::P256Signer,
        id::NetworkId,
        merkle::{Prefix, walk::Shown},
        params::{NetworkParams, Wish},
        records::accusation::Fields,
    };
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes_decode_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = Frame::decode(&bytes);
            let _ = Datagram::decode(&bytes);
        }

        #[test]
        fn frames_round_trip(token in any::<u64>(), digest in any::<[u8; 16]>(), id in any::<[u8; 32]>(), kind in 0..3usize) {
            let kind = [Kind::Ping, Kind::QuietPing, Kind::Pong][kind];
            for values in [0, 1].map(|byte| ValuesDigest([byte; 4])) {
                let datagram = Datagram { kind, token, digest: ShortHash(digest), strain: 7, values };
                prop_assert_eq!(Datagram::decode(&datagram.encode()), Ok(datagram));
            }
            let bundle = Bundle { id: MemberId(id), certificate: None, note: Some(&digest), accusations: alloc::vec![&id] };
            let frame = Frame::Records(alloc::vec![bundle]);
            let bytes = frame.encode();
            prop_assert_eq!(Frame::decode(&bytes), Ok(frame));
        }
    }

    #[test]
    fn r11_no_frame_says_a_thing_twice_or_has_an_empty_bundle() {
        let (id, node) = ([1; 8], (Prefix::ROOT, ShortHash([1; 16])));
        let summary = Summary { id, leaf: [2; 8] };
        let bundle =
            Bundle { id: MemberId([1; 32]), certificate: None, note: Some(&[1]), accusations: Vec::new() };
        let repeated = Bundle { accusations: alloc::vec![&[1; 9][..]; 2], ..bundle.clone() };
        let want = Want { accusations: Some(alloc::vec![[1; 4]; 2]), ..Want::stranger(id, true) };
        let shown = (Prefix::ROOT, Shown::Same);
        let once = [
            Frame::Records(alloc::vec![bundle.clone()]),
            Frame::Announce(alloc::vec![summary]),
            Frame::Redirect(alloc::vec![summary]),
            Frame::Want(alloc::vec![Want::stranger(id, true)]),
            Frame::Ask(Ask { nodes: alloc::vec![node] }),
            Frame::Tell(Tell { nodes: alloc::vec![shown.clone()] }),
            Frame::NoNews(alloc::vec![id]),
            Frame::DownAsk,
            Frame::Down(alloc::vec![DownEntry { id, epoch: 1, is_down: true }]),
        ];
        for frame in once {
            assert_eq!(Frame::decode(&frame.encode()), Ok(frame.clone()));
        }
        let twice = [
            Frame::Records(alloc::vec![bundle.clone(); 2]),
            Frame::Records(alloc::vec![repeated]),
            Frame::Records(alloc::vec![Bundle { note: None, ..bundle }]),
            Frame::Announce(alloc::vec![summary, Summary { leaf: [3; 8], ..summary }]),
            Frame::Redirect(alloc::vec![summary; 2]),
            Frame::Want(alloc::vec![Want::stranger(id, true); 2]),
            Frame::Want(alloc::vec![want]),
            Frame::Ask(Ask { nodes: alloc::vec![node; 2] }),
            Frame::Tell(Tell { nodes: alloc::vec![shown; 2] }),
            Frame::NoNews(alloc::vec![id; 2]),
        ];
        for frame in twice {
            assert_eq!(Frame::decode(&frame.encode()), Err(FrameError::Malformed), "{frame:?}");
        }
    }

    #[test]
    fn the_frame_of_one_accusation_is_a_frame_of_records() {
        let network = NetworkParams::new(NetworkId([9; 32]), &Wish::default()).expect("legal");
        let fields = Fields { accused: MemberId([1; 32]), epoch: 7, ring: 2, accuser: MemberId([3; 32]) };
        let accusation = fields.sign(&network, &mut P256Signer::from_scalar(&[5; 32]).expect("a key"));
        let accusations = alloc::vec![accusation.signed().bytes()];
        let bundle = Bundle { id: accusation.accused, certificate: None, note: None, accusations };
        assert_eq!(accusation.frame(), Frame::Records(alloc::vec![bundle]).encode());
    }

    #[test]
    fn trailing_bytes_and_long_lists_are_refused() {
        let mut bytes = Frame::Clock(5).encode();
        bytes.push(0);
        assert_eq!(Frame::decode(&bytes), Err(FrameError::Malformed));
        let summary = Summary { id: [1; 8], leaf: [2; 8] };
        let bytes = Frame::Announce(alloc::vec![summary; ANNOUNCE_MAX + 1]).encode();
        assert_eq!(Frame::decode(&bytes), Err(FrameError::TooLarge));
        assert_eq!(Frame::decode(&[250]), Err(FrameError::Unknown));
    }
}
