//! The ready, running and waiting messages, compared with a count of every row or of every message.

use std::collections::BTreeMap;

use super::record::{SMALL, deferred};
use super::*;

const MINUTE: Duration = Duration::from_secs(60);

impl Model {
    /// Also checks the count of the absent lanes against all rows.
    pub(super) fn workload(&mut self) -> Workload {
        while let Some(query) = self.delivery.details().workload_scan(self.now) {
            let rows = self.disk.rows_of(&query);
            self.delivery.cache_workload(query, rows);
        }
        self.delivery.check_due(&self.disk.rows, self.now);
        let workload = self.delivery.details().workload(self.now, self.disk.wall_ms(self.now));
        assert!(workload.ready + workload.running <= self.delivery.report().unfinished);
        assert_eq!(workload.due_ms.is_some(), workload.ready > 0);
        workload
    }
}

/// When each unfinished message has become due, by what the consumer has replied. No call may be running.
fn due_times(model: &Model, ordering: Ordering) -> Vec<i64> {
    let mut keys = BTreeMap::new();
    let unfinished = model.log.iter().filter(|message| message.consumed.is_empty());
    let times = unfinished.map(|message| {
        let own = || message.declined.unwrap().1;
        if ordering == Ordering::Key { *keys.entry(message.key).or_insert_with(own) } else { own() }
    });
    times.filter(|due| *due <= model.now).map(|due| model.disk.wall_ms(due)).collect()
}

#[test]
fn deferred_messages_become_ready_without_a_consumer_and_across_restarts() {
    for ordering in [Ordering::Key, Ordering::None] {
        fastrand::seed(1);
        let mut model = Model::with(ordering, 8);
        model.memory = SMALL;
        model.declines = Box::new(|key| Some(Reply::Deferred(MINUTE * (2 + key % 10))));
        model.put((0..6000).map(|n| n % 2500));
        model.run(60_000);
        model.connections = 0;
        for round in 0..12 {
            let due = due_times(&model, ordering);
            let workload = model.workload();
            assert_eq!((workload.ready, workload.due_ms), (due.len() as u64, due.into_iter().min()), "{ordering:?}, {round}");
            model.now += MINUTE;
            if round % 4 == 2 {
                model.restart();
            }
        }
        assert_eq!(model.workload().ready, 6000);
    }
}

#[test]
fn rows_are_read_only_once_and_only_when_they_are_due() {
    let mut model = deferred(Ordering::Key, 5000, 1);
    model.restart();
    let scans = model.disk.scans;
    assert_eq!((model.workload().ready, model.disk.scans), (0, scans));
    model.now += MINUTE * 61;
    assert_eq!(model.workload().ready, 5000);
    let next = model.delivery.details().workload_scan(model.now + MINUTE).unwrap();
    assert_eq!(model.disk.rows.range(next.keys).count(), 0);
    assert!(model.delivery.details().keys(20, false, model.now).iter().all(|key| key.held.is_none()));
}

#[test]
fn a_pause_applies_to_the_stored_lanes_of_its_topic() {
    let mut model = Model::new(8);
    model.memory = SMALL;
    model.task_of = |number| u8::from(number % 3 == 0);
    model.workers.set(&[(&[2], 4)]);
    model.put(0..3000);
    model.run(3000);
    assert_eq!(model.workload().ready, 3000);
    model.workers.paused.extend([0]);
    model.run(10);
    assert_eq!(model.workload().ready, 1000);
}

#[test]
fn only_jobs_behind_another_task_have_an_age_without_a_task() {
    for (keys, is_mixed) in [([0, 1], false), ([0, 0], true)] {
        let mut model = Model::new(8);
        model.task_of = |number| u8::from(number == 1);
        model.workers.set(&[(&[2], 4)]);
        model.put(keys);
        model.run(100);
        let workload = model.workload();
        assert_eq!((workload.ready, workload.other_due_ms), (2, workload.due_ms.filter(|_| is_mixed)));
    }
}

#[test]
fn the_messages_after_a_deferred_one_stay_young_once_it_is_finished() {
    let workload = |fixture: &Fixture| fixture.delivery.details().workload(fixture.now, fixture.disk.wall_ms(fixture.now));
    for ordering in [Ordering::Partition, Ordering::Key] {
        let mut fixture = Fixture::new(ordering, 10, 1);
        fixture.drain(|_| Reply::Deferred(MINUTE));
        assert_eq!((workload(&fixture).due_ms, workload(&fixture).holds_unread), (None, ordering == Ordering::Partition));
        fixture.now += MINUTE * 2;
        let (call, ids) = fixture.next_call().unwrap();
        assert_eq!(workload(&fixture).running, ids.len() as u64);
        fixture.complete(call, Reply::First(1));
        let after = workload(&fixture);
        let due_ms = after.due_ms.or(after.unread_freed_ms);
        assert_eq!(due_ms, Some(60_000), "{ordering:?}");
    }
}
