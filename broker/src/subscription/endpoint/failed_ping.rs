//! Lists a failed try to connect among the attempts.
//!
//! While an endpoint accepts no connection, it is pinged and gets no call. A day of that would leave a single attempt. So each failed
//! ping is entered as a cut-off call of the message that would have been sent next, which counts nothing against that message.

use std::sync::Arc;

use hqueue_delivery::{Capacity, Reply};
use tokio::time::Instant;

use super::context::SenderContext;
use super::server::Endpoint;
use super::source::Slot;
use crate::subscription::outcome::Outcome;
use crate::time::Moment;

/// Does nothing if no message is waiting. This is not cancel safe.
pub async fn list(context: &SenderContext, endpoint: &Endpoint, reason: &str, began: Moment) {
    let is_listed = {
        let scheduler = endpoint.scheduler();
        scheduler.health.lists_pings() && !scheduler.ready.is_empty()
    };
    if !is_listed {
        return;
    }
    let capacity = Capacity::SMALLEST;
    let reserving = context.budget.reserve_in_turn(&context.turn, capacity.bytes);
    let Some(memory) = endpoint.closed.run_until_cancelled(reserving).await else { return };
    let Some(source) = endpoint.scheduler().take_ready(&context.group.shares, None, Instant::now()) else { return };
    let slot = Slot { capacity, endpoint: Arc::clone(&endpoint.address), tasks: None, free: 1 };
    match Arc::clone(&source).next_batch(slot, memory).await {
        // An unsent call would end the redrive, which may still succeed when the endpoint returns.
        Ok(batch) if batch.is_redelivery => Arc::clone(&source).cancel(batch),
        Ok(mut batch) => {
            batch.counted = None;
            batch.exchange.is_cut_off = true;
            batch.exchange.single_began = Some(began);
            Arc::clone(&source).complete(batch, &Outcome::Unsent(reason.to_owned()), Reply::Inconclusive);
        }
        Err(_) => {}
    }
    source.end_turn();
}
