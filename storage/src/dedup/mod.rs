//! Deduplication of puts. A put carries a [`Tag`]; a store persists a [`Receipt`] with its messages and keeps the unexpired receipts
//! in a [`ReceiptTable`].

mod budget;
mod receipt;
mod table;

use futures_util::future::BoxFuture;

pub(crate) use self::budget::ReceiptMemory;
pub use self::receipt::{Identity, Receipt, Tag};
pub use self::table::{MAX_KEYS, ReceiptTable, Skipped};
use crate::model::append::IdRuns;
use crate::model::error::StoreError;

/// Resolves to the ids of the durable messages, or to the reason why nothing was stored.
pub type TaggedAppend = BoxFuture<'static, Result<Result<IdRuns, Skipped>, StoreError>>;
