//! `ifrit ca`: the certificate authority, which admits members.

mod admin;
mod grant;
mod init;
mod invites;
mod issue;
mod list;
mod log;
pub(crate) mod metrics;
mod platform;
mod revoke;
mod roles;
mod rotate;
mod serve;

use crate::output::Out;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum CaCommand {
    /// Create a cluster, including its root certificate and CA key.
    Init(init::InitArgs),
    /// Run the CA service, which enrols new members that present an invite or a token.
    Serve(serve::ServeArgs),
    /// Create an invite for new members.
    Invite(invites::InviteArgs),
    /// List invites.
    Invites(invites::InvitesArgs),
    /// Withdraw an invite.
    Uninvite(invites::UninviteArgs),
    /// Issue a key and certificate for a new member without the CA service.
    Issue(issue::IssueArgs),
    /// List member certificates.
    List(list::ListArgs),
    /// Print the log of enrolments, renewals and revocations.
    Log(log::LogArgs),
    /// Grant or withdraw a member's roles.
    Roles(roles::RolesArgs),
    /// Permanently revoke a member.
    Revoke(revoke::RevokeArgs),
    /// Print or export the revocation list.
    Revocations(revoke::RevocationsArgs),
    /// Change the CA key, the patience, the preset or the value rate of a running cluster.
    Rotate(rotate::RotateArgs),
}

pub(crate) fn run(command: CaCommand, out: Out) -> anyhow::Result<()> {
    match command {
        CaCommand::Init(args) => init::run(&args, out),
        CaCommand::Serve(args) => serve::run(&args, out),
        CaCommand::Invite(args) => invites::invite(&args, out),
        CaCommand::Issue(args) => issue::run(&args, out),
        CaCommand::Invites(args) => invites::invites(&args, out),
        CaCommand::Uninvite(args) => invites::uninvite(&args, out),
        CaCommand::List(args) => list::run(&args, out),
        CaCommand::Log(args) => log::run(&args, out),
        CaCommand::Roles(args) => roles::run(args, out),
        CaCommand::Revoke(args) => revoke::revoke(&args, out),
        CaCommand::Revocations(args) => revoke::revocations(&args, out),
        CaCommand::Rotate(args) => rotate::run(&args, out),
    }
}
