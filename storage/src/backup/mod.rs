//! Copies of a data directory that is in use.
//!
//! A [`Snapshot`] lists files whose contents are pinned, and is read as a sequence of [`Part`]s. A [`Destination`] writes them to a
//! directory. The first file is a `format` that no broker accepts, and the last one replaces it, so no prefix of the sequence is a
//! usable data directory. The file before the last lists all others, so that later damage to the copy is found.

mod check;
mod destination;
mod file;
mod list;
mod omitted;
mod snapshot;

pub(crate) use check::{Listed, has_been_used, list_path};
pub use check::{check_before_start, discard_list, is_unused, missing_from_copy};
pub use destination::Destination;
pub(crate) use file::Contents;
pub use file::PinnedFile;
pub use omitted::omission;
pub(crate) use omitted::pin_omission;
pub use snapshot::{Part, Snapshot};
