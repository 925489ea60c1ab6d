//! The values that stores take and return. [`store`](crate::store) exports them.

pub(crate) mod append;
pub(crate) mod error;
pub(crate) mod read;
pub(crate) mod spec;
