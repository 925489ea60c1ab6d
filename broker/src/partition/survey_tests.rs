//! Workers with filters find and count their messages by their maps, also after they have started together behind the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Block, CommitListener, QueueStore};

use super::scanner_tests::queue;
use super::waiters_tests::commit;
use super::wanted::Outlook;
use super::{CommitWaiters, Finished, Guide, JointStart, MessageScanner, Shortcut, Tally, TopicFilter, Unwanted, Wake};
use crate::tasks::TaskScope;

#[derive(Debug)]
struct Worker {
    finished: Finished,
    filter: TopicFilter,
    is_woken: AtomicBool,
    has_caught_up: AtomicBool,
}

impl Wake for Worker {
    fn on_commit(self: Arc<Self>) {
        self.is_woken.store(true, Relaxed);
    }

    fn on_unwanted(self: Arc<Self>, messages: Unwanted) {
        self.is_woken.fetch_or(self.finished.id < messages.after, Relaxed);
    }

    fn finished(&self) -> Finished {
        if self.has_caught_up.load(Relaxed) { Finished { id: MessageId::MAX, next_number: None } } else { self.finished }
    }
}

struct Partition {
    store: Arc<dyn QueueStore>,
    waiters: Arc<CommitWaiters>,
    blocks: Vec<Arc<Block>>,
    random: fastrand::Rng,
}

impl Partition {
    async fn new(seed: u64) -> Self {
        let waiters = CommitWaiters::new(1, TaskScope::current());
        Self { store: queue(4096).await, waiters, blocks: Vec::new(), random: fastrand::Rng::with_seed(seed) }
    }

    /// Customer 0 has half of the messages, and those from 100 on have none.
    async fn put(&mut self, blocks: usize) {
        for _ in 0..blocks {
            let count = self.random.usize(1..6);
            let mut customer = || if self.random.bool() { 0 } else { self.random.u8(..100) };
            let messages: Vec<_> = (0..count).map(|_| (b"t".to_vec(), vec![customer()])).collect();
            let blocks = commit(&*self.store, &messages).await;
            self.waiters.published(0, &blocks);
            self.blocks.extend(blocks);
        }
    }

    /// The position after a block.
    fn after(&self, index: usize) -> Finished {
        let block = &self.blocks[index];
        Finished { id: block.last, next_number: Some(block.number + u64::from(block.count)) }
    }

    fn start(&self, customer: u8, finished: Finished) -> Arc<Worker> {
        let filter = TopicFilter::new(Vec::new(), Filter::default().header("h", [customer]));
        let worker = Arc::new(Worker { finished, filter, is_woken: false.into(), has_caught_up: false.into() });
        self.waiters.add_worker(0, &worker, &worker.filter, &*self.store);
        worker.is_woken.store(false, Relaxed);
        worker
    }

    fn guide(&self, worker: &Worker) -> Guide {
        Guide::new(Arc::downgrade(&self.waiters), 0, worker)
    }

    fn expected(&self, worker: &Worker) -> Vec<MessageId> {
        let messages = self.blocks.iter().flat_map(|block| &block.parts).flat_map(|part| part.messages().flatten());
        messages
            .filter(|message| message.id > worker.finished.id && worker.filter.wants(message))
            .map(|message| message.id)
            .collect()
    }

