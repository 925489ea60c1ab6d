//! Messages and metadata in a real PostgreSQL.

mod connecting;
mod coordinator;
