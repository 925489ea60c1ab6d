//! The figures that are known after every event.

use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;

use crate::call::CallId;
use crate::chunk::Position;
use crate::phase::Phase;
use crate::record::Token;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    pub phase: Phase,
    /// The checkpoint to store. `began` and `version` are not set.
    pub checkpoint: Checkpoint,
    /// The record that is in use.
    pub token: Option<Token>,
    /// The same once it has been written. The checkpoint has to name it from then on.
    pub stored_token: Option<Token>,
    /// Where the next read starts.
    pub read_position: Position,
    /// The oldest unfinished message, or an id just before it.
    pub oldest: Option<MessageId>,
    /// The number of messages that have been read and are not finished.
    pub unfinished: u64,
    /// The number of finished messages after the checkpoint. Some of them may no longer be stored.
    pub finished: u64,
    /// Those of them that lie after the read position.
    pub finished_unread: u64,
    /// Some messages after the checkpoint were read with another filter, so the store would count them differently.
    pub spans_filters: bool,
    /// The last message read is `--max-span` ahead of the checkpoint.
    pub is_span_full: bool,
    /// The phase and the ordering allow another call.
    pub can_call: bool,
    /// The calls up to this one no longer affect the checkpoint, or a change is waiting for them.
    pub obsolete_to: CallId,
    pub last_resume: i64,
    /// The memory of everything but the bodies.
    pub memory: usize,
    pub body_bytes: usize,
}
