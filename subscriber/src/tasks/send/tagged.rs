//! Stores delayed and idempotent jobs, each as a request with an idempotency key.

use std::mem::{replace, take};
use std::time::Duration;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::rpc::{Method, PublishMany};
use hqueue_protocol::stored::PublishPart;

use super::partitions::suggests_change;
use crate::put::read_outcomes;
use crate::tasks::connection::Connection;
use crate::tasks::put::{Indexed, JobPut};
use crate::tasks::retry::{Attempt, Retry, is_outage};
use crate::{Error, Published};

/// A queue remembers an idempotency key for 2 minutes by default, and the last try may take 30 s.
const REPEATABLE_FOR: Duration = Duration::from_secs(90);

type Outcome = Result<Published, Error>;

struct Request<'a> {
    index: usize,
    job: &'a JobPut,
    /// `None` if the broker chooses by the key.
    partition: Option<i16>,
    /// The error of the first try that may have stored the job. From then on it keeps its partition.
    uncertain: Option<Error>,
}

pub(in crate::tasks) async fn store_one(connection: &Connection, job: &JobPut) -> Outcome {
    let (_, outcome) = store_many(connection, vec![(0, job)]).await.remove(0);
    outcome
}

/// Returns the index and the outcome of every job. Once one has failed for good, no other is retried.
pub(in crate::tasks) async fn store_many(connection: &Connection, jobs: Vec<Indexed<'_>>) -> Vec<(usize, Outcome)> {
    let mut pending: Vec<_> =
        jobs.into_iter().map(|(index, job)| Request { index, job, partition: None, uncertain: None }).collect();
    let mut finished = Vec::with_capacity(pending.len());
    let mut retry = Retry::new(connection.retry_for);
    let mut has_looked_again = false;
    while !pending.is_empty() {
        let outcomes = try_once(connection, &mut pending, retry.begin(REPEATABLE_FOR)).await;
        let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); pending.len()]);
        let mut errors = Vec::new();
        for (mut request, outcome) in take(&mut pending).into_iter().zip(outcomes) {
            match outcome {
                Ok(mut published) => {
                    // Nobody else has an invented idempotency key, so its duplicate is an earlier try of the same call.
                    published.duplicate &= request.job.options.idempotency_key.is_some();
                    finished.push((request.index, Ok(published)));
                }
                Err(error) => {
                    connection.shared.partitions.note_failure(request.partition, &error);
                    retry.note(&error);
                    if error.may_have_been_carried_out() {
                        request.uncertain.get_or_insert_with(|| error.clone());
                    }
                    pending.push(request);
                    errors.push(error);
                }
            }
        }
        if errors.is_empty() || (errors.iter().any(suggests_change) && !replace(&mut has_looked_again, true)) {
            continue;
        }
        if !errors.iter().all(is_outage) || !retry.pause().await {
            for (request, error) in pending.drain(..).zip(errors) {
                finished.push((request.index, Err(request.uncertain.unwrap_or(error))));
            }
        }
    }
    finished
}

async fn try_once(connection: &Connection, requests: &mut [Request<'_>], attempt: Attempt) -> Result<Vec<Outcome>, Error> {
    let partitions = &connection.shared.partitions;
    let owners = attempt.prepare(partitions.owners(connection)).await?;
    let queue = connection.queue().await?;
    let client = attempt.connect(queue).await?;
    let mut picked = None;
    for request in &mut *requests {
        if request.job.fixed_key().is_none() && request.uncertain.is_none() {
            request.partition = Some(*picked.get_or_insert_with(|| partitions.pick(&owners)));
        }
    }
    let together = partitions.watch(picked, send_together(&client, queue.name(), requests));
    if let Some(outcomes) = attempt.call(together).await? {
        return Ok(outcomes);
    }
    let mut outcomes = Vec::with_capacity(requests.len());
    for request in &*requests {
        outcomes.push(match outcomes.last() {
            Some(Err(_)) => Err(Error::NotSent("not sent, because an earlier job failed".to_owned())),
            _ => attempt.call(request.job.send_with(&client, queue.name(), request.partition)).await,
        });
    }
    Ok(outcomes)
}

/// Returns `None` if the broker is too old for `publishMany`.
async fn send_together(client: &RpcClient, queue: &str, requests: &[Request<'_>]) -> Result<Option<Vec<Outcome>>, Error> {
    let mut args = Vec::new();
    PublishPart::write_call_head(&mut args, queue.as_bytes(), requests.len());
    for request in requests {
        request.job.write_request(&mut args, queue, request.partition)?;
    }
    args.push(0);
    let body = match client.call_encoded(PublishMany::NAME, args.into()).await {
        Err(error) if error.is_unknown_method() => return Ok(None),
        body => body?,
    };
    let outcomes = read_outcomes(&body, &vec![1; requests.len()])?;
    Ok(Some(outcomes.into_iter().map(|outcome| outcome.map_err(Error::refused)).collect()))
}
