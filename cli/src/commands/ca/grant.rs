//! The flags that `ifrit ca invite` and `ifrit ca issue` share.

use clap::Args;
use ifrit_core::certificate::Grant;

#[derive(Debug, Args)]
pub(crate) struct GrantArgs {
    /// Role to attest in the certificate, such as `web`; can be repeated.
    #[arg(long, value_delimiter = ',')]
    role: Vec<String>,
    /// Name to attest in the certificate, such as `web-1`. The CA refuses a name that is in use.
    #[arg(long)]
    name: Option<String>,
    /// Issue short-lived certificates, for members that never restart. Such a member is forgotten
    /// within an hour after it stops.
    #[arg(long)]
    ephemeral: bool,
}

impl GrantArgs {
    pub(super) fn grant(&self) -> Grant {
        let mut grant = self.role.iter().fold(Grant::default(), Grant::with_role);
        grant.name.clone_from(&self.name);
        grant.ephemeral = self.ephemeral;
        grant
    }
}

/// Formats a grant as a table cell.
pub(super) fn describe(grant: &Grant) -> String {
    let name = grant.name.iter().map(|name| format!("name={name}"));
    let roles = grant.roles.iter().map(|role| format!("role={role}"));
    let ephemeral = grant.ephemeral.then(|| "ephemeral".to_owned());
    name.chain(roles).chain(ephemeral).collect::<Vec<_>>().join(" ")
}
