//! The README's Rust code is an excerpt of an example that the Rust SDK's tests compile and run.

use crate::document::Document;

#[test]
fn the_listener_is_that_of_the_tested_example() {
    let readme = Document::read("README.md").text;
    let (_, rest) = readme.split_once("```rust\n").expect("a Rust block");
    let (listener, _) = rest.split_once("```").expect("its end");
    assert!(include_str!("../../subscriber/tests/sdk/manual/subscribe.rs").contains(listener), "{listener}");
}
