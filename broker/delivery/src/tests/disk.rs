//! What outlasts a state machine: its checkpoint node and its table.

use std::collections::BTreeMap;

use bytes::Bytes;
use hqueue_storage::delayed::{Change, Row, Value};

use super::*;

#[derive(Clone)]
pub(super) struct Disk {
    pub(super) node: Vec<u8>,
    version: i32,
    pub(super) rows: BTreeMap<Bytes, Bytes>,
    began: Instant,
    /// Writes of the table fail, after half of them have been applied.
    pub(super) is_failing: bool,
    pub(super) writes: usize,
    pub(super) changes: usize,
    pub(super) lookups: usize,
    pub(super) scans: usize,
    pub(super) parallelism: Parallelism,
    pub(super) endpoints: EndpointIds,
    /// The newest id of the log.
    pub(super) last: Option<MessageId>,
    pub(super) letter: Option<MessageId>,
    /// After this many reads of claims, one fails.
    pub(super) reads_until_failure: Option<usize>,
}

impl Disk {
    pub(super) fn new(now: Instant) -> Self {
        let node = Checkpoint::at(id(0)).to_payload();
        Self {
            node,
            version: 0,
            rows: BTreeMap::new(),
            began: now,
            is_failing: false,
            writes: 0,
            changes: 0,
            lookups: 0,
            scans: 0,
            parallelism: Parallelism::NONE,
            endpoints: EndpointIds::default(),
            last: None,
            letter: None,
            reads_until_failure: None,
        }
    }

    pub(super) fn wall_ms(&self, now: Instant) -> i64 {
        (now - self.began).as_millis().try_into().unwrap()
    }

    /// Starts a state machine as a new owner would, and deletes the rows that it does not use.
    pub(super) fn start(&mut self, options: &SubscriptionConfig, filter: u64, now: Instant) -> Checked {
        let checkpoint = Checkpoint::from_payload(&self.node, self.version).unwrap();
        let progress = Progress::from_node(&self.node, checkpoint);
        self.rows.retain(|key, _| token_of(key) == progress.record);
        Checked::new(
            options,
            Start {
                checkpoint,
                progress,
                last: self.last.filter(|last| *last > checkpoint.id),
                filter,
                last_resume: 0,
                can_dead_letter: true,
                parallelism: self.parallelism,
                endpoints: self.endpoints.clone(),
                seed: fastrand::u64(..),
            },
            now,
        )
    }

    pub(super) fn store_node(&mut self, delivery: &mut Checked, now: Instant) {
        let checkpoint = Checkpoint { version: self.version, ..delivery.report().checkpoint };
        self.node = delivery.progress().to_payload(checkpoint, 60_000).0;
        self.version += 1;
        delivery.handle(Event::CheckpointStored(checkpoint.id), now);
    }

    /// Returns whether anything was due.
    pub(super) fn store_record(&mut self, delivery: &mut Checked, occasion: Occasion, now: Instant) -> bool {
        let demand = Demand::Write { occasion, subscriber: "s", wall_ms: self.wall_ms(now) };
        let Some(Action::Write(write)) = delivery.poll(demand, now) else { return false };
        let mut keys: Vec<_> = write.changes.iter().map(|change| &change.key).collect();
        keys.sort_unstable();
        assert!(keys.is_sorted_by(|a, b| a < b) && keys.iter().all(|key| key.len() <= 64));
        assert!(write.changes.iter().map(Change::encoded_len).sum::<usize>() <= 7 << 20);
        self.writes += 1;
        self.changes += write.changes.len();
        if !self.is_failing || fastrand::bool() {
            for change in write.changes {
                match change.value {
                    Value::Present(value) => self.rows.insert(change.key, value),
                    Value::Deleted { .. } => self.rows.remove(&change.key),
                };
            }
        }
        delivery.handle(Event::Written { token: write.token, occasion, is_stored: !self.is_failing }, now);
        true
    }

    /// Writes everything, as a clean shutdown does.
    pub(super) fn flush(&mut self, delivery: &mut Checked, now: Instant) {
        self.keep(delivery, now);
        while !self.is_failing && self.store_record(delivery, Occasion::Final, now) {}
        self.store_node(delivery, now);
    }

