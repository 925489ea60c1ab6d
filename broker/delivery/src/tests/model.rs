//! A partition and a consumer with several connections, driven on a simulated clock. Each call is checked against the guarantees.

use std::collections::{BTreeMap, BTreeSet};

use super::log::{self, Stored, TOPIC, id_of, number};
use super::workers::Workers;
use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// A crash may forget what happened this long before it: one interval to notice that a record is needed, and one to write it.
const FORGOTTEN: Duration = Duration::from_millis(2001);

pub(super) struct Model {
    pub(super) delivery: Checked,
    pub(super) disk: Disk,
    options: SubscriptionConfig,
    is_narrow: bool,
    /// Index 0 is unused.
    pub(super) log: Vec<Stored>,
    /// The key and number of each message that has to be delivered still.
    unfinished: BTreeSet<(u32, usize)>,
    /// The first message that has not expired.
    pub(super) live: usize,
    pub(super) now: Instant,
    next_write: Instant,
    /// When the table last failed.
    unwritable_until: Option<Instant>,
    pub(super) connections: u32,
    pub(super) workers: Workers,
    /// The topic of each new message that has a real key, by its number.
    pub(super) task_of: fn(usize) -> u8,
    pub(super) skipped: BTreeMap<usize, Stale>,
    pub(super) call_bytes: usize,
    pub(super) call_messages: u32,
    /// How long a message of a key takes.
    pub(super) call_time: Box<dyn Fn(u32) -> Duration>,
    pub(super) sent_calls: usize,
    /// One in this many messages has a name.
    pub(super) named_every: usize,
    pub(super) memory: usize,
    pub(super) interval: Option<Duration>,
    /// The consumer's reply to the messages of a key, if it declines them.
    pub(super) declines: Box<dyn Fn(u32) -> Option<Reply>>,
    /// One in this many messages is optional.
    pub(super) optional_every: usize,
    /// Regrouping stops after this many steps, so that other things can happen in the middle of it.
    pub(super) regroup_steps: usize,
    calls: Vec<(Instant, CallId, Vec<usize>)>,
    redeliveries: BTreeSet<CallId>,
    shares: Shares,
    shares_of_calls: BTreeMap<CallId, Share>,
    /// Earlier messages may become dead letters.
    given_up_below: usize,
    /// So may these.
    pub(super) interrupted: BTreeSet<usize>,
    /// These must not be sent.
    pub(super) set_aside: BTreeSet<usize>,
    pub(super) letters: BTreeSet<usize>,
    /// The messages that were read from the log, and the reads that were for bodies.
    pub(super) reads: usize,
    pub(super) reloads: usize,
    pub(super) most_memory: usize,
}

impl Model {
    pub(super) fn new(connections: u32) -> Self {
        Self::with(Ordering::Key, connections)
    }

    pub(super) fn with(ordering: Ordering, connections: u32) -> Self {
        let now = Instant::now();
        let options =
            SubscriptionConfig { ordering, calls: 1000, max_span: 1_000_000, max_attempts: 100_000, ..Default::default() };
        let mut disk = Disk::new(now);
        let unused = Stored {
            key: u32::MAX,
            task: 0,
            is_optional: false,
            is_named: false,
            put: now,
            consumed: vec![now],
            may_repeat: false,
            declined: None,
        };
        let mut delivery = disk.start(&options, 0, now);
        delivery.check_every = SPARSE_CHECKS;
        Self {
            delivery,
            disk,
            options,
            is_narrow: false,
            log: vec![unused],
            unfinished: BTreeSet::new(),
            live: 1,
            now,
            next_write: now + SECOND,
            unwritable_until: None,
            connections,
            workers: Workers::default(),
            task_of: |_| 0,
            skipped: BTreeMap::new(),
            call_bytes: 1 << 17,
            call_messages: 1000,
            call_time: Box::new(|_| MILLISECOND),
            sent_calls: 0,
            named_every: usize::MAX,
            memory: usize::MAX,
            interval: None,
            declines: Box::new(|_| None),
            optional_every: usize::MAX,
            regroup_steps: usize::MAX,
            calls: Vec::new(),
            redeliveries: BTreeSet::new(),
            shares: Shares::default(),
            shares_of_calls: BTreeMap::new(),
            given_up_below: 0,
            interrupted: BTreeSet::new(),
            set_aside: BTreeSet::new(),
            letters: BTreeSet::new(),
            reads: 0,
            reloads: 0,
            most_memory: 0,
        }
    }

