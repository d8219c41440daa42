//! Rendering for `ifrit top`.

use super::state::State;
use crate::{
    api::model::{
        MemberRow,
        text::{label, mark, plain_event},
    },
    output::format_ms,
};
use ratatui::{
    Frame,
    layout::{Constraint, Layout},
    style::{Color, Modifier, Style},
    text::{Line, Span},
    widgets::{Block, Cell, Paragraph, Row, Table},
};
use std::time::Duration;

/// Values of the `purpose` metric label shown in the traffic panel, with their display names.
const PURPOSES: [(&str, &str); 8] = [
    ("pings", "pings"),
    ("records", "records"),
    ("announce", "announce"),
    ("want", "want"),
    ("sync", "sync"),
    ("requests", "requests"),
    ("streams", "streams"),
    ("broadcasts", "broadcast"),
];

pub(super) fn render(frame: &mut Frame<'_>, state: &State) {
    let [head, middle, events, keys] = Layout::vertical([
        Constraint::Length(2),
        Constraint::Min(6),
        Constraint::Length(8),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    let [members, side] =
        Layout::horizontal([Constraint::Min(40), Constraint::Length(38)]).areas(middle);
    frame.render_widget(Paragraph::new(header(state)), head);
    frame.render_widget(table(state), members);
    let [traffic, stats] =
        Layout::vertical([Constraint::Min(10), Constraint::Length(9)]).areas(side);
    frame.render_widget(
        Paragraph::new(bytes(state)).block(Block::bordered().title(" bytes/s ")),
        traffic,
    );
    frame.render_widget(
        Paragraph::new(counts(state)).block(Block::bordered().title(" stats ")),
        stats,
    );
    let lines: Vec<_> =
        state.events.iter().map(|row| Line::styled(plain_event(row), colour(&row.event))).collect();
    frame.render_widget(
        Paragraph::new(lines).block(Block::bordered().title(" events, newest first ")),
        events,
    );
    let help = " q quit   ↑ ↓ PgUp PgDn scroll   s filter by state";
    frame.render_widget(Paragraph::new(help).style(Style::new().add_modifier(Modifier::DIM)), keys);
}

fn header(state: &State) -> Vec<Line<'static>> {
    let me = state.members.iter().find(|row| row.me);
    let id = me.map_or_else(String::new, label);
    let joined = if state.metric("ifrit_joined") > 0.0 { "joined" } else { "not ready" };
    let uptime = Duration::from_secs_f64(state.metric("ifrit_uptime_seconds").max(0.0));
    let mut counts = vec![Span::raw(format!(" {} members:", state.members.len()))];
    for name in ["live", "accused", "down", "left", "expired", "revoked", "remembered"] {
        let count = state.count(name);
        if count > 0 {
            counts.push(Span::styled(format!("  {} {count} {name}", mark(name)), colour(name)));
        }
    }
    let agree = (state.metric("ifrit_neighbours_agreeing"), state.metric("ifrit_neighbours"));
    counts.push(Span::raw(format!("   {} of {} neighbours have the same view", agree.0, agree.1)));
    let title = format!(" ifrit {id}  {joined}  up {}", format_ms(uptime.as_millis() as u64));
    vec![Line::styled(title, Style::new().add_modifier(Modifier::BOLD)), Line::from(counts)]
}

fn table(state: &State) -> Table<'static> {
    let rows: Vec<_> = state.visible().skip(state.offset).map(row).collect();
    let state_width = |member: &MemberRow| member.state_and_cause().chars().count() + 2;
    let state_width = state.visible().map(state_width).max().unwrap_or(0);
    let widths = [
        Constraint::Length(18),
        Constraint::Length(state_width.max(10) as u16),
        Constraint::Length(12),
        Constraint::Length(9),
        Constraint::Fill(1),
    ];
    let title =
        state.filter().map_or_else(|| " members ".to_owned(), |state| format!(" {state} members "));
    let head = Row::new(["MEMBER", "STATE", "SINCE", "RTT", "ADDRESSES"]);
    Table::new(rows, widths)
        .header(head.style(Style::new().add_modifier(Modifier::BOLD)))
        .block(Block::bordered().title(title))
}

