use hqueue_metadata::Ordering;
use hqueue_protocol::stored::PutBatch;
use tokio::time::Instant;

use super::*;

const ORDERINGS: [Ordering; 3] = [Ordering::Partition, Ordering::Key, Ordering::None];
const FAILED: Reply = Reply::Failed { unanswered: false, is_outage: false };

fn id(n: i64) -> MessageId {
    MessageId::new(n, 0)
}

/// A state machine and its partition, in which message `n` has the id `n:0` and the key `n % keys`.
struct Fixture {
    delivery: Delivery,
    stored: RangeInclusive<i64>,
    keys: i64,
    now: Instant,
    lost: u64,
}

impl Fixture {
    fn new(ordering: Ordering, messages: i64, keys: i64) -> Self {
        let delivery = Delivery::new(&SubscriptionOptions { ordering, ..Default::default() }, true, Checkpoint::at(id(0)), 1);
        Self { delivery, stored: 1..=messages, keys, now: Instant::now(), lost: 0 }
    }

    fn chunk(&self, from: MessageId, last: i64) -> Chunk {
        let mut numbers = self.stored.clone().filter(|n| id(*n) >= from && *n <= last);
        let mut batch = PutBatch::default();
        numbers.clone().for_each(|n| batch.push(b"t", b"v", &[("hq-key", (n % self.keys).to_string().as_bytes())]));
        let slices = batch.seal(0, || id(numbers.next().unwrap())).into_iter().collect();
        Chunk {
            slices,
            end: Position { id: id(last.min(*self.stored.end())), number: None },
            is_filtered: false,
            expired_to: None,
        }
    }

    fn next_call(&mut self) -> Option<(CallId, Vec<MessageId>)> {
        loop {
            let at = self.delivery.read_position().id;
            let can_read = at.timestamp < *self.stored.end();
            let has_work = self.delivery.has_work(can_read, self.now);
            let action = self.delivery.poll(Capacity { messages: 1000, bytes: 1 << 20, connections: 4 }, can_read, self.now);
            assert_eq!(action.is_some(), has_work);
            let event = match action? {
                Action::Read(count) => Event::Read(self.chunk(at.successor(), at.timestamp + i64::from(count))),
                // Short reloads end in the middle of runs.
                Action::Reload(ids) => {
                    let from = *ids.start();
                    Event::Reloaded { from, chunk: self.chunk(from, ids.end().timestamp.min(from.timestamp + 70)) }
                }
                Action::Send(request) => {
                    return Some((
                        request.call,
                        request.slices.iter().flat_map(StoredSlice::messages).map(|m| m.unwrap().id).collect(),
                    ));
                }
            };
            if let Some(Effect::Lost(lost)) = self.delivery.handle(event, self.now) {
                self.lost += lost;
            }
        }
    }

    /// Makes the calls that are due, and returns the dead letters with their attempts.
    fn drain(&mut self, mut consumer: impl FnMut(&[MessageId]) -> Reply) -> Vec<(MessageId, u32)> {
        let mut letters = Vec::new();
        while let Some((call, ids)) = self.next_call() {
            let event = Event::Completed { call, reply: consumer(&ids), ids: &ids };
            if let Some(Effect::DeadLetter { id, attempts, .. }) = self.delivery.handle(event, self.now) {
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
            let (mut handled, mut letters) = (0, Vec::new());
            while fixture.delivery.checkpoint().id < id(200) {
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
fn a_failing_key_blocks_only_itself_up_to_the_span() {
    let mut fixture = Fixture::new(Ordering::Key, 3000, 10);
    fixture.drain(|ids| if ids.contains(&id(1)) { FAILED } else { Reply::All });
    assert!((1..=3000).all(|n| fixture.delivery.is_finished(id(n)) == (n <= 2000 && n % 10 != 1)));
    let obstacle = fixture.delivery.obstacle_for(id(11), fixture.now).unwrap();
    assert_eq!((obstacle.id, obstacle.key.as_deref(), fixture.delivery.checkpoint().id), (id(1), Some(&b"1"[..]), id(0)));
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
        (fixture.stored, fixture.now) = (491..=510, fixture.now + Duration::from_secs(100));
        let mut delivered = 0;
        fixture.drain(|ids| {
            delivered += ids.len();
            Reply::All
        });
        assert_eq!((fixture.lost, delivered, fixture.delivery.checkpoint().id), (490, 20, id(510)), "{ordering:?}");
    }
}

#[test]
fn a_call_from_before_a_seek_keeps_its_keys_and_moves_nothing() {
    for ordering in [Ordering::Partition, Ordering::Key] {
        let mut fixture = Fixture::new(ordering, 10, 1);
        let (call, _) = fixture.next_call().unwrap();
        fixture.delivery.handle(Event::Seek(Checkpoint::at(id(3))), fixture.now);
        assert_eq!(fixture.next_call(), None);
        fixture.delivery.handle(Event::Completed { call, reply: Reply::All, ids: &[] }, fixture.now);
        assert_eq!(fixture.next_call().unwrap().1, (4..=10).map(id).collect::<Vec<_>>());
    }
}
