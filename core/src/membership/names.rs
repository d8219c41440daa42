//! An index of the member names that the CA attests.

use super::Ix;
use crate::certificate::Certificate;
use alloc::{collections::BTreeSet, string::String};

/// Members by attested name, ignoring ASCII case. The CA keeps names unique, but a restored CA may
/// issue one twice.
#[derive(Clone, Debug, Default)]
pub(super) struct Names(BTreeSet<(String, Ix)>);

impl Names {
    pub(super) fn insert(&mut self, ix: Ix, certificate: &Certificate) {
        self.0.extend(key(ix, certificate));
    }

    pub(super) fn remove(&mut self, ix: Ix, certificate: &Certificate) {
        if let Some(key) = key(ix, certificate) {
            self.0.remove(&key);
        }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        let first = (name.to_ascii_lowercase(), 0);
        self.0.range(&first..).next().is_some_and(|(found, _)| *found == first.0)
    }
}

fn key(ix: Ix, certificate: &Certificate) -> Option<(String, Ix)> {
    Some((certificate.grant().name?.to_ascii_lowercase(), ix))
}
