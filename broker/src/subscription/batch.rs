//! The messages of one call.

use std::sync::{Arc, Weak};

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::sync::oneshot;

use super::delivery::CallId;
use super::outcome::Redelivered;

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) call: CallId,
    pub(super) messages: u32,
    pub(super) bytes: usize,
    /// For a redriven dead letter: where to report the result.
    pub(super) requester: Option<oneshot::Sender<Redelivered>>,
    slices: Option<Arc<Vec<StoredSlice>>>,
    ids: Vec<MessageId>,
}

impl Batch {
    pub(super) fn new(call: CallId, slices: Vec<StoredSlice>, requester: Option<oneshot::Sender<Redelivered>>) -> Self {
        let messages = slices.iter().map(|slice| slice.count).sum();
        let bytes = slices.iter().map(|slice| slice.bytes.len()).sum();
        Self { call, messages, bytes, requester, slices: Some(Arc::new(slices)), ids: Vec::new() }
    }

    pub(super) fn slices(&self) -> &[StoredSlice] {
        self.slices.as_deref().map_or(&[], Vec::as_slice)
    }

    /// A handle for the connection that does not keep the bodies alive.
    pub(super) fn share(&self) -> Weak<Vec<StoredSlice>> {
        self.slices.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Removes the first `count` messages, and frees all bodies.
    pub(super) fn skip(&mut self, count: u32) {
        self.ids = self.free_bodies().get(count as usize..).unwrap_or_default().to_vec();
        self.messages = self.messages.saturating_sub(count);
    }

    /// Frees the bodies and returns the ids, which are all that is needed to apply a reply.
    pub(super) fn free_bodies(&mut self) -> &[MessageId] {
        if let Some(slices) = self.slices.take() {
            self.ids = slices.iter().flat_map(StoredSlice::messages).flatten().map(|message| message.id).collect();
        }
        &self.ids
    }
}
