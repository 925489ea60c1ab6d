//! Messages and metadata in a real PostgreSQL.

mod clock;
mod cluster;
mod compat;
mod connecting;
mod coordinator;
mod disk_full;
mod features;
mod fencing;
mod history;
mod holdups;
mod identity;
mod manual;
mod migrate;
mod operating;
mod outbox;
mod pooler;
mod restores;
mod roles;
mod secrets;
mod sessions;
mod sharing;
mod snapshots;
mod status;
mod store;
mod tls;
mod waiting;
