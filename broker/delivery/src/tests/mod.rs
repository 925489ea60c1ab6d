mod account;
mod checked;
mod disk;
mod endpoints;
mod fairness;
mod interrupts;
mod leaving;
mod log;
mod model;
mod overflow;
mod owners;
mod parallel;
mod random;
mod record;
mod redrives;
mod retry_after;
mod shares;
mod skips;
mod takeover;
mod tasks;
mod workers;
mod workload;

use std::ops::RangeInclusive;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, Ordering, Progress, SubscriptionConfig};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PutBatch, StoredSlice};
use tokio::time::Instant;

use self::checked::Checked;
use self::disk::Disk;
use self::model::Model;
use super::*;

/// A prime, so that the checks of a large workload follow every kind of input.
const SPARSE_CHECKS: usize = 997;
const ORDERINGS: [Ordering; 3] = [Ordering::Partition, Ordering::Key, Ordering::None];
const FAILED: Reply = Reply::Failed(Failure {
    is_attempt: true,
    has_evidence: false,
    is_outage: false,
    is_spared: false,
    is_crash: false,
    retry_after: None,
});

fn id(n: i64) -> MessageId {
    MessageId::new(n, 0)
}

fn endpoints_are(addresses: &[&str]) -> Event<'static> {
    Event::EndpointsChanged { current: EndpointIds::of(addresses.iter().copied()), has_removed: false }
}

/// A state machine and its partition, in which message `n` has the id `n:0` and the key `n % keys`.
struct Fixture {
    options: SubscriptionConfig,
    delivery: Checked,
    disk: Disk,
    stored: RangeInclusive<i64>,
    keys: i64,
    now: Instant,
}

impl Fixture {
    fn new(ordering: Ordering, messages: i64, keys: i64) -> Self {
        Self::with(SubscriptionConfig { ordering, ..Default::default() }, messages, keys)
    }

    fn with(options: SubscriptionConfig, messages: i64, keys: i64) -> Self {
        let now = Instant::now();
        let mut disk = Disk::new(now);
        Self { delivery: disk.start(&options, 0, now), disk, options, stored: 1..=messages, keys, now }
    }

    /// Continues from what a clean shutdown stores. Returns the size of the checkpoint node.
    fn restart(&mut self) -> usize {
        self.disk.flush(&mut self.delivery, self.now);
        self.delivery.replace(self.disk.start(&self.options, 0, self.now));
        self.disk.keep(&mut self.delivery, self.now);
        self.disk.node.len()
    }

    fn complete(&mut self, call: CallId, reply: Reply) {
        self.delivery
            .handle(Event::Completed { call, reply, error: "", time_left: Duration::MAX, task: TaskPolicy::default() }, self.now);
    }

    fn checkpoint(&self) -> MessageId {
        self.delivery.report().checkpoint.id
    }

    fn chunk(&self, from: MessageId, last: i64) -> Chunk {
        let mut numbers = (from.predecessor().timestamp + 1).max(*self.stored.start())..=last.min(*self.stored.end());
        let mut batch = PutBatch::default();
        for n in numbers.clone() {
            batch.push(b"t", b"v", &[("hq-key", (n % self.keys).to_string().as_bytes())]);
        }
        let slices = batch.seal(0, || id(numbers.next().unwrap())).into_iter().collect();
        Chunk {
            slices,
            end: Position { id: id(last.min(*self.stored.end())), number: None },
            is_filtered: false,
            missing: Missing::default(),
            at_end: last >= *self.stored.end(),
        }
    }

    fn next_call(&mut self) -> Option<(CallId, Vec<MessageId>)> {
        loop {
            self.disk.keep(&mut self.delivery, self.now);
            let at = self.delivery.report().read_position.id;
            let can_read = at.timestamp < *self.stored.end();
            let has_work = self.delivery.needs(Need::Call { can_read });
            let capacity =
                Capacity { messages: 1000, brief_messages: 1000, bytes: 1 << 20, connections: 4, ..Capacity::SMALLEST };
            let action = self.delivery.poll(Demand::Call { capacity, can_read, recipient: Recipient::default() }, self.now);
            assert_eq!(action.is_some(), has_work && !self.delivery.is_held());
            match action? {
                Action::Read(count) => {
                    let chunk = self.chunk(at.successor(), at.timestamp + i64::from(count));
                    self.delivery.handle(Event::Read(chunk), self.now);
                }
                // Short reloads end in the middle of runs.
                Action::Reload(ids, _) => {
                    let from = *ids.start();
                    let chunk = self.chunk(from, ids.end().timestamp.min(from.timestamp + 70));
                    self.delivery.handle(Event::Reloaded { from, chunk }, self.now);
                }
                Action::Send(request) => {
                    return Some((
                        request.call,
                        request.slices.iter().flat_map(StoredSlice::messages).map(|m| m.unwrap().id).collect(),
                    ));
                }
                Action::Again => {}
                other => panic!("{other:?}"),
            }
        }
    }

