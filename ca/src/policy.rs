//! Decides what a workload gets: its identity, its roles and its name.
//!
//! Everything here is a pure function. [`tokens`](super::tokens) supplies what the token attests,
//! and [`workloads`](super::workloads) loads the [`History`] and stores the outcome.
//!
//! The second half of a workload's id is its [tag](Workload::tag), so that a restored CA recognises
//! the workload in a certificate or a revocation. The first half is random.

use super::{
    error::Refusal,
    tokens::{Withheld, Workload},
};
use ifrit_core::{MemberId, Wall, certificate::Grant, crypto::PublicKey};

/// What the CA knows about a workload, and about the key that it presents.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The key's latest certificate in the database.
    pub(super) recorded: Option<Issued>,
    /// The certificate that came with the request. The database may have forgotten it, or be older.
    pub(super) presented: Option<Issued>,
    /// The identity to which the workload is bound.
    pub(super) bound: Option<(MemberId, PublicKey)>,
    /// Whether any identity of the workload was revoked.
    pub(super) is_revoked: bool,
}

/// An earlier certificate.
#[derive(Clone, Debug)]
pub(super) struct Issued {
    pub(super) id: MemberId,
    pub(super) grant: Grant,
    pub(super) not_after: Wall,
    /// The rule that admitted the workload, if the database has recorded it.
    pub(super) rule: Option<String>,
}

/// Returns the workload's id, or `None` if it needs a new one. One workload gets one identity.
pub(super) fn identity(
    history: &History,
    workload: &Workload,
    key: &PublicKey,
) -> Result<Option<MemberId>, Refusal> {
    let key_owner =
        history.recorded.as_ref().or(history.presented.as_ref()).map(|issued| issued.id);
    if key_owner.is_some_and(|id| id.0[16..] != workload.tag) {
        return Err(Refusal::OtherWorkload);
    }
    if history.is_revoked {
        return Err(Refusal::Revoked);
    }

    match history.bound {
        None => Ok(key_owner),
        Some((id, bound_key)) if bound_key == *key && key_owner.is_none_or(|owner| owner == id) => {
            Ok(Some(id))
        }
        Some(_) => Err(Refusal::OtherKey),
    }
}

/// Returns the rule's grant, plus the roles that the operator has added to this member under the
/// same rule. The operator's withdrawals are applied when the certificate is issued.
///
/// A [contested](Workload::withheld) name is kept if the member has it already, so a new rule
/// renames nobody.
pub(super) fn grant(history: &History, workload: &Workload) -> Grant {
    let mut grant = workload.grant.clone();
    // Among equal revisions, `max_by_key` returns the last: the recorded certificate.
    let earlier = history.presented.iter().chain(&history.recorded).map(|issued| &issued.grant);
    let same_rule = earlier.filter(|earlier| earlier.scope == workload.grant.scope);

    if let Some(latest) = same_rule.max_by_key(|earlier| earlier.revision) {
        grant.roles.extend(latest.regranted.keys().cloned());
        grant.regranted.clone_from(&latest.regranted);
        grant.revision = latest.revision;
        if let Some(Withheld { name, is_contested: true, .. }) = &workload.withheld {
            grant.name = latest.name.clone().filter(|kept| kept == name);
        }
    }
    grant
}

/// How a workload obtains the name in its grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NameClaim {
    /// The workload's recorded certificate has the name and is valid, so nobody else can have taken
    /// the name.
    Held,
    /// The workload is new. It replaces the name's holders in its own scope whose tokens are older
    /// than this time.
    Replaces(Wall),
    /// The workload has a valid certificate with the name, but a restored CA lacks that
    /// certificate. Holders in other scopes can have taken the name only because of the restore, so
    /// they lose it.
    Reclaims,
    /// The name must be free. A workload that returns after a pause must not supersede its own
    /// replacement.
    MustBeFree,
}

