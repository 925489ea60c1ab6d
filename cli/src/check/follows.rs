//! What follows for the options of a subscription.

use std::time::Duration;

use hqueue_broker::SubscriptionConfig;
use hqueue_protocol::duration::format;
use hqueue_protocol::endpoint::EndpointOptions;
use hqueue_protocol::limits::CALL_LIMIT_BYTES;

use super::Subscriber;
use super::idle::{Fate, Idle};
use super::trials::{SecondConnection, Trial};

/// A call that takes longer than so many milliseconds without messages is slow for reasons of its own.
const SLOW_MS: f64 = 5.0;

pub(super) fn of(found: &Subscriber, call_timeout: Duration) -> Vec<String> {
    let Subscriber { address, transport, protocol, .. } = found;
    let registration = format!("add_subscriber QUEUE NAME --address {address} --transport {transport} --protocol {protocol}");
    let mut lines = vec![match found.found_after_ms {
        None => format!("{registration}; without the last two options, the broker detects them with empty calls"),
        Some(ms) => format!(
            "{registration}: both options are required. An empty call takes {ms:.0} ms, and auto-detection waits {} for \
             each answer",
            format(EndpointOptions::new(address).detect_timeout)
        ),
    }];
    lines.extend(of_connections(found));
    lines.extend(of_round_trips(found.empty_calls.median_ms));
    lines.push(of_size(found));
    lines.extend(found.batch.as_ref().and_then(of_batch));
    lines.extend(found.idle.as_ref().map(|idle| of_idle(idle, call_timeout)));
    lines
}

fn of_connections(found: &Subscriber) -> Option<String> {
    match found.second_connection {
        SecondConnection::Served if found.empty_calls.connections > 1 => Some(format!(
            "{} connections were needed for {} calls: it closes them between calls, which slows delivery",
            found.empty_calls.connections, found.empty_calls.calls
        )),
        SecondConnection::Served => None,
        SecondConnection::Waits | SecondConnection::Refused => Some(
            "it serves one connection at a time, which is enough for one subscription on one broker. Other callers, and \
             --ordering none with --calls above 1, have to wait for that connection; use a threaded server to serve them \
             all"
            .to_owned(),
        ),
    }
}

fn of_round_trips(median_ms: f64) -> Option<String> {
    (median_ms >= SLOW_MS).then(|| {
        format!(
            "a call takes {median_ms:.1} ms even without messages, so at most {:.0} calls per second fit on one connection: large batches \
             (--batch-messages, --batch-bytes) make up for it",
            1000.0 / median_ms
        )
    })
}

fn of_size(found: &Subscriber) -> String {
    let default = SubscriptionConfig::default().batch_bytes;
    match &found.large {
        None => format!("calls can be as large as --batch-bytes (default {default}); test that size with --large 1MiB"),
        Some(trial) if trial.answer.is_some() => {
            let limit = if found.transport == "framed" {
                format!("; most libraries accept frames of up to {CALL_LIMIT_BYTES} bytes, and a broker's calls are smaller")
            } else {
                String::new()
            };
            format!("a --batch-bytes of {} works with this endpoint (default {default}){limit}", trial.bytes)
        }
        Some(trial) => format!(
            "a call of {} bytes was not answered: set a smaller --batch-bytes (default {default}), or raise the server's \
             frame and message size limits; find its limit with smaller --large. A message larger than --batch-bytes is \
             sent in a call of its own",
            trial.bytes
        ),
    }
}

fn of_batch(trial: &Trial) -> Option<String> {
    (!trial.is_consumed()).then(|| {
        let attempts = SubscriptionConfig::default().max_attempts;
        format!(
            "messages with this result are tried up to {attempts} times (--max-attempts), and then dead-lettered (--on-poison)"
        )
    })
}

fn of_idle(idle: &Idle, call_timeout: Duration) -> String {
    match idle.connection {
        Fate::Kept => "idle connections stay open for this long: no option is needed".to_owned(),
        Fate::Closed | Fate::ClosedWhenCalled => {
            "it closes idle connections: no option is needed, the broker reconnects without counting an attempt".to_owned()
        }
        Fate::SpokenOn => "it sends unsolicited data: the broker closes such a connection and opens a new one. The server \
                           must send exactly one reply per call"
            .to_owned(),
        Fate::LeftOpen => format!(
            "it abandons idle connections without closing them: the first call after a pause hangs until --call-timeout \
             ({}), later ones go over new connections. Raise the server's receive timeout, or set a shorter --call-timeout",
            format(call_timeout)
        ),
        Fate::Unknown => "it stopped answering before the idle test: see above".to_owned(),
    }
}