    /// Makes the calls that are due, and returns the dead letters with their attempts.
    fn drain(&mut self, mut consumer: impl FnMut(&[MessageId]) -> Reply) -> Vec<(MessageId, u32)> {
        let mut letters = Vec::new();
        while let Some((call, ids)) = self.next_call() {
            self.complete(call, consumer(&ids));
            while let Some(Letter { id, attempts, .. }) = self.delivery.letters(1, self.now).pop() {
                letters.push((id, attempts));
                self.delivery.handle(Event::DeadLettered(id), self.now);
            }
        }
        self.delivery.handle(Event::Evict, self.now);
        letters
    }
}

#[test]
fn the_neighbours_of_poison_are_handled_at_most_three_times_on_average() {
    for ordering in ORDERINGS {
        for poison in [1, 2, 3, 63, 100, 127, 200] {
            let mut fixture = Fixture::new(ordering, 200, 10);
            let mut handled = 0;
            let mut letters = Vec::new();
            while fixture.checkpoint() < id(200) {
                letters.extend(fixture.drain(|ids| {
                    handled += ids.iter().filter(|other| **other < id(poison)).count();
                    if ids.contains(&id(poison)) { FAILED } else { Reply::All }
                }));
                fixture.now += Duration::from_secs(100);
            }
            assert_eq!(letters, [(id(poison), 16)], "{ordering:?}");
            assert!(handled <= 3 * usize::try_from(poison - 1).unwrap(), "{ordering:?}: {handled} before message {poison}");
        }
    }
}

#[test]
fn a_message_that_crashes_its_consumer_is_alone_after_two_crashes() {
    let crash = Reply::Failed(Failure {
        is_attempt: true,
        has_evidence: false,
        is_outage: false,
        is_spared: false,
        is_crash: true,
        retry_after: None,
    });
    for ordering in ORDERINGS {
        for poison in [2, 63, 100, 127, 200] {
            let mut fixture = Fixture::new(ordering, 200, 200);
            let mut shared_crashes = 0;
            let mut letters = Vec::new();
            while fixture.checkpoint() < id(200) {
                letters.extend(fixture.drain(|ids| {
                    let crashes = ids.contains(&id(poison));
                    shared_crashes += u32::from(crashes && ids.len() > 1);
                    if crashes { crash } else { Reply::All }
                }));
                fixture.now += Duration::from_secs(100);
            }
            assert_eq!(letters, [(id(poison), 16)], "{ordering:?}");
            assert!(shared_crashes <= 2, "{ordering:?}: {shared_crashes} crashes before message {poison} was alone");
        }
    }
}

#[test]
fn a_failing_key_blocks_only_itself_up_to_the_span() {
    let mut fixture = Fixture::new(Ordering::Key, 3000, 10);
    fixture.drain(|ids| if ids.contains(&id(1)) { FAILED } else { Reply::All });
    assert!(
        (1..=3000).all(
            |n| fixture.delivery.details().message(id(n), None, false, fixture.now).is_finished == (n <= 2000 && n % 10 != 1)
        )
    );
    let obstacle = fixture.delivery.details().message(id(11), None, false, fixture.now).obstacle.unwrap();
    assert_eq!((obstacle.id, obstacle.key.as_deref(), fixture.checkpoint()), (id(1), Some(&b"1"[..]), id(0)));
}

#[test]
fn a_few_keys_are_spread_over_the_connections() {
    let mut fixture = Fixture::new(Ordering::Key, 400, 4);
    assert_eq!(std::iter::from_fn(|| fixture.next_call()).map(|(_, ids)| ids.len()).collect::<Vec<_>>(), [100; 4]);
}

