//! A skip by task takes exactly the selected jobs, wherever they are, and none of them is sent after it.

use std::collections::BTreeSet;

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;

use super::interrupts::leaked;
use super::log::{self, TOPIC, id_of};
use super::model::Model;
use super::random::{disturb, model, recover, seeds};
use crate::{Action, Demand, Event, LANE_BYTES, Listing, Occasion, Parallelism, Rows, Selection};

impl Model {
    fn select(&self, topic: &[u8]) -> Selection {
        Selection::new(Some(topic), None, id_of(self.log.len() - 1))
    }

    fn skip_task(&mut self, topic: &[u8]) {
        self.handle(Event::SkipSelected(self.select(topic)));
        self.disk.flush(&mut self.delivery, self.now);
        self.set_aside.extend((1..self.log.len()).filter(|number| self.log[*number].topic() == topic));
        self.interrupted.extend(&self.set_aside);
    }

    /// The listed messages that are selected, and the number of those that were only counted.
    pub(super) fn list(&self, selections: &[Selection], listing: Listing) -> (Vec<usize>, u64) {
        let mut census = self.complete_census(self.delivery.details().census_of(selections.to_vec(), listing, MessageId::MAX));
        let mut numbers = log::numbers(&census.take_listed().into());
        numbers.retain(|number| selections.iter().any(|one| one.matches(leaked(self.message(*number)))));
        (numbers, census.take_counts().iter().map(|(_, jobs)| jobs).sum())
    }

    pub(super) fn load(&mut self, rows: Rows<'static>) {
        let queries = self.delivery.queries(rows, self.now);
        self.disk.scan(&mut self.delivery, queries, self.now).unwrap();
    }

    /// Does what the broker does, except that it reads nothing.
    pub(super) fn sweep(&mut self) {
        let (numbers, _) = self.list(self.delivery.details().skips(), Listing::Uncondemned);
        for page in numbers.chunks(20) {
            let mut left = Vec::from_iter(page.iter().map(|number| *leaked(self.message(*number))));
            for round in 0.. {
                assert!(round < 1000, "the sweep does not end");
                let messages = &*left.clone().leak();
                self.load(Rows::Among(messages));
                self.load(Rows::Holding(messages));
                let Some(Action::Swept(swept)) = self.delivery.poll(Demand::Sweep(messages), self.now) else { break };
                left.retain(|message| swept.left.contains(&message.id));
                if left.is_empty() || (self.disk.is_failing && !swept.needs_scan) {
                    break;
                }
                if !swept.needs_scan {
                    self.disk.store_record(&mut self.delivery, Occasion::Memory, self.now);
                }
                self.load(Rows::Needed);
            }
            self.run(1);
        }
    }
}

#[test]
fn a_paused_backlog_is_counted_and_swept_in_little_memory() {
    for (ordering, keys, per_key) in
        [(Ordering::Key, 3000, 1), (Ordering::Key, 501, 1), (Ordering::Key, 4, 1), (Ordering::Key, 5, 2), (Ordering::None, 1, 1)]
    {
        let mut model = Model::with(ordering, 2);
        model.memory = 100 * LANE_BYTES;
        model.set_parallelism(Parallelism::new(per_key, true));
        model.workers.set(&[(&[0, 1], 2)]);
        model.workers.paused = [0, 1].into();
        model.task_of = |number| u8::from(number % 2 == 0);
        model.put((0..3000).map(|number| number % keys));
        model.run(20_000);
        let (listed, counted) = model.list(&[model.select(&[1])], Listing::Uncounted);
        assert_eq!(listed.len() as u64 + counted, 1500, "{keys} keys");
        model.skip_task(&[1]);
        model.crash();
        model.put([1, 1]);
        model.run(1000);
        model.most_memory = 0;
        model.sweep();
        assert_eq!(model.letters.len(), 1500, "{keys} keys");
        assert!(model.most_memory < 2 * model.memory, "{keys} keys: {}", model.most_memory);
        model.workers.paused.clear();
        model.drain();
        assert_eq!(model.letters, BTreeSet::from_iter((2..=3000).step_by(2)));
        assert_eq!(model.delivery.details().skips(), []);
    }
}

