//! Runs a whole cluster on one thread, with paused time, from a seed.
//!
//! The brokers are real from the Thrift server down to the shared-store engine. `world` replaces what lies beyond: the network, the
//! metadata servers and the database. `clients` record what they see in a `History`, which is checked against the stored messages.
//! `CONTRIBUTING.md` explains how to run more seeds and how to replay one.
//!
//! | Trait | Stands for | Simulated faults |
//! |---|---|---|
//! | `Network` | The connections between brokers, and to clients | Delays, stalls, resets and lost replies |
//! | `Coordinator` | ZooKeeper or PostgreSQL | Delays, stalls and expired sessions |
//! | `Backend` | The shared store | Delays, locked tables, and failed or late writes |
//!
//! A seed chooses the puts, the commands, the behaviour of the consumers, and when brokers crash or restart. Afterwards the run is
//! checked against the invariants of `ARCHITECTURE.md`, and every memory budget must be empty. A second scenario checks delayed
//! puts, names and schedules, and must find a planted double and a planted missed occurrence. A third checks that a key keeps its
//! limit and that no slot stays free while a job is ready, and must find a planted fault against each. It also runs with workers
//! that have different tasks, where it must find a run too many and an idle slot.

mod alerts;
mod backlog;
mod balancing;
mod clients;
mod cluster;
mod concurrency;
mod delayed;
mod enrollment;
mod evidence;
mod fairness;
mod finished;
mod floods;
mod handovers;
mod history;
mod holds;
mod job_commands;
mod jobs;
mod leases;
mod many_slots;
mod memory;
mod outcomes;
mod problems;
mod rates;
mod scenarios;
mod seeds;
mod slots;
mod suspension;
mod timeouts;
mod troubles;
mod world;
