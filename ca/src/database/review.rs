//! The daily review, which warns the operator of names with several holders and of the root's expiry.

use super::{Ca, MEMBER_VALIDITY};
use crate::error::CaError;
use ifrit_core::{Now, Wall};
use ifrit_node::internals::format_duration;
use std::time::Duration;

/// Minimum time before the root's expiry at which the CA begins to warn. It begins earlier if the
/// root's expiry already shortens new certificates.
const ROOT_WARNING: Duration = Duration::from_hours(90 * 24);
/// Interval between reviews, each of which repeats all warnings for the operator.
const REVIEW_INTERVAL: Duration = Duration::from_secs(86_400);
/// Delay of a review after an event that may cause a warning. A review reads all certificates, and
/// after a restore, many members return within seconds.
pub(super) const REVIEW_DELAY: Duration = Duration::from_secs(5);

impl Ca {
    /// Logs the conditions that need the operator, if a review is due.
    pub(super) fn review(&self, now: Now) -> Result<(), CaError> {
        // Every request gets here, and only one of them may perform the review.
        {
            let mut health = self.health();
            if now.mono < health.next_review {
                return Ok(());
            }
            health.next_review = now.mono + REVIEW_INTERVAL;
        }

        if let Some(warning) = self.root_warning(now.wall)? {
            tracing::warn!("{warning}");
        }
        for warning in self.name_warnings(now.wall)? {
            tracing::warn!("{warning}");
        }
        Ok(())
    }

    /// Schedules a review, late enough for the current transaction to have committed. Each call
    /// restarts the delay.
    pub(crate) fn review_soon(&self) {
        let mut health = self.health();
        health.next_review = health.now + REVIEW_DELAY;
    }

    /// Returns a warning for each name that several members hold. Only the operator knows which of
    /// them should stay.
    pub(super) fn name_warnings(&self, now: Wall) -> Result<Vec<String>, CaError> {
        let mut warnings = Vec::new();
        for (name, rows) in self.named_records()? {
            if rows.len() == 1 {
                continue;
            }

            let holders = self.holders(&rows, now)?;
            if holders.len() > 1 {
                let ids = Vec::from_iter(holders.iter().map(ToString::to_string)).join(", ");
                warnings.push(format!(
                    "several members have the name {name} ({ids}): revoke all but one"
                ));
            }
        }
        Ok(warnings)
    }

    /// Returns a warning if the root ends soon, has ended, or has replaced a key at a time in the
    /// future.
    pub(super) fn root_warning(&self, now: Wall) -> Result<Option<String>, CaError> {
        let root = self.root();
        if let Some(former) = root.former().filter(|former| former.until > now)
            && self.is_in_future(root.not_before, now)
        {
            return Ok(Some(format!(
                "the cluster's root is dated in the future, and the previous key is accepted for another {}: if this \
                 machine's clock is correct and that is too long, repeat `ifrit ca rotate --overlap`",
                format_duration(former.until.since(now))
            )));
        }

        let left = root.not_after.since(now);
        let lifetime = self.duration("lifetime", MEMBER_VALIDITY)?;
        if left >= lifetime.clamp(ROOT_WARNING, MEMBER_VALIDITY) {
            return Ok(None);
        }

        let when = if left.is_zero() {
            "has expired".into()
        } else {
            format!("expires in {}", format_duration(left))
        };
        Ok(Some(format!(
            "the cluster's root {when} by this machine's clock, and no certificate outlasts it: replace it with \
             `ifrit ca rotate --overlap 30d`"
        )))
    }
}