    pub(super) fn put(&mut self, keys: impl IntoIterator<Item = u32>) {
        for key in keys {
            let is_optional = self.log.len().is_multiple_of(self.optional_every);
            self.unfinished.extend((!is_optional).then_some((key, self.log.len())));
            let is_named = self.log.len().is_multiple_of(self.named_every);
            self.log.push(Stored {
                key,
                task: (self.task_of)(self.log.len()),
                is_optional,
                is_named,
                put: self.now,
                consumed: Vec::new(),
                may_repeat: false,
                declined: None,
            });
        }
    }

    /// Lets the calls end, stores everything, and starts again.
    pub(super) fn restart(&mut self) {
        self.end_calls();
        self.disk.flush(&mut self.delivery, self.now);
        self.start();
    }

    /// Loses the calls in flight, and whatever is not stored. Either of the two writes may have just happened.
    pub(super) fn crash(&mut self) {
        match fastrand::u8(..3) {
            0 => self.disk.store_node(&mut self.delivery, self.now),
            1 => _ = self.disk.store_record(&mut self.delivery, Occasion::Interval, self.now),
            _ => {}
        }
        let is_forgotten =
            |at: Instant| at + FORGOTTEN > self.now || self.unwritable_until.is_some_and(|until| until + FORGOTTEN > self.now);
        for message in &mut self.log {
            message.may_repeat |= message.consumed.last().copied().is_some_and(is_forgotten);
            message.declined.take_if(|(at, ..)| is_forgotten(*at));
        }
        self.start();
    }

    /// The same, but workers go on with their jobs and name them in a random order. Returns how many were adopted.
    pub(super) fn crash_beside_workers(&mut self) -> usize {
        let mut jobs = std::mem::take(&mut self.calls);
        jobs.retain(|(_, call, _)| !self.redeliveries.contains(call));
        fastrand::shuffle(&mut jobs);
        self.crash();
        for (end, _, numbers) in jobs {
            self.keep();
            let last = self.log.len() - 1;
            let read = |from: MessageId, count| {
                log::read(&self.log, self.live.max(number(from.predecessor()) + 1), last, count as usize, self.is_narrow)
            };
            let ids = numbers.iter().copied().map(id_of).collect();
            if let Ok(call) = self.disk.adopt(&mut self.delivery, ids, id_of(last), read, self.now) {
                self.calls.push((end, call, numbers));
            }
        }
        self.calls.len()
    }

    /// Every call keeps only its first message.
    pub(super) fn give_back(&mut self) {
        for (_, call, numbers) in &mut self.calls {
            numbers.truncate(1);
            self.delivery.handle(Event::Kept { call: *call, count: 1 }, self.now);
        }
    }

    /// Lets any message become a dead letter or come early.
    pub(super) fn allow_commands(&mut self) {
        self.given_up_below = usize::MAX;
        for message in &mut self.log {
            message.declined = None;
        }
    }

    fn start(&mut self) {
        self.calls.clear();
        self.redeliveries.clear();
        self.shares = Shares::default();
        self.shares_of_calls.clear();
        self.workers.running.clear();
        self.delivery.replace(self.disk.start(&self.options, self.is_narrow.into(), self.now));
        self.delivery.memory = self.memory;
        self.disk.keep(&mut self.delivery, self.now);
    }

    /// Seeks back to just after this message.
    pub(super) fn replay(&mut self, after: usize) {
        self.seek(after.min(number(self.delivery.report().checkpoint.id)), self.census());
    }

