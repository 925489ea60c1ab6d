//! A push that a stream has accepted. Its results and its name count from its last partial result.

use std::sync::{Arc, Weak};
use std::time::Instant;

use hqueue_protocol::id::MessageId;

use super::finished::{Answered, Origin};
use super::frames::{Answer, JobName};
use super::orphans::Orphan;
use crate::consume_error::BatchError;
use crate::delivery::Delivery;
use crate::message::Message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    New,
    /// The last sweep found that it had not begun.
    Waiting,
    Slow,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) delivery: Delivery,
    pub(super) messages: Arc<Vec<Message>>,
    pub(super) bytes: Weak<usize>,
    /// The messages from here on were given back.
    pub(super) end: usize,
    /// When it arrived or, if it had to wait, about when it began.
    pub(super) since: Instant,
    pub(super) phase: Phase,
}

impl Job {
    /// The messages that the next result is about.
    pub(super) fn held(&self) -> &[Message] {
        self.messages.get(self.delivery.progress.reported()..self.end).unwrap_or_default()
    }

    /// The attempt of the first message that is held.
    fn attempt(&self) -> u32 {
        if self.delivery.progress.reported() == 0 { self.delivery.attempt } else { 1 }
    }

    /// The held messages, if their results have to be remembered.
    pub(super) fn to_remember(&self) -> Option<Answered<impl Iterator<Item = MessageId>>> {
        let epoch = self.delivery.epoch.filter(|_| !self.delivery.is_abandoned())?;
        let origin = Origin { partition: self.messages.first()?.partition, epoch };
        let ids = self.held().iter().map(|message| message.id);
        Some(Answered { origin, ids, attempt: self.attempt() })
    }

    pub(super) fn answer(&self, result: Result<(), BatchError>) -> Answer {
        match result {
            Err(BatchError { consumed, .. }) if consumed < self.end && self.delivery.progress.is_given_back() => {
                Answer::Kept { consumed: consumed.saturating_sub(self.delivery.progress.reported()), kept: 0 }
            }
            Err(BatchError { consumed, error }) if consumed < self.end => {
                let failure = error.at(consumed.saturating_sub(self.delivery.progress.reported()));
                Answer::Failed { failure, trace: self.delivery.progress.trace.get().cloned() }
            }
            _ => Answer::Consumed(self.held().len()),
        }
    }

    pub(super) fn orphan(&self) -> Orphan {
        let name = JobName {
            partition: self.messages.first().map_or(0, |message| message.partition),
            ids: self.held().iter().map(|message| message.id).collect(),
            attempt: self.attempt(),
            epoch: self.delivery.epoch,
            since: self.since,
            finished: None,
        };
        let progress = Arc::clone(&self.delivery.progress);
        let running = progress.close().checked_sub(1).and_then(|index| self.messages.get(index));
        let last_attempt_of =
            running.filter(|_| self.delivery.is_last_attempt).map(|message| String::from_utf8_lossy(&message.topic).into_owned());
        Orphan {
            name,
            abandoned: self.delivery.abandoned.clone(),
            progress,
            bytes: self.bytes.clone(),
            result: None,
            last_attempt_of,
            job_id: running.map(Message::job_id),
        }
    }
}