    async fn scan(&self, worker: &Worker) -> Vec<MessageId> {
        let from = worker.finished.id.successor();
        let scanner = MessageScanner::new(Arc::clone(&self.store), 0, worker.filter.clone(), from, MessageId::MAX);
        let mut scanner = scanner.guided_by(self.guide(worker));
        scanner.reset(from, worker.finished.next_number);
        scanner.fill_cold(u32::MAX, 1 << 20).await.unwrap();
        assert_eq!(scanner.missing().expired, 0);
        let slices = scanner.take(u32::MAX, usize::MAX).unwrap();
        slices.iter().flat_map(|slice| slice.messages().flatten()).map(|message| message.id).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_survey_wakes_only_the_workers_with_messages_and_their_maps_are_complete() {
    for seed in 0..5 {
        let mut partition = Partition::new(seed).await;
        partition.put(200).await;
        let start = JointStart::new(&partition.waiters, &partition.store, &[0], 120);
        let mut workers = Vec::new();
        for customer in 0..120 {
            // Those that start at 0 have checkpoints from 1970, and need a window of their own.
            let first = Finished { id: MessageId::MIN, next_number: Some(0) };
            let index = partition.random.usize(..199);
            workers.push(partition.start(customer, if customer % 3 == 0 { first } else { partition.after(index) }));
            partition.put(usize::from(customer % 10 == 0)).await;
        }
        assert!(workers.iter().all(|worker| partition.waiters.is_held(0, &**worker) && !worker.is_woken.load(Relaxed)));
        drop(start);
        partition.put(50).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        for worker in &workers {
            let expected = partition.expected(worker);
            assert!(!partition.waiters.is_held(0, &**worker));
            assert_eq!(worker.is_woken.load(Relaxed), !expected.is_empty(), "seed {seed}: {worker:?}");
            assert_eq!(partition.scan(worker).await, expected, "seed {seed}: {worker:?}");
            let shortcut = Shortcut { guide: partition.guide(worker), first_stored: 0 };
            let from = worker.finished.id.successor();
            assert!(!matches!(shortcut.guide.outlook(&worker.filter, from), Outlook::Unknown { .. }), "seed {seed}: {worker:?}");
            let mut tally = Tally::starting_at(from);
            let backlog = tally.extend(&*partition.store, 0, &worker.filter, Some(&shortcut), MessageId::MAX, 0).await.unwrap();
            assert_eq!((backlog.count.messages, backlog.count.exact), (expected.len() as u64, true), "seed {seed}: {worker:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_may_have_lost_messages_to_expiry_reads_for_itself() {
    let mut partition = Partition::new(1).await;
    partition.put(20).await;
    let start = JointStart::new(&partition.waiters, &partition.store, &[0], 20);
    let unnumbered = Finished { id: MessageId::MIN, next_number: None };
    let workers: Vec<_> = (100..120).map(|customer| partition.start(customer, unnumbered)).collect();
    drop(start);
    tokio::time::sleep(Duration::from_secs(1)).await;
    for worker in &workers {
        let outlook = partition.guide(worker).outlook(&worker.filter, MessageId::MIN.successor());
        assert_eq!(outlook, Outlook::Unknown { until: partition.blocks[0].first });
        assert!(worker.is_woken.load(Relaxed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_caught_up_does_not_end_the_survey_of_the_others() {
    let mut partition = Partition::new(4).await;
    partition.put(20).await;
    let start = JointStart::new(&partition.waiters, &partition.store, &[0], 20);
    let first = Finished { id: MessageId::MIN, next_number: Some(0) };
    let workers: Vec<_> = (100..120).map(|customer| partition.start(customer, first)).collect();
    workers[0].has_caught_up.store(true, Relaxed);
    drop(start);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(workers[1..].iter().all(|worker| !worker.is_woken.load(Relaxed) && !partition.waiters.is_surveyed(0, &**worker)));
}

#[tokio::test(start_paused = true)]
async fn a_large_put_for_others_wakes_nobody() {
    let partition = Partition::new(3).await;
    let first = Finished { id: MessageId::MIN, next_number: Some(0) };
    let workers: Vec<_> = (100..120).map(|customer| partition.start(customer, first)).collect();
    partition.waiters.published(0, &commit(&*partition.store, &vec![(b"t".to_vec(), vec![0]); 5000]).await);
    assert!(workers.iter().all(|worker| !worker.is_woken.load(Relaxed)));
}

#[tokio::test(start_paused = true)]
async fn a_single_worker_that_is_behind_gets_its_map() {
    let mut partition = Partition::new(2).await;
    partition.put(20).await;
    let start = JointStart::new(&partition.waiters, &partition.store, &[0], 20);
    let worker = partition.start(0, partition.after(3));
    drop(start);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(worker.is_woken.load(Relaxed));
    let mapped = partition.guide(&worker).at_most(&worker.filter, worker.finished.id.successor());
    assert_eq!(mapped, Some(partition.expected(&worker).len() as u64));
    assert_eq!(partition.scan(&worker).await, partition.expected(&worker));
}