#[test]
fn messages_that_expire_between_attempts_are_counted_and_not_retried() {
    for ordering in ORDERINGS {
        let mut fixture = Fixture::new(ordering, 500, 100);
        fixture.drain(|_| FAILED);
        fixture.stored = 491..=510;
        fixture.now += Duration::from_secs(100);
        let mut delivered = 0;
        fixture.drain(|ids| {
            delivered += ids.len();
            Reply::All
        });
        assert_eq!((fixture.delivery.lost, delivered, fixture.checkpoint()), (490, 20, id(510)), "{ordering:?}");
    }
}

#[test]
fn a_call_from_before_a_seek_keeps_its_keys_and_moves_nothing() {
    for ordering in [Ordering::Partition, Ordering::Key] {
        let mut fixture = Fixture::new(ordering, 10, 1);
        let (call, _) = fixture.next_call().unwrap();
        fixture.delivery.handle(Event::Seek(Checkpoint::at(id(3)), None), fixture.now);
        assert_eq!(fixture.next_call(), None);
        fixture.complete(call, Reply::All);
        assert_eq!(fixture.next_call().unwrap().1, (4..=10).map(id).collect::<Vec<_>>());
    }
}

#[test]
fn many_messages_pass_a_failing_one_and_a_restart_repeats_none() {
    for (ordering, keys) in [(Ordering::None, 1), (Ordering::Key, 2), (Ordering::Key, 10), (Ordering::Key, 500)] {
        let options = SubscriptionConfig { ordering, max_span: 1_000_000, ..Default::default() };
        let mut fixture = Fixture::with(options, 12_000, keys);
        let waiting = |last: i64| if ordering == Ordering::Key { last / keys } else { 1 };
        let mut consumed = Vec::new();
        // It fails twice, with more messages each time, and then recovers.
        for (last, fails) in [(12_000, true), (15_000, true), (15_000, false)] {
            fixture.stored = 1..=last;
            let mut left = 3000;
            fixture.drain(|ids| {
                left -= 1;
                assert!(left > 0);
                if fails && ids.contains(&id(1)) {
                    return FAILED;
                }
                consumed.extend(ids.iter().map(|id| id.timestamp));
                Reply::All
            });
            let finished = if fails { last - waiting(last) } else { 0 };
            assert!(fixture.delivery.report().unfinished == (last - i64::try_from(consumed.len()).unwrap()).unsigned_abs());
            assert!(fixture.restart() < 1000, "{keys} keys");
            assert_eq!(fixture.delivery.report().finished, finished.unsigned_abs(), "{ordering:?}, {keys} keys");
            fixture.now += Duration::from_secs(100);
        }
        consumed.sort_by_key(|n| if ordering == Ordering::Key { n % keys } else { *n });
        let mut expected: Vec<i64> = (1..=15_000).collect();
        expected.sort_by_key(|n| n % keys);
        assert!(consumed == expected, "{ordering:?}, {keys} keys: each message once, each key in order");
    }
}

#[test]
fn the_messages_that_wait_for_a_key_take_no_space_in_the_checkpoint() {
    let mut fixture = Fixture::new(Ordering::Key, 2000, 10);
    fixture.drain(|ids| if ids.contains(&id(1)) { FAILED } else { Reply::All });
    assert!(fixture.restart() < 300);
    assert!((1..=2000).all(|n| {
        let slice = fixture.chunk(id(n), n).slices.remove(0);
        fixture.delivery.details().message(id(n), slice.messages().flatten().next().as_ref(), false, fixture.now).is_finished
            == (n % 10 != 1)
    }));
}

#[test]
fn a_message_that_is_always_deferred_does_not_hold_its_batch() {
    for ordering in [Ordering::Key, Ordering::None] {
        let mut fixture = Fixture::new(ordering, 200, 200);
        for _ in 0..20 {
            fixture.drain(|ids| if ids.contains(&id(40)) { Reply::Busy { has_evidence: false } } else { Reply::All });
            fixture.now += Duration::from_secs(3);
        }
        assert_eq!(fixture.delivery.report().unfinished, 1, "{ordering:?}");
    }
}

