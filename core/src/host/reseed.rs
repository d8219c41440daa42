//! Reseeds the generator of nonces, so that an old copy of a recording predicts nothing (R10).

use crate::{
    Mono, Rng, RngSeed,
    codes::{BODY_RESEED, BODY_VERSION},
    crypto::{Signer, hash},
    limits::RESEED_INTERVAL,
    params::ClusterParams,
};

/// The schedule of reseeds. It needs no timer, because the generator is only used while handling an
/// input.
#[derive(Debug)]
pub(crate) struct Reseed {
    next: Mono,
}

impl Reseed {
    pub(crate) fn new(now: Mono) -> Self {
        Self { next: now + RESEED_INTERVAL }
    }

    /// Replaces `rng` if that is due, and returns `true` if so.
    ///
    /// The new seed derives from a signature that is never sent, so only the key's holder can
    /// compute it. A recording contains that signature like any other, and therefore still replays.
    pub(crate) fn poll(
        &mut self,
        rng: &mut Rng,
        cluster: &ClusterParams,
        signer: &mut dyn Signer,
        now: Mono,
    ) -> bool {
        if now < self.next {
            return false;
        }
        self.next = now + RESEED_INTERVAL;

        let state = [(); 4].map(|()| rng.next_u64().to_be_bytes());
        let body =
            [&[BODY_VERSION, BODY_RESEED][..], &cluster.id.prefix(), state.as_flattened()].concat();
        let signature = signer.sign(&body);

        *rng = RngSeed(hash(b"ifrit reseed 1", &[&body, &signature.0])).rng();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::P256Signer,
        membership::fixture::{RINGS, cluster},
    };

    #[test]
    fn r10_seed_predicts_nonces_only_until_the_next_reseed() {
        let draw = |key: u8, now: Mono| {
            let mut rng = RngSeed([1; 32]).rng();
            let mut signer = P256Signer::from_scalar(&[key; 32]).unwrap();
            Reseed::new(Mono(0)).poll(&mut rng, &cluster(RINGS), &mut signer, now);
            rng.next_u64()
        };

        let due = Mono(0) + RESEED_INTERVAL;
        assert_eq!(draw(1, Mono(0)), draw(2, Mono(0)));
        assert_eq!(draw(1, due), draw(1, due), "a replay must draw the same nonces");
        assert_ne!(draw(1, due), draw(2, due));
    }
}
