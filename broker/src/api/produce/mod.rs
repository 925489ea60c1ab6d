//! Stores puts, or forwards them to the owner of their partition.
//!
//! Every request selects a partition (`select`), is validated (`checks`), and is then appended or forwarded (`place`).
//!
//! A put waits for a partition that is being handed over (`patience`), and later puts of the same connection and partition wait
//! for that put (`put_order`). `publishMany` (`many`) appends what it can in one `round`. The rest runs in `chains`, which forward the puts
//! for one owner together. Messages in the binary protocol are forwarded without being decoded.

mod append;
mod bundler;
mod chains;
mod checks;
mod delay;
pub mod forward;
mod many;
mod outages;
mod patience;
mod place;
pub mod producer;
mod put_order;
mod round;
mod select;
mod step;
