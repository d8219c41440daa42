//! The playback agrees with the members' own views, and the page tells its story.

use super::{bundled_trace, trace_of};
use ifrit_core::view::State;
use ifrit_sim::{
    Expected, Listener, Options, Scenario, report_page, run_with,
    trace::{
        TraceRecorder,
        playback::{PeerState, Playback},
    },
    world::WorldSnapshot,
};
use ifrit_tests::sample;

/// Returns the state that the grid shows, or `None` if it has no such view.
pub(super) fn state_at(
    playback: &Playback,
    observer: usize,
    member: usize,
    at_ms: u64,
) -> Option<PeerState> {
    let mut views = playback.views.iter().filter(|view| view.observer == observer);
    let view =
        views.find(|view| (view.from_ms..view.until_ms.unwrap_or(u64::MAX)).contains(&at_ms))?;

    let first = if member < view.live_at_start { PeerState::Live } else { PeerState::Unknown };
    let last = view.entries.iter().rfind(|entry| entry.member == member && entry.at_ms <= at_ms);
    Some(last.map_or(first, |entry| entry.state))
}

/// For each second, what each observer's core says about each other member.
#[derive(Default)]
struct Snapshots(Vec<Vec<(usize, usize, Option<State>)>>);

impl Listener for Snapshots {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &Expected) {
        let world = snapshot.world;
        let mut states = Vec::new();
        for observer in (0..world.len()).filter(|it| snapshot.truth.facts[*it].is_present()) {
            let view = world.member(observer).view();
            let others = (0..world.len()).filter(|member| *member != observer);
            states
                .extend(others.map(|member| (observer, member, view.state_of(&world.id(member)))));
        }
        self.0.push(states);
    }
}

#[test]
fn grid_agrees_with_the_cores_in_every_second() {
    let generated = sample(2, 0..12).map(|seed| format!("generated:{seed}"));
    let others = ["rolling-restart", "mass-reboot", "generated:recovery:1", "generated:identity:1"];

    for name in generated.chain(sample(1, others).map(String::from)) {
        let scenario = Scenario::read(name.as_ref(), None).unwrap();
        let mut recorder = TraceRecorder::new(&scenario, 1).with_playback();
        let mut snapshots = Snapshots::default();
        let outcome =
            run_with(&scenario, 1, Options { listeners: vec![&mut recorder, &mut snapshots] });
        let playback = recorder.finish(outcome.unwrap()).playback;

        for (second, states) in (1..scenario.until.as_secs()).zip(snapshots.0) {
            for (observer, member, state) in states {
                let agrees = |shown: PeerState| match state {
                    Some(State::Live) => shown.is_live() && shown != PeerState::Accused,
                    Some(State::Accused) => {
                        [PeerState::Accused, PeerState::Unreachable].contains(&shown)
                    }
                    _ => !shown.is_live(),
                };

                // An event of the same millisecond may come before or after the snapshot.
                let shown = [1, 0]
                    .map(|early| state_at(&playback, observer, member, second * 1000 - early));
                assert!(
                    shown.into_iter().flatten().any(agrees),
                    "{name} at {second} s: {observer} sees {member} as {state:?}, not {shown:?}"
                );
            }
        }
    }
}

#[test]
fn page_says_who_lost_sight_of_whom_and_whose_calls_failed() {
    let page = report_page(&bundled_trace("failing-switch", 3));
    for text in
        ["saw each other as unreachable (really running)", "calls between members 0 and 2 failed"]
    {
        assert!(page.contains(text), "missing {text:?}");
    }
}

#[test]
fn member_drains_before_it_leaves() {
    let text = "format = 1\nname = 'x'\nuntil = '9s'\nstack = 'client'\n[[at]]\nt = '1s'\ndo.leave.ids = [1]";
    let playback = trace_of("x.toml", text, 2).playback;

    let states = [500, 1_100, 9_000].map(|at_ms| state_at(&playback, 0, 1, at_ms).unwrap());
    assert_eq!(states, [PeerState::Live, PeerState::Draining, PeerState::Left]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn large_playback_drops_observers_and_says_so() {
    let text = "format = 1\nname = 'x'\nuntil = '30s'\ncluster_params.rings = 7\n[[at]]\nt = '1s'\ndo.crash.fraction = 0.4";
    let trace = trace_of("x.toml", text, 400);

    let page = report_page(&trace);
    assert!(page.len() < 5_000_000 && page.contains("of 400 observers"), "{} bytes", page.len());

    for view in trace.playback.views.iter().filter(|view| view.until_ms.is_none()) {
        let is_down = |member: &usize| {
            state_at(&trace.playback, view.observer, *member, 30_000) == Some(PeerState::Down)
        };
        assert_eq!(Vec::from_iter((0..400).filter(is_down)), trace.bands[0].groups[0]);
    }
}
