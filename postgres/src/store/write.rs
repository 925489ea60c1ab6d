//! Appends. An attempt whose outcome is unknown is fenced, deleted and repeated, so only a confirmed commit is acknowledged.

use std::collections::BTreeMap;

use hqueue_storage::dedup::Receipt;
use hqueue_storage::engine::{Chunk, Pending};
use hqueue_storage::store::StoreError;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_postgres::error::SqlState;

use super::insert::Run;
use super::owner::{Owned, with_owner};
use super::pool::{OnLock, RETRY_DELAY, is_transient};
use super::queue::Queue;
use super::shared::{failed, fenced};
use super::{save, size_limit, takeover};
use crate::error::{Error, ErrorKind};

const WHAT: &str = "writing to PostgreSQL";

pub(super) async fn write(queue: &Queue, owned: &Owned, chunks: &[Chunk], deadline: Instant) -> Result<(), StoreError> {
    let mut appends: Vec<&Pending> = chunks.iter().map(|chunk| &*chunk.of).collect();
    let (mut reason, mut was_rejected) = ("no answer in time".to_owned(), false);
    let attempts = async {
        refuse_if_locked_out(queue, owned, &appends);
        let (_shared, _exclusive);
        if let Some(limit) = owned.limit.share_of(&owned.spec) {
            _exclusive = queue.writing.write().await;
            Box::pin(size_limit::admit(queue, owned, &limit, &appends))
                .await
                .inspect_err(|error| note_lock(queue, &appends, error))?;
        } else {
            _shared = queue.writing.read().await;
        }
        loop {
            match attempt(queue, owned, &mut appends).await {
                Ok(()) if appends.is_empty() => return Ok(()),
                // The first rejection may come from a token that a failover has lost, which the next attempt restores.
                Ok(()) if !std::mem::replace(&mut was_rejected, true) => {}
                Ok(()) => break,
                Err(error) if is_transient(&error) => {
                    reason = error.to_string();
                    note_lock(queue, &appends, &error);
                    if refuse_if_locked_out(queue, owned, &appends) {
                        return Ok(());
                    }
                    sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
        appends.iter().for_each(|append| append.fail(fenced(append.partition)));
        Ok(())
    };
    let error = match timeout_at(deadline, attempts).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) if error.kind() == ErrorKind::Missing => {
            StoreError::Remote { what: WHAT, reason: format!("{error}: restore it from a backup"), retryable: true }
        }
        Ok(Err(error)) => {
            if error.kind() == ErrorKind::NoSpace {
                queue.shared.reserve.note_full();
            }
            failed(WHAT)(error)
        }
        Err(_) => StoreError::Remote { what: WHAT, reason, retryable: true },
    };
    // An error would also fail the appends that an earlier attempt has committed.
    if appends.len() == chunks.len() {
        return Err(error);
    }
    appends.iter().for_each(|append| append.fail(error.clone()));
    Ok(())
}

fn note_lock(queue: &Queue, appends: &[&Pending], error: &Error) {
    if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) {
        queue.lock.begin(&queue.shared, &queue.table, appends.iter().map(|append| append.partition).collect(), error);
    }
}

/// Fails the appends if the table is locked and they may not wait for that any longer. Returns whether it did.
fn refuse_if_locked_out(queue: &Queue, owned: &Owned, appends: &[&Pending]) -> bool {
    let Err(busy) = queue.lock.admit(&queue.shared, owned, 0) else { return false };
    for append in appends {
        // `Busy` promises that nothing was stored.
        if owned.with(append.partition, |held| held.state.is_uncertain).unwrap_or(true) {
            append.fail(StoreError::Remote { what: WHAT, reason: busy.to_string(), retryable: true });
        } else {
            append.fail(busy.clone());
        }
    }
    true
}

