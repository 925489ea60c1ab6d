//! Messages and metadata in a real PostgreSQL.

mod cluster;
mod connecting;
mod coordinator;
mod features;
mod fencing;
mod history;
mod operating;
mod manual;
mod pooler;
mod secrets;
mod sessions;
mod store;
mod tls;
