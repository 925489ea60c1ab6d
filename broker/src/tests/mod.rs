//! Tests that span several modules.

mod api;
mod layering;
mod limits;
