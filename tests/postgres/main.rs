//! Messages and metadata in a real PostgreSQL.

mod connecting;
mod coordinator;
mod pooler;
mod sessions;
mod tls;
