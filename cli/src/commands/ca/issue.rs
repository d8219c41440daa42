//! `ifrit ca issue`: issues an identity offline, without the CA service.

use super::{
    admin::{Request, Response, call, unexpected},
    grant::GrantArgs,
};
use crate::{
    commands::args::CA_DIR,
    output::{BOLD, DIM, Out, error::bad_input, paint},
    settings::directory::check_no_ca,
};
use anyhow::Context;
use clap::Args;
use ifrit_core::crypto::Signer;
use ifrit_driver::store::{Store, StoreError, load_existing_key, save_identity, save_key};
use ifrit_node::{
    Contacts,
    pki::{Identity, generate_key},
};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca issue --dir ca --out node1                    then copy node1 to its host and run:
  ifrit agent --dir node1 --seed-addr 192.0.2.7:8301")]
pub(crate) struct IssueArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// The new member's directory. Created if missing.
    #[arg(long, value_name = "NODE_DIR")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) grant: GrantArgs,
}

pub(super) fn run(args: &IssueArgs, out: Out) -> anyhow::Result<()> {
    check_no_ca(&args.out)?;
    let mut store = Store::open(&args.out).map_err(|error| match error {
        StoreError::Locked { .. } | StoreError::Format { .. } | StoreError::Untrusted(_) => {
            bad_input(error.to_string())
        }
        error => error.into(),
    })?;
    if !matches!(store.identity(), Ok(None)) {
        return Err(bad_input(format!(
            "{} already contains an identity: choose a different directory for the new member",
            args.out.display()
        )));
    }

    // The CA gives a key that it knows the same id and name, so a repetition resumes with the saved key.
    let key = load_existing_key(&args.out)?.unwrap_or_else(generate_key);
    save_key(&key, &args.out)?;

    let request = Request::Issue { key: key.public_key().0.to_vec(), grant: args.grant.grant() };
    let Response::Issued { certificate, root, contacts, ca } = call(&args.dir, &request)? else {
        return unexpected();
    };
    let identity = Identity::new(&root, &certificate, key)?;
    let seed_flag = if contacts.is_empty() { " --seed-addr HOST:PORT" } else { "" };

    let id = identity.id();

    let save = || {
        store.save_contacts(Contacts { addrs: contacts, others: None })?;
        if let Some(ca) = ca {
            store.save_ca(&ca)?;
        }
        anyhow::Ok(save_identity(&identity, &args.out)?)
    };
    save().with_context(|| {
        format!("issued member {id}, but failed to save it; repeat this command")
    })?;

    let dir = args.out.display();
    out.print(
        &json!({ "id": id.to_string(), "dir": args.out, "not_after_ms": identity.certificate.not_after.as_unix_millis() }),
        format!(
            "Created member {} in {dir}.\n{}",
            paint(BOLD, id),
            paint(DIM, format!("To start it: ifrit agent --dir {dir}{seed_flag}"))
        ),
    ).with_context(|| format!("created member {id} in {dir}"))
}