#[test]
fn long_backlogs_stay_in_order_whatever_fails() {
    for seed in 0..6 {
        let mut random = fastrand::Rng::with_seed(seed);
        let options =
            SubscriptionConfig { ordering: Ordering::Key, max_span: 1_000_000, max_attempts: 1000, ..Default::default() };
        let keys = random.i64(1..8);
        let mut consumed = Vec::new();
        let mut fixture = Fixture::with(options, 0, keys);
        for round in 0..12 {
            fixture.stored = 1..=fixture.stored.end() + random.i64(0..2500);
            let failing: Vec<i64> = (0..keys).filter(|_| round < 10 && random.bool()).collect();
            let mut calls = if round < 10 { random.i32(0..60) } else { i32::MAX };
            fixture.drain(|ids| {
                calls -= 1;
                if calls < 0 || ids.iter().any(|id| failing.contains(&(id.timestamp % keys))) {
                    return FAILED;
                }
                consumed.extend(ids.iter().map(|id| id.timestamp));
                Reply::All
            });
            fixture.now += Duration::from_secs(100);
            if random.u8(0..3) == 0 {
                fixture.restart();
            }
        }
        let mut expected: Vec<i64> = fixture.stored.clone().collect();
        for list in [&mut consumed, &mut expected] {
            list.sort_by_key(|n| n % keys);
        }
        assert!(consumed == expected && fixture.delivery.lost == 0, "seed {seed}: {} of {}", consumed.len(), expected.len());
    }
}

#[test]
fn an_overtaken_dead_letter_is_not_sent_again_after_a_restart() {
    let mut fixture = Fixture::new(Ordering::Partition, 5, 1);
    let (call, _) = fixture.next_call().unwrap();
    fixture.complete(call, Reply::Rejected);
    assert_eq!(fixture.next_call(), None);
    fixture.delivery.handle(Event::DeadLettersDelayed, fixture.now);
    let (call, ids) = fixture.next_call().unwrap();
    fixture.complete(call, Reply::All);
    assert_eq!((ids.len(), fixture.checkpoint()), (4, id(0)));
    fixture.restart();
    assert_eq!((fixture.next_call(), fixture.delivery.letters(1, fixture.now)[0].id), (None, id(1)));
    fixture.delivery.handle(Event::DeadLettered(id(1)), fixture.now);
    assert_eq!(fixture.checkpoint(), id(5));
}

#[test]
fn expiry_finishes_cached_and_waiting_messages_at_once() {
    let mut fixture = Fixture::new(Ordering::Key, 500, 100);
    let (call, _) = fixture.next_call().unwrap();
    fixture.complete(call, FAILED);
    fixture.delivery.handle(Event::Removed(LogStart::expired_below(id(491))), fixture.now);
    assert_eq!(fixture.delivery.lost, 490);
    assert_eq!(fixture.checkpoint(), id(490));
}

#[test]
fn a_limit_bounds_the_memory_and_stops_nothing() {
    for (ordering, seed) in ORDERINGS.into_iter().flat_map(|ordering| (0..5).map(move |seed| (ordering, seed))) {
        let mut fixture = Fixture::new(ordering, 1500, 30);
        let mut random = fastrand::Rng::with_seed(seed);
        let mut delivered = Vec::new();
        let mut highest = 0;
        loop {
            let limit = random.usize(20..50) * LANE_BYTES;
            highest = highest.max(limit);
            fixture.delivery.memory = limit;
            let Some((call, ids)) = fixture.next_call() else { break };
            assert!(fixture.delivery.report().memory <= highest + 10 * LANE_BYTES, "{ordering:?}, seed {seed}");
            fixture.complete(call, Reply::All);
            delivered.extend(ids);
        }
        delivered.sort_by_key(|id| id.timestamp % 30);
        let mut expected: Vec<_> = (1..=1500).map(id).collect();
        expected.sort_by_key(|id| id.timestamp % 30);
        assert!(delivered == expected, "{ordering:?}, seed {seed}");
    }
}

#[test]
fn a_failing_key_does_not_fill_a_small_lookahead() {
    let mut fixture = Fixture::with(SubscriptionConfig { ordering: Ordering::Key, max_span: 1000, ..Default::default() }, 300, 3);
    fixture.delivery.memory = 20 * LANE_BYTES;
    fixture.drain(|ids| if ids.contains(&id(1)) { FAILED } else { Reply::All });
    assert_eq!(fixture.delivery.report().finished, 200);
    while fixture.checkpoint() < id(300) {
        fixture.now = fixture.delivery.next_deadline().unwrap();
        fixture.drain(|_| Reply::All);
    }
    assert_eq!(fixture.delivery.lost, 0);
}

