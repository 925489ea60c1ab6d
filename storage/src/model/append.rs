//! The result of an append.

use hqueue_protocol::id::MessageId;

use super::error::StoreError;

/// An append under way; resolves when it is durable.
#[derive(Debug)]
pub struct Append {
    /// The ids of the batch, in the order of its messages.
    pub ids: IdRuns,
    /// Resolves when the batch is durable and visible, or has failed.
    pub done: tokio::sync::oneshot::Receiver<Result<(), StoreError>>,
}

/// Ids that follow one another, as runs within one millisecond: a batch of a thousand is mostly one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdRuns(pub Vec<IdRun>);

/// `count` ids from `first` on, of one millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdRun {
    pub first: MessageId,
    pub count: u16,
}

impl IdRuns {
    /// Every id, in order.
    pub fn iter(&self) -> impl Iterator<Item = MessageId> + '_ {
        self.0.iter().flat_map(|run| {
            (0..run.count).map(|n| MessageId::new(run.first.timestamp, run.first.sequence.saturating_add_unsigned(n)))
        })
    }
}
