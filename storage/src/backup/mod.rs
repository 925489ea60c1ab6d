//! Copies of a data directory that is in use. This is not a stable API.
//!
//! A [`Snapshot`] lists files whose contents are pinned, and is read as a sequence of [`Part`]s. A [`Destination`] writes them to a
//! directory. The first file is a `format` that no broker accepts, and the last one replaces it, so no prefix of the sequence is a
//! usable data directory.

mod destination;
mod file;
mod snapshot;

pub use destination::Destination;
pub(crate) use file::Contents;
pub use file::PinnedFile;
pub use snapshot::{Part, Snapshot};
