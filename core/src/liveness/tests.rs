//! Tests of one observer's verdicts, without a network.

use super::{packet::Packet, *};
use crate::{
    RngSeed,
    api::action::Action,
    limits::{PATH_DELAY_MAX, TRAIN_ROUNDS},
    membership::fixture::{
        DummySigner, MEMBERS, accuse, before, certificate, cluster, id, ix, note, note_fields, now,
        world,
    },
    membership::paths::Response,
    records::note::NoteFields,
};
use alloc::sync::Arc;

/// An observer with a link to every member, all of which are live and answer at first.
struct Observer {
    liveness: Liveness,
    members: Membership,
    cluster: ClusterParams,
    out: Outbox,
    rng: Rng,
    ms: u64,
    silent: BTreeSet<MemberId>,
    /// For each of the next probes to member 1, whether that member answers it, unless it is
    /// silent. The pattern repeats.
    pattern: Vec<bool>,
    probes: usize,
}

impl Observer {
    fn new() -> Self {
        let (cluster, mut out) = (cluster(35), Outbox::default());
        let mut members = world(&cluster);
        members.changes().take_unreviewed();
        (0..MEMBERS).for_each(|member| out.link_up(id(member)));
        let mut rng = RngSeed([1; 32]).rng();
        let liveness = Liveness::new(members.params().audit_period(true), true, &mut rng, now(0));
        Self {
            liveness,
            members,
            cluster,
            out,
            rng,
            ms: 0,
            silent: BTreeSet::new(),
            pattern: alloc::vec![true],
            probes: 0,
        }
    }

    fn call(&mut self, call: impl FnOnce(&mut Liveness, &mut Context<'_>)) {
        let Self { liveness, members, cluster, out, rng, ms, .. } = self;
        let (dialer, now) = (&mut Dialer::new(id(0), true), now(*ms));
        let mut ctx = Context {
            me: id(0),
            members,
            cluster: *cluster,
            has_packets: true,
            is_auditing: true,
            dialer,
            unanswered: &mut Unanswered::default(),
            out,
            rng,
            now,
        };
        call(liveness, &mut ctx);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 100 {
            self.ms += 10;
            for (ix, previous) in self.members.changes().take_unreviewed() {
                self.call(|liveness, ctx| liveness.on_changed(ix, previous.as_deref(), ctx));
            }
            self.call(Liveness::poll);
            self.liveness.sweep(now(self.ms).mono);
            while let Some(Action::Datagram { to, bytes, .. }) = self.out.pop() {
                // Nobody relays.
                let Some(Packet::Probe { challenge, observer: None, .. }) =
                    Packet::parse(&bytes[1..], &self.cluster)
                else {
                    continue;
                };

                self.probes += 1;
                if to == id(1) {
                    self.pattern.rotate_left(1);
                }
                let is_lost = self.silent.contains(&to) || (to == id(1) && !self.pattern[0]);
                if !is_lost {
                    self.answer(to, &challenge.nonce);
                }
            }
        }
    }

    fn run_with_audits(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.call(|liveness, ctx| liveness.poll_audit(ctx));
            self.run(1);
        }
    }

    fn answer(&mut self, member: MemberId, nonce: &packet::Nonce) {
        self.call(|liveness, ctx| {
            liveness.update(member, ctx.now.mono, |subject, shared| {
                let probe = subject.take_probe(nonce).unwrap();
                subject.on_answer(ctx.members.ix(&member).unwrap(), probe, shared, ctx);
            });
        });
    }

    /// Silences a member, and has the predecessor at `distance` accuse it.
    fn accuse(&mut self, member: u8, distance: usize) {
        self.silent.insert(id(member));
        let accuser = before(&self.members, member, 0)[distance];
        let accusation = accuse(&self.cluster, accuser, member, 0, 1);
        self.members.accuse(accusation, now(self.ms).mono);
    }

    fn set_leaving(&mut self, member: u8, leaving: bool) {
        let peer = self.members.by_id(&id(member)).unwrap();
        let note = note(&self.cluster, member, peer.note.epoch() + 1, &[], leaving);
        self.members.apply_note(peer.certificate.clone(), note, now(self.ms));
    }

    fn verdict(&self, member: u8) -> Verdict {
        self.liveness.verdict(&id(member)).map_or(Verdict::Up, |(verdict, _)| verdict)
    }