/// Leaves in `appends` those that are neither committed nor failed.
async fn attempt(queue: &Queue, owned: &Owned, appends: &mut Vec<&Pending>) -> Result<(), Error> {
    let (mut uncertain, mut disordered) = (Vec::new(), Vec::new());
    for append in &*appends {
        let partition = append.partition;
        let is_ours = owned.with(partition, |held| {
            uncertain.extend(held.state.is_uncertain.then_some(partition));
            // The next owner must not assume that arrival times rise.
            disordered.extend((held.summary().disordered_to > held.state.saved.summary.disordered_to).then_some(partition));
            owned.is_current(held.session)
        });
        if !is_ours.unwrap_or(false) {
            append.fail(StoreError::NotHeld { partition, reason: "the session in which it was acquired has ended" });
        }
    }
    drop_failed(appends);
    if appends.is_empty() {
        return Ok(());
    }
    if let Some(error) = queue.lock.error() {
        // Without the server's code, because the lock may have ended.
        return Err(Error::new(ErrorKind::Unavailable, error.to_string()));
    }
    if !disordered.is_empty() {
        Box::pin(save::save(queue, owned, &disordered)).await?;
    }
    if !uncertain.is_empty() {
        uncertain.sort_unstable();
        uncertain.dedup();
        Box::pin(takeover::discard_uncertain(queue, owned, &uncertain)).await?;
    }
    let runs = begin(owned, appends);
    if runs.is_empty() {
        return Ok(());
    }
    let result = queue.inserts.run(queue.client().on_lock(OnLock::Fail), &queue.table, &runs).await;
    let stored: Vec<i16> = result.iter().flat_map(|answer| &answer.rows).map(|row| row.get(0)).collect();
    for (&partition, run) in &runs {
        let is_stored = stored.binary_search(&partition).is_ok();
        with_owner(owned, partition, run.owner, |held| {
            held.state.is_uncertain = result.as_ref().map_or_else(|error| error.kind() == ErrorKind::Unknown, |_| !is_stored);
            run.appends.iter().filter(|_| is_stored).for_each(|append| held.state.stored(append));
        });
        if let (Some(last), Ok(answer)) = (run.appends.last().filter(|_| is_stored), &result) {
            queue.witness.committed(partition, last.slice.last, answer.server);
        }
    }
    appends.retain(|append| stored.binary_search(&append.partition).is_err());
    result.map(drop)
}

/// Also fails the later batches of a failed append's producer. The engine would do that only after they were stored.
fn drop_failed(appends: &mut Vec<&Pending>) {
    let mut withdrawn: Vec<Receipt> = Vec::new();
    appends.retain(|append| {
        let receipt = append.tagged.map(|(_, receipt)| receipt);
        if receipt.is_some_and(|receipt| withdrawn.iter().any(|earlier| receipt.follows(earlier))) {
            append.fail(StoreError::Remote {
                what: WHAT,
                reason: "the producer's previous batch failed".to_owned(),
                retryable: true,
            });
        }
        let has_failed = append.has_failed();
        withdrawn.extend(receipt.filter(|_| has_failed));
        !has_failed
    });
}

/// Groups the appends by partition, and marks those partitions as uncertain until the insert has an outcome.
fn begin<'a>(owned: &Owned, appends: &[&'a Pending]) -> BTreeMap<i16, Run<'a>> {
    let mut grouped: BTreeMap<i16, Vec<&Pending>> = BTreeMap::new();
    for append in appends {
        grouped.entry(append.partition).or_default().push(append);
    }
    let run = |(partition, appends): (i16, Vec<&'a Pending>)| {
        let run = owned.with(partition, |held| {
            // If the partition was acquired again meanwhile, its earlier appends have failed.
            let state = &mut held.state;
            if appends.iter().any(|append| append.has_failed()) || std::mem::replace(&mut state.is_uncertain, true) {
                return None;
            }
            Some(Run { owner: state.id, token: state.token, start: state.end, appends })
        });
        Some((partition, run.ok()??))
    };
    grouped.into_iter().filter_map(run).collect()
}
