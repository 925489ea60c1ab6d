//! Stores puts, or forwards them to the owner of their partition.
//!
//! Every request selects a partition (`select`), is validated (`checks`), and is then appended or forwarded (`place`).
//!
//! A put waits for a partition that is being handed over (`patience`), and later puts of the same connection and partition wait
//! for that put (`put_order`). `publishMany` (`many`) appends what it can in one `round`. The rest runs in `chains`, which forward the puts
//! for one owner together. Messages in the binary protocol are forwarded without being decoded.
//! A `chain` of delayed or idempotent puts is stored (`delayed_round`, `idempotent_chain`) or forwarded (`forward_chain`) as a whole.
//!
//! The gateway copies a put once, into a `PutBatch`. It is copied again to join it with other puts: the requests of one
//! `publishMany` call for the same partition, and batches under 4 KiB that are written together. A put of several messages is also
//! copied to add its key if it came over HTTP, or if the key headers are larger than the messages.

mod append;
mod bundler;
mod chain;
mod chains;
mod checks;
mod delay;
mod delayed_round;
pub mod forward;
mod forward_chain;
mod idempotent_chain;
mod many;
mod outages;
mod patience;
mod place;
pub mod producer;
mod put_order;
mod round;
mod select;
mod step;
mod tags;
