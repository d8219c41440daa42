//! Describes a plan and its execution in prose.

use super::{
    plan::{self, FIRSTS, Kind, LOSSES, PERIODS, Plan, SPREADS, Step},
    play::{Harm, HarmKind, Networks, Playout},
};
use crate::testing::{Transcript, letter};
use std::fmt::Write as _;

/// Runs a plan and describes it: the ring order, each step, and the resulting harm, if any. If
/// `all` is set, also includes each member's observations.
pub fn show(plan: &Plan, all: bool) -> (String, Option<Harm>) {
    let mut playout = Playout::new(plan, &mut Networks::new());
    let mut text = setting(plan, &playout);
    for (index, step) in plan.steps.iter().enumerate() {
        writeln!(text, "{}. {}", index + 1, sentence(&playout, *step))
            .expect("writing to a String cannot fail");
    }

    let mut transcript = Transcript::new(&playout.world, "Member observations", "");
    while playout.advance() {
        transcript.update(&playout.world);
    }
    transcript.update(&playout.world);
    if all {
        writeln!(text, "\n{}", transcript.finish(&playout.world))
            .expect("writing to a String cannot fail");
    }

    let harm = playout.result.harm;
    match &harm {
        None => text += "All guarantees hold.",
        Some(Harm { at, observer, subject, kind }) => {
            let (observer, subject) = (letter(*observer), letter(*subject));
            let problem = match kind {
                HarmKind::Removal => format!("reports {subject} down although it is correct"),
                HarmKind::HiddenCrash => format!("still lists {subject}, which has crashed"),
                HarmKind::HiddenMember => format!("does not list {subject} although it is correct"),
                HarmKind::HiddenValues => format!("still lacks the values of {subject}"),
                HarmKind::NotReady => "has not joined, or still waits for values".into(),
                HarmKind::Divergence => format!("and {subject} still have different digests"),
            };
            text += &format!("After {:.2} s, {observer} {problem}.", at.as_secs_f64());
        }
    }
    (text, harm)
}

/// Lists members in prose, as in "A, B and C".
fn names(members: impl IntoIterator<Item = usize>) -> String {
    let names: Vec<String> = members.into_iter().map(|member| letter(member).to_string()).collect();
    match names.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
        None => "no member".into(),
    }
}

/// Describes the world of a plan: its size, attackers, clocks, loss and values.
fn setting(plan: &Plan, playout: &Playout<'_>) -> String {
    let roles = &playout.roles;
    let params = playout.world.params();
    let members = roles.correct.len() + roles.liars.len();
    let ring = plan.world[plan::RING] % params.rings;

    let skew = SPREADS[usize::from(plan.world[plan::SPREAD])] / 1000;
    let whose = match plan.world[plan::WHOSE] {
        0 | 1 => names([roles.victim]),
        4 => names([roles.distant(plan)]),
        _ => "every second correct member other than the victim".into(),
    };
    let clocks = match (skew, plan.world[plan::WHOSE]) {
        (0, _) => "All clocks agree.".into(),
        (skew, 0 | 2) => format!("The clock of {whose} is {skew} s behind."),
        (skew, _) => format!("The clock of {whose} is {skew} s ahead."),
    };

    let loss = match LOSSES[usize::from(plan.world[plan::LOSS])] / 10_000 {
        0 => String::new(),
        percent => format!(" {percent} % of all packets are lost."),
    };
    let values = if plan.world[plan::VALUES] > 0 { " All publish a value after Δ." } else { "" };
    let byzantine = if roles.liars.len() == 1 { "is Byzantine" } else { "are Byzantine" };
    let row =
        roles.liars.iter().rev().chain([&roles.victim]).map(|member| letter(*member).to_string());
    format!(
        "{members} members, {} rings, Δ = {} ms. {} {byzantine}. On ring {ring}, {} are consecutive. {clocks}{loss}{values}\n",
        params.rings,
        (params.rebuttal_timeout / 2).as_millis(),
        names(roles.liars.iter().copied()),
        row.collect::<Vec<_>>().join(", "),
    )
}

/// Describes a step and its schedule.
fn sentence(playout: &Playout<'_>, step: Step) -> String {
    let kind = Kind::of(step[plan::KIND]);
    let action = action(playout, step);
    let first = match FIRSTS[usize::from(step[plan::FIRST])] {
        0 => "At the start".into(),
        first => format!("After {}Δ", eighths(first)),
    };

    match PERIODS[usize::from(step[plan::EVERY])] {
        0 => format!("{first} {action}."),
        _ if kind.is_fault() && !kind.toggles() => format!("{first} {action}."),
        period if kind.toggles() => {
            format!("{first} {action}; this toggles every {}Δ.", eighths(period))
        }
        period => format!("{first}, and then every {}Δ, {action}.", eighths(period)),
    }
}

