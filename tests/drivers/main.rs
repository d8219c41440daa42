//! Checks that both drivers behave identically. Each scenario is generic over [`driver::Driver`]
//! and runs on both tokio and smol, with and without a thread per event loop.
//!
//! The tests use real loopback sockets, certificates and files. They never sleep for a fixed time;
//! instead they wait for a condition with a generous timeout.

mod addresses;
mod broadcast;
mod ca;
mod cluster;
mod completion;
mod components;
mod connections;
mod driver;
mod embedded;
mod gossip;
mod isolation;
mod lifecycle;
mod live;
mod membership;
mod messages;
mod observed;
mod paths;
mod record;
mod renewal;
mod roles;
mod services;
mod signatures;
mod start;
mod streams;
mod values;

/// Generates one `#[test]` per scenario, driver and threading mode. They are grouped by scenario,
/// so that the variants of a scenario that waits for a timer wait at the same time.
///
/// Two variants run by default, which together cover both drivers and both modes. The other two are
/// marked as slow. An attribute before a scenario applies to all variants.
macro_rules! on_both_drivers {
    ($($(#$all:tt)* $module:ident :: $scenario:ident),* $(,)?) => {$(
        mod $scenario {
            on_both_drivers!(@test tokio_driver, OnTokio, Dedicated, $(#$all)* $module::$scenario);
            on_both_drivers!(@test smol_single_runtime, OnSmol, SingleRuntime, $(#$all)* $module::$scenario);
            on_both_drivers!(@slow smol_driver, OnSmol, Dedicated, $(#$all)* $module::$scenario);
            on_both_drivers!(@slow tokio_single_runtime, OnTokio, SingleRuntime, $(#$all)* $module::$scenario);
        }
    )*};
    // A test can have only one reason to be ignored.
    (@slow $mode:ident, $driver:ty, $threading:ident, #[ignore = $reason:tt] $($rest:tt)*) => {
        on_both_drivers!(@test $mode, $driver, $threading, #[ignore = $reason] $($rest)*);
    };
    (@slow $mode:ident, $driver:ty, $threading:ident, $($rest:tt)*) => {
        on_both_drivers!(@test $mode, $driver, $threading, #[ignore = "slow; run by .ci/run"] $($rest)*);
    };
    (@test $mode:ident, $driver:ty, $threading:ident, $(#[$attribute:meta])* $module:ident :: $scenario:ident) => {
        #[test]
        $(#[$attribute])*
        fn $mode() {
            use crate::driver::*;
            <$driver>::run_with(Threading::$threading, crate::$module::$scenario::<$driver>());
        }
    };
}

on_both_drivers![
    broadcast::broadcast_is_delivered_once_in_author_order,
    broadcast::late_joiner_can_ask_for_history,
    #[ignore = "slow; run by .ci/run"]
    broadcast::broadcast_backpressure_loses_no_messages,
    broadcast::broadcast_handler_runs_sequentially_despite_panics,
    completion::broadcast_followed_by_leave_or_stop_is_delivered,
    completion::leave_waits_for_running_handlers,
    completion::restart_resumes_at_the_broadcast_that_was_cut_off,
    completion::unfinished_work_omits_messages_that_were_handled,
    completion::handler_that_leaves_runs_to_its_end_and_responds,
    completion::stop_reports_work_that_was_cut_off,
    #[ignore = "slow; run by .ci/run"]
    completion::large_responses_are_never_dropped,
    completion::cancellation_drops_handler_and_frees_quota,
    completion::stream_is_complete_only_if_its_handler_finishes_it,
    completion::clean_restart_does_not_redeliver_broadcasts,
    completion::value_update_reports_its_delay,
    completion::leave_succeeds_although_the_ca_never_responds,
    completion::leave_that_is_overtaken_by_stop_fails,
    completion::forwarded_failure_does_not_claim_that_no_handler_ran,
    components::late_broadcast_handler_receives_startup_broadcasts,
    components::start_succeeds_right_after_a_cancelled_one,
    components::dropped_member_can_be_restarted_on_its_port,
    components::requests_and_streams_reach_the_named_handler,
    components::duplicate_handler_is_an_error,
    components::broadcasts_reach_only_their_name,
    components::gossip_handlers_can_be_registered_after_start,
    components::owners_can_be_restricted_to_a_subset,
    components::restart_tries_previous_port_and_is_visible,
    components::host_name_is_resolved_and_advertised,
    components::own_tags_are_read_back_and_changed_singly,
    #[ignore = "slow; run by .ci/run"]
    messages::ten_thousand_messages_arrive_in_order,
    messages::message_reaches_every_member_neighbour_or_not,
    messages::slow_message_handler_blocks_sender_but_not_requests,
    messages::undeliverable_message_is_an_error,
    gossip::gossip_reaches_neighbours_and_replies_return,
    gossip::unresponsive_neighbour_does_not_delay_gossip,
    lifecycle::member_reports_own_identity_and_stops,
    lifecycle::dropping_last_client_stops_member,
    lifecycle::calls_after_stop_fail,
    lifecycle::pending_calls_complete_on_stop,
    lifecycle::event_stream_ends_when_member_stops,
    lifecycle::port_in_use_error_names_address,
    lifecycle::wildcard_bind_advertises_reachable_address,
    lifecycle::expired_certificate_is_rejected,
    lifecycle::missing_identity_error_is_actionable,
    lifecycle::second_agent_on_same_directory_is_rejected,
    lifecycle::stop_releases_port_and_directory,
    lifecycle::panic_in_query_does_not_hang,
    lifecycle::dropped_wait_is_cleaned_up,
    lifecycle::set_certificate_accepts_only_own_renewal,
    lifecycle::junk_packets_are_counted_and_do_not_block_calls,
    live::watch_reports_added_changed_and_removed_members,
    live::request_to_self_behaves_like_remote_request,
    live::members_agree_on_key_owners,
    live::request_each_returns_per_member_results,
    live::history_records_epoch_of_each_event,
    live::events_before_first_subscription_are_not_lost,
    observed::registry_exports_agent_metrics_while_member_runs,
    observed::log_lines_identify_member,
    addresses::members_join_whichever_advertised_address_works,
    #[ignore = "needs IPv6"]
    addresses::members_connect_over_ipv6,
    #[ignore = "needs IPv6"]
    addresses::dual_stack_socket_connects_to_ipv4_members,
    membership::members_join_and_converge,
    membership::request_is_delivered_with_sender_id,
    membership::request_handler_panic_is_isolated,
    membership::requests_to_a_busy_member_wait_and_it_stays_live,
    membership::request_by_address_returns_responder_id,
    #[ignore = "slow; run by .ci/run"]
    membership::ten_thousand_concurrent_requests_succeed,
    membership::dropped_requests_are_all_cancelled,
    membership::request_without_handler_fails,
    membership::crashed_member_is_marked_down_everywhere,
    membership::graceful_leave_takes_effect_immediately,
    membership::tags_propagate_to_all_members,
    values::initial_values_are_published_at_start,
    values::values_propagate_and_are_removed_when_owner_leaves,
    embedded::custom_event_loop_is_a_complete_member,
    embedded::custom_event_loop_interoperates_with_drivers,
    streams::messages_arrive_intact_and_in_order_both_ways,
    streams::reset_code_propagates_in_both_directions,
    streams::dropped_stream_resets_with_dropped_code,
    streams::stream_handler_panic_is_reported_and_isolated,
    streams::stream_without_handler_is_reset,
    #[ignore = "slow; run by .ci/run"]
    streams::thousands_of_concurrent_streams_work,
    streams::cancelled_send_is_all_or_nothing,
    streams::cancelled_finish_still_completes,
    streams::cancelled_recv_loses_no_messages,
    streams::oversized_message_is_not_sent,
    #[cfg(debug_assertions)]
    streams::close_mid_message_is_reported_as_truncation,
    #[cfg(debug_assertions)]
    streams::oversized_length_prefix_ends_stream_immediately,
    #[ignore = "slow; run by .ci/run"]
    streams::stuck_stream_handlers_are_bounded,
    streams::open_stream_to_unknown_or_down_member_fails_fast,
    streams::streams_end_when_either_member_stops,
    streams::stream_does_not_keep_member_running,
    connections::messages_pass_through_stream_and_sink,
    #[ignore = "slow; run by .ci/run"]
    connections::bytes_arrive_in_order_until_either_side_closes,
    connections::message_and_byte_reads_can_be_interleaved,
    connections::reset_during_write_reports_code,
    connections::unread_connection_does_not_delay_others,
    ca::embedded_ca_admits_and_revokes_members,
    ca::r9_new_member_does_not_wait_for_departed_members,
    ca::many_members_enrol_concurrently,
    ca::idle_connections_do_not_block_enrolment,
    ca::ca_state_survives_restart,
    ca::ca_start_errors_are_actionable,
    ca::ca_rejects_malformed_and_oversized_requests,
    renewal::r18_stream_survives_automatic_renewal,
    renewal::r18_stream_survives_root_rotation,
    renewal::r18_revocation_propagates_and_persists,
    roles::attested_roles_authorise_requests_and_select_owners,
    roles::r18_revoked_member_is_not_ready_and_owns_no_keys,
    services::services_are_registered_looked_up_and_watched,
    record::recorded_run_replays_exactly,
    record::recording_does_not_overwrite_existing_file,
    signatures::signature_verifies_everywhere_for_signed_bytes_only,
    signatures::unknown_signer_is_distinct_from_invalid_signature,
    signatures::application_signature_cannot_forge_note,
];
