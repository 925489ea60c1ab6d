//! Each limit lies between the figure with a rule and the figure without it.

use super::run;
use super::workload::{Pool, Workload};
use crate::subscription::transport::EndpointKind;

const SERVER: Workload = Workload {
    kind: &EndpointKind::Server,
    is_raw: false,
    pool: Pool::Queueing,
    threads: 1000,
    call_ms: 0,
    message_us: 0,
    jitter_percent: 20,
    round_trip_ms: 0,
    slowdown: (0, 1),
    busy_ms: (0, 0),
    has_stuck_instance: false,
    timeout_ms: 30_000,
    connections: None,
    window_bytes: 32 << 20,
    memory: 1024 << 20,
    stalled_neighbours: 0,
    partitions: 1,
    keys: 0,
    backlog: 0,
    is_backlog_hanging: false,
    live: 0,
    burst: 1,
    interval_ms: 100,
    odd_every: 0,
    odd_ms: 0,
    refused_percent: 0,
    has_quiet_partition: false,
};
const STREAM: Workload = Workload { kind: &EndpointKind::Stream, ..SERVER };
const JSON: Workload = Workload { kind: &EndpointKind::Webhook, keys: 1000, ..SERVER };
pub const RAW: Workload = Workload { is_raw: true, ..JSON };

#[track_caller]
pub fn at_most(figure: impl Into<u64>, limit: u64) {
    let figure = figure.into();
    println!("{figure} of at most {limit}");
    assert!(figure <= limit, "{figure} exceeds {limit}");
}

#[test]
fn slow_handlers_are_soon_all_busy() {
    let workload = Workload { keys: 1000, message_us: 50_000, backlog: 6000, threads: 32, pool: Pool::PerConnection, ..SERVER };
    at_most(run(workload).total_ms, 13_000);
    let workload = Workload { call_ms: 50, message_us: 5000, backlog: 6000, ..JSON };
    at_most(run(workload).total_ms, 1300);
}

#[test]
fn many_partitions_do_not_wait_for_each_other() {
    let workload = Workload { partitions: 64, round_trip_ms: 1, live: 3000, burst: 10, interval_ms: 1, ..SERVER };
    at_most(run(workload).delay_ms(50), 4);
}

#[test]
fn a_handler_that_slows_down_rarely_times_out() {
    let workload = Workload { message_us: 5000, slowdown: (5000, 20), backlog: 4000, ..SERVER };
    at_most(run(workload).timeouts, 1);
    let workload = Workload { message_us: 1000, slowdown: (5, 100), backlog: 2000, ..SERVER };
    at_most(run(workload).timeouts, 0);
}

#[test]
fn a_high_cost_per_call_still_gets_large_batches() {
    let workload = Workload { call_ms: 5000, message_us: 10, backlog: 10_000, ..SERVER };
    at_most(run(workload).requests, 40);
}

#[test]
fn serial_mode_ends_soon_after_calls_have_timed_out_together() {
    let workload =
        Workload { partitions: 32, message_us: 1000, slowdown: (1000, 50), backlog: 128_000, interval_ms: 1000, ..SERVER };
    at_most(run(workload).total_ms, 220_000);
}

#[test]
fn keys_that_hang_or_are_slow_do_not_stop_a_server() {
    let workload = Workload { keys: 1, call_ms: 3, live: 300, odd_every: 50, ..SERVER };
    at_most(run(workload).delay_ms(99), 1000);
    let workload =
        Workload { keys: 1, call_ms: 3, live: 300, burst: 1, interval_ms: 500, odd_every: 10, odd_ms: 20_300, ..SERVER };
    at_most(run(workload).delay_ms(90), 1000);
}

#[test]
fn quiet_keys_pass_a_flood() {
    let workload = Workload {
        keys: 20,
        message_us: 1000,
        round_trip_ms: 1,
        connections: Some(4),
        backlog: 12_000,
        live: 100,
        interval_ms: 20,
        ..SERVER
    };
    at_most(run(workload).delay_ms(90), 50);
}

#[test]
fn a_flood_is_sent_in_few_calls() {
    let workload = Workload {
        keys: 4,
        call_ms: 50,
        message_us: 10,
        connections: Some(4),
        backlog: 20_000,
        live: 20,
        jitter_percent: 80,
        ..SERVER
    };
    at_most(run(workload).requests, 500);
    let workload =
        Workload { keys: 100, message_us: 1000, connections: Some(64), backlog: 15_000, live: 40, interval_ms: 5, ..SERVER };
    at_most(run(workload).requests, 1500);
    let workload = Workload { keys: 2, message_us: 1000, connections: Some(16), backlog: 6000, ..SERVER };
    at_most(run(workload).requests, 280);
}

#[test]
fn an_instance_that_hangs_gets_few_calls() {
    let workload = Workload {
        partitions: 128,
        has_stuck_instance: true,
        connections: Some(64),
        message_us: 5000,
        window_bytes: 32 << 10,
        backlog: 6000,
        ..SERVER
    };
    at_most(run(workload).timeouts, 10);
}