    /// Runs until the member has this verdict.
    fn wait_for(&mut self, member: u8, is_expected: impl Fn(Verdict) -> bool) {
        let deadline = self.ms + 60_000;
        while !is_expected(self.verdict(member)) {
            assert!(self.ms < deadline, "still {:?}", self.verdict(member));
            self.run(1);
        }
    }
}

fn nonce(probe: &[u8], cluster: &ClusterParams) -> packet::Nonce {
    match Packet::parse(probe, cluster) {
        Some(Packet::Probe { challenge, .. }) => challenge.nonce,
        other => panic!("expected a probe, got {other:?}"),
    }
}

#[test]
fn r11_expiry_does_not_reset_the_budget() {
    let mut observer = Observer::new();
    observer.silent.insert(id(1));
    observer.run(120);

    let member = ix(&observer.members, 1);
    for _ in 0..10 {
        observer.liveness.remove(&id(1), now(observer.ms).mono);
        observer.call(|liveness, ctx| liveness.on_changed(member, None, ctx));
        observer.run(3);
    }

    // A burst of two checks, and one check for each of two ping intervals.
    assert!((1..=4 * 2 * TRAIN_ROUNDS).contains(&observer.probes), "{} probes", observer.probes);
}

/// The address that answered last may have stopped working.
#[test]
fn r11_decisive_check_sends_every_round_to_every_address() {
    let mut observer = Observer::new();
    let mut prober = Prober::default();

    let addrs = [1, 2].map(|host| SocketAddr::from(([192, 0, 2, host], 1)));
    let fields = NoteFields { addrs: addrs.into(), ..note_fields(&observer.cluster, 1, 1) };
    let note = fields.sign(&observer.cluster, &mut DummySigner);
    let accusation = accuse(&observer.cluster, 2, 1, 0, 1);

    for _ in 0..2 {
        observer.call(|_, ctx| {
            let start = prober.ready_at(true, &note, ctx).max(ctx.now.mono);
            prober.start(Some(accusation.clone()), &note, start);
        });

        let mut nonces = [Vec::new(), Vec::new()];
        while nonces[0].len() < 2 * TRAIN_ROUNDS {
            observer.ms = prober.next().unwrap().0.div_ceil(1_000_000);
            observer
                .call(|liveness, ctx| assert!(prober.poll(&note, &liveness.shared, ctx).is_none()));
            while let Some(action) = observer.out.pop() {
                if let Action::Packet { to, bytes, .. } = action {
                    nonces[usize::from(to == addrs[1])].push(nonce(&bytes, &observer.cluster));
                }
            }
        }
        assert_eq!(nonces[1].len(), 2 * TRAIN_ROUNDS);

        let probe = prober.take_probe(&nonces[0][0]).unwrap();
        prober.on_reached(probe.probe.route);
        assert!(prober.on_answer(probe, false, observer.members.params()));
    }
}

#[test]
fn r11_check_without_packets_dials_despite_the_backoff() {
    let Observer { liveness, mut members, cluster, mut rng, .. } = Observer::new();
    let addrs = [SocketAddr::from(([192, 0, 2, 1], 1))].into();
    let note = NoteFields { addrs, ..note_fields(&cluster, 1, 2) }.sign(&cluster, &mut DummySigner);
    members.apply_note(certificate(1), Arc::new(note.clone()), now(0));

    let mut dialer = Dialer::new(id(0), false);
    let mut out = Outbox::default();
    dialer.maintain(id(1), &members, &mut out, Mono(0));
    dialer.on_failed(id(1), note.addrs()[0], crate::LinkError::Refused, Mono(0));
    dialer.poll(&members, &mut out, Mono(0));

    let mut out = Outbox::default();
    let now = now(2_000);
    let mut ctx = Context {
        me: id(0),
        members: &members,
        cluster,
        has_packets: false,
        is_auditing: true,
        dialer: &mut dialer,
        unanswered: &mut Unanswered::default(),
        out: &mut out,
        rng: &mut rng,
        now,
    };

    let mut prober = Prober::default();
    prober.start(Some(accuse(&cluster, 2, 1, 0, 2)), &note, now.mono);
    prober.poll(&note, &liveness.shared, &mut ctx);

    assert!(matches!(ctx.out.pop(), Some(Action::Dial { .. })));
    assert!(prober.ready_at(true, &note, &ctx) > now.mono, "the dial must be charged");
}

