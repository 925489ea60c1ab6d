//! The policy for a webhook, which cannot be probed and queues the requests that it has no thread for.
//!
//! | Rule | Without it |
//! |---|---|
//! | Raw calls are short, since a large batch saves no request | A quiet partition waits behind backlogs (`a_quiet_partition_passes_raw_backlogs`) |
//! | A raw request is late sooner than a batch | Slow customers delay the others (`slow_customers_do_not_delay_the_others`) |
//! | JSON batches shrink while requests are late | Healthy keys share the requests that hang (`few_healthy_keys_share_a_json_batch_that_hangs`) |
//! | A late first answer starts the search at the calls in flight | A slow receiver takes long to get its calls (`a_slow_webhook_soon_gets_many_requests`) |

use std::time::Duration;

use hqueue_delivery::Capacity;
use hqueue_metadata::WebhookFormat;
use tokio::time::Instant;

use super::contract::FlowPolicy;
use crate::subscription::flow::call::{CallEnd, Measured};
use crate::subscription::flow::lateness::MIN_PATIENCE;
use crate::subscription::flow::overtaking::Overtaking;
use crate::subscription::flow::queue_depth::QueueDepth;
use crate::subscription::flow::queue_time::QueueTime;
use crate::subscription::flow::tuning::{FlowOptions, Load, Tuning};
use crate::subscription::outcome::Outcome;

/// A request with a single message has no batch to work through, so it can be late after this long.
const MIN_RAW_PATIENCE: Duration = Duration::from_millis(100);
/// Each late request divides the size of JSON batches by this. One straggler leaves them efficient, and with three, even a backlog
/// is sent one key at a time.
const PARTS_PER_LATE: u32 = 16;

#[derive(Debug)]
enum Format {
    /// A call is a series of requests, one per message.
    Raw(QueueTime),
    /// A call is one request.
    Json,
}

impl Format {
    fn new(options: FlowOptions) -> Self {
        if options.webhook_format == WebhookFormat::Raw { Self::Raw(QueueTime::new(options.call_timeout)) } else { Self::Json }
    }

    const fn min_patience(&self) -> Duration {
        match self {
            Self::Raw(_) => MIN_RAW_PATIENCE,
            Self::Json => MIN_PATIENCE,
        }
    }
}

#[derive(Debug)]
pub struct WebhookPolicy {
    tuning: Tuning,
    overtaking: Overtaking,
    depth: QueueDepth,
    format: Format,
}

impl WebhookPolicy {
    pub fn new(options: FlowOptions) -> Self {
        let format = Format::new(options);
        let overtaking = Overtaking::new(format.min_patience());
        Self { tuning: Tuning::new(options), overtaking, depth: QueueDepth::new(options.call_timeout), format }
    }

    /// The limit under `auto` while no request is late.
    fn usual_calls(&self) -> u32 {
        self.tuning.limit().min(self.depth.trial_limit())
    }

    /// The most calls that the webhook can answer in time, plus those that hang and so are not in its queue.
    fn most_calls(&self) -> u32 {
        let silence = self.overtaking.silent_since().map_or(Duration::ZERO, |since| since.elapsed());
        self.depth.limit(silence).saturating_add(self.overtaking.hanging())
    }

    /// The handler has answered a request after this `time`. One that was overtaken was slow for a reason of its own.
    fn measure_queue(&mut self, end: CallEnd<'_>, time: Duration) {
        if !self.is_hanging(end.call) {
            let ahead = end.call.others.saturating_sub(self.overtaking.hanging());
            self.depth.on_answer(ahead, end.in_flight <= 1, time, end.now);
        }
    }

    /// A request has timed out that nothing has overtaken, so it may have waited in the receiver's queue.
    fn on_timed_out(&mut self, end: CallEnd<'_>, may_be_too_large: bool) {
        if may_be_too_large {
            self.tuning.end_call(end, |_| false);
        }
        let Some(search) = &mut self.tuning.search else { return };
        if !may_be_too_large {
            search.on_timed_out(end.call.started, end.now);
        }
        self.depth.on_timeout(end.in_flight <= 1, end.now);
        self.overtaking.on_timeout(self.depth.draining_pace());
    }