    /// Seeks in either direction.
    pub(super) fn seek(&mut self, after: usize, census: Census) {
        let seek = (Checkpoint::at(id_of(after)), census);
        self.delivery.handle_with(seek, |(to, census)| Event::Seek(*to, Some(census)), self.now);
        self.unfinished.retain(|(_, number)| *number > after);
        self.disk.store_node(&mut self.delivery, self.now);
        self.end_calls();
        self.owe_after(after);
    }

    /// Seeks back, but earlier messages keep waiting.
    pub(super) fn replay_keeping(&mut self, after: usize) {
        self.end_calls();
        self.handle(Event::Replay(Checkpoint::at(id_of(after))));
        self.disk.flush(&mut self.delivery, self.now);
        assert!(self.delivery.details().is_replay_stored());
        self.owe_after(after);
    }

    pub(super) fn give_up(&mut self, below: usize) {
        self.given_up_below = self.given_up_below.max(below);
        self.handle(Event::GiveUp(id_of(below)));
        self.handle(Event::Expiring(id_of(below)));
    }

    /// The unfinished messages that have been read, in memory or not.
    pub(super) fn census(&self) -> Census {
        self.complete_census(self.delivery.details().census(MessageId::MAX))
    }

    pub(super) fn complete_census(&self, mut census: Census) -> Census {
        while let Some(query) = census.next_scan() {
            let rows = self.disk.rows.range(query.keys).take(query.limit);
            census.add(&rows.map(|(key, value)| (key.clone(), value.clone())).collect::<Vec<_>>()).unwrap();
        }
        census.sort();
        census
    }

    /// Fails unless the census lists every message that has been read and is owed.
    pub(super) fn check_census(&self) {
        let census = self.census();
        let end = self.delivery.details().replays_after().unwrap_or(self.delivery.report().read_position.id);
        for id in self.unfinished.iter().map(|(_, number)| id_of(*number)).filter(|id| *id <= end) {
            assert_eq!(census.next_from(id), Some(id));
        }
        assert!(census.split_at(MessageId::MIN).1 <= self.delivery.report().unfinished);
    }

    /// Returns whether there were any.
    fn store_letters(&mut self) -> bool {
        if self.has_unread() && self.delivery.needs(Need::GivenUp) {
            let Some(Action::Read(messages)) = self.delivery.poll(Demand::GivenUp, self.now) else { panic!("no read") };
            self.read(messages);
            return true;
        } else if !self.delivery.needs(Need::Letters) {
            return false;
        }
        for letter in self.delivery.letters(100, self.now) {
            let number = number(letter.id);
            let message = &mut self.log[number];
            assert!(number < self.given_up_below || self.interrupted.contains(&number), "{number} is given up early");
            // A change that waits for calls does not hold up letters, so one may be stored just before it is replayed.
            if self.delivery.details().replays_after().is_none_or(|after| letter.id <= after) {
                assert!(message.consumed.is_empty() || message.may_repeat, "{number} was finished");
                message.consumed.push(self.now);
                message.declined = None;
                self.unfinished.remove(&(message.key, number));
            }
            self.letters.insert(number);
            self.handle(Event::DeadLettered(letter.id));
        }
        true
    }

    fn owe_after(&mut self, after: usize) {
        self.set_aside.retain(|number| *number <= after);
        for (number, message) in self.log.iter_mut().enumerate().skip(after + 1) {
            message.consumed.clear();
            message.declined = None;
            self.unfinished.extend((!message.is_optional && number >= self.live).then_some((message.key, number)));
        }
    }

    /// Offers some messages for another delivery, as a command that is then interrupted would.
    pub(super) fn offer(&mut self, first: usize, messages: usize) {
        for slice in self.chunk(first, self.log.len() - 1, messages).slices {
            self.handle(Event::Offered { slice, are_letters: true, refusal: None });
        }
    }

    pub(super) fn expire(&mut self, messages: usize) {
        self.remove(messages);
        self.handle(Event::Removed(LogStart::expired_below(id_of(self.live))));
    }

