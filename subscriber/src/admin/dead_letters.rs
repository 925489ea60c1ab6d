//! The arguments and results of commands on dead letters.

use hqueue_protocol::generated::{TDeadLetterID, TMessageID};
use hqueue_protocol::id::MessageId;

/// The result of a redrive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redriven {
    /// How many dead letters the subscriber accepted. They are removed.
    pub accepted: u32,
    /// Whether dead letters remain to be redriven. If so, call again.
    pub more: bool,
    /// Why the redrive stopped early. Dead letters that were not accepted are kept.
    pub error: Option<String>,
}

pub(super) fn letter_ids(ids: &[(i16, MessageId)]) -> Vec<TDeadLetterID> {
    let id = |id: &MessageId| TMessageID { timestamp: Some(id.timestamp), sequence_i_d: Some(id.sequence) };
    ids.iter().map(|(partition, at)| TDeadLetterID { partition: Some(*partition), id: Some(id(at)) }).collect()
}
