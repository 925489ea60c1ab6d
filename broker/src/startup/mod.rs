//! Turns options into a running broker.

mod advertised;
mod broker;
mod config;
mod data_folder;
mod identity;
pub mod join;
pub mod listeners;
mod peers;
mod permissions;
#[cfg(feature = "postgres")]
mod postgres;
pub mod secure_start;
pub mod services;
mod start_error;
mod store_kind;
mod stores;

pub use self::broker::Broker;
pub use self::start_error::StartError;
