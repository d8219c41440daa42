//! Per-link queues of received records awaiting signature verification (R23).

use crate::{
    MemberId, Mono,
    limits::{FRAME_MAX, INBOX_BYTES_MAX, QUEUE_PER_LINK, RECORD_MAX},
    links::Links,
    membership::Membership,
    params::ClusterParams,
    records::accusation::Accusation,
    wire::Bundle,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// Unverified records about one member.
#[derive(Clone, Debug)]
pub(crate) struct PendingBundle {
    pub(crate) id: MemberId,
    pub(crate) certificate: Option<Vec<u8>>,
    pub(crate) note: Option<Vec<u8>>,
    pub(crate) accusations: Vec<Vec<u8>>,
    pub(crate) at: Mono,
    /// Whether the accusations that arrived with these records are queued separately, and come
    /// later.
    pub(crate) is_partial: bool,
}

impl PendingBundle {
    fn new(bundle: &Bundle<'_>, at: Mono) -> Self {
        Self {
            id: bundle.id,
            certificate: bundle.certificate.map(<[u8]>::to_vec),
            note: bundle.note.map(<[u8]>::to_vec),
            accusations: bundle.accusations.iter().map(|bytes| bytes.to_vec()).collect(),
            at,
            is_partial: false,
        }
    }

    pub(crate) fn from_note(id: MemberId, note: &[u8], at: Mono) -> Self {
        let note = Some(note.to_vec());
        Self { id, certificate: None, note, accusations: Vec::new(), at, is_partial: false }
    }

    /// Returns a copy without the accusations, for queueing a rate-limited note. Accusations are
    /// never deferred.
    pub(super) fn without_accusations(&self) -> Self {
        Self {
            certificate: self.certificate.clone(),
            note: self.note.clone(),
            accusations: Vec::new(),
            ..*self
        }
    }

    /// Returns the total size of the records in bytes.
    fn bytes(&self) -> usize {
        self.accusations.iter().chain(&self.note).chain(&self.certificate).map(Vec::len).sum()
    }
}

/// Returns `true` if any bundle has more accusations than there are rings, or a record larger than
/// [`RECORD_MAX`]. Correct members never send such bundles.
pub(crate) fn is_too_large(bundles: &[Bundle<'_>], rings: u8) -> bool {
    let has_large_record = |bundle: &Bundle<'_>| {
        let mut records = bundle.accusations.iter().chain(&bundle.note).chain(&bundle.certificate);
        records.any(|bytes| bytes.len() > RECORD_MAX)
    };
    bundles
        .iter()
        .any(|bundle| bundle.accusations.len() > usize::from(rings) || has_large_record(bundle))
}

/// The peer that sent a batch of records.
pub(crate) struct Sender {
    pub(crate) id: MemberId,
    pub(crate) is_neighbour: bool,
    /// Whether a request to the peer, or a sync with it, is in progress.
    pub(crate) is_solicited: bool,
}

impl Sender {
    /// Drops the records that this peer may not send (R23). Ring neighbours and peers that were
    /// queried may send any record, and so may every peer while the local member is joining.
    pub(crate) fn retain_acceptable(
        &self,
        bundles: &mut Vec<Bundle<'_>>,
        me: MemberId,
        has_joined: bool,
        members: &Membership,
        cluster: &ClusterParams,
    ) {
        if has_joined && !self.is_neighbour && !self.is_solicited {
            let filter = unsolicited_filter(bundles, self.id, me, members, cluster);
            bundles.retain(filter);
        }
    }
}

/// Returns a filter for unsolicited records from a peer that is not a ring neighbour. It accepts
/// the peer's own records, accusations against `me` and, if the accusation is for the current
/// epoch, the records of the accuser and of the members that the accusation skips.
fn unsolicited_filter<'a>(
    bundles: &[Bundle<'_>],
    from: MemberId,
    me: MemberId,
    members: &'a Membership,
    cluster: &ClusterParams,
) -> impl Fn(&Bundle<'_>) -> bool + use<'a> {
    let own_note = members.by_id(&me).map(|peer| &peer.note);
    // An accusation for the current epoch is always verified, so a forgery closes the link.
    let is_current = |accusation: &Accusation| {
        own_note.is_some_and(|note| {
            accusation.epoch == note.epoch() && note.mask().enabled(accusation.ring)
        })
    };
    let current = bundles
        .iter()
        .find(|bundle| bundle.id == me)
        .and_then(|bundle| bundle.accusations.first())
        .and_then(|bytes| Accusation::parse(bytes, cluster).ok())
        .filter(is_current);

    move |bundle| {
        let depends_on_bundle = |accusation: &Accusation| {
            bundle.id == accusation.accuser
                || members.is_closer(accusation.ring, &me, &bundle.id, &accusation.accuser)
        };

        if bundle.id == me {
            !bundle.accusations.is_empty()
        } else {
            bundle.id == from || current.as_ref().is_some_and(depends_on_bundle)
        }
    }
}

/// Returns the priority class of a bundle (R23). In verification order: notes of accused members,
/// accusations against the local member, other notes, other accusations.
fn class(bundle: &Bundle<'_>, me: &MemberId, members: &Membership) -> u8 {
    if bundle.id == *me {
        return AGAINST_SELF;
    }

    match members.ix(&bundle.id) {
        Some(ix) if bundle.note.is_some() && members.suspicion(ix).is_some() => NOTES_OF_ACCUSED,
        Some(_) if bundle.note.is_some() => NOTES,
        Some(_) => ACCUSATIONS,
        // Later records in the frame may depend on an unknown member's records, so those must not
        // be verified after them.
        None => NOTES,
    }
}

// The priority classes, in verification order.
const NOTES_OF_ACCUSED: u8 = 0;
const AGAINST_SELF: u8 = 1;
const NOTES: u8 = 2;
const ACCUSATIONS: u8 = 3;

/// The non-empty inboxes of all links.
#[derive(Debug, Default)]
pub(crate) struct Inboxes {
    links: BTreeMap<MemberId, Inbox>,
}

impl Inboxes {
    /// Queues received bundles. Callers must check [`Inboxes::is_full`] before accepting a frame;
    /// together with the frame size limit, this bounds the inbox.
    pub(crate) fn put(
        &mut self,
        from: MemberId,
        bundles: &[Bundle<'_>],
        me: &MemberId,
        members: &Membership,
        now: Mono,
    ) {
        for bundle in bundles {
            let class = class(bundle, me, members);
            let inbox = self.links.entry(from).or_default();
            let mut pending = PendingBundle::new(bundle, now);

            if bundle.id != *me && pending.note.is_some() && !pending.accusations.is_empty() {
                // Queue the accusations separately, because the accusers' records may come later in
                // the frame.
                let accusations = core::mem::take(&mut pending.accusations);
                let later = PendingBundle {
                    id: bundle.id,
                    certificate: None,
                    note: None,
                    accusations,
                    at: now,
                    is_partial: false,
                };
                inbox.put(class, PendingBundle { is_partial: true, ..pending });
                inbox.put(ACCUSATIONS, later);
            } else {
                inbox.put(class, pending);
            }
        }
    }

    /// Removes and returns the highest-priority bundle. Ties go to the link that has waited
    /// longest.
    pub(crate) fn pop(&mut self) -> Option<(MemberId, PendingBundle)> {
        let from = *self.links.iter().min_by_key(|(_, inbox)| inbox.first())?.0;
        let inbox = self.links.get_mut(&from)?;

        let bundle = inbox.pop()?;
        if inbox.is_empty() {
            self.links.remove(&from);
        }
        Some((from, bundle))
    }

    /// Removes and returns all bundles about one member, across all links (R5).
    pub(crate) fn take_about(&mut self, subject: &MemberId) -> Vec<(MemberId, PendingBundle)> {
        let mut taken = Vec::new();
        for (from, inbox) in &mut self.links {
            taken.extend(inbox.take_about(subject).into_iter().map(|bundle| (*from, bundle)));
        }
        self.links.retain(|_, inbox| !inbox.is_empty());
        taken
    }

    /// See [`Intake::assert_invariants`](super::Intake::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        // An inbox that is not full accepts one more frame. Each bundle in that frame has an id,
        // and is queued as at most two entries.
        const ENTRIES_MAX: usize = QUEUE_PER_LINK + 2 * FRAME_MAX / size_of::<MemberId>();

        for (peer, inbox) in &self.links {
            debug_assert!(links.contains(peer), "an inbox has no link");
            debug_assert!(!inbox.is_empty(), "an empty inbox was kept");
            debug_assert_eq!(
                inbox.bytes,
                inbox.records.values().map(PendingBundle::bytes).sum::<usize>(),
                "the size of an inbox disagrees with its records"
            );
            debug_assert!(
                inbox.records.len() <= ENTRIES_MAX && inbox.bytes <= INBOX_BYTES_MAX + FRAME_MAX,
                "an inbox exceeds its limits by more than one frame"
            );
        }
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.links.remove(peer);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    pub(crate) fn is_empty_for(&self, peer: &MemberId) -> bool {
        !self.links.contains_key(peer)
    }

    /// Returns `true` if the peer's inbox cannot accept another frame.
    pub(crate) fn is_full(&self, peer: &MemberId) -> bool {
        self.links.get(peer).is_some_and(Inbox::is_full)
    }

    /// Returns the largest record count and the largest byte count of any inbox.
    pub(crate) fn fullest(&self) -> (usize, usize) {
        let records = self.links.values().map(|inbox| inbox.records.len()).max();
        let bytes = self.links.values().map(|inbox| inbox.bytes).max();
        (records.unwrap_or(0), bytes.unwrap_or(0))
    }
}

/// Queued records, ordered by class and then by arrival.
#[derive(Debug, Default)]
struct Inbox {
    records: BTreeMap<(u8, u64), PendingBundle>,
    arrivals: u64,
    bytes: usize,
}

impl Inbox {
    fn put(&mut self, class: u8, bundle: PendingBundle) {
        self.arrivals += 1;
        self.bytes += bundle.bytes();
        self.records.insert((class, self.arrivals), bundle);
    }

    fn pop(&mut self) -> Option<PendingBundle> {
        let (_, bundle) = self.records.pop_first()?;
        self.bytes -= bundle.bytes();
        Some(bundle)
    }

    /// Returns the class and arrival time of the highest-priority bundle.
    fn first(&self) -> Option<(u8, Mono)> {
        self.records.first_key_value().map(|((class, _), bundle)| (*class, bundle.at))
    }

    fn take_about(&mut self, subject: &MemberId) -> Vec<PendingBundle> {
        let keys: Vec<(u8, u64)> = self
            .records
            .iter()
            .filter(|(_, bundle)| bundle.id == *subject)
            .map(|(key, _)| *key)
            .collect();

        let taken: Vec<PendingBundle> =
            keys.iter().filter_map(|key| self.records.remove(key)).collect();
        self.bytes -= taken.iter().map(PendingBundle::bytes).sum::<usize>();
        taken
    }

    fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn is_full(&self) -> bool {
        self.records.len() >= QUEUE_PER_LINK || self.bytes >= INBOX_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, before, cluster, id, now, world};

    fn queued(id: u8, bytes: usize) -> PendingBundle {
        let accusations = alloc::vec![alloc::vec![0; bytes]];
        PendingBundle {
            id: MemberId([id; 32]),
            certificate: None,
            note: None,
            accusations,
            at: Mono(0),
            is_partial: false,
        }
    }

    #[test]
    fn r23_inbox_is_bounded_in_records_and_bytes() {
        let mut small = Inbox::default();
        for _ in 0..QUEUE_PER_LINK {
            small.put(2, queued(1, 1));
        }
        assert!(small.is_full() && small.bytes < INBOX_BYTES_MAX);

        let mut large = Inbox::default();
        while !large.is_full() {
            large.put(2, queued(1, RECORD_MAX));
        }
        assert!(large.records.len() < QUEUE_PER_LINK && large.bytes < INBOX_BYTES_MAX + FRAME_MAX);
    }

    #[test]
    fn removing_bundles_updates_byte_count() {
        let mut inbox = Inbox::default();
        for (class, id) in [(2, 1), (0, 2), (2, 3), (1, 1)] {
            inbox.put(class, queued(id, 100));
        }
        assert_eq!(inbox.first(), Some((0, Mono(0))));
        assert_eq!(inbox.take_about(&MemberId([1; 32])).len(), 2);
        assert_eq!(inbox.bytes, 200);
        assert_eq!(
            inbox.pop().map(|queued| queued.id),
            Some(MemberId([2; 32])),
            "highest priority first"
        );
        assert!(inbox.pop().is_some() && inbox.is_empty() && inbox.bytes == 0);
    }

    #[test]
    fn r8_non_neighbour_may_send_only_accusation_dependencies() {
        let cluster = cluster(RINGS);
        let members = world(&cluster);
        let [near, accuser, beyond, from, ..] = before(&members, 0, 0)[..] else {
            panic!("expected six other members")
        };

        let accepted = |epoch| {
            let accusation = accuse(&cluster, accuser, 0, 0, epoch);
            let note = |of| Bundle {
                id: id(of),
                certificate: None,
                note: Some(&[1]),
                accusations: Vec::new(),
            };
            let of_me = Bundle {
                accusations: alloc::vec![accusation.signed().bytes()],
                note: None,
                ..note(0)
            };
            let bundles = [note(from), note(beyond), note(near), note(accuser), of_me];

            let is_accepted = unsolicited_filter(&bundles, id(from), id(0), &members, &cluster);
            bundles
                .iter()
                .filter(|bundle| is_accepted(bundle))
                .map(|bundle| bundle.id.0[0])
                .collect::<Vec<_>>()
        };

        assert_eq!(accepted(1), [from, near, accuser, 0]);
        assert_eq!(accepted(0), [from, 0], "a stale accusation must not admit other records");
    }

    #[test]
    fn r23_bundles_are_verified_in_priority_order() {
        let cluster = cluster(RINGS);
        let me = id(6);
        let mut members = world(&cluster);
        let near = before(&members, 0, 0)[0];
        members.accuse(accuse(&cluster, near, 0, 0, 1), now(1).mono);

        let about = |member, note| Bundle {
            id: id(member),
            certificate: None,
            note,
            accusations: Vec::new(),
        };
        let note = Some(&[1][..]);
        let bundles = [about(2, None), about(3, note), about(6, None), about(0, note)];

        let mut inboxes = Inboxes::default();
        inboxes.put(id(1), &bundles, &me, &members, Mono(0));
        let order = core::iter::from_fn(|| inboxes.pop()).map(|(_, bundle)| bundle.id);
        assert_eq!(order.collect::<Vec<_>>(), [0, 6, 3, 2].map(id));
    }
}
