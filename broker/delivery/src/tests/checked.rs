//! A state machine whose invariants are checked after every input, and whose inputs can be recorded.

use std::ops::Deref;

use hqueue_storage::delayed::Row;

use super::*;

/// Repeats one input, and returns its output as text.
type Step = Box<dyn Fn(&mut Delivery) -> String>;

pub(super) struct Checked {
    delivery: Delivery,
    beginning: (SubscriptionConfig, Start, Instant),
    /// Each input with its output, if they are recorded.
    pub(super) tape: Option<Vec<(Step, String)>>,
    /// Tests that only measure a large workload check less often, because a check visits every lane.
    pub(super) check_every: usize,
    inputs: usize,
    pub(super) memory: usize,
    /// Messages that have expired or disappeared.
    pub(super) lost: u64,
    pub(super) endings: Vec<Ending>,
}

impl Deref for Checked {
    type Target = Delivery;

    fn deref(&self) -> &Delivery {
        &self.delivery
    }
}

impl Checked {
    pub(super) fn new(options: &SubscriptionConfig, start: Start, now: Instant) -> Self {
        let delivery = Delivery::new(options, start.clone(), now);
        Self {
            delivery,
            beginning: (options.clone(), start, now),
            tape: None,
            check_every: 1,
            inputs: 0,
            memory: usize::MAX,
            lost: 0,
            endings: Vec::new(),
        }
    }

    /// Continues with a new state machine, after replaying the tape of this one.
    pub(super) fn replace(&mut self, next: Self) {
        self.replay();
        self.delivery = next.delivery;
        self.beginning = next.beginning;
        if let Some(tape) = &mut self.tape {
            tape.clear();
        }
    }

    /// Gives the recorded inputs to a new state machine, which must give the same outputs.
    pub(super) fn replay(&self) {
        let (options, start, now) = &self.beginning;
        let mut copy = Delivery::new(options, start.clone(), *now);
        for (index, (step, output)) in self.tape.iter().flatten().enumerate() {
            assert_eq!(step(&mut copy), *output, "input {index}");
        }
    }

    pub(super) fn tick(&mut self, now: Instant) {
        self.handle(Event::Tick { memory: self.memory }, now);
    }

    pub(super) fn handle(&mut self, event: Event<'static>, now: Instant) -> Losses {
        self.handle_with(event, |event| event.clone(), now)
    }

    /// Handles an event that borrows from `data`.
    pub(super) fn handle_with<T: 'static>(&mut self, data: T, event: fn(&T) -> Event<'_>, now: Instant) -> Losses {
        let losses = self.delivery.handle(event(&data), now);
        self.take_endings();
        if losses.damage.is_none() {
            self.check_after(&event(&data));
        }
        if let Some(tape) = &mut self.tape {
            tape.push((Box::new(move |copy| format!("{:?}", copy.handle(event(&data), now))), format!("{losses:?}")));
        }
        losses
    }

    pub(super) fn poll(&mut self, demand: Demand<'static>, now: Instant) -> Option<Action> {
        let action = self.delivery.poll(demand, now);
        self.take_endings();
        self.check_after(&demand);
        if let Some(tape) = &mut self.tape {
            tape.push((Box::new(move |copy| format!("{:?}", copy.poll(demand, now))), format!("{action:?}")));
        }
        action
    }

    pub(super) fn bid(&mut self) -> Option<Bid<'_>> {
        self.delivery.bid(false)
    }

    pub(super) fn letters(&mut self, limit: usize, now: Instant) -> Vec<Letter> {
        if let Some(Action::StoreLetters(letters)) = self.poll(Demand::Letters(limit), now) { letters } else { Vec::new() }
    }

    pub(super) fn queries(&mut self, rows: Rows<'static>, now: Instant) -> Vec<Query> {
        if let Some(Action::Scan(queries)) = self.poll(Demand::Scan(rows), now) { queries } else { Vec::new() }
    }

    pub(super) fn cache_workload(&mut self, query: Query, rows: Vec<Row>) {
        self.delivery.cache_workload(&query, &rows).unwrap();
        if let Some(tape) = &mut self.tape {
            tape.push((Box::new(move |copy| format!("{:?}", copy.cache_workload(&query, &rows))), "Ok(())".to_owned()));
        }
    }

    fn take_endings(&mut self) {
        while let Some(ending) = self.delivery.next_ending() {
            if let How::Gone(_) = ending.how {
                self.lost += ending.messages;
            }
            self.endings.push(ending);
        }
    }

    fn check_after(&mut self, input: &dyn std::fmt::Debug) {
        self.inputs += 1;
        if self.inputs.is_multiple_of(self.check_every)
            && let Err(violation) = self.delivery.check()
        {
            panic!("{violation} after {input:?}");
        }
    }
}
