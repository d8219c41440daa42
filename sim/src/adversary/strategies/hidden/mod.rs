//! The strategies that `ifrit-sim list` does not show. They test the protocol's internals.

mod accusation_replayer;
mod answer_replayer;
mod bucket_drainer;
mod clock_liar;
mod congestion_faker;
mod digest_liar;
mod epoch_pumper;
mod false_alarmer;
mod false_contact;
mod freezer;
mod fresh_face;
mod ghost_replayer;
mod hardship_liar;
mod heal_drainer;
mod isolator;
mod junk_flooder;
mod late_answerer;
mod lease_straddler;
mod link_hog;
mod mask_abuser;
mod mutual_accusers;
mod outcast;
mod own_notes;
mod presumer;
mod probe_flooder;
mod probe_reflector;
mod push_spender;
mod record_log;
mod reflector;
mod relay_flooder;
mod ring_stripper;
mod selective_answerer;
mod signature_racer;
mod slow_acker;
mod stale_note_replayer;
mod stalling_announcer;
mod stingy_relay;
mod traffic_maker;
mod twin_jammer;
mod two_faced;
mod value_flooder;
mod value_fuzzer;
mod value_shadower;
mod value_staller;

use super::{
    Strategy, bit_flipper, chain_accuser, eclipse, equivocator, false_accuser, flooder,
    gossip_dropper, mute_monitor, rebuttal_suppressor, sybil,
};

/// The hidden and the stable strategies, sorted by name.
pub(super) const ALL: &[Strategy] = &[
    accusation_replayer::STRATEGY,
    answer_replayer::STRATEGY,
    bit_flipper::STRATEGY,
    bucket_drainer::STRATEGY,
    chain_accuser::STRATEGY,
    clock_liar::STRATEGY,
    congestion_faker::STRATEGY,
    digest_liar::STRATEGY,
    eclipse::STRATEGY,
    epoch_pumper::STRATEGY,
    equivocator::STRATEGY,
    false_accuser::STRATEGY,
    false_alarmer::STRATEGY,
    false_contact::STRATEGY,
    flooder::STRATEGY,
    freezer::STRATEGY,
    fresh_face::STRATEGY,
    ghost_replayer::STRATEGY,
    gossip_dropper::STRATEGY,
    hardship_liar::STRATEGY,
    heal_drainer::STRATEGY,
    isolator::STRATEGY,
    junk_flooder::STRATEGY,
    late_answerer::STRATEGY,
    lease_straddler::STRATEGY,
    link_hog::STRATEGY,
    mask_abuser::STRATEGY,
    mute_monitor::STRATEGY,
    mutual_accusers::STRATEGY,
    outcast::STRATEGY,
    presumer::STRATEGY,
    probe_flooder::STRATEGY,
    probe_reflector::STRATEGY,
    push_spender::STRATEGY,
    rebuttal_suppressor::STRATEGY,
    reflector::STRATEGY,
    relay_flooder::STRATEGY,
    ring_stripper::STRATEGY,
    selective_answerer::STRATEGY,
    signature_racer::STRATEGY,
    slow_acker::STRATEGY,
    stale_note_replayer::STRATEGY,
    stalling_announcer::STRATEGY,
    stingy_relay::STRATEGY,
    sybil::STRATEGY,
    traffic_maker::STRATEGY,
    twin_jammer::STRATEGY,
    two_faced::STRATEGY,
    value_flooder::STRATEGY,
    value_fuzzer::STRATEGY,
    value_shadower::STRATEGY,
    value_staller::STRATEGY,
];