#[test]
fn jobs_are_swept_from_backlogs_that_do_not_fit_in_memory() {
    // Every second job, a block in the middle, and the end of each backlog.
    let patterns: [fn(usize) -> u8; 3] = [
        |number| u8::from(number % 2 == 0 && number > 3),
        |number| u8::from((1000..4000).contains(&number)),
        |number| u8::from(number > 2500),
    ];
    for task_of in patterns {
        let mut model = stored_backlogs(task_of, 6000);
        model.skip_task(&[1]);
        model.restart();
        model.run(1000);
        model.most_memory = 0;
        model.sweep();
        assert_eq!(model.letters, model.set_aside);
        assert!(model.most_memory < 3000 * crate::lanes::RUN_BYTES, "{}", model.most_memory);
        model.restart();
        model.workers.paused.clear();
        model.drain();
    }
}

/// Three keys, each of which waits for a paused task.
fn stored_backlogs(task_of: fn(usize) -> u8, jobs: u32) -> Model {
    let mut model = Model::new(2);
    model.memory = 20 * LANE_BYTES;
    model.delivery.check_every = 7;
    model.workers.set(&[(&[0, 1], 2)]);
    model.workers.paused = [0, 1].into();
    model.task_of = task_of;
    model.put((0..jobs).map(|number| number % 3));
    model.run(20_000);
    assert!(!model.delivery.details().is_in_memory());
    model
}

#[test]
fn a_patched_backlog_is_delivered_whether_or_not_its_write_succeeds() {
    for seed in seeds(12) {
        fastrand::seed(seed.into());
        let mut model =
            stored_backlogs(|number| u8::from(number % 400 > 150 || fastrand::u8(..4) == 0), fastrand::u32(600..1200));
        model.skip_task(&[1]);
        model.workers.paused.clear();
        for _ in 0..6 {
            model.disk.is_failing = fastrand::u8(..3) > 0;
            model.memory = fastrand::usize(20..200) * LANE_BYTES;
            model.sweep();
            model.run(fastrand::u32(1..30));
            if fastrand::u8(..3) == 0 {
                model.crash();
            }
        }
        model.disk.is_failing = false;
        recover(&mut model);
        assert!(!model.letters.is_disjoint(&model.interrupted));
    }
}

#[test]
fn a_skipped_job_of_a_paused_task_does_not_hold_up_its_key() {
    for ordering in [Ordering::Key, Ordering::Partition] {
        let mut model = Model::with(ordering, 2);
        model.workers.set(&[(&[0, 1], 2)]);
        model.workers.paused = [1].into();
        model.task_of = |number| u8::from(number % 2 == 0);
        model.put([7; 200]);
        model.skip_task(&[1]);
        model.drain();
        assert_eq!(model.letters, model.set_aside);
    }
}

#[test]
fn skips_take_no_other_job_and_outlast_crashes() {
    for seed in seeds(6) {
        let mut model = model(seed);
        model.delivery.check_every = 7;
        model.named_every = fastrand::usize(2..30);
        model.task_of = |_| fastrand::u8(..3);
        model.set_parallelism(Parallelism::new(fastrand::u32(1..3), true));
        if seed % 4 != 1 {
            model.workers.set(&[(&[0, 1, 2], 4)]);
        }
        for _ in 0..12 {
            model.put((0..100).map(|_| [0, TOPIC][fastrand::usize(..2)] + fastrand::u32(..4)));
            model.run(fastrand::u32(1..10));
            model.skip_task(&model.log.last().unwrap().topic());
            if fastrand::bool() {
                model.sweep();
            }
            if fastrand::bool() {
                model.give_back();
            }
            disturb(&mut model, 2);
        }
        model.workers = Default::default();
        recover(&mut model);
        assert!(!model.letters.is_disjoint(&model.interrupted));
    }
}
