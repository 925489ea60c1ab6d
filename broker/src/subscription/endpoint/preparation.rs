//! Gets a source's next batch, once the windows, the memory budget and the rate limits allow it.

use std::sync::Arc;

use hqueue_delivery::Capacity;

use super::batch::Batch;
use super::context::{SenderContext, Settings};
use super::server::Endpoint;
use super::source::{NoBatch, Slot, Source};
use crate::subscription::flow::Room;

/// Also returns the batch's room in the windows of the endpoint and the subscription.
pub async fn prepare(
    context: &SenderContext,
    settings: &Settings,
    endpoint: &Endpoint,
    source: &Arc<dyn Source>,
    mut capacity: Capacity,
    free_slots: u32,
) -> Result<(Batch, [Room; 2]), NoBatch> {
    let mut tokens = None;
    loop {
        // Narrowest limit first, so that waiting for it takes nothing from others.
        let acquire = async {
            let narrow = endpoint.window.room(capacity.messages, capacity.bytes).await;
            let wide = context.window.room(narrow.messages(), narrow.bytes()).await;
            (context.budget.reserve_in_turn(&context.turn, wide.bytes()).await, [narrow, wide])
        };
        let (memory, mut rooms) = endpoint.closed.run_until_cancelled(acquire).await.ok_or(NoBatch::Passed)?;
        let [_, wide] = &rooms;
        capacity.messages = wide.messages();
        capacity.bytes = wide.bytes();
        if let Some(rates) = settings.limits.rates() {
            tokens = tokens.or_else(|| rates.try_take(capacity));
            if tokens.is_none() {
                drop((memory, rooms));
                source.note_rate_limit(rates.wait());
                let taking = endpoint.closed.run_until_cancelled(settings.replaced.run_until_cancelled(rates.take(capacity)));
                tokens = Some(Box::pin(taking).await.flatten().ok_or(NoBatch::Passed)?);
                continue;
            }
        }
        let max_bytes = memory.max_bytes();
        let mut allowed = tokens.as_ref().map_or(capacity, |tokens| tokens.restrict(capacity));
        allowed.bytes = allowed.bytes.min(max_bytes);
        let tasks = endpoint.tasks().cloned();
        let slot = Slot { capacity: allowed, endpoint: Arc::clone(&endpoint.address), tasks, free: free_slots };
        let batch = Arc::clone(source).next_batch(slot, memory).await?;
        context.turn.set_batch_bytes(batch.bytes);
        if batch.bytes > max_bytes {
            Arc::clone(source).cancel(batch);
            continue;
        }
        for room in &mut rooms {
            room.fit(batch.messages, batch.bytes);
        }
        if let Some(tokens) = tokens {
            tokens.spend(batch.messages, batch.bytes);
        }
        return Ok((batch, rooms));
    }
}
