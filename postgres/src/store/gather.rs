//! Lets the partitions of a queue share a statement when they need it at the same moment, as during a bulk call.
//!
//! The first caller yields to the other tasks that are ready, and then runs the statement for all that have joined it. Nobody waits for
//! a timer or for an earlier statement.

use hqueue_storage::store::StoreError;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// The statement searches its list of partitions for each row.
const MAX_FOLLOWERS: usize = 63;
/// The fixed cost of a statement is negligible at this size, so further requests are better served by another connection.
const MAX_BYTES: usize = 256 << 10;

type Follower<T, R> = (T, oneshot::Sender<Result<R, StoreError>>);

#[derive(Debug)]
pub(super) struct Gather<T, R> {
    what: &'static str,
    latest: Mutex<Option<Group<T, R>>>,
}

#[derive(Debug)]
struct Group<T, R> {
    /// Closed when the statement starts.
    followers: mpsc::Sender<Follower<T, R>>,
    partitions: Vec<i16>,
    bytes: usize,
}

enum Place<T, R> {
    First(T, mpsc::Receiver<Follower<T, R>>),
    Following(oneshot::Receiver<Result<R, StoreError>>),
}

impl<T, R> Gather<T, R> {
    pub(super) const fn new(what: &'static str) -> Self {
        Self { what, latest: Mutex::new(None) }
    }

    /// `run` gets requests of distinct partitions, and returns their results in order. If the first caller is cancelled, the others
    /// fail with an unknown outcome.
    pub(super) async fn submit<F>(
        &self,
        partition: i16,
        bytes: usize,
        request: T,
        run: impl FnOnce(Vec<T>) -> F,
    ) -> Result<R, StoreError>
    where
        F: Future<Output = Result<Vec<R>, StoreError>>,
    {
        let unanswered =
            || StoreError::Remote { what: self.what, reason: "the statement was cancelled".to_owned(), retryable: true };
        let (mut requests, mut followers) = match self.join(partition, bytes, request) {
            Place::First(request, followers) => (vec![request], followers),
            Place::Following(result) => {
                // A request that is sent just as the first caller is cancelled stays in the channel until the sender is gone.
                self.latest.lock().take_if(|group| group.followers.is_closed());
                return result.await.map_err(|_| unanswered())?;
            }
        };
        let mut joined = None;
        while joined < Some(followers.len()) {
            joined = Some(followers.len());
            tokio::task::yield_now().await;
        }
        followers.close();
        let mut replies = Vec::new();
        while let Some((request, reply)) = followers.recv().await {
            requests.push(request);
            replies.push(reply);
        }
        let mut results = run(requests).await.map(Vec::into_iter);
        let mut next = || results.as_mut().map_err(|error| error.clone())?.next().ok_or_else(unanswered);
        let own = next();
        for reply in replies {
            drop(reply.send(next()));
        }
        own
    }

    fn join(&self, partition: i16, bytes: usize, request: T) -> Place<T, R> {
        let mut latest = self.latest.lock();
        if let Some(group) = &mut *latest
            && group.bytes + bytes <= MAX_BYTES
            && !group.partitions.contains(&partition)
            && let Ok(permit) = group.followers.try_reserve()
        {
            let (reply, result) = oneshot::channel();
            permit.send((request, reply));
            group.partitions.push(partition);
            group.bytes += bytes;
            return Place::Following(result);
        }
        let (sender, followers) = mpsc::channel(MAX_FOLLOWERS);
        *latest = Some(Group { followers: sender, partitions: vec![partition], bytes });
        Place::First(request, followers)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn requests_share_a_statement_and_its_failure_unless_they_are_large_or_repeat_a_partition() {
        let gather = Gather::new("testing");
        let statements = Mutex::new(Vec::new());
        let run = |requests: Vec<i16>| {
            statements.lock().push(requests.clone());
            ready(if requests.contains(&3) { Err(StoreError::Closed) } else { Ok(requests) })
        };
        let requests = [(0, 1), (1, 1), (2, 1), (1, 1), (3, 1), (4, MAX_BYTES)];
        let results = join_all(requests.map(|(partition, bytes)| gather.submit(partition, bytes, partition, run))).await;
        assert_eq!(results.into_iter().map(Result::ok).collect::<Vec<_>>(), [Some(0), Some(1), Some(2), None, None, Some(4)]);
        statements.lock().sort();
        assert_eq!(*statements.lock(), [vec![0, 1, 2], vec![1, 3], vec![4]]);
    }
}
