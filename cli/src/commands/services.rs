//! `ifrit services` and `ifrit maintenance`.

use super::args::RunningAgent;
use crate::{
    agent::registry::{Applied, LocalService},
    api::{
        client::escape,
        model::{
            AboutRow, InstanceRow,
            text::{health_style, node, sort_key, warnings},
        },
    },
    output::{BOLD, Out, format_ms, paint, sanitise, table, warn},
};
use anstyle::Style;
use axum::http::Method;
use clap::{Args, builder::NonEmptyStringValueParser};
use ifrit::discovery::Health;
use ifrit_driver::service::RegistrationError;
use ifrit_node::internals::some_of;
use serde_json::json;
use std::{collections::BTreeSet, time::Duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit services --dir node1
  ifrit services --dir node1 web --passing --json | jq -r .addr

Health of an instance:
  pending       its health check has no result yet
  passing       it should receive traffic
  critical      its health check fails
  maintenance   it was taken out of lookups with `ifrit maintenance`
  down          its member is down
  unknown       its member's latest report has not arrived
  stale         it was passing when this agent was cut off from the other members

An instance appears only if its member's certificate has a role with the same name as the service. The column CHECK \
shows the result of a health check only for this agent's own instances.")]
pub(crate) struct ServicesArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Print only this service.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) service: Option<String>,
    /// Print only the instances that should receive traffic.
    #[arg(long)]
    pub(crate) passing: bool,
}

/// Returns the path that lists the instances of `service`, or of all services.
pub(super) fn lookup_path(service: Option<&str>, only_passing: bool) -> String {
    let name = service.map(|name| format!("/{}", escape(name))).unwrap_or_default();
    format!("/v1/services{name}?all={}", !only_passing)
}

pub(crate) fn list(args: &ServicesArgs, out: Out) -> anyhow::Result<()> {
    let api = args.agent.api();
    let mut rows: Vec<InstanceRow> = api.get(&lookup_path(args.service.as_deref(), false))?;
    let conclusion = conclusion(&rows);
    rows.retain(|row| !args.passing || row.health.is_passing());

    let about: AboutRow = api.get("/v1/agent")?;
    let own: Vec<LocalService> = api.get("/v1/agent/services")?;
    if about.open {
        warn("this is an open cluster: any member can offer any service");
    }
    for name in &about.services_without_role {
        if args.service.as_ref().is_none_or(|service| service == name) {
            warn(RegistrationError::MissingRole(name.clone()));
        }
    }

    out.rows(&rows, || {
        let mut sorted = Vec::from_iter(&rows);
        sorted.sort_by_cached_key(|row| (row.service.clone(), sort_key(&row.node)));

        let header = ["SERVICE", "NODE", "ADDRESS", "HEALTH", "TAGS", "CHECK"];
        let table = table(header, sorted.into_iter().map(|row| table_row(row, &about, &own)));
        let unlisted = describe_unlisted(&rows, &about, &own);
        format!("{}{}\n\n{table}{unlisted}", paint(BOLD, conclusion), warnings(&about))
    })
}

fn table_row(row: &InstanceRow, about: &AboutRow, own: &[LocalService]) -> ([String; 6], Style) {
    let local = own.iter().find(|local| {
        row.member == about.id
            && local.name == row.service
            && local.registration.port == row.addr.port()
    });

    let cells = [
        row.service.clone(),
        format!("{}{}", node(&row.node), if local.is_some() { " (this agent)" } else { "" }),
        row.addr.to_string(),
        row.health.to_string(),
        Vec::from_iter(row.tags.iter().map(String::as_str)).join(" "),
        local.map(|local| sanitise(&local.output)).unwrap_or_default(),
    ];
    let style = if row.health == Health::Passing { Style::new() } else { health_style(row.health) };
    (cells, style)
}

/// Describes this agent's instances that lookups omit, because they return another port of the same
/// service.
fn describe_unlisted(rows: &[InstanceRow], about: &AboutRow, own: &[LocalService]) -> String {
    let mut text = String::new();
    for LocalService { name, registration, health, output, .. } in own {
        let port = registration.port;
        let is_hidden = rows
            .iter()
            .any(|row| row.member == about.id && row.service == *name && row.addr.port() != port);
        if is_hidden {
            text += &format!(
                "\nalso on this agent, but not listed: {name}:{port}, {health}: {}",
                sanitise(output)
            );
        }
    }
    text
}

/// Counts the passing instances, and names the services that have none.
fn conclusion(rows: &[InstanceRow]) -> String {
    let passing = rows.iter().filter(|row| row.health == Health::Passing).count();
    let count = format!("{passing} of {} instances passing", rows.len());

    let mut unserved: BTreeSet<_> = rows.iter().map(|row| row.service.clone()).collect();
    for row in rows.iter().filter(|row| row.health.is_passing()) {
        unserved.remove(&row.service);
    }

    if unserved.is_empty() {
        count
    } else {
        format!("{count}; none passes for {}", some_of(&Vec::from_iter(unserved)))
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit maintenance --dir node1 web on      stop sending traffic to node1's instance of web
  ifrit maintenance --dir node1 web off

Maintenance mode overrides the health check, and survives restarts.")]
pub(crate) struct MaintenanceArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// A service of this agent.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) service: String,
    /// Whether the service is in maintenance.
    #[arg(value_parser = ["on", "off"])]
    pub(crate) mode: String,
}

pub(crate) fn maintenance(args: &MaintenanceArgs, out: Out) -> anyhow::Result<()> {
    let service = &args.service;
    let is_on = args.mode == "on";

    let path = format!("/v1/agent/services/{}/maintenance", escape(service));
    let body = json!({ "enabled": is_on }).to_string();
    let applied: Applied =
        args.agent.api().send(Method::PUT, &path, body, Duration::ZERO)?.json()?;

    if !applied.persisted {
        warn("the agent could not save this change, so a restart will undo it: see its log");
    }
    if !is_on && applied.delay_ms > 0 {
        warn(format_args!(
            "the agent has made many changes, so this one is published in {}",
            format_ms(applied.delay_ms)
        ));
    }

    out.print(&applied, format!("{service} is {} maintenance", if is_on { "in" } else { "out of" }))
}
