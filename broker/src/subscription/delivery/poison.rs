//! What becomes of a message that has failed for good: it blocks, or waits for its dead letter to be stored.

use std::collections::VecDeque;

use hqueue_metadata::{OnPoison, SubscriptionOptions};
use hqueue_protocol::id::MessageId;

use super::event::Effect;
use super::run::{MessageState, Run};

/// A dead letter that has to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    pub id: MessageId,
    pub attempts: u32,
    pub error: String,
}

#[derive(Debug)]
pub struct Poison {
    pub max_attempts: u32,
    on_poison: OnPoison,
    /// False for subscribers of a dead-letter queue.
    pub can_dead_letter: bool,
    /// Oldest first.
    pub letters: VecDeque<Letter>,
}

impl Poison {
    pub const fn new(options: &SubscriptionOptions, can_dead_letter: bool) -> Self {
        Self { max_attempts: options.max_attempts, on_poison: options.on_poison, can_dead_letter, letters: VecDeque::new() }
    }

    pub const fn reconfigure(&mut self, options: &SubscriptionOptions) {
        (self.max_attempts, self.on_poison) = (options.max_attempts, options.on_poison);
    }

    pub fn blocks(&self) -> bool {
        !self.can_dead_letter || self.on_poison == OnPoison::Block
    }

    /// The message was rejected, or has used up its attempts.
    pub fn give_up(&mut self, run: &mut Run, was_rejected: bool, error: &str) -> Option<Effect> {
        if !self.can_dead_letter || (self.blocks() && !was_rejected) {
            run.state = MessageState::Blocked;
            return Some(Effect::Blocked(run.first));
        }
        self.condemn(run, error);
        (!was_rejected).then_some(Effect::Poison)
    }

    /// Dead-letters a message for an operator, unless a call in flight consumes it.
    pub fn skip(&mut self, run: &mut Run) {
        match run.state {
            MessageState::InFlight(_) => run.trouble.get_or_insert_default().must_skip = true,
            MessageState::DeadLettering => {}
            _ => self.condemn(run, "skipped by an operator"),
        }
    }

    pub fn condemn(&mut self, run: &mut Run, error: &str) {
        run.state = MessageState::DeadLettering;
        let attempts = run.trouble.get_or_insert_default().attempts;
        self.letters.push_back(Letter { id: run.first, attempts, error: error.to_owned() });
    }
}
