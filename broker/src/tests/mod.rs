//! Tests that span several modules.

mod api;
mod layering;
mod limits;
mod small_batches;
