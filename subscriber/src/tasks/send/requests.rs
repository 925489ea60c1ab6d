//! Makes one call for jobs that are delayed, idempotent or named. Each is a request of its own, and has no sequence number.

use std::time::{Duration, SystemTime};

use hqueue_protocol::client::{FIRST_PATIENCE, RpcClient};
use hqueue_protocol::rpc::{Method, PublishMany, PublishNamedMany};
use hqueue_protocol::stored::{Naming, PublishOptions, PublishPart};
use tokio::time::Instant;

use super::calls::Call;
use crate::put::{Job, MIN_TRY, PutArgs, read_outcomes};
use crate::{Error, Published, Queue};

/// A queue remembers an idempotency key for this long by default.
pub(in crate::tasks) const DEFAULT_WINDOW: Duration = Duration::from_secs(120);
/// The time that a repeat may take to reach the broker, which is the timeout of a call.
const TRANSIT: Duration = Duration::from_secs(30);
/// The same for a named job, whose delay is often shorter than that timeout. The connection is open before a repeat is decided.
const NAMED_TRANSIT: Duration = Duration::from_secs(1);
/// Longer than any caller waits, but short enough to add to an instant.
const ALWAYS: Duration = Duration::from_secs(366 * 86_400);

type Outcomes = Vec<Result<Published, Error>>;
pub(super) type Answer = (Call, Outcomes);

/// How long after the start of a try that may have stored a job another one cannot store it twice.
pub(super) fn repeatable_for(options: &PublishOptions, began: Instant) -> Duration {
    let millis = |ms: i64| Duration::from_millis(ms.unsigned_abs());
    let until = |ms| (millis(ms) + began.elapsed()).saturating_sub(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    match &options.naming {
        None => DEFAULT_WINDOW.saturating_sub(TRANSIT),
        Some(naming) if naming.is_schedule() => ALWAYS,
        // The release of a job frees its name.
        Some(_) => {
            let due_in = options.delay_ms.map(millis).or(options.deliver_at_ms.map(until)).unwrap_or_default();
            due_in.min(ALWAYS).saturating_sub(NAMED_TRANSIT)
        }
    }
}

/// How long a try waits for its reply before it is repeated. `None` if a repeat would no longer be safe by then.
pub(super) fn patience_before_repeat(job: &Job, began: Instant) -> Option<Duration> {
    let patience = FIRST_PATIENCE.saturating_mul(2_u32.saturating_pow(job.tries.silences));
    let safe_for = match job.tries.repeatable_until {
        Some(until) => until - began,
        None => repeatable_for(job.options.as_ref()?, began),
    };
    (patience * 3 / 2 < safe_for).then_some(patience)
}

pub(super) async fn send(queue: Queue, mut call: Call) -> Answer {
    let patience_of = |job: &Job| {
        let left = job.ticket.time_left(call.began);
        // Giving up on a reply is useful only if there is time left for another try.
        patience_before_repeat(job, call.began).filter(|patience| *patience * 3 / 2 < left).unwrap_or(left.max(MIN_TRY))
    };
    let patience = call.jobs.iter().map(patience_of).max();
    let result = exchange(&queue.hqueue.client().with_patience(patience), &queue, &call).await;
    if result.is_err() && Some(call.began.elapsed()) >= patience {
        call.jobs.iter_mut().for_each(|job| job.tries.silences += 1);
    }
    let outcomes = result.unwrap_or_else(|error| vec![Err(error); call.jobs.len()]);
    (call, outcomes)
}

async fn exchange(client: &RpcClient, queue: &Queue, call: &Call) -> Result<Outcomes, Error> {
    let mut args = Vec::new();
    let mut namings = Vec::new();
    PublishPart::write_call_head(&mut args, queue.name().as_bytes(), call.jobs.len());
    for (job, options) in call.jobs.iter().filter_map(|job| Some((job, job.options.as_deref()?))) {
        // The broker places a key, because it recognizes a repeat even after partitions were added.
        let partition = job.tries.partition.filter(|_| job.key.is_none());
        let request = queue.encode(std::slice::from_ref(&job.message), None, PutArgs::extra_for(options))?;
        request.write_request(&mut args, partition, options);
        namings.extend(options.naming.as_deref().cloned());
    }
    let method = if namings.is_empty() {
        PublishMany::NAME
    } else {
        Naming::write_many(&mut args, &namings);
        PublishNamedMany::NAME
    };
    args.push(0);
    let body = client.call_encoded(method, args.into()).await?;
    let outcomes = read_outcomes(&body, &vec![1; call.jobs.len()])?;
    Ok(outcomes.into_iter().map(|outcome| outcome.map_err(Error::refused)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_job_is_repeated_only_before_it_is_due() {
        let named = || crate::PublishOptions::new().name("n");
        let began = Instant::now();
        assert_eq!(repeatable_for(&named().delay(Duration::from_secs(5)).0, began), Duration::from_secs(4));
        assert_eq!(repeatable_for(&named().deliver_at(SystemTime::UNIX_EPOCH).0, began), Duration::ZERO);
        assert_eq!(repeatable_for(&named().cron("@daily").0, began), ALWAYS);
    }

    #[test]
    fn the_time_until_a_job_is_due_counts_from_the_start_of_its_try() {
        let began = Instant::now() - TRANSIT;
        let due_now = crate::PublishOptions::new().name("n").deliver_at(SystemTime::now());
        assert!(repeatable_for(&due_now.0, began) > TRANSIT / 2);
    }
}