/// Describes what happens in a step.
fn action(playout: &Playout<'_>, step: Step) -> String {
    match Kind::of(step[plan::KIND]) {
        Kind::Note => note(playout, step),
        Kind::Accuse => accuse(playout, step),
        Kind::Replay => {
            format!(
                "{} replays an old note to {}",
                speaker(playout, step),
                recipients(playout, step)
            )
        }
        Kind::Silence => {
            let traffic = Playout::withheld(step);
            let from = recipients(playout, step);
            format!("{} withholds {traffic} from {from}", speaker(playout, step))
        }
        Kind::Frame => {
            let (frames, _) = playout.frames(step);
            let to = recipients(playout, step);
            format!("{} sends {frames} to {to}", speaker(playout, step))
        }
        Kind::Alarm => {
            let named =
                playout.alarmed(step).map_or_else(|| "everybody".into(), |member| names([member]));
            format!(
                "{} names {named} in an alarm to {}",
                speaker(playout, step),
                recipients(playout, step)
            )
        }
        Kind::RelayFlood => {
            format!(
                "{} floods {} with probes to relay",
                speaker(playout, step),
                recipients(playout, step)
            )
        }
        Kind::Expire if step[plan::NEAR] > 1 => {
            "all correct members have 200 s left on their certificates".into()
        }
        Kind::Expire => {
            format!("the certificate of {} expires on the fastest clock", speaker(playout, step))
        }
        Kind::Pause => format!("{} pauses for the patience", letter(playout.pauser(step))),
        Kind::Twin => format!("a twin of {} starts", bystander(playout, step)),
        Kind::Crash => format!("{} crashes", bystander(playout, step)),
        Kind::CutOff if step[plan::NEAR] > 1 => {
            format!(
                "{} is cut off with {}",
                bystander(playout, step),
                names(playout.roles.liars.first().copied())
            )
        }
        Kind::CutOff => format!("{} is cut off", bystander(playout, step)),
        Kind::Join if step[plan::NEAR] > 1 => "a Byzantine member joins".into(),
        Kind::Join if step[plan::FAR] > 1 => {
            "a correct member joins, also through Byzantine contacts".into()
        }
        Kind::Join => "a correct member joins".into(),
    }
}

/// Formats a number of eighths as a factor that precedes Δ.
fn eighths(count: u32) -> String {
    match count {
        1 => "⅛ ".into(),
        2 => "¼ ".into(),
        4 => "½ ".into(),
        8 => String::new(),
        12 => "1½ ".into(),
        whole => format!("{} ", whole / 8),
    }
}

fn speaker(playout: &Playout<'_>, step: Step) -> char {
    letter(playout.speaker(step))
}

fn bystander(playout: &Playout<'_>, step: Step) -> char {
    letter(playout.roles.bystander(step[plan::WHO]))
}

fn recipients(playout: &Playout<'_>, step: Step) -> String {
    side(playout, step, step[plan::NEAR] > 0, step[plan::FAR] > 0)
}

fn side(playout: &Playout<'_>, step: Step, near: bool, far: bool) -> String {
    let group = || names(playout.sides(step).0);
    match (near, far) {
        (true, true) => "all members".into(),
        (true, false) => group(),
        (false, true) => format!("all members except {}", group()),
        (false, false) => "no member".into(),
    }
}

fn note(playout: &Playout<'_>, step: Step) -> String {
    let claims = ["", "it is live", "it is leaving", "it is leaving"];
    let announce = |claim: u8, to_near, to_far| {
        let to = side(playout, step, to_near, to_far);
        format!("announces to {to} that {}", claims[usize::from(claim)])
    };

    let mut clauses = match (step[plan::NEAR], step[plan::FAR]) {
        (0, 0) => vec!["sends nothing".into()],
        (near, far) if near == far => vec![announce(near, true, true)],
        (near, 0) => vec![announce(near, true, false)],
        (0, far) => vec![announce(far, false, true)],
        (near, far) => vec![announce(far, false, true), announce(near, true, false)],
    };
    if step[plan::EPOCH] == 1 {
        clauses.reverse();
    }

    let epoch = match step[plan::EPOCH] {
        0 | 1 => "",
        2 => ", with the epoch of its last note",
        3 => ", with an older epoch",
        4 => ", with a far-future epoch",
        _ => ", with the epoch of its last note and a lower hash",
    };
    let date = match step[plan::DATE] {
        0 => "",
        1 => ", post-dated by just under the maximum clock skew",
        2 => ", post-dated by just over the maximum clock skew",
        3 => ", just before its lease expires",
        _ => ", just after its lease has expired",
    };
    let more = match step[plan::MORE] {
        0 => "",
        1 => ", with the first t rings disabled",
        2 => ", with the last t rings disabled",
        _ => ", four times in a row",
    };

    format!("{} {}{epoch}{date}{more}", speaker(playout, step), clauses.join(", then "))
}

fn accuse(playout: &Playout<'_>, step: Step) -> String {
    let accuser = speaker(playout, step);
    let to = recipients(playout, step);

    match playout.accused(step)[..] {
        [] => format!("{accuser} accuses no member"),
        [(accused, ring)] => {
            format!(
                "{accuser} accuses {} on ring {ring} and sends the accusation to {to}",
                letter(accused)
            )
        }
        _ if step[plan::EPOCH] == 5 => {
            format!("{accuser} accuses all members on one ring, and notifies {to}")
        }
        _ => format!(
            "{accuser} accuses every correct member it can, on every ring, and notifies {to}"
        ),
    }
}