    /// Takes the oldest messages out of the log.
    pub(super) fn remove(&mut self, messages: usize) {
        self.live = self.log.len().min(self.live + messages);
        self.unfinished.retain(|(_, number)| *number >= self.live);
    }

    /// Runs while the table cannot be written.
    pub(super) fn run_unwritable(&mut self, millis: u32) {
        self.disk.is_failing = true;
        self.run(millis);
        self.disk.is_failing = false;
        self.unwritable_until = Some(self.now + SECOND);
    }

    pub(super) fn set_narrow(&mut self, is_narrow: bool) {
        self.is_narrow = is_narrow;
        self.handle(Event::Rescan { filter: is_narrow.into(), may_exclude: is_narrow });
    }

    pub(super) fn set_ordering(&mut self, ordering: Ordering) {
        self.end_calls();
        self.options.ordering = ordering;
        self.reconfigure();
    }

    pub(super) fn set_parallelism(&mut self, parallelism: Parallelism) {
        if parallelism.regroups(self.disk.parallelism) {
            self.end_calls();
        }
        self.disk.parallelism = parallelism;
        self.reconfigure();
    }

    fn reconfigure(&mut self) {
        self.delivery.handle_with(
            (self.options.clone(), self.disk.parallelism),
            |new| Event::Reconfigured(&new.0, new.1),
            self.now,
        );
        // Only the first message of a lane has a wait, and new options may shorten a backoff.
        for message in self.log.iter_mut() {
            message.declined = None;
        }
    }

    pub(super) fn resume(&mut self) {
        self.end_calls();
        self.handle(Event::Resume(0));
        self.disk.flush(&mut self.delivery, self.now);
        for message in self.log.iter_mut() {
            message.declined = None;
        }
    }

    pub(super) fn handle(&mut self, event: Event<'static>) {
        self.delivery.handle(event, self.now);
        self.observe();
    }

    fn observe(&mut self) {
        self.most_memory = self.most_memory.max(self.delivery.report().memory);
    }

    pub(super) fn run(&mut self, millis: u32) {
        let end = self.now + MILLISECOND * millis;
        self.handle(Event::Roster(self.workers.roster()));
        while self.now < end {
            self.handle(Event::KeyInterval(self.interval));
            while (self.calls.len() < self.connections as usize && self.start_call()) || self.read_ahead() || self.store_letters()
            {
            }
            let ends = self.calls.iter().map(|(at, ..)| *at);
            self.now = ends.chain(self.delivery.next_deadline()).fold(end.min(self.next_write), Instant::min);
            while let Some(index) = self.calls.iter().position(|(at, ..)| *at <= self.now) {
                self.complete(index);
            }
            if self.now >= self.next_write {
                self.next_write = self.now + SECOND;
                self.keep();
                self.disk.store_record(&mut self.delivery, Occasion::Interval, self.now);
                self.disk.store_node(&mut self.delivery, self.now);
            }
        }
    }

    /// Runs until the checkpoint is at the end, where it must leave no record.
    pub(super) fn drain(&mut self) {
        let deadline = self.now + SECOND * 20_000;
        while number(self.delivery.report().checkpoint.id) < self.log.len() - 1 {
            assert!(
                self.now < deadline,
                "{} are left, from {:?}",
                self.delivery.report().unfinished,
                self.delivery.report().oldest
            );
            self.run(1000);
        }
        self.run(1000);
        assert_eq!((self.unfinished.first(), self.delivery.report().unfinished), (None, 0));
        assert_eq!((self.delivery.report().token, self.delivery.report().memory < 1 << 20), (None, true));
    }

    /// The longest time from a put to the end of its call, in milliseconds.
    pub(super) fn longest_wait(&self, keys: RangeInclusive<u32>) -> u128 {
        let messages = self.log.iter().filter(|message| keys.contains(&message.key));
        messages.map(|message| (*message.consumed.first().unwrap_or(&self.now) - message.put).as_millis()).max().unwrap()
    }

    pub(super) fn end_calls(&mut self) {
        while !self.calls.is_empty() {
            self.complete(0);
        }
    }