#[test]
fn stalled_subscribers_leave_memory_for_large_batches() {
    let workload = Workload {
        keys: 5000,
        call_ms: 20,
        backlog: 4000,
        memory: 4 << 20,
        stalled_neighbours: 8,
        connections: Some(4),
        ..SERVER
    };
    at_most(run(workload).requests, 200);
}

#[test]
fn slow_partitions_of_a_stream_start_together() {
    let workload = Workload { partitions: 8, message_us: 2_000_000, backlog: 80, ..STREAM };
    at_most(run(workload).total_ms, 30_000);
}

#[test]
fn a_commit_to_many_partitions_is_pushed_at_once() {
    let workload = Workload {
        partitions: 256,
        round_trip_ms: 1,
        call_ms: 1,
        jitter_percent: 90,
        live: 2400,
        burst: 40,
        interval_ms: 10,
        ..STREAM
    };
    at_most(run(workload).delay_ms(90), 3);
}

#[test]
fn a_quiet_partition_passes_raw_backlogs() {
    let workload = Workload {
        keys: 0,
        partitions: 16,
        has_quiet_partition: true,
        call_ms: 10,
        connections: Some(4),
        backlog: 8000,
        live: 50,
        interval_ms: 300,
        ..RAW
    };
    at_most(run(workload).delay_ms(90), 1000);
}

#[test]
fn a_slow_webhook_soon_gets_many_requests() {
    let workload = Workload { call_ms: 5000, backlog: 600, ..RAW };
    at_most(run(workload).total_ms, 45_000);
}

#[test]
fn a_small_pool_is_not_flooded() {
    let workload = Workload { call_ms: 1000, threads: 4, timeout_ms: 5000, backlog: 400, ..RAW };
    at_most(run(workload).timeouts, 0);
    let workload = Workload { call_ms: 5000, threads: 4, backlog: 200, ..RAW };
    at_most(run(workload).timeouts, 10);
}

#[test]
fn a_webhook_that_slows_down_gets_fewer_requests() {
    let workload = Workload { call_ms: 100, threads: 4, timeout_ms: 5000, slowdown: (10_000, 30), backlog: 600, ..RAW };
    at_most(run(workload).timeouts, 400);
}

#[test]
fn a_webhook_with_a_thread_per_connection_serves_every_request() {
    let workload = Workload { threads: 4, pool: Pool::PerConnection, live: 600, burst: 5, ..RAW };
    // Whether the waits escalate depends on the timing.
    for call_ms in [46, 48, 50, 52] {
        at_most(run(Workload { call_ms, ..workload }).delay_ms(99), 3000);
    }
}

#[test]
fn a_receiver_that_refuses_gets_few_requests_too_many() {
    let workload = Workload { call_ms: 2000, threads: 4, pool: Pool::Refusing, round_trip_ms: 2, backlog: 200, ..RAW };
    at_most(run(workload).refusals, 300);
    let workload = Workload {
        call_ms: 50,
        threads: 10,
        pool: Pool::Refusing,
        round_trip_ms: 2,
        live: 1500,
        burst: 30,
        odd_every: 30,
        ..RAW
    };
    at_most(run(workload).refusals, 500);
}

#[test]
fn other_refusals_leave_the_limit_alone() {
    let workload = Workload { call_ms: 50, round_trip_ms: 2, refused_percent: 1, live: 5000, burst: 10, interval_ms: 25, ..RAW };
    at_most(run(workload).delay_ms(50), 1000);
    let workload = Workload { call_ms: 50, round_trip_ms: 2, refused_percent: 45, live: 1000, burst: 10, ..RAW };
    at_most(run(workload).delay_ms(50), 3000);
    let workload = Workload { call_ms: 100, round_trip_ms: 2, busy_ms: (3000, 4000), live: 2000, burst: 20, ..RAW };
    at_most(run(workload).delay_ms(90), 1500);
}

#[test]
fn customers_that_hang_hold_up_nobody() {
    let workload = Workload { call_ms: 3, live: 3000, burst: 50, odd_every: 30, ..RAW };
    at_most(run(workload).total_ms, 7000);
}

#[test]
fn slow_customers_do_not_delay_the_others() {
    let workload = Workload { call_ms: 3, live: 600, burst: 1, interval_ms: 50, odd_every: 10, odd_ms: 5000, ..RAW };
    at_most(run(workload).delay_ms(99), 500);
}

#[test]
fn new_messages_pass_a_backlog_that_hangs() {
    let workload = Workload { call_ms: 3, backlog: 100, is_backlog_hanging: true, live: 1000, burst: 10, ..RAW };
    at_most(run(workload).delay_ms(99), 300);
}

#[test]
fn few_healthy_keys_share_a_json_batch_that_hangs() {
    let workload = Workload { call_ms: 3, live: 1500, burst: 50, interval_ms: 500, odd_every: 30, ..JSON };
    at_most(run(workload).timeouts, 20);
}