/// Returns how the workload obtains the name in `grant`.
pub(super) fn name_claim(
    history: &History,
    workload: &Workload,
    grant: &Grant,
    now: Wall,
) -> NameClaim {
    let Grant { name, scope, .. } = grant;
    let has_name = |issued: &&Issued| issued.grant.name == *name && now < issued.not_after;
    let recorded = history.recorded.as_ref().filter(has_name);
    let presented = history.presented.as_ref().filter(has_name);
    let is_new =
        history.recorded.is_none() && history.presented.is_none() && history.bound.is_none();

    if recorded.is_some_and(|issued| issued.rule.as_ref() == Some(&workload.rule)) {
        NameClaim::Held
    } else if is_new {
        NameClaim::Replaces(workload.issued)
    } else if presented.is_some_and(|issued| issued.grant.scope == *scope) {
        NameClaim::Reclaims
    } else {
        NameClaim::MustBeFree
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Wall = Wall::from_unix_millis(1_000);
    const ID: MemberId = MemberId([1; 32]);
    const KEY: PublicKey = PublicKey([1; 65]);

    fn workload() -> Workload {
        let mut grant = Grant::default().with_name("db-0").with_role("db");
        grant.scope = Some(1);
        Workload {
            tag: [1; 16],
            issued: Wall::from_unix_millis(900),
            rule: "rule:db".into(),
            grant,
            withheld: None,
        }
    }

    /// Returns the workload's own valid certificate, after `change`.
    fn issued(change: impl FnOnce(&mut Issued)) -> Option<Issued> {
        let Workload { grant, rule, .. } = workload();
        let mut issued =
            Issued { id: ID, grant, not_after: Wall::from_unix_millis(2_000), rule: Some(rule) };
        change(&mut issued);
        Some(issued)
    }

    fn history(recorded: Option<Issued>, presented: Option<Issued>, is_bound: bool) -> History {
        History { recorded, presented, bound: is_bound.then_some((ID, KEY)), is_revoked: false }
    }

    #[test]
    fn one_workload_gets_one_identity() {
        let (own, other_key) = (|| issued(|_| {}), PublicKey([2; 65]));
        let foreign = || issued(|it| it.id = MemberId([2; 32]));
        let twin = || issued(|it| it.id.0[0] = 9);
        let revoked = || History { is_revoked: true, ..History::default() };

        for (case, history, key, expected) in [
            ("new", history(None, None, false), KEY, "Ok(false)"),
            ("renewal", history(own(), own(), true), KEY, "Ok(true)"),
            ("certificate forgotten", history(None, None, true), KEY, "Ok(true)"),
            ("after a restore", history(None, own(), false), KEY, "Ok(true)"),
            ("stolen token", history(None, None, true), other_key, "Err(OtherKey)"),
            ("second identity", history(None, twin(), true), KEY, "Err(OtherKey)"),
            ("reused directory", history(foreign(), None, false), KEY, "Err(OtherWorkload)"),
            ("reused, after a restore", history(None, foreign(), false), KEY, "Err(OtherWorkload)"),
            ("revoked, with a new key", revoked(), other_key, "Err(Revoked)"),
        ] {
            let outcome = identity(&history, &workload(), &key).map(|id| id == Some(ID));
            assert_eq!(format!("{outcome:?}"), expected, "{case}");
        }
    }

    #[test]
    fn roles_are_the_rules_plus_the_operators() {
        let added = |role: &str, revision, scope| {
            issued(|it| {
                it.grant.roles.extend([role.into(), "no-longer-in-the-rule".into()]);
                it.grant.regranted.insert(role.into(), revision);
                it.grant.revision = revision;
                it.grant.scope = Some(scope);
            })
        };

        for (case, recorded, presented, expected) in [
            ("new", None, None, &["db"][..]),
            ("added", added("x", 5, 1), None, &["db", "x"]),
            ("added after the backup", added("x", 5, 1), added("y", 6, 1), &["db", "y"]),
            ("old certificate replayed", added("x", 6, 1), added("y", 5, 1), &["db", "x"]),
            ("added under another rule", added("x", 5, 2), None, &["db"]),
        ] {
            let roles = grant(&history(recorded, presented, true), &workload()).roles;
            assert!(roles.iter().eq(expected), "{case}: {roles:?}");
        }
    }

    #[test]
    fn contested_name_stays_only_with_its_holder() {
        let mut contested = workload();
        contested.withheld = contested.grant.name.take().map(|name| Withheld {
            name,
            owner: "other".into(),
            is_contested: true,
        });

        for (case, recorded, is_kept) in [
            ("new", None, false),
            ("holder", issued(|_| {}), true),
            ("had another name", issued(|it| it.grant.name = Some("x".into())), false),
            ("from another rule", issued(|it| it.grant.scope = Some(2)), false),
        ] {
            assert_eq!(
                grant(&history(recorded, None, true), &contested).name.is_some(),
                is_kept,
                "{case}"
            );
        }
    }

    #[test]
    fn only_a_new_workload_replaces_and_only_a_valid_certificate_reclaims() {
        use NameClaim::*;
        let own = || issued(|_| {});
        let expired = || issued(|it| it.not_after = Wall::from_unix_millis(999));
        let renamed = || issued(|it| it.grant.name = None);
        let recovered = || issued(|it| it.rule = None);
        let moved = || issued(|it| (it.rule, it.grant.scope) = (None, Some(2)));

        for (case, history, expected) in [
            ("new", history(None, None, false), Replaces(Wall::from_unix_millis(900))),
            ("renewal", history(own(), own(), true), Held),
            ("after a restore", history(None, own(), false), Reclaims),
            ("recovered at a check-in", history(recovered(), own(), true), Reclaims),
            ("expired", history(expired(), expired(), true), MustBeFree),
            ("forgotten", history(None, None, true), MustBeFree),
            ("rule has a new name", history(renamed(), renamed(), true), MustBeFree),
            ("from another rule", history(moved(), moved(), true), MustBeFree),
        ] {
            assert_eq!(
                name_claim(&history, &workload(), &workload().grant, NOW),
                expected,
                "{case}"
            );
        }
    }
}
