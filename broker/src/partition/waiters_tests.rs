//! Which readers a commit wakes, and what the others may skip.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use hqueue_storage::store::{Block, CommitListener, Cursor, QueueStore};
use parking_lot::Mutex;

use super::scanner_tests::queue;
use super::{CommitWaiters, TopicFilter, Unwanted, Wake};
use crate::tasks::TaskScope;

/// Records `None` for a wakeup.
#[derive(Debug, Default)]
struct Recorder(Mutex<Vec<Option<Unwanted>>>);

impl Wake for Recorder {
    fn on_commit(self: Arc<Self>) {
        self.0.lock().push(None);
    }

    fn on_unwanted(self: Arc<Self>, messages: Unwanted) {
        self.0.lock().push(Some(messages));
    }
}

impl Recorder {
    fn take(&self) -> Vec<Option<Unwanted>> {
        std::mem::take(&mut self.0.lock())
    }
}

/// Stores messages with a topic and a value of the header `h`, and returns their block.
pub(super) async fn commit(store: &dyn QueueStore, messages: &[(Vec<u8>, Vec<u8>)]) -> Vec<Arc<Block>> {
    let from = store.committed(0).unwrap().last.map_or(MessageId::MIN, MessageId::successor);
    let mut batch = PutBatch::default();
    messages.iter().for_each(|(topic, header)| batch.push(topic, b"", &[("h", header.as_slice())]));
    store.append(0, batch).unwrap().done.await.unwrap().unwrap();
    store.read(0, Cursor::at(from), usize::MAX).await.unwrap().blocks
}

fn word(random: &mut fastrand::Rng) -> Vec<u8> {
    (0..random.usize(1..5)).map(|_| random.u8(..3)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_commit_wakes_the_readers_that_want_it() {
    for seed in 0..20 {
        let random = &mut fastrand::Rng::with_seed(seed);
        let (store, waiters, mut readers) = (queue(1 << 20).await, CommitWaiters::new(1, TaskScope::current()), Vec::new());
        for _ in 0..50 {
            let mut conditions = (0..random.u8(..3)).fold(Filter::default(), |filter, _| filter.topic_prefix(word(random)));
            conditions.headers.extend((seed % 2 == 0 && random.bool()).then(|| ("h".to_owned(), word(random))));
            let topics = (0..[0, 0, 1, 40][random.usize(..4)]).map(|_| word(random)).collect();
            let (reader, filter) = (Arc::new(Recorder::default()), TopicFilter::new(topics, conditions));
            waiters.add(0, &reader, &filter);
            readers.push((reader, filter));
        }
        for round in 0..50 {
            let messages: Vec<_> = (0..[1, 3, 30][round % 3]).map(|_| (word(random), word(random))).collect();
            let blocks = commit(&*store, &messages).await;
            waiters.published(0, &blocks);
            for (reader, filter) in &readers {
                let wants =
                    blocks[0].parts.iter().flat_map(|part| part.messages()).any(|message| filter.wants(&message.unwrap()));
                let (is_woken, may_wake_all) = (reader.take().contains(&None), round == 0 || messages.len() == 30);
                assert!(is_woken == wants || (is_woken && may_wake_all), "seed {seed}: {filter:?} {messages:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_commits_that_were_examined_are_skipped() {
    let (store, waiters) = (queue(1 << 20).await, CommitWaiters::new(1, TaskScope::current()));
    let (reader, mut blocks) = (Arc::new(Recorder::default()), Vec::new());
    waiters.add(0, &reader, &TopicFilter::new(vec!["a".into()], Filter::default()));
    for topic in ["a", "b", "b", "a", "b"] {
        blocks.extend(commit(&*store, &[(topic.into(), Vec::new())]).await);
    }
    waiters.published(0, &blocks[..3]);
    assert_eq!(reader.take(), [None]);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(reader.take(), [Some(Unwanted { after: blocks[0].last, last: blocks[2].last, next_number: 3 })]);
    waiters.published(0, &blocks[4..]);
    waiters.catch_up(0, &*reader);
    let known = Unwanted { after: blocks[0].last, last: blocks[2].last, next_number: 3 };
    assert_eq!(reader.take(), [Some(known), None], "the block before it was not reported");
}

#[tokio::test]
async fn a_fetch_is_woken_by_its_partition_a_seek_and_the_end_of_the_queue() {
    let waiters = CommitWaiters::new(2, TaskScope::current());
    let watches = [0, 1].map(|partition| waiters.watch(vec![partition], &TopicFilter::default()));
    let woken = || watches.each_ref().map(|watch| watch.changed().now_or_never().is_some());
    waiters.committed(1);
    assert_eq!(woken(), [false, true]);
    waiters.wake_fetches(0);
    assert_eq!(woken(), [true, false]);
    drop(waiters);
    assert_eq!(woken(), [true, true]);
}
