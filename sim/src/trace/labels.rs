//! Short labels for timeline entries.

use crate::scenario::Action;

/// Returns the label for an entry that affected the given number of members.
pub(super) fn label(action: &Action, members: usize) -> String {
    let of = |noun: &str| {
        if members == 0 { format!("{noun}, all members") } else { format!("{noun} of {members}") }
    };

    match action {
        Action::Crash(_) => of("crash"),
        Action::Kill(_) => of("kill"),
        Action::Stop(_) => of("stop"),
        Action::Move(_) => of("new address"),
        Action::Erase(_) => of("erased disk"),
        Action::Sever(_) => of("severed links"),
        Action::Rotate(_) => "root rotation".into(),
        Action::Tamper(_) => of("tampering"),
        Action::Twin { .. } => of("twin"),
        Action::Restart(_) => of("restart"),
        Action::Leave(_) => of("departure"),
        Action::Join { count, .. } => format!("{count} join"),
        Action::Churn { .. } => of("churn"),
        Action::Cut { .. } => of("cut"),
        Action::Heal {} => "healed".into(),
        Action::Pause { .. } => of("pause"),
        Action::Latency { add, .. } => of(&format!("latency +{add:?}")),
        Action::Skew { by_ms: 0, .. } => of("clock reset"),
        Action::Skew { by_ms, .. } => of(&format!("clock {:+} s", *by_ms as f64 / 1e3)),
        Action::Loss { rate, .. } => of(&format!("loss {} %", (rate * 1e5).round() / 1e3)),
        Action::Partition { groups, oneway, .. } => {
            let way = if *oneway { "one-way partition" } else { "partition" };
            match groups.len() {
                1 => format!("{way}: {members} and the rest"),
                groups => format!("{way}: {members} in {groups} groups, and the rest"),
            }
        }
        Action::Certificate { .. } => of("short-lived certificate"),
        Action::Revoke { .. } => of("revocation"),
        Action::Publish { .. } | Action::Send { .. } | Action::Greet(_) | Action::Attack { .. } => {
            action.name().into()
        }
    }
}

/// Returns `true` if a timeline entry without a duration stays in effect until the run ends or
/// another entry ends it.
pub(super) fn is_ongoing(action: &Action) -> bool {
    match action {
        Action::Skew { by_ms, .. } => *by_ms != 0,
        Action::Pause { .. }
        | Action::Tamper(_)
        | Action::Twin { .. }
        | Action::Latency { .. }
        | Action::Loss { .. }
        | Action::Cut { .. }
        | Action::Churn { .. }
        | Action::Partition { .. }
        | Action::Certificate { .. } => true,
        Action::Crash(_)
        | Action::Kill(_)
        | Action::Stop(_)
        | Action::Move(_)
        | Action::Erase(_)
        | Action::Sever(_)
        | Action::Greet(_)
        | Action::Attack { .. }
        | Action::Rotate(_)
        | Action::Restart(_)
        | Action::Leave(_)
        | Action::Join { .. }
        | Action::Heal {}
        | Action::Revoke { .. }
        | Action::Send { .. }
        | Action::Publish { .. } => false,
    }
}