    pub(super) fn keep(&mut self) {
        self.delivery.memory = self.memory;
        self.disk.keep(&mut self.delivery, self.now);
    }

    fn has_unread(&self) -> bool {
        number(self.delivery.report().read_position.id) + 1 < self.log.len()
    }

    fn read(&mut self, messages: u32) {
        let next = number(self.delivery.report().read_position.id) + 1;
        let chunk = self.chunk(next, self.log.len() - 1, (messages as usize).min(self.call_bytes / Self::size()));
        self.handle(Event::Read(chunk));
    }

    /// Returns whether there was anything to read.
    fn read_ahead(&mut self) -> bool {
        self.keep();
        let can_read = self.has_unread();
        if !self.delivery.needs(Need::ReadAhead { can_read }) {
            return false;
        }
        match self.delivery.poll(Demand::ReadAhead { can_read }, self.now) {
            Some(Action::Read(messages)) => self.read(messages),
            Some(Action::Regroup(_)) if self.regroup_steps == 0 => return false,
            Some(Action::Regroup(ids)) => {
                self.regroup_steps -= 1;
                let chunk = self.chunk_of(&ids, self.call_bytes);
                self.handle(Event::Regrouped { from: *ids.start(), chunk });
            }
            other => panic!("{other:?}"),
        }
        true
    }

    fn start_call(&mut self) -> bool {
        let brief_messages = self.connections.max(40);
        let capacity = Capacity {
            messages: self.call_messages,
            brief_messages,
            bytes: self.call_bytes,
            connections: self.connections,
            prefers_newest: false,
            parts: 1,
        };
        let mut granted = None;
        for _ in 0..1_000_000 {
            self.keep();
            if granted.is_none()
                && self.workers.free(None).is_some()
                && let Some(action) = self.delivery.poll(Demand::Look { capacity, can_read: self.has_unread() }, self.now)
            {
                self.fetch(action);
                continue;
            }
            self.keep();
            let can_read = self.has_unread();
            let wanted = self.delivery.wanted(can_read);
            let Some((worker, mut recipient)) = self.workers.free(wanted.as_ref()) else { return false };
            recipient.grant = *granted.get_or_insert_with(|| self.grant(recipient));
            let known = self.delivery.endings.len();
            let action = self.delivery.poll(Demand::Call { capacity, can_read, recipient }, self.now);
            assert_eq!(action.is_some(), wanted.is_some_and(|wanted| wanted.includes(recipient.tasks)));
            match action {
                None => return false,
                Some(Action::Again) => self.note_stale(known),
                Some(Action::Search(from)) => {
                    let chunk = self.chunk(number(from.predecessor()) + 1, self.log.len() - 1, 100);
                    self.handle(Event::Searched(chunk));
                }
                Some(Action::Send(request)) => {
                    self.workers.begin(worker, &request);
                    self.shares.begin_call(request.share);
                    self.shares_of_calls.insert(request.call, request.share);
                    self.send(&request);
                    return true;
                }
                Some(action) => self.fetch(action),
            }
        }
        panic!("reading does not end");
    }

    fn grant(&mut self, recipient: Recipient<'_>) -> Option<Grant> {
        self.shares.post(0, self.delivery.bid()?);
        let Decision::Call(grant) = self.shares.decide(0, recipient.tasks, 1, self.now) else { panic!("it has no rival") };
        grant
    }

    fn fetch(&mut self, action: Action) {
        match action {
            Action::Read(count) => self.read(count),
            Action::Reload(ids, bytes) => {
                self.reloads += 1;
                let chunk = self.chunk_of(&ids, bytes);
                self.handle(Event::Reloaded { from: *ids.start(), chunk });
            }
            other => panic!("{other:?}"),
        }
    }

    /// Notes the jobs that were skipped after the first `known` endings.
    fn note_stale(&mut self, known: usize) {
        for ending in &self.delivery.endings[known..] {
            let How::Stale(why, _) = ending.how else { continue };
            for number in log::numbers(&ending.ids) {
                self.unfinished.remove(&(self.log[number].key, number));
                self.skipped.insert(number, why);
            }
        }
        self.observe();
    }