    fn on_consumed(&mut self, mut end: CallEnd<'_>, messages: u32) {
        // Requests that hang say nothing about the receiver's throughput.
        let others_hanging = self.overtaking.hanging().saturating_sub(self.is_hanging(end.call).into());
        end.in_flight = end.in_flight.saturating_sub(others_hanging).max(1);
        if let Some(search) = &mut self.tuning.search
            && self.overtaking.is_slow_for_all(end.call)
        {
            search.start_from(end.in_flight);
        }
        let mut request_time = end.took();
        match &mut self.format {
            Format::Raw(queue) => {
                request_time /= messages.max(1);
                queue.record(request_time);
                // The messages that were not posted took none of the call's time.
                let call = &Measured { messages, ..*end.call };
                self.tuning.end_call(CallEnd { call, ..end }, |raise| queue.allows(raise));
            }
            Format::Json => self.tuning.end_call(end, |_| true),
        }
        self.measure_queue(end, request_time);
        self.overtaking.on_success(end.call, request_time, end.now);
    }
}

impl FlowPolicy for WebhookPolicy {
    fn reconfigure(&mut self, options: FlowOptions) {
        self.tuning = Tuning::new(options);
        self.depth = QueueDepth::new(options.call_timeout);
        self.format = Format::new(options);
        self.overtaking.set_min_patience(self.format.min_patience());
    }

    fn fixed_limit(&self) -> Option<u32> {
        self.tuning.fixed_limit()
    }

    fn calls(&self, in_flight: u32) -> u32 {
        self.fixed_limit().unwrap_or_else(|| self.overtaking.calls(self.usual_calls(), in_flight).min(self.most_calls()))
    }

    fn capacity(&self, load: Load) -> Capacity {
        let mut capacity = self.tuning.capacity(load);
        let limit = self.fixed_limit().unwrap_or_else(|| self.usual_calls().min(self.depth.limit(Duration::ZERO)));
        capacity.prefers_newest = self.overtaking.is_extra(limit, load.calls - 1);
        match self.format {
            Format::Raw(_) => {
                capacity.messages = self.tuning.sizer.size(true);
                capacity.brief_messages = self.tuning.sizer.brief_size(load.calls, load.allowed, false);
            }
            Format::Json => capacity.parts = PARTS_PER_LATE.saturating_pow(self.overtaking.lateness().count()),
        }
        capacity
    }

    fn check_late(&mut self, call: &mut Measured) -> bool {
        self.overtaking.check(call)
    }

    fn on_split(&mut self, consumed: u32) {
        self.tuning.sizer.on_split(consumed);
    }

    fn end_call(&mut self, end: CallEnd<'_>) {
        let CallEnd { call, now, .. } = end;
        match *end.outcome {
            Outcome::Consumed(messages) => self.on_consumed(end, messages),
            Outcome::Failed(_) | Outcome::Rejected(_) | Outcome::Deferred { .. } => {
                self.measure_queue(end, now - call.progressed);
                self.overtaking.on_answer(call, now - call.progressed, now);
            }
            Outcome::Busy { .. } => {
                self.tuning.on_refused(end);
                self.overtaking.on_refusal(now);
            }
            Outcome::Doubtful { doubt, .. } if doubt.has_timed_out && !self.is_hanging(call) => {
                self.on_timed_out(end, doubt.may_be_too_large);
            }
            _ => self.tuning.end_call(end, |_| false),
        }
        self.overtaking.end(call);
    }

    fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.depth.paused_until(now)
    }

    fn resume(&mut self) {
        self.depth.resume();
    }

    fn may_connect_unanswered(&self) -> bool {
        self.fixed_limit().is_some() || self.overtaking.lateness().count() > 0
    }

    fn is_starved(&self) -> bool {
        self.overtaking.is_any_starved()
    }

    fn is_hanging(&self, call: &Measured) -> bool {
        self.overtaking.is_hanging(call)
    }

    fn unanswered_for(&self, age: Duration) -> usize {
        self.overtaking.lateness().iter().filter(|late| late.since.elapsed() >= age).count()
    }
}
