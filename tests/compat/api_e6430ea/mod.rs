//! A program written against what commit e6430ea added to the Rust API. The test is that it still compiles, and that `tasks` runs.
//!
//! It follows the rules of `api_39afb96`, and leaves out items that are hidden from the documentation. If this module stops
//! compiling, fix the library.
#![allow(unused, deprecated, clippy::all, reason = "frozen code")]

#[rustfmt::skip]
mod broker;
#[rustfmt::skip]
mod idl;
#[rustfmt::skip]
mod protocol;
#[rustfmt::skip]
mod sdk;
#[rustfmt::skip]
mod storage;
mod tasks;

/// Stands in for a value of any type.
fn any<T>() -> T {
    unreachable!("its callers are never run")
}
