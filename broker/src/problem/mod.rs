//! What is a problem, how severe it is, and how it is worded.
//!
//! A problem is a `TProblem`: a [`Kind`], a subject and the parts of a sentence. Each broker finds those of its own partitions
//! (`api/status/problems/`), and the broker that was asked for a status merges them. The command line, the console, the metrics and
//! the log only present them.
//!
//! Some problems depend on shares of the whole cluster. The brokers exchange those figures in advance (`api/status/problems/trends.rs`),
//! so that a scrape needs no other broker.
//!
//! To add a kind, give it a row in `kind.rs` and in `docs/status.md`, return it where the condition is known, and provoke it in
//! `tests/e2e/problems.rs`.

pub mod derived;
pub mod findings;
mod kind;
pub mod list;
pub mod redaction;
pub mod rules;
pub mod sentence;
pub mod status;
pub mod subscriber;
mod tasks;
#[cfg(test)]
mod tests;
pub mod trend;

pub use self::kind::{Kind, Severity};
