//! A partition and a consumer with several connections, driven on a simulated clock. Message `n` has the id `n:0`.

use std::collections::BTreeMap;

use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);

pub(super) struct Stored {
    pub(super) key: u32,
    /// The previous message of its key, or 0.
    previous: usize,
    pub(super) put: Instant,
    pub(super) consumed: Vec<Instant>,
}

pub(super) struct Model {
    pub(super) delivery: Delivery,
    /// Index 0 is unused.
    pub(super) log: Vec<Stored>,
    latest: BTreeMap<u32, usize>,
    /// The first message that has not expired.
    pub(super) live: usize,
    pub(super) now: Instant,
    pub(super) connections: u32,
    pub(super) call_bytes: usize,
    pub(super) max_runs: u32,
    pub(super) interval: Option<Duration>,
    /// How the consumer declines the messages of these keys.
    pub(super) declined: BTreeMap<u32, Reply>,
    calls: Vec<(Instant, CallId, Vec<MessageId>)>,
    pub(super) reads: usize,
    pub(super) lost: u64,
    pub(super) most_runs: usize,
}

fn number(id: MessageId) -> usize {
    id.timestamp.try_into().unwrap()
}

fn id_of(number: usize) -> MessageId {
    id(number.try_into().unwrap())
}

fn start(checkpoint: Checkpoint, progress: Progress) -> Delivery {
    let options = SubscriptionOptions { ordering: Ordering::Key, max_span: 1_000_000, max_attempts: 1000, ..Default::default() };
    Delivery::new(&options, true, checkpoint, progress, 1)
}

impl Model {
    pub(super) fn new(connections: u32) -> Self {
        let now = Instant::now();
        Self {
            delivery: start(Checkpoint::at(id(0)), Progress::default()),
            log: vec![Stored { key: u32::MAX, previous: 0, put: now, consumed: vec![now] }],
            latest: BTreeMap::new(),
            live: 1,
            now,
            connections,
            call_bytes: 1 << 17,
            max_runs: u32::MAX,
            interval: None,
            declined: BTreeMap::new(),
            calls: Vec::new(),
            reads: 0,
            lost: 0,
            most_runs: 0,
        }
    }

    pub(super) fn put(&mut self, keys: impl IntoIterator<Item = u32>) {
        for key in keys {
            let previous = self.latest.insert(key, self.log.len()).unwrap_or(0);
            self.log.push(Stored { key, previous, put: self.now, consumed: Vec::new() });
        }
    }

    pub(super) fn payload(&self) -> Vec<u8> {
        self.delivery.progress().to_payload(self.delivery.checkpoint(), 60_000).0
    }

    /// Loses the calls in flight, and continues from this checkpoint node.
    pub(super) fn crash(&mut self, payload: &[u8]) {
        let checkpoint = Checkpoint::from_payload(payload, 0).unwrap();
        (self.delivery, self.calls) = (start(checkpoint, Progress::from_payload(payload, checkpoint.id)), Vec::new());
    }

    /// Seeks back to just after this message.
    pub(super) fn replay(&mut self, after: usize) {
        let after = after.min(number(self.delivery.checkpoint().id));
        self.handle(Event::Seek(Checkpoint::at(id_of(after))));
        while !self.calls.is_empty() {
            self.complete(0);
        }
        self.log[after + 1..].iter_mut().for_each(|message| message.consumed.clear());
    }

    pub(super) fn expire(&mut self, messages: usize) {
        self.live = self.log.len().min(self.live + messages);
        self.handle(Event::Expired(id_of(self.live)));
    }

    pub(super) fn handle(&mut self, event: Event<'_>) {
        if let Some(Effect::Lost(lost)) = self.delivery.handle(event, self.now) {
            self.lost += lost;
        }
        self.most_runs = self.most_runs.max(self.delivery.pending.runs().len());
    }

    /// Each message takes a millisecond.
    pub(super) fn run(&mut self, millis: u32) {
        let end = self.now + MILLISECOND * millis;
        self.delivery.limit_keys(self.interval);
        while self.now < end {
            while self.calls.len() < self.connections as usize && self.start_call() {}
            let ends = self.calls.iter().map(|(at, ..)| *at);
            self.now = ends.chain(self.delivery.next_deadline(self.now)).fold(end, Instant::min);
            while let Some(index) = self.calls.iter().position(|(at, ..)| *at <= self.now) {
                self.complete(index);
            }
        }
    }

