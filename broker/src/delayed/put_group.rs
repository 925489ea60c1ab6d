//! Puts that reach their releasers at the same moment, so that those of a partition share a write.

use std::collections::BTreeMap;

use hqueue_storage::delayed::{NewPut, Scheduled};
use tokio::sync::oneshot;

use super::mailbox::{Request, answer};
use crate::refusal::Refusal;

/// The argument of [`Scheduler::put_all`](super::Scheduler::put_all).
#[derive(Default)]
pub struct PutGroup {
    pub(super) by_partition: BTreeMap<i16, Vec<Request>>,
}

impl PutGroup {
    /// Takes the arguments of [`Scheduler::put`](super::Scheduler::put).
    pub fn add(&mut self, partition: i16, put: NewPut, among: Option<i16>) -> PutReply {
        let (reply, result) = oneshot::channel();
        self.by_partition.entry(partition).or_default().push(Request::Put { put, among, reply });
        PutReply(result)
    }
}

pub struct PutReply(oneshot::Receiver<Result<Scheduled, Refusal>>);

impl PutReply {
    pub async fn durable(self) -> Result<Scheduled, Refusal> {
        answer(self.0).await
    }
}