#[test]
fn nothing_shortens_the_wait_that_a_handler_has_chosen() {
    for (ordering, waiting) in ORDERINGS.into_iter().zip([10, 5, 1]) {
        let mut fixture = Fixture::new(ordering, 10, 2);
        let wait = Duration::from_secs(600);
        fixture.drain(|ids| if ids[0] == id(1) { Reply::Deferred(wait) } else { Reply::All });
        for event in [Event::Recovered(None), Event::Rerouted, endpoints_are(&["new"])] {
            fixture.delivery.handle(event, fixture.now);
        }
        fixture.delivery.handle_with(
            fixture.options.clone(),
            |options| Event::Reconfigured(options, Parallelism::NONE),
            fixture.now,
        );
        let obstacle = fixture.delivery.details().obstacles(|_| Duration::MAX, fixture.now).oldest.into_iter().next().unwrap();
        assert_eq!(
            (fixture.delivery.report().unfinished, obstacle.wait, obstacle.attempts),
            (waiting, Some(wait), 0),
            "{ordering:?}"
        );
    }
}

impl Fixture {
    fn reader(&self) -> impl Fn(MessageId, u32) -> Chunk + use<> {
        let log = Self::new(self.options.ordering, *self.stored.end(), self.keys);
        move |from, count| log.chunk(from, from.predecessor().timestamp + i64::from(count))
    }

    fn claim(&mut self, claim: TakeoverClaim<'static>) -> Result<Option<Request>, Unadopted> {
        let read = self.reader();
        self.disk.claim(&mut self.delivery, claim, id(*self.stored.end()), read, self.now)
    }

    fn adopt(&mut self, numbers: &[i64]) -> Result<CallId, Unadopted> {
        let read = self.reader();
        self.disk.adopt(&mut self.delivery, numbers.iter().copied().map(id).collect(), id(*self.stored.end()), read, self.now)
    }
}

#[test]
fn a_running_job_is_adopted_only_if_it_could_be_sent() {
    let adopted = |numbers: &[i64]| ORDERINGS.map(|ordering| Fixture::new(ordering, 9, 3).adopt(numbers).is_ok());
    assert_eq!(adopted(&[1, 2]), [true; 3]);
    assert_eq!(adopted(&[2, 5]), [false, true, true]);
    assert_eq!(adopted(&[5]), [false, false, true]);
    for invalid in [&[][..], &[0], &[10], &[2, 1], &[1, 1]] {
        assert_eq!(adopted(invalid), [false; 3], "{invalid:?}");
    }
}

#[test]
fn adopted_jobs_are_not_sent_and_finish_only_their_own_messages() {
    let mut fixture = Fixture::new(Ordering::None, 2000, 1);
    let calls = [fixture.adopt(&[1500]).unwrap(), fixture.adopt(&[7, 9]).unwrap()];
    assert_eq!(fixture.adopt(&[9]), Err(Unadopted::NotYet));
    for call in calls {
        fixture.complete(call, Reply::All);
    }
    let sent: Vec<_> = std::iter::from_fn(|| {
        let (call, ids) = fixture.next_call()?;
        fixture.complete(call, Reply::All);
        Some(ids)
    })
    .collect();
    let mut sent = sent.concat();
    sent.sort_unstable();
    assert_eq!(sent, (1..=2000).filter(|n| ![7, 9, 1500].contains(n)).map(id).collect::<Vec<_>>());
}

#[test]
fn the_job_of_a_key_with_a_stored_backlog_is_adopted_after_a_restart() {
    let options = SubscriptionConfig { ordering: Ordering::Key, max_span: 1_000_000, ..Default::default() };
    let mut fixture = Fixture::with(options, 30_000, 3);
    while fixture.next_call().is_some() {}
    fixture.restart();
    assert_eq!(fixture.delivery.report().read_position.id, id(30_000));
    assert_eq!([&[2, 5][..], &[3], &[4], &[9000]].map(|job| fixture.adopt(job).is_ok()), [true, true, false, false]);
}

#[test]
fn the_stored_backlog_of_a_running_key_is_not_in_the_way_of_another_key() {
    let options = SubscriptionConfig { ordering: Ordering::Key, max_span: 1_000_000, ..Default::default() };
    let mut fixture = Fixture::with(options, 60_000, 2);
    let running = loop {
        let (call, ids) = fixture.next_call().unwrap();
        if ids[0] > id(40_000) {
            break ids[0];
        } else if ids[0] != id(1) {
            fixture.complete(call, Reply::All);
        } else {
            fixture.delivery.handle(Event::Kept { call, count: 1 }, fixture.now);
        }
    };
    fixture.restart();
    assert_eq!([1, running.timestamp].map(|job| fixture.adopt(&[job]).err()), [None, None]);
}