    pub(super) fn drain(&mut self) {
        self.run(u32::MAX);
        assert_eq!(self.log[self.live..].iter().position(|message| message.consumed.is_empty()), None);
        assert_eq!((number(self.delivery.checkpoint().id), self.delivery.view().unfinished()), (self.log.len() - 1, 0));
    }

    /// The longest time from a put to the end of its call, in milliseconds.
    pub(super) fn longest_wait(&self, keys: RangeInclusive<u32>) -> u128 {
        let messages = self.log.iter().filter(|message| keys.contains(&message.key));
        messages.map(|message| (*message.consumed.first().unwrap_or(&self.now) - message.put).as_millis()).max().unwrap()
    }

    fn start_call(&mut self) -> bool {
        let brief_messages = self.connections.max(40);
        let capacity = Capacity { messages: 1000, brief_messages, bytes: self.call_bytes, connections: self.connections };
        let size = Self::slices(&self.log[..1], 0)[0].bytes.len();
        for _ in 0..1_000_000 {
            self.delivery.limit_runs(self.max_runs, self.now);
            let next = number(self.delivery.read_position().id) + 1;
            let has_work = self.delivery.has_work(next < self.log.len(), self.now);
            let action = self.delivery.poll(capacity, next < self.log.len(), self.now);
            assert_eq!(action.is_some(), has_work);
            let event = match action {
                None => return false,
                Some(Action::Read(count)) => {
                    Event::Read(self.chunk(next, self.log.len() - 1, (count as usize).min(self.call_bytes / size)))
                }
                Some(Action::Reload(ids, bytes)) => {
                    let from = *ids.start();
                    let chunk = self.chunk(number(from.predecessor()) + 1, number(*ids.end()), (bytes / size).max(1));
                    Event::Reloaded { from, chunk }
                }
                Some(Action::Send(request)) => {
                    self.send(&request);
                    return true;
                }
            };
            self.handle(event);
        }
        panic!("reading does not end");
    }

    fn slices(messages: &[Stored], first: usize) -> Vec<StoredSlice> {
        let (mut batch, mut numbers) = (PutBatch::default(), first..);
        messages.iter().for_each(|message| batch.push(b"t", b"v", &[("hq-key", &message.key.to_be_bytes())]));
        batch.seal(0, || id_of(numbers.next().unwrap())).into_iter().collect()
    }

    fn chunk(&mut self, first: usize, last: usize, messages: usize) -> Chunk {
        let first = first.max(self.live).min(last + 1);
        let last = last.min(first + messages - 1);
        self.reads += last + 1 - first;
        let end = Position { id: id_of(last), number: None };
        Chunk { slices: Self::slices(&self.log[first..=last], first), end, is_filtered: false, expired_to: None }
    }

    fn send(&mut self, request: &Request) {
        let ids: Vec<_> = request.slices.iter().flat_map(StoredSlice::messages).map(|message| message.unwrap().id).collect();
        for (index, id) in ids.iter().enumerate() {
            let previous = self.log[number(*id)].previous;
            let is_done = previous < self.live || !self.log[previous].consumed.is_empty();
            assert!(is_done || ids[..index].binary_search(&id_of(previous)).is_ok(), "{id} overtakes {previous}");
        }
        self.calls.push((self.now + MILLISECOND * u32::try_from(ids.len()).unwrap(), request.call, ids));
    }

    fn complete(&mut self, index: usize) {
        let (_, call, ids) = self.calls.remove(index);
        let declined = ids.iter().zip(0..).find_map(|(id, count)| Some((count, *self.declined.get(&self.log[number(*id)].key)?)));
        let (consumed, rest) = ids.split_at(declined.map_or(ids.len(), |(count, _)| count as usize));
        consumed.iter().for_each(|id| self.log[number(*id)].consumed.push(self.now));
        if let Some((count @ 1.., _)) = declined {
            self.handle(Event::Acknowledged { call, count, ids: &ids });
        }
        self.handle(Event::Completed { call, reply: declined.map_or(Reply::All, |(_, reply)| reply), ids: rest, error: "" });
    }
}
