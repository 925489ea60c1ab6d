//! Taking a partition over from its former owner.

pub mod adoption;
pub mod call_results;
mod claims;
mod former_calls;
pub mod recovery;
mod suspension;
