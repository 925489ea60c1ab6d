//! Turns the options of a delayed put into what its partition's worker stores.

use hqueue_protocol::stored::{PublishOptions, PutBatch};
use hqueue_storage::delayed::{NewPut, PutKey, PutName, Recurrence, Start};
use hqueue_storage::expiry::GuardedTime;

use crate::refusal::Refusal;

pub(super) fn new_put(
    batch: PutBatch,
    options: &PublishOptions,
    key: Option<PutKey>,
    now: &GuardedTime,
) -> Result<NewPut, Refusal> {
    let once = |batch| match options.deliver_at_ms {
        Some(due_ms) => NewPut::new(due_ms, batch, key),
        None => NewPut::after(options.delay_ms.unwrap_or(0), now, batch, key),
    };
    let Some(naming) = &options.naming else { return Ok(once(batch)) };
    let name = PutName::new(naming.name.clone(), options.key.clone().unwrap_or_default()).map_err(Refusal::invalid)?;
    let put = match Recurrence::of(naming).map_err(Refusal::invalid)? {
        Some(recurrence) => {
            let start = options.deliver_at_ms.map(Start::At).or(options.delay_ms.map(Start::After)).unwrap_or(Start::Now);
            NewPut::recurring(name, recurrence, start, now, batch).map_err(Refusal::invalid)?
        }
        None => once(batch).named(name),
    };
    Ok(put.keep_pending(naming.keep_pending).need_pending(options.lookup_only))
}
