//! The queues that are open on this broker. `reconcile` writes this state; everything else reads it and waits on it.

mod create;
mod dense_map;
mod inbox;
pub mod letter_format;
mod letter_index;
mod letter_list;
mod letter_owner;
mod letter_removals;
mod letter_topics;
mod losses;
mod pending_format;
mod pending_letters;
mod put_counters;
mod queue;
mod registry;

pub use create::{check_ownership_quota, create_queue, queue_exists, wait_for_owners, wait_until_served};
pub use inbox::{Change, Inbox, StopRequest};
#[cfg(test)]
pub use letter_index::FORGETS_PENDING_LETTERS;
pub use letter_index::{LetterIndex, LetterSummary};
pub use letter_owner::OwnLetters;
pub use losses::Loss;
pub use pending_format::RetryMark;
pub use pending_letters::{PendingLetter, PendingLetters};
pub use queue::{Queue, store_spec};
pub use registry::{QueueRegistry, Unavailable};
