//! Finds the problems of this broker and its queues. Those of a subscriber come with its status.

pub(super) mod broker;
pub(super) mod customers;
mod full_queue;
mod log;
mod nearly_full;
mod no_subscriber;
mod past_ttl;
pub mod queue;
mod run_times;
pub(super) mod trends;

use hqueue_protocol::generated::TProblem;

pub use self::log::log_problems;
pub use self::run_times::keep_run_times;
use super::members::members;
use crate::api::context::Context;
use crate::peer::Access;
use crate::problem::rules;
use crate::wire::to_i32;

/// What the metrics and the log can show without reading the store, or asking another broker.
pub fn known(context: &Context) -> Vec<TProblem> {
    let mut all = reported(context);
    // Dead letters outlast their subscriber, and then only a status lists them.
    all.retain(|problem| match (&problem.queue, &problem.subscriber) {
        (Some(queue), Some(name)) => context.registry.get(queue.as_bytes()).is_some_and(|open| open.subscription(name).is_ok()),
        _ => true,
    });
    for status in members(context) {
        all.extend(rules::of_broker(&status));
    }
    for closed in context.registry.unavailable() {
        let partitions = closed.record.map_or(0, |record| record.partitions.into());
        all.push(rules::of_offline_count(&closed.name, partitions, partitions));
    }
    for open in context.registry.queues() {
        let mut reasons = (0..open.partitions()).filter_map(|p| context.router.route(&open, p, Access::Write).offline_reason());
        if let Some(reason) = reasons.next() {
            let problem = rules::of_offline_count(open.name.as_str(), to_i32(1 + reasons.count()), open.partitions().into());
            all.push(TProblem { detail: Some(format!("; {reason}")), ..problem });
        }
    }
    all
}

/// The part of that which goes into this broker's report. What is offline is decided after the reports are merged.
pub(super) fn reported(context: &Context) -> Vec<TProblem> {
    let mut all = broker::of_all_queues(context);
    all.extend(broker::of_installation(context));
    all.extend(customers::problems(context, &context.registry.queues()));
    for closed in context.registry.unavailable() {
        all.push(queue::of_unavailable(context, &closed));
    }
    for open in context.registry.queues() {
        all.extend(queue::known(context, &open));
        all.extend(queue::of_letters(context, &open, None));
    }
    all
}