    fn size() -> usize {
        let mut batch = PutBatch::default();
        batch.push(b"t", b"v", &[("hq-key", &[0; 4])]);
        batch.seal(0, || id(0)).unwrap().bytes.len()
    }

    fn chunk_of(&mut self, ids: &RangeInclusive<MessageId>, bytes: usize) -> Chunk {
        let mut chunk = self.chunk(number(ids.start().predecessor()) + 1, number(*ids.end()), (bytes / Self::size()).max(1));
        chunk.end.id = if chunk.at_end { *ids.end() } else { chunk.end.id };
        chunk
    }

    fn chunk(&mut self, first: usize, limit: usize, messages: usize) -> Chunk {
        let first = first.max(self.live).min(limit + 1);
        self.reads += messages.min(limit + 1 - first);
        log::read(&self.log, first, limit, messages, self.is_narrow)
    }

    pub(super) fn message(&self, number: usize) -> StoredSlice {
        log::read(&self.log, number, number, 1, false).slices.remove(0)
    }

    pub(super) fn calls_of(&self, key: u32) -> u32 {
        self.calls.iter().map(|(.., numbers)| u32::from(numbers.iter().any(|number| self.log[*number].key == key))).sum()
    }

    fn limit_of(&self, key: u32) -> u32 {
        match self.options.ordering {
            Ordering::Partition => 1,
            Ordering::Key if key < TOPIC => self.disk.parallelism.per_key,
            Ordering::Key | Ordering::None => u32::MAX,
        }
    }

    /// Whether the message is in order with the others of its key for which this holds.
    fn is_ordered(&self, number: usize) -> bool {
        self.limit_of(self.log[number].key) == 1 || (self.log[number].is_named && self.options.ordering == Ordering::Key)
    }

    /// Runs until only those messages are left whose topic is not served, or that are ordered after one.
    pub(super) fn drain_served(&mut self) {
        let roster = self.workers.roster().unwrap_or_default();
        let is_unserved = |message: &Stored| roster.why_unserved(TopicId::of(&message.topic())).is_some();
        for _ in 0..100 {
            self.run(200_000);
            // After a crash, a finished message can hold its key again.
            let repeated = (0..self.log.len()).filter(|number| self.log[*number].may_repeat && self.is_ordered(*number));
            let mut held: BTreeSet<_> =
                repeated.map(|number| &self.log[number]).filter(|m| is_unserved(m)).map(|m| m.key).collect();
            let mut is_ready = |&(key, number): &(u32, usize)| {
                let is_unserved = is_unserved(&self.log[number]);
                if is_unserved && self.is_ordered(number) {
                    held.insert(key);
                }
                !(is_unserved || (self.is_ordered(number) && held.contains(&key)))
            };
            if self.options.ordering == Ordering::Partition || !self.unfinished.iter().any(&mut is_ready) {
                return;
            }
        }
        panic!("a message that a worker could run is not sent");
    }

    fn check_limits(&self, numbers: &[usize]) {
        let mut running: BTreeMap<u32, (BTreeSet<CallId>, bool)> = BTreeMap::new();
        for (_, call, others) in &self.calls {
            for other in others.iter().filter(|_| self.options.ordering != Ordering::None) {
                let (calls, has_ordered) = running.entry(self.log[*other].key).or_default();
                calls.insert(*call);
                *has_ordered |= self.is_ordered(*other);
            }
        }
        for &number in numbers {
            let key = self.log[number].key;
            if let Some((calls, has_ordered)) = running.get(&key) {
                assert!(calls.len() < self.limit_of(key) as usize, "key {key} exceeds its limit");
                assert!(!(*has_ordered && self.is_ordered(number)), "occurrences of {key} overlap");
            }
        }
    }

