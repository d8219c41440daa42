//! The Fireflies membership protocol as a pure, deterministic, sans-IO state machine. It determines which members are alive, even when some of them are Byzantine.
//!
//! ```text
//!   ifrit-node (QUIC links, requests, disk), the simulator, or your own event loop
//!        │ Event: packets, frames, links, commands, Wake       ▲ Action: packets, frames, dials, notifications, Wait
//! ┌──────▼─────────────────────────────────────────────────────┴───────────────────┐
//! │ member         handle(now, event)                              poll_action()    │  connects the components
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ membership     stored records, member states    │ detector      ping scheduling │
//! │ rebuttal       local note and rebuttals         │ health        flap damping    │
//! │ intake, trust  validation of received records   │ dissemination gossip and sync │
//! │ bootstrap      joining and healing              │ links         queues, quotas  │
//! │ values         published key-value pairs        │                               │
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ rings, merkle  ring ordering, view digest                                       │
//! │ records, wire  signed statements, frames        │ params, limits                │
//! └─────────────────────────────────────────────────────────────────────────────────┘
//!   no lower layer: no sockets, clocks or threads; all randomness comes from the seed; no_std + alloc
//! ```
//!
//! `PROTOCOL.md` in this crate's directory describes the protocol, its terminology, its rules, and the attack that each rule prevents. Start there, then read [`Protocol`](member::Protocol), which documents the calling contract. Inputs are defined in [`event`], outputs in [`action`], and queries in [`view`]. [`recorder`] records a run and replays it bit for bit. [`limits`] bounds the resources a peer can consume, and all periods and quotas are derived from [`params`]. The `planted!` and `mark!` macros are test hooks that are compiled out of normal builds.
//!
//! # The promise
//! **No correct member is down in the view of another correct member, and a crashed member is down in all such views within [`Params::detection`](params::Params::detection)**, under the following assumptions:
//! * **Rings**: every member has a correct predecessor on at least one of its enabled rings. Only crash detection depends on this. The CA generates ids at random, so members cannot choose their ring positions. [`rings_for`](params::rings_for) computes the number of rings needed for a Byzantine fraction p. Small clusters [disable fewer rings](params::Params::disabled_rings_max) instead. A residual risk ε remains for the whole network at any given time, and every replaced member adds to it: see [`risk`](params::NetworkParams::risk).
//! * **Δ**: a message from a correct member reaches all other correct members within Δ.
//! * **Clocks**: the clocks of correct members differ by at most [`Params::max_clock_skew`](params::Params::max_clock_skew), which is 10 minutes, or less with short leases.
//! * **Contacts**: at least one of the [`Params::contacts`](params::Params::contacts) through which a newcomer joins is correct.
//! * **CPU**: every correct member has enough CPU time to respond to pings and accusations within Δ.
//!
//! For 1000 members with the LAN preset: p = 10 %, ε = 10⁻³, k = 23, Δ = 0.9 s. A member may pause for 2 s. A crash is typically detected in 2.6 s, and in 17.6 s in the worst case.
//!
//! Limitations:
//! * Byzantine members that directly precede a member on more than t rings cannot remove it (see the proof in [`membership`], module `verdict`). They can, however, force it to rebut accusations repeatedly, and delay the detection of its crash. If attackers could choose their ids, t + 1 of them would suffice for this.
//! * A member with poor connectivity declares itself *degraded* and is not live until its links recover.
//! * A crashed member stays live for as long as an attacker who holds its key responds on its behalf.
//! * The CA is trusted. In a network without a CA ("open"), anyone can create any number of members, and no guarantees apply.
//!
//! # Walkthrough: a crash
//! [`detector`] pings the members that the local member monitors. A ping that times out is a miss and triggers faster pings. After enough consecutive misses, `Protocol::accuse` signs an [`accusation`] for each ring on which the local member is the closest live predecessor, and sends it to the accused. [`dissemination`] pushes it to other members, together with all the records it depends on.
//!
//! On each receiver, [`intake`] parses the accusation, compares it with the stored records, and verifies its signature last. In [`membership`], `verdict` decides whether the accusation is valid, and `ages` tracks how long it has been valid. When the rebuttal timeout expires, all queued records about the accused are processed first. Then **`Membership::on_timeout` marks the member down** and emits [`Notification::Down`](action::Notification::Down) with the evidence.
//!
//! # Walkthrough: a rebuttal
//! [`intake`] passes an accusation against the local member to [`rebuttal`], where **`LocalNote::must_rebut` decides whether to rebut it**. The rebuttal is a note with a higher epoch, which may also disable the false accuser's ring. It is pushed in full. On other members it supersedes all accusations for older epochs and emits [`Notification::Rebutted`](action::Notification::Rebutted).
//!
//! # Walkthrough: a join
//! [`bootstrap`] dials seeds and members remembered from an earlier run. The member syncs its whole view with each such contact (`dissemination::sync`) and requests the missing records. **`Bootstrap::poll_join` decides when the member has joined**, which emits [`Notification::Joined`](action::Notification::Joined). Other members consider a newcomer live as soon as they accept its first note in `Membership::apply_note`, which emits [`Notification::Up`](action::Notification::Up).
//!
//! # Walkthrough: a value update
//! [`Command::SetValues`](event::Command::SetValues) is handled by [`values`], which signs a new set of all values and announces it. Each member requests the changes, verifies the hash of the whole set, re-announces it, and emits [`Notification::ValuesChanged`](action::Notification::ValuesChanged).
//!
//! # Rules, modules and tests
//! Unless stated otherwise, tests are in the module itself ("here"), in `sim/tests/rules` ("sim"), or in `tests/tests` ("tests").
//!
//! | rule | summary | implemented in | tested by |
//! |---|---|---|---|
//! | R1 | an accusation is valid if it skips no live member | `membership::verdict` | here: `r1_accusation_is_valid_iff_it_skips_no_live_member`; sim: `r1_chain_accuser_removes_no_members` |
//! | R2 | the closest accusation per ring; no circular support | `membership::verdict`, `membership::support` | here: `r2_state_is_independent_of_record_order`; sim: `r2_mutual_accusers_remove_no_members` |
//! | R3 | which accusations are rebutted, and which rings are disabled | `rebuttal`, `rebuttal::rings`, `handshake` | sim: `r3_false_accusation_is_rebutted`, `r3_more_than_t_accusers_do_not_remove_member` |
//! | R4 | a member is marked down if an accusation is not rebutted in time and its dependencies have not changed; all timeouts derive from the patience; why attackers cannot remove a correct member | `membership::ages`, `membership::verdict`, `stalls`, `params` | here: `r4_member_goes_down_exactly_at_rebuttal_timeout`; sim: `r4_pause_within_patience_causes_no_removal`, `r4_paused_half_of_network_removes_no_members` |
//! | R5 | monitor assignment; number of misses before an accusation | `detector`, `detector::connections`, `params` | sim: `r5_crashed_member_goes_down_everywhere`, `r5_loss_causes_no_removals`, `r5_queued_dials_do_not_cause_accusations` |
//! | R6 | members that are down stay down | `detector::survey`, `membership::support` | here: `r6_unsupported_member_is_quarantined_then_returns`; sim: `r6_crashed_member_stays_down_as_network_grows` |
//! | R7 | which records are pushed and which are announced | `dissemination::push`, `dissemination::announcements`, `dissemination::requests` | tests: the golden transcript `r7_order` |
//! | R8 | a member with poor connectivity declares itself degraded | `health` | sim: `r8_lossy_member_degrades_and_recovers_once`, `r8_restart_and_heal_degrade_no_members` |
//! | R9 | leases, renewal, clocks; a newer note never expires sooner | `membership`, `clock_check` | here: `r9_expired_members_are_removed_with_their_accusations`; sim: `r9_leases_are_renewed`, `r9_clock_jump_is_verified_and_expires_nothing`, `r9_majority_decides_which_clock_is_wrong` |
//! | R10 | duplicates, rejections, misbehaviour | `intake`, `trust` | sim: `r10_forged_copies_racing_rebuttal_remove_no_members` |
//! | R11 | fairness between links, and the work budget of peers | `links::work`, `intake::inbox` | here: `r11_total_work_stays_within_budget`; tests: `r11_work_is_bounded_for_all_frame_kinds`; sim: `r11_silent_member_does_not_slow_neighbours` |
//! | R12 | rate limits for forwarding notes and dialling members | `intake::note_limiter`, `links::dialer` | sim: `r12_equivocation_resolves_to_lower_hash` |
//! | R13 | anti-entropy: syncing whole views | `dissemination::sync`, `dissemination::inquiries`, `merkle`, `links::quota` | here: `trie_difference_of_d_records_costs_d_log_n_bytes`; sim: `even_split_heals_at_several_sizes`, `r13_member_without_disk_joins_despite_exhausted_reserves` |
//! | R14 | certificate renewal, revocation | `records::certificate`, `records::revocation`, `dissemination::revocations` | here: `r14_later_not_before_wins_then_lower_hash`; sim: `r14_replayed_older_certificate_is_ignored`, `r14_revocation_removes_only_its_target_immediately`, `r14_root_rotation_propagates_quickly_without_disruption` |
//! | R15 | epochs never repeat | `rebuttal::epochs` | sim: `r15_restart_with_stale_disk_uses_higher_epoch`, `r15_foreign_note_is_superseded` |
//! | R16 | when a member has joined, and which members it then considers live | `bootstrap::join`, `bootstrap::remembered` | sim: `r16_hundred_members_join_through_one_seed`, `r16_eclipsed_newcomer_is_unconfirmed_until_ca_adds_contacts`, `r16_lone_restart_reports_no_remembered_member_live` |
//! | R17 | the promise: number of rings needed for a given Byzantine fraction | `params` | here: `r17_all_sizes_tolerate_configured_byzantine_fraction`; sim: `r5_five_simultaneous_crashes_are_detected` |
//! | R18 | a member's values form one set with one signature | `records::values` | here: `r18_signature_covers_entire_set`, `r18_oversized_change_is_rejected_up_front` |
//! | R19 | all members choose the same one of two conflicting sets | `records::values` | here: `r19_higher_number_wins_then_lower_hash`; sim: `r19_values_equivocation_resolves_to_same_set` |
//! | R20 | only changed values are sent; which peer is blamed for a mismatch | `records::values`, `values` | here: `r20_delta_updates_any_older_set`; sim: `r20_change_reaches_all_members_as_delta`, `r20_relays_cannot_withhold_or_modify_values` |
//! | R21 | limit on the traffic caused by a member's value updates | `rate_limit`, `values::own` | here: `r21_spending_is_bounded_by_burst_plus_rate`; sim: `r21_traffic_from_value_churn_stays_within_bound` |
//! | R22 | values are disseminated at the lowest priority | `values`, `values::requests`, `values::held` | here: `r22_unresponsive_announcer_is_temporarily_penalised`; sim: `r22_newcomer_receives_all_values`, `r22_value_flood_delays_neither_detection_nor_rebuttal` |
//! | R23 | the owner's current values replace those of earlier runs | `values::own` | sim: `r23_restart_discards_values_of_previous_run` |
//! | R24 | when values are removed | `values` | sim: `r24_values_are_evicted_with_their_owner` |
//! | R25 | wills: a terminated process is reported down immediately, with the cause | `records::cause`, `records::note`, `intake::note_limiter` | here: `r25_wills_have_distinct_epochs`; sim: `r25_crash_with_will_is_reported_immediately_with_cause`, `r25_stolen_will_is_rebutted_immediately`, `r25_will_flood_stays_within_verification_budget` |
//!
//! Run `cargo doc --document-private-items` to include the private modules in the documentation.
#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the overview links to private modules, which resolve in private docs"
)]
#![warn(clippy::std_instead_of_core, clippy::alloc_instead_of_core, clippy::wildcard_enum_match_arm)]

extern crate alloc;

#[cfg(not(ifrit_bug))]
#[macro_use]
mod planted;
#[cfg(ifrit_bug)]
#[macro_use]
pub mod planted;

pub mod crypto;
pub mod id;
pub mod limits;
pub mod member;
pub mod merkle;
pub mod params;
pub mod rate_limit;
pub mod recorder;
pub mod rings;
pub mod seed;
pub mod tags;
pub mod time;

mod api;
mod bootstrap;
mod clock_check;
mod detector;
mod dissemination;
mod handshake;
mod health;
mod id_map;
mod intake;
mod join_burst;
mod links;
mod membership;
mod persistence;
mod read;
mod rebuttal;
mod records;
mod stalls;
#[cfg(test)]
mod tests;
mod trust;
mod values;
mod wire;

pub use api::{action, config, counters, event};
pub use member::{load, view};
pub use membership::shared;
pub use records::{accusation, application, broadcast, cause, certificate, mask, note, revocation};
