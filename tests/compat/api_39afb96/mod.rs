//! A program written against what commit 39afb96 added to the Rust API. The test is that it still compiles.
//!
//! It follows the rules of `api`, and builds the new IDL structs with `..Default::default()`. If this module stops compiling,
//! fix the library.
#![allow(unused, deprecated, unreachable_patterns, clippy::all, reason = "frozen code that is only type-checked")]

#[rustfmt::skip]
mod broker;
#[rustfmt::skip]
mod coordination;
mod generic;
#[rustfmt::skip]
mod idl;
#[rustfmt::skip]
mod protocol;
#[rustfmt::skip]
mod sdk;
#[rustfmt::skip]
mod storage;

/// Implements every method of a trait.
#[derive(Debug)]
struct Full;

/// Implements only the required methods of a trait.
#[derive(Debug)]
struct Minimal;

/// Stands in for a value of any type.
fn any<T>() -> T {
    unreachable!("this module is never run")
}
