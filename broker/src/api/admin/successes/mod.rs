//! Gives successful calls their topics, and finds the successes of one topic.
//!
//! Storing a topic with each success would cost every job. The topics are read from the log instead, by the partition's owner.

mod carriers;
mod topics;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use self::carriers::Carriers;
use self::topics::Topics;
use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::subscription::{Attempt, AttemptCursor, AttemptFilter, AttemptOutcome, Subscription};

/// Someone is waiting for the page, and a peer waits for ten seconds. The next page continues a search.
const READ_TIME: Duration = Duration::from_secs(2);
/// A search starts with this few calls, so that it makes progress even if their messages are large.
const FIRST_ROUND_CALLS: usize = 16;
/// Its rounds double up to this size, at which the calls of a partition take about a megabyte.
const MAX_ROUND_CALLS: usize = 4096;

pub(super) struct Successes<'a> {
    pub(super) queue: &'a Queue,
    pub(super) subscription: &'a Subscription,
    /// Those that this broker owns.
    pub(super) partitions: &'a [i16],
    pub(super) filter: &'a AttemptFilter,
}

/// What a search has found when its time is up.
#[derive(Default)]
struct Progress {
    found: Vec<Attempt>,
    examined: Option<AttemptCursor>,
}

impl Successes<'_> {
    /// Gives each success the topic of its first message, or of the filter's id. A list is more useful without some topics than not at all.
    pub(super) async fn add_topics(&self, attempts: &mut [Attempt]) {
        let message_of = |attempt: &Attempt| (attempt.partition, self.filter.id.unwrap_or(attempt.first).into());
        let wanted = attempts.iter().filter(|attempt| self.has(attempt)).map(message_of).collect();
        let mut topics = Topics::default();
        if let Ok(Err(error)) = timeout(READ_TIME, topics.read(self.queue, wanted)).await {
            tracing::debug!(queue = %self.queue.name, "the topics of attempts cannot be read: {error}");
        }
        for attempt in attempts.iter_mut().filter(|attempt| self.has(attempt)) {
            attempt.topic = topics.of(message_of(attempt)).map(str::to_owned);
            attempt.found = self.filter.id;
        }
    }

    /// The newest `limit` successes that have carried this topic, and a mark if the search has to continue.
    pub(super) async fn find(&self, topic: &str, limit: usize) -> Result<Vec<Attempt>, Refusal> {
        let mut progress = Progress::default();
        if let Ok(result) = timeout(READ_TIME, self.search(topic, limit, &mut progress)).await {
            return result.map(|()| progress.found);
        }
        let examined = progress.examined.ok_or_else(|| Refusal::busy("the search for the topic takes too long"))?;
        progress.found.push(Attempt::end_after(examined));
        Ok(progress.found)
    }

    fn has(&self, attempt: &Attempt) -> bool {
        attempt.outcome == AttemptOutcome::Delivered && self.partitions.contains(&attempt.partition)
    }

    async fn search(&self, topic: &str, limit: usize, progress: &mut Progress) -> Result<(), Refusal> {
        let calls = &self.subscription.reporter().calls;
        let mut filter = AttemptFilter { outcomes: vec![AttemptOutcome::Delivered], topic: None, ..self.filter.clone() };
        let mut carriers = BTreeMap::new();
        let mut round_calls = FIRST_ROUND_CALLS;
        loop {
            let round = calls.list(self.partitions.to_vec(), &filter, round_calls).await?;
            let is_last = round.len() < round_calls;
            let ends_of = |attempt: &Attempt| {
                let ids = self.filter.id.map_or([attempt.first, attempt.last], |id| [id; 2]);
                ids.map(|id| (attempt.partition, id.into()))
            };
            let mut topics = Topics::default();
            topics.read(self.queue, round.iter().filter(|attempt| self.has(attempt)).flat_map(ends_of).collect()).await?;
            for attempt in round {
                if attempt.ends_search {
                    progress.found.push(attempt);
                    return Ok(());
                }
                let end = ends_of(&attempt).into_iter().find(|end| self.has(&attempt) && topics.of(*end) == Some(topic));
                let mut found = end.map(|(_, id)| id);
                if found.is_none() && self.has(&attempt) && attempt.messages > 2 && self.filter.id.is_none() {
                    let new = || Carriers::new(self.queue, self.subscription, attempt.partition, topic);
                    found = carriers.entry(attempt.partition).or_insert_with(new).find_in(&attempt).await?;
                }
                progress.examined = Some(attempt.cursor());
                if let Some(id) = found {
                    progress.found.push(Attempt { topic: Some(topic.to_owned()), found: Some(id.into()), ..attempt });
                }
                if progress.found.len() >= limit {
                    return Ok(());
                }
            }
            if is_last {
                return Ok(());
            }
            filter.before = progress.examined;
            round_calls = MAX_ROUND_CALLS.min(2 * round_calls);
        }
    }
}