fn row(member: &MemberRow) -> Row<'static> {
    let name = format!("{} {}", label(member), if member.me { "*" } else { "" });
    let rtt = member.rtt_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.2} ms"));
    let addrs: Vec<_> = member.addrs.iter().map(ToString::to_string).collect();
    let cells = [
        name,
        format!("{} {}", mark(&member.state), member.state_and_cause()),
        format_ms(member.state_age_ms),
        rtt,
        addrs.join(" "),
    ];
    Row::new(cells.map(Cell::from)).style(colour(&member.state))
}

fn bytes(state: &State) -> Vec<Line<'static>> {
    let mut lines = vec![format!("{:<12}{:>11}{:>11}", "", "sent", "received")];
    for (purpose, name) in PURPOSES {
        let rate = |direction: &str| {
            state.rate(&format!("ifrit_{direction}_bytes_total purpose={purpose}"))
        };
        lines.push(format!("{name:<12}{:>11.0}{:>11.0}", rate("sent"), rate("received")));
    }
    let udp = |direction: &str| state.rate(&format!("ifrit_udp_bytes_total direction={direction}"));
    lines.push(format!("{:<12}{:>11.0}{:>11.0}", "all UDP", udp("sent"), udp("received")));
    lines.into_iter().map(Line::from).collect()
}

fn counts(state: &State) -> Vec<Line<'static>> {
    let made = state.metric("ifrit_accusations_made_total");
    let rebuttals =
        (state.metric("ifrit_rebuttals_made_total"), state.metric("ifrit_rebuttals_seen_total"));
    let lines = [
        format!("links            {}", state.metric("ifrit_links")),
        format!("pings/s          {:.1}", state.rate("ifrit_pings_sent_total")),
        format!("accusations made {made}"),
        format!("rebuttals        {} made, {} seen", rebuttals.0, rebuttals.1),
        format!("signatures/s     {:.1}", state.rate("ifrit_signatures_verified_total")),
        format!("rejected/s       {:.1}", state.rate("ifrit_inputs_refused_total")),
        format!("slowdown         {}", state.metric("ifrit_slowdown")),
    ];
    lines.into_iter().map(Line::from).collect()
}

/// Returns the style for a state or event, matching the colours of the other commands.
fn colour(kind: &str) -> Style {
    match kind {
        "live" => Style::new(),
        "up" | "rebutted" | "cleared" | "joined" => Style::new().fg(Color::Green),
        "left" | "updated" | "values-changed" | "watching" => {
            Style::new().add_modifier(Modifier::DIM)
        }
        "accused" | "expired" | "slow" | "note-flood" | "lagged" | "seeds-unreachable" => {
            Style::new().fg(Color::Yellow)
        }
        _ => Style::new().fg(Color::Red),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::state::tests::metric, *};
    use crate::api::model::EventRow;
    use ratatui::{Terminal, backend::TestBackend};
    use std::time::Instant;

    fn screen(state: &State, width: u16, height: u16) -> String {
        let mut terminal =
            Terminal::new(TestBackend::new(width, height)).expect("test backend is infallible");
        terminal.draw(|frame| render(frame, state)).expect("failed to draw");
        terminal.backend().to_string()
    }

    #[test]
    fn renders_members_traffic_and_events_at_any_size() {
        let mut state = State::default();
        let member = |c: char, member: &str| MemberRow {
            id: format!("m-{}", c.to_string().repeat(52)),
            state: member.to_owned(),
            me: c == 'a',
            rtt_ms: Some(1.5),
            addrs: vec![([127, 0, 0, 1], 8301).into()],
            ..MemberRow::default()
        };
        let members = || vec![member('a', "live"), member('b', "down")];
        let sent = |bytes| {
            vec![
                metric("ifrit_sent_bytes_total", "purpose=pings", bytes),
                metric("ifrit_joined", "", 1.0),
            ]
        };
        let start = Instant::now();
        state.update(members(), sent(0.0), start);
        state.update(members(), sent(500.0), start + Duration::from_secs(1));
        state.push_event(EventRow {
            event: "down".into(),
            member: Some(member('b', "down").id),
            ..EventRow::default()
        });
        let text = screen(&state, 120, 30);
        for part in [
            "m-aaaaaaaa *",
            "✗ down",
            "1.50 ms",
            "127.0.0.1:8301",
            "joined",
            "pings",
            "500",
            "m-bbbbbbbb down",
        ] {
            assert!(text.contains(part), "{part:?} not found in\n{text}");
        }
        for (width, height) in [(1, 1), (20, 5), (80, 24), (300, 100)] {
            screen(&state, width, height);
        }
    }
}
