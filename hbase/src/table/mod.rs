//! The tables of queues: made, described, emptied, removed.
//!
//! A table of ours says in its attributes which queue it belongs to, and which making of it this is: records elsewhere go by the
//! latter.

mod change;
mod describe;
mod name;
mod rows;
mod spec;

pub use change::{MayGoOn, adopt, create, ensure_namespace, remove, set_enabled, set_ttl, truncate};
pub use describe::{Description, Region, cluster_id, describe, exists, is_enabled, regions};
pub(crate) use describe::{descriptor, find_descriptor, if_exists, list};
pub use name::TableName;
pub(crate) use rows::{delete_cells, edge_key};
pub use rows::{delete_rows, why_no_queue};
pub use spec::{Compression, Identity, TableSpec};
