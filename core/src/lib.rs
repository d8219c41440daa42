//! The Fireflies membership protocol as a pure, deterministic, sans-IO state machine: it tells who is alive, even when
//! some members lie.
//!
//! ```text
//!   ifrit-node (QUIC links, requests, disk), the simulator, or a loop of your own
//!        │ Event: packets, frames, links, commands, Wake       ▲ Action: packets, frames, dials, notifications, Wait
//! ┌──────▼─────────────────────────────────────────────────────┴───────────────────┐
//! │ member         handle(now, event)                              poll_action()    │  passes data between the parts
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ membership     records held, and who is down    │ detector      whom to ping    │
//! │ rebuttal       this member's note, its answers  │ health        is it me?       │
//! │ intake, trust  what a received record is worth  │ dissemination how it travels  │
//! │ bootstrap      joining and healing              │ links         and their cost  │
//! │ values         what members publish for all     │                               │
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ rings, merkle  who follows whom; one digest of it all                           │
//! │ records, wire  signed statements, frames        │ params, limits                │
//! └─────────────────────────────────────────────────────────────────────────────────┘
//!   below it: nothing. No socket, no clock, no thread, no randomness but the seed's; no_std + alloc
//! ```
//!
//! `PROTOCOL.md` in this crate's folder explains the protocol, its words and its rules, and which attack each rule
//! stops. Start there, then read [`Member`](member::Member), which documents how to call it. Its input is [`event`],
//! its output is [`action`], and [`view`] has the queries. [`recorder`] records a run and replays it, bit for bit.
//! [`limits`] bounds what a peer can cost; all periods and quotas follow from [`params`]. The macros `planted!` and
//! `mark!` in the code are for tests: normal builds contain nothing of them.
//!
//! # The promise
//! **No correct member is down in the view of another, and one that crashes is down in all of these views within
//! [`Params::detection`](params::Params::detection)**, while all of this is true:
//! * **Rings**: on one of its enabled rings, a member has a correct predecessor. Only the detection of crashes needs this. The CA draws ids at random,
//!   so nobody chooses a place. [`rings_for`](params::rings_for) gives the network enough rings for a share p of liars.
//!   Small clusters [disable fewer rings](params::Params::disabled_rings_max) instead. A risk ε remains, for the whole network at any one time. Each member that is replaced adds
//!   to it: [`risk`](params::NetworkParams::risk).
//! * **Δ**: what a correct member sends reaches all other correct ones within Δ.
//! * **Clocks** of correct members differ from each other by at most [`Params::allowance`](params::Params::allowance):
//!   10 minutes, less with short leases.
//! * **Contacts**: of the [`Params::contacts`](params::Params::contacts) through which a newcomer joins, at least one is correct.
//! * **CPU**: each correct member has the CPU time to answer pings and accusations within Δ.
//!
//! For 1000 members and the preset LAN: p = 10 %, ε = 10⁻³, k = 23, Δ = 0.9 s. A member may pause for 2 s. A
//! crash is usually known after 2.6 s, and after 17.6 s at the latest.
//!
//! What it does not cover:
//! * Liars directly before a member on more than t rings do not remove it (module [`membership`], `verdict`, has the
//!   proof). But they can make it answer accusations again and again, and delay the news of its crash. If they could
//!   choose their ids, t + 1 liars would be enough for that.
//! * A member with bad links says so itself: it is *degraded*, and not among the live ones until its links are good again.
//! * A crashed member whose key a liar has stays alive as long as the liar answers for it.
//! * The CA is trusted. In a network without one ("open"), anybody can make any number of members, and nothing is promised.
//!
//! # One crash
//! [`detector`] pings the members that this one watches. A ping without an answer in time is a miss, and faster pings
//! follow. After enough misses in a row, `Member::accuse` signs an [`accusation`] for each ring on which this member is
//! the closest live predecessor, and sends it to the accused. [`dissemination`] pushes it to others, with all records
//! on which it depends.
//!
//! There, [`intake`] parses it, compares it with what is known, and checks its signature last. In [`membership`],
//! `verdict` decides whether the accusation is valid, and `ages` for how long it has been. When the accused has
//! had its time to answer, everything received about it is processed first. Then **`Membership::on_timeout` decides
//! that the member is down**: [`Notification::Down`](action::Notification::Down), with the evidence.
//!
//! # One rebuttal
//! [`intake`] passes an accusation of this member itself to [`rebuttal`], where **`LocalNote::must_answer` decides
//! whether this member answers**. The answer is a note with a higher epoch, which may also switch off the liar's ring.
//! It is pushed whole. At the other members it ends all accusations of older epochs:
//! [`Notification::Rebutted`](action::Notification::Rebutted).
//!
//! # One join
//! [`bootstrap`] dials seeds and members of an earlier run. The whole view is compared with each such contact
//! (`dissemination::sync`), and missing records are requested. **`Bootstrap::poll_join` decides that this member has
//! joined**: [`Notification::Joined`](action::Notification::Joined). The others see a newcomer as live as soon as they
//! accept its first note, in `Membership::apply_note`: [`Notification::Up`](action::Notification::Up).
//!
//! # One change of a value
//! [`Command::SetValues`](event::Command::SetValues) goes to [`values`], which signs a new set of all values and announces it. Each member asks for
//! what has changed, checks the hash over all, and announces it in its turn:
//! [`Notification::ValuesChanged`](action::Notification::ValuesChanged).
//!
//! # The rules, where they live, and which test holds them
//! Tests are in the module itself ("here"), in `sim/tests/rules` ("sim"), in `tests/tests` ("tests"), or where said.
//!
//! | rule | says | lives in | held by |
//! |---|---|---|---|
//! | R1 | which accusation is valid: nobody between is live | `membership::verdict` | here: `r1_an_accusation_is_valid_iff_all_between_are_out`; sim: `r1_chain_accuser_removes_nobody` |
//! | R2 | the closest accusation per ring; no circular support | `membership::verdict`, `membership::support` | here: `r2_same_records_in_any_order_same_state`; sim: `r2_mutual_accusers_remove_nobody` |
//! | R3 | what is rebutted, and which rings are switched off | `rebuttal`, `rebuttal::rings`, `handshake` | sim: `r3_a_false_accusation_is_answered`, `r3_more_liars_than_t_annoy_but_do_not_remove` |
//! | R4 | a member goes down when an accusation was not answered in time, without a change in anything on which it depends; all times follow from the patience; why liars remove no correct member | `membership::ages`, `membership::verdict`, `stalls`, `params` | here: `r4_a_member_goes_down_after_the_answer_time_and_not_before`; sim: `r4_a_pause_as_long_as_the_patience_removes_nobody`, `r4_half_of_the_network_pauses_and_removes_nobody` |
//! | R5 | who watches whom; how many misses accuse | `detector`, `detector::connections`, `params` | sim: `r5_a_crashed_member_goes_down_everywhere`, `r5_loss_removes_nobody`, `r5_dials_that_wait_for_their_turn_accuse_nobody` |
//! | R6 | members that are down stay down | `detector::survey`, `membership::support` | here: `r6_a_down_member_without_support_is_held_and_then_returns`; sim: `r6_a_crashed_member_stays_down_when_the_network_grows` |
//! | R7 | what is pushed, what is announced | `dissemination::push`, `dissemination::announcements`, `dissemination::requests` | tests: the golden transcript `r7_order` |
//! | R8 | degraded members: a member with bad links says so itself | `health` | sim: `r8_a_member_with_bad_links_becomes_degraded_and_comes_back_once`, `r8_neither_a_restart_nor_a_heal_degrades_anybody` |
//! | R9 | leases, renewal, clocks; a newer note never ends sooner | `membership`, `clock_check` | here: `r9_whatever_is_out_of_lease_is_forgotten_with_its_accusations`; sim: `r9_leases_are_renewed`, `r9_a_clock_that_jumps_expires_nothing_and_is_checked_first`, `r9_the_majority_decides_whose_clock_is_wrong` |
//! | R10 | duplicate, refusal, misbehaviour | `intake`, `trust` | sim: `r10_garbage_ahead_of_the_genuine_rebuttal_removes_nobody` |
//! | R11 | fairness between links, and how much work peers may cause | `links::work`, `intake::inbox` | here: `r11_all_peers_together_cause_no_more_than_the_budget`; tests: `r11_whatever_peers_send_the_work_is_bounded`; sim: `r11_a_silent_member_does_not_slow_its_neighbours` |
//! | R12 | how often notes are forwarded, how often members are dialled | `intake::note_limiter`, `links::dialer` | sim: `r12_of_two_notes_with_one_epoch_all_keep_the_lower_hash` |
//! | R13 | anti-entropy: comparing whole views | `dissemination::sync`, `dissemination::inquiries`, `merkle`, `links::quota` | here: `trie_difference_of_d_records_costs_d_log_n_bytes`; sim: `heal_after_halves_at_several_sizes`, `r13_a_member_without_its_disk_joins_when_a_liar_has_used_up_the_reserves` |
//! | R14 | renewed certificates, revocation | `records::certificate`, `records::revocation`, `dissemination::revocations` | here: `r14_the_later_not_before_counts_then_the_lower_hash`; sim: `r14_an_older_certificate_shown_again_changes_nothing`, `r14_revoked_is_out_everywhere_at_once_and_nobody_else_is`, `r14_another_root_is_believed_everywhere_at_once_and_nobody_is_interrupted` |
//! | R15 | epochs never repeat | `rebuttal::epochs` | sim: `r15_a_restart_with_an_old_disk_comes_back_with_a_higher_epoch`, `r15_a_foreign_note_is_jumped_above` |
//! | R16 | when a member has joined, and who counts as live then | `bootstrap::join`, `bootstrap::remembered` | sim: `r16_a_hundred_join_through_one`, `r16_a_newcomer_whose_contacts_all_lie_is_not_confirmed_before_the_ca_names_others`, `r16_who_comes_back_alone_takes_nobody_for_live` |
//! | R17 | the promise: how many rings tolerate how many liars | `params` | here: `r17_networks_of_all_sizes_tolerate_the_liars_that_they_are_made_for`; sim: `r5_five_that_crash_at_once_go_down_everywhere` |
//! | R18 | the values of a member are one set, under one signature | `records::values` | here: `r18_a_set_is_one_byte_string_under_one_signature`, `r18_what_is_too_large_is_refused_before_any_effect` |
//! | R19 | of two sets of one member the same counts everywhere | `records::values` | here: `r19_the_higher_number_counts_then_the_lower_hash`; sim: `r19_of_two_sets_with_one_number_all_keep_the_same` |
//! | R20 | only changed values travel; who is wrong if they do not fit | `records::values`, `values` | here: `r20_changes_make_the_owner_s_set_of_any_older_one`; sim: `r20_a_change_reaches_all_and_nothing_else_travels`, `r20_relays_hide_and_change_nothing` |
//! | R21 | how much a member may cost others by changing its values | `rate_limit`, `values::own` | here: `r21_nobody_spends_more_than_the_burst_and_its_share`; sim: `r21_liars_that_change_their_values_all_the_time_cost_a_stated_bound` |
//! | R22 | how values spread, after all else | `values`, `values::requests`, `values::held` | here: `r22_who_announces_and_sends_nothing_is_not_asked_for_a_while`; sim: `r22_a_newcomer_gets_the_values_of_all`, `r22_values_delay_neither_a_crash_nor_a_rebuttal` |
//! | R23 | the owner's present values replace those of earlier runs | `values::own` | sim: `r23_after_a_restart_only_what_the_new_run_publishes_is_left` |
//! | R24 | when values are forgotten | `values` | sim: `r24_values_are_forgotten_with_their_owner` |
//! | R25 | wills: a process that ends is down at once, with the cause | `records::cause`, `records::note`, `intake::note_limiter` | here: `r25_wills_have_epochs_of_their_own`; sim: `r25_a_crash_with_a_will_is_known_at_once_with_its_cause`, `r25_a_stolen_will_is_answered_at_once`, `r25_a_flood_of_wills_costs_no_more_than_its_budget` |
//!
//! `cargo doc --document-private-items` makes pages of the private modules too.
#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the tour names private modules; in private docs it links them"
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
