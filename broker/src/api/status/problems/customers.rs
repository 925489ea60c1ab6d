//! Reports when a large share of the customers' endpoints fail. Each one's own problems are only notices.

use std::sync::Arc;

use hqueue_protocol::generated::TProblem;

use crate::api::context::Context;
use crate::catalog::Queue;
use crate::problem::Kind;

/// Some customers are always down. If more than this are, the cause is probably on the sender's side.
const TOLERATED_PERCENT: usize = 20;

/// One problem for each of these queues that is affected. The share is that of all queues, because each customer may have its own.
pub fn problems(context: &Context, queues: &[Arc<Queue>]) -> Vec<TProblem> {
    let affected: Vec<_> = queues.iter().filter(|queue| failures(queue).any(|is_failing| is_failing)).collect();
    if affected.is_empty() {
        return Vec::new();
    }
    let mut all = 0;
    let mut failing = 0;
    for is_failing in context.registry.queues().iter().flat_map(|queue| failures(queue)) {
        all += 1;
        failing += usize::from(is_failing);
    }
    if 100 * failing <= TOLERATED_PERCENT * all {
        return Vec::new();
    }
    let problem = |queue: &Arc<Queue>| {
        let name = queue.name.as_str();
        let summary =
            format!("over {TOLERATED_PERCENT}% of the subscribers with --notify are failing, including some of queue {name}");
        Kind::EndpointsFailing.of_queue(name, summary)
    };
    affected.into_iter().map(problem).collect()
}

/// Whether each customer fails. Pausing is how an operator sets a dead endpoint aside, so paused ones are left out.
fn failures(queue: &Queue) -> impl Iterator<Item = bool> {
    let all = queue.subscriptions().into_iter();
    let customers = all.filter(|subscription| subscription.reporter().is_customer() && !subscription.gate().is_paused());
    customers.map(|subscription| subscription.is_failing_customer())
}
