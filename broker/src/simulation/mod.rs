//! Runs a whole cluster on one thread, with paused time, from a seed.
//!
//! The brokers are real from the Thrift server down to the shared-store engine. `world` replaces what lies beyond: the network, the
//! metadata servers and the database. `clients` record what they see in a `History`, which is checked against the stored messages.
//! `CONTRIBUTING.md` explains how to run more seeds and how to replay one.

mod alerts;
mod balancing;
mod clients;
mod cluster;
mod concurrency;
mod delayed;
mod evidence;
mod fairness;
mod finished;
mod floods;
mod handovers;
mod history;
mod jobs;
mod lag;
mod leases;
mod many_slots;
mod memory;
mod outcomes;
mod problems;
mod scenarios;
mod seeds;
mod slots;
mod suspension;
mod timeouts;
mod troubles;
mod world;