#[test]
fn r12_check_runs_although_its_accusation_has_become_invalid() {
    let mut observer = Observer::new();
    let skipped = before(&observer.members, 1, 0)[0];
    observer.set_leaving(skipped, true);
    observer.accuse(1, 1);
    observer.silent.clear();
    observer.run(1);

    observer.silent.insert(id(1));
    observer.set_leaving(skipped, false);
    observer.wait_for(1, |verdict| verdict == Verdict::Down);
}

#[test]
fn r13_member_is_remembered_until_it_fails_a_check() {
    let mut observer = Observer::new();
    observer.accuse(1, 0);
    observer.members.changes().take_unreviewed();
    let member = ix(&observer.members, 1);
    observer.call(|liveness, ctx| liveness.on_changed(member, None, ctx));

    observer.run(2);
    assert_eq!(observer.verdict(1), Verdict::Remembered);

    observer.run(1);
    assert_eq!(observer.verdict(1), Verdict::Silent);
}

#[test]
fn r14_flapping_member_is_reported_and_returns_at_once() {
    let mut observer = Observer::new();
    let flapping = Notification::Flapping { member: id(1) };
    observer.accuse(1, 0);

    for is_relapse in [false, true, true] {
        observer.silent.insert(id(1));
        observer.wait_for(1, |verdict| verdict == Verdict::Down);
        assert_eq!(observer.liveness.take_notifications().contains(&flapping), is_relapse);

        observer.silent.clear();
        observer.run(6);
        assert_eq!(observer.verdict(1), Verdict::Up);
    }
}

/// Heavy loss gives a path the longest delay, so a check takes nearly four minutes.
#[test]
fn r14_member_returns_promptly_if_its_loss_ends_with_a_slow_check() {
    let delay = PATH_DELAY_MAX.as_secs();
    let last_round = (2 * TRAIN_ROUNDS as u64 - 1) * delay;

    // The check starts at each phase of the reprobes.
    let ends = (last_round - 2 * delay..last_round + delay).step_by(2);
    for (loss_ends, start) in ends.flat_map(|end| (5..10).map(move |start| (end, start))) {
        let mut observer = Observer::new();
        observer.accuse(1, 0);
        observer.wait_for(1, |verdict| verdict == Verdict::Down);
        observer.run(start);
        observer.liveness.on_contact(id(1), now(observer.ms).mono);

        for _ in 0..loss_ends {
            let sent = now(observer.ms).mono - PATH_DELAY_MAX - Duration::from_secs(1);
            let response = Response { sent, awaited_since: sent, lost_rounds: 0 };
            observer.members.on_response(id(1), response, now(observer.ms).mono);
            observer.run(1);
        }

        observer.silent.clear();
        observer.run(delay + 1);
        assert_eq!(observer.verdict(1), Verdict::Up, "the loss ended after {loss_ends} s");
    }
}

#[test]
fn r14_member_returns_without_a_streak_if_it_answers_most_probes() {
    let mut observer = Observer::new();
    observer.accuse(1, 0);
    observer.wait_for(1, |verdict| verdict == Verdict::Down);
    observer.silent.clear();

    observer.pattern = alloc::vec![true, false, false];
    observer.run(60);
    assert_eq!(observer.verdict(1), Verdict::Down);

    // This is the share of probes that are answered at 20 % loss in each direction.
    observer.pattern = alloc::vec![true, true, false];
    observer.wait_for(1, |verdict| verdict == Verdict::Up);
}

#[test]
fn r25_audits_and_reprobes_resume_their_pace_when_a_slowdown_ends() {
    for has_down_member in [false, true] {
        let mut observer = Observer::new();
        if has_down_member {
            observer.silent.insert(id(1));
            observer.run_with_audits(u64::from(MEMBERS) * 10 + 20);
            assert_eq!(observer.verdict(1), Verdict::Down);
        }

        let mut probes_in = |seconds, slowdown| {
            observer.members.set_slowdown(slowdown);
            observer.probes = 0;
            observer.run_with_audits(seconds);
            observer.probes
        };

        // One audit, and two reprobes of a down member.
        let normal = if has_down_member { 3 } else { 1 };
        for _ in 0..2 {
            assert_eq!(probes_in(80, 8), normal);
            probes_in(10, 8);
            assert_eq!(probes_in(10, 1), normal);
        }
    }
}
