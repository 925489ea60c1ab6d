//! Messages and metadata in PostgreSQL, for clusters that need nothing else.
//!
//! A [`PostgresUrl`] says where the database is. [`Database::open`] checks the server and creates the schema.
//! A [`PostgresStore`] keeps the messages there, and a [`PostgresCoordinator`] the metadata.

mod config;
mod connect_error;
mod connection;
mod coordinator;
mod database;
mod error;
pub mod outbox;
mod pooler;
mod schema;
mod server;
mod slot;
mod store;
mod tls;

pub use config::{PostgresUrl, UrlError};
pub use coordinator::PostgresCoordinator;
pub use database::Database;
pub use error::{Error, ErrorKind};
pub use store::load::{Loader, QueueLoader, RowKind};
pub use store::{PostgresStore, StoreOptions};
