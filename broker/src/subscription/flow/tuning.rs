//! The limit on calls and their size, which every policy has.

use std::time::Duration;

use hqueue_delivery::Capacity;
use hqueue_metadata::{Connections, Ordering, SubscriptionConfig, WebhookFormat};
use tokio::time::Instant;

use super::batch_size::BatchSizer;
use super::call::CallEnd;
use super::search::{LimitSearch, Raise, Sample};
use crate::subscription::outcome::Outcome;

/// The options that a policy follows.
#[derive(Clone, Copy, Debug)]
pub struct FlowOptions {
    /// The limit, or where `auto` starts.
    pub(super) calls: u32,
    pub(super) is_auto: bool,
    pub(super) call_timeout: Duration,
    pub(super) webhook_format: WebhookFormat,
}

impl FlowOptions {
    /// `stated` is what the consumer has asked for.
    pub fn new(stated: Option<Connections>, options: &SubscriptionConfig) -> Self {
        let least = if options.ordering == Ordering::None { options.calls } else { 1 };
        let (calls, is_auto) = match stated.or(options.connections) {
            Some(Connections::Auto) => (least, true),
            Some(Connections::Fixed(n)) if options.connections.is_some() => (n.into(), false),
            // A subscription that is stored without the option gets at least `--calls` connections.
            Some(Connections::Fixed(n)) => (least.max(n.into()), false),
            None => (least, options.ordering == Ordering::Key),
        };
        Self { calls, is_auto, call_timeout: options.call_timeout, webhook_format: options.webhook_format.unwrap_or_default() }
    }
}

/// How busy an endpoint is as a call starts.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The calls in flight or in preparation, including this one.
    pub calls: u32,
    /// The limit, less one for each other partition that is ready.
    pub allowed: u32,
    /// The connections that the call's partition could use.
    pub connections: u32,
    /// Other partitions wait for the call, so it should end soon.
    pub keep_short: bool,
}

#[derive(Debug)]
pub struct Tuning {
    options: FlowOptions,
    /// Only `auto` has one.
    pub search: Option<LimitSearch>,
    pub sizer: BatchSizer,
}

impl Tuning {
    pub fn new(options: FlowOptions) -> Self {
        let search = options.is_auto.then(|| LimitSearch::new(options.calls, Instant::now()));
        Self { options, search, sizer: BatchSizer::new(options.call_timeout) }
    }

    pub fn fixed_limit(&self) -> Option<u32> {
        self.search.is_none().then_some(self.options.calls)
    }

    pub fn limit(&self) -> u32 {
        self.search.as_ref().map_or(self.options.calls, LimitSearch::limit)
    }

    /// What a call can carry if it is one request.
    pub fn capacity(&self, load: Load) -> Capacity {
        let is_ramping_up = self.search.as_ref().is_some_and(LimitSearch::is_ramping_up);
        Capacity {
            messages: self.sizer.size(load.keep_short || is_ramping_up),
            brief_messages: self.sizer.brief_size(load.calls, load.allowed, true),
            bytes: self.sizer.max_bytes(),
            connections: load.connections,
            prefers_newest: false,
            parts: 1,
        }
    }

    /// Adapts the limit and the batch size. The search tries a higher limit only if the policy `allows` it.
    pub fn end_call(&mut self, end: CallEnd<'_>, allows: impl Fn(Raise) -> bool) {
        let CallEnd { call, now, in_flight, waiting, .. } = end;
        match *end.outcome {
            Outcome::Consumed(messages) => {
                if let Some(search) = &mut self.search {
                    search.record(Sample { started: call.started, messages, in_flight, waiting }, now, allows);
                }
                // A partial reply does not tell how many messages the handler spent its time on.
                if messages == call.messages {
                    self.sizer.on_success(messages, end.took());
                }
            }
            Outcome::Doubtful { doubt, .. } if doubt.may_be_too_large => self.sizer.on_too_large(call.messages),
            Outcome::Overrun(_) => self.sizer.on_too_large(call.messages),
            Outcome::TooLarge(_) => self.sizer.on_size_rejected(call.bytes),
            _ => {}
        }
    }

    /// The consumer has answered busy, perhaps because it has too many calls.
    pub fn on_refused(&mut self, end: CallEnd<'_>) {
        if let Some(search) = &mut self.search {
            search.on_refused(end.call.started, end.call.others, end.now);
        }
    }
}
