//! A program written against the released Rust API. The test is that it still compiles.
//!
//! It imports every exported item, calls the non-generic functions with their released types, builds all-public structs with literals,
//! matches enums exhaustively and implements the traits. Code generated from the IDL is left out, because it may gain optional fields
//! and methods. If this module stops compiling, fix the library.
#![allow(unused, deprecated, unreachable_patterns, clippy::all, reason = "frozen code that is only type-checked")]

#[rustfmt::skip]
mod broker;
#[rustfmt::skip]
mod coordination;
mod generic;
#[rustfmt::skip]
mod hbase;
#[rustfmt::skip]
mod protocol;
#[rustfmt::skip]
mod sdk;
#[rustfmt::skip]
mod storage;

/// Stands in for a value of any type.
fn any<T>() -> T {
    unreachable!("this module is never run")
}