    pub(super) fn rows_of(&mut self, query: &Query) -> Vec<Row> {
        self.scans += 1;
        self.lookups += usize::from(query.is_lookup());
        self.rows.range(query.keys.clone()).take(query.limit).map(|(k, v)| (k.clone(), v.clone())).collect()
    }

    pub(super) fn scan(&mut self, delivery: &mut Checked, queries: Vec<Query>, now: Instant) -> Result<(), Damaged> {
        for query in queries {
            let rows = self.rows_of(&query);
            let result = (query, rows, self.wall_ms(now));
            let losses =
                delivery.handle_with(result, |(query, rows, wall_ms)| Event::Scanned { query, rows, wall_ms: *wall_ms }, now);
            losses.damage.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Does the loads and evictions that are needed.
    pub(super) fn keep(&mut self, delivery: &mut Checked, now: Instant) {
        let mut has_failed = false;
        delivery.tick(now);
        for _ in 0..100_000 {
            if delivery.needs(Need::Eviction) && !has_failed && !delivery.needs(Need::Lookup) {
                self.store_record(delivery, Occasion::Memory, now);
                has_failed = self.is_failing;
            } else if delivery.needs(Need::Scan) {
                let queries = delivery.queries(Rows::Needed, now);
                self.scan(delivery, queries, now).unwrap();
            } else {
                return;
            }
        }
        panic!("the upkeep does not end: {:?}", delivery.queries(Rows::Needed, now));
    }

    /// Adopts a running job, unless it has overtaken other messages.
    pub(super) fn adopt(
        &mut self,
        delivery: &mut Checked,
        ids: Vec<MessageId>,
        last: MessageId,
        read: impl Fn(MessageId, u32) -> Chunk,
        now: Instant,
    ) -> Result<CallId, Unadopted> {
        let Request { call, is_ahead, .. } = self
            .claim(
                delivery,
                TakeoverClaim::Running { ids: ids.leak(), attempt: 0, epoch: None, has_ended: false },
                last,
                read,
                now,
            )?
            .unwrap();
        if is_ahead {
            let reply = Reply::Inconclusive;
            delivery
                .handle(Event::Completed { call, reply, error: "", time_left: Duration::MAX, task: TaskPolicy::default() }, now);
            return Err(Unadopted::Never);
        }
        Ok(call)
    }

    /// Makes a claim as the broker does. `read` returns up to that many messages from that id on.
    pub(super) fn claim(
        &mut self,
        delivery: &mut Checked,
        claim: TakeoverClaim<'static>,
        last: MessageId,
        read: impl Fn(MessageId, u32) -> Chunk,
        now: Instant,
    ) -> Result<Option<Request>, Unadopted> {
        delivery.handle(Event::Claim(ClaimEvent::Opened(claim)), now);
        let mut steps = 0..100_000;
        let outcome = loop {
            steps.next().expect("the claim does not end");
            let at = delivery.report().read_position.id;
            let Some(action) = delivery.poll(Demand::Claim { can_read: at < last }, now) else { break Ok(None) };
            match action {
                Action::Send(request) => break Ok(Some(request)),
                Action::Refuse(why) => break Err(why),
                Action::Applied(_) => {}
                Action::Again => self.keep(delivery, now),
                Action::Scan(queries) if queries.is_empty() => {}
                Action::FindLetter(id) => {
                    _ = delivery.handle(Event::Claim(ClaimEvent::HasLetter(Some(self.letter == Some(id)))), now)
                }
                _ if self.fails_read() => _ = delivery.handle(Event::Claim(ClaimEvent::StoreFailed), now),
                Action::Read(count) => _ = delivery.handle(Event::Read(read(at.successor(), count)), now),
                Action::Scan(queries) => self.scan(delivery, queries, now).unwrap(),
                Action::Fetch(id) => {
                    let slice = read(id, 1).slices.pop().filter(|slice| slice.first == id);
                    delivery.handle(Event::Claim(ClaimEvent::Fetched(id, slice)), now);
                }
                other => panic!("{other:?}"),
            }
        };
        delivery.handle(Event::Claim(ClaimEvent::Closed), now);
        outcome
    }

    fn fails_read(&mut self) -> bool {
        let left = self.reads_until_failure;
        self.reads_until_failure = left.and_then(|left| left.checked_sub(1));
        left == Some(0)
    }
}