    fn send(&mut self, request: &Request) {
        let ids = request.slices.iter().flat_map(StoredSlice::messages).map(|message| message.unwrap().id);
        let numbers: Vec<usize> = ids.map(number).collect();
        assert!(numbers.is_sorted());
        self.check_limits(&numbers);
        self.sent_calls += 1;
        if request.is_redelivery {
            self.redeliveries.insert(request.call);
            self.calls.push((self.now + MILLISECOND, request.call, numbers));
            return;
        }
        let mut earlier_in_call = BTreeMap::new();
        for &number in &numbers {
            let message = &self.log[number];
            assert!(message.consumed.is_empty() || message.may_repeat, "{number} was finished");
            assert!(!self.set_aside.contains(&number), "{number} was skipped");
            assert!(!(self.is_narrow && message.is_optional), "{number} is filtered out");
            assert!(message.declined.is_none_or(|(_, due, _)| self.now + MILLISECOND >= due), "{number} comes early");
            let mut ordinary = self.calls.iter().filter(|(_, call, _)| !self.redeliveries.contains(call));
            assert!(ordinary.all(|(.., others)| others.binary_search(&number).is_err()), "{number} is in two calls");
            if !self.is_ordered(number) {
                continue;
            }
            let from = earlier_in_call.insert(message.key, number).map_or(0, |earlier| earlier + 1);
            // Regrouping sets aside the messages that only wait for their letters.
            let is_aside =
                |other| self.interrupted.contains(&other) || (other < self.given_up_below && self.delivery.needs(Need::Letters));
            let overtaken = self
                .unfinished
                .range((message.key, from)..(message.key, number))
                .find(|(_, other)| self.is_ordered(*other) && !is_aside(*other));
            assert!(overtaken.is_none(), "{number} overtakes {overtaken:?}");
        }
        let attempts = self.log[numbers[0]].declined.map_or(0, |(.., attempts)| attempts);
        assert!(request.attempts >= attempts, "{} has lost its {attempts} attempts", numbers[0]);
        let time: Duration = numbers.iter().map(|number| (self.call_time)(self.log[*number].key)).sum();
        self.calls.push((self.now + time, request.call, numbers));
    }

    fn complete(&mut self, index: usize) {
        let (_, call, numbers) = self.calls.remove(index);
        if let Some(share) = self.shares_of_calls.remove(&call) {
            self.shares.end_call(share);
        }
        let declined = numbers.iter().zip(0..).find_map(|(number, count)| Some((count, (self.declines)(self.log[*number].key)?)));
        let tracked = if self.redeliveries.remove(&call) { &[] } else { &numbers[..] };
        let (consumed, rest) = tracked.split_at(declined.map_or(usize::MAX, |(count, _)| count as usize).min(tracked.len()));
        for &number in consumed {
            let message = &mut self.log[number];
            message.consumed.push(self.now);
            message.may_repeat = false;
            message.declined = None;
            self.unfinished.remove(&(message.key, number));
        }
        if let Some((count @ 1.., _)) = declined {
            self.handle_result(Event::Acknowledged { call, count }, &numbers[..count as usize]);
        }
        let reply = declined.map_or(Reply::All, |(_, reply)| reply);
        if let Some(message) = rest.first().map(|number| &mut self.log[*number]) {
            let attempts = message.declined.map_or(0, |(.., attempts)| attempts) + u32::from(reply == FAILED);
            let wait = if let Reply::Deferred(wait) = reply { wait } else { Duration::ZERO };
            message.declined = Some((self.now, self.now + wait, attempts));
        }
        let task = self.workers.running.remove(&call).map(|(_, task)| task).unwrap_or_default();
        let remaining = &numbers[declined.map_or(0, |(count, _)| count as usize)..];
        self.handle_result(Event::Completed { call, reply, error: "", time_left: Duration::MAX, task }, remaining);
    }

    /// Fails unless the account names exactly the messages that the result applies to.
    fn handle_result(&mut self, event: Event<'static>, numbers: &[usize]) {
        let known = self.delivery.endings.len();
        self.handle(event);
        let ending = &self.delivery.endings[known];
        assert_eq!((&log::numbers(&ending.ids)[..], ending.messages), (numbers, numbers.len() as u64));
    }
}
