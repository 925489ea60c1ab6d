//! Finds the message that a delayed put has become, by its `hq-delayed` header.

use std::ops::ControlFlow;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::delayed::{HEADER, Handle};
use hqueue_storage::store::{QueueStore, StoreError};

use crate::partition::{Walked, walk};
use crate::time::Moment;

/// A release is never early, but a step of the clock by up to a minute goes unnoticed.
const CLOCK_MARGIN_MS: i64 = 60_000;
/// Both searches together stay well within a peer's timeout.
const SEARCH_TIME: Duration = Duration::from_secs(4);
/// Every cancelled put pays for the search before its due time, which matters only after a larger step of the clock.
const EARLIER_SEARCH_TIME: Duration = Duration::from_millis(500);

/// What became of a delayed put.
#[derive(Debug, PartialEq, Eq)]
pub enum Release {
    Pending {
        topic: Vec<u8>,
    },
    Stored(MessageId),
    /// The put was released, but has no message with that number.
    NoSuchMessage,
    Never,
    /// Messages are missing where it would be.
    MayBeGone,
    /// The partition has too many messages after the due time.
    Unknown,
}

impl Release {
    /// The job's outcome and its reason, for an answer that has no stored message to explain.
    pub const fn outcome(&self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::Pending { .. } => ("scheduled", None),
            Self::Never => ("skipped", Some("cancelled")),
            Self::MayBeGone => ("unknown", Some("gone")),
            Self::Stored(_) | Self::NoSuchMessage | Self::Unknown => ("unknown", Some("not_found")),
        }
    }
}

/// Looks for message `index` of a put.
pub async fn find_release(store: &dyn QueueStore, handle: Handle, index: u32) -> Result<Release, StoreError> {
    let wanted = format!("{handle}.{index}");
    let from = MessageId::new((handle.due_ms().min(Moment::now().0) - CLOCK_MARGIN_MS).max(0), 0);
    let mut is_released = false;
    let mut visit = |message: &StoredMessage<'_>| {
        let Some(stamp) = message.header(HEADER) else { return ControlFlow::Continue(()) };
        if stamp == wanted.as_bytes() {
            return ControlFlow::Break(message.id);
        }
        is_released |= handle_of(stamp) == Some(handle);
        ControlFlow::Continue(())
    };
    let later = walk(store, handle.partition(), from..MessageId::MAX, SEARCH_TIME, &mut visit).await?;
    if let Walked::Stopped(id) = later {
        return Ok(Release::Stored(id));
    }
    if let Walked::Stopped(id) = walk(store, handle.partition(), MessageId::MIN..from, EARLIER_SEARCH_TIME, &mut visit).await? {
        return Ok(Release::Stored(id));
    }
    Ok(match later {
        Walked::Finished { has_gaps: true } if handle.due_ms() <= Moment::now().0 => Release::MayBeGone,
        Walked::Finished { .. } if is_released => Release::NoSuchMessage,
        Walked::Finished { .. } => Release::Never,
        _ => Release::Unknown,
    })
}

fn handle_of(stamp: &[u8]) -> Option<Handle> {
    std::str::from_utf8(stamp).ok()?.split_once('.')?.0.parse().ok()
}
