//! The policy for a Thrift server, which needs a connection for each call.
//!
//! A server with a fixed number of threads accepts connections that it never serves. Each extra connection is therefore probed, and a
//! failed probe caps their number. Otherwise the broker would take every thread from the server's other clients
//! (`simulation::scaling::auto_makes_room_for_other_clients_of_a_fixed_pool`).

use std::time::Duration;

use hqueue_delivery::Capacity;
use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::contract::FlowPolicy;
use crate::subscription::flow::call::{CallEnd, Measured};
use crate::subscription::flow::lateness::Lateness;
use crate::subscription::flow::tuning::{FlowOptions, Load, Tuning};
use crate::subscription::outcome::Outcome;

/// How long a failed probe caps the connections. Pools rarely grow, and each probe leaves a socket in the server's backlog.
const CEILING_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(600));

#[derive(Debug)]
pub struct ServerPolicy {
    tuning: Tuning,
    lateness: Lateness,
    /// `auto` allows a call for each address behind the host name.
    hosts: u32,
    /// The connections that the server was found to serve, and until when that is assumed.
    ceiling: Option<(u32, Instant)>,
    failed_probes: u32,
}

impl ServerPolicy {
    pub fn new(options: FlowOptions) -> Self {
        Self {
            tuning: Tuning::new(options),
            lateness: Lateness::after_first_success(),
            hosts: 1,
            ceiling: None,
            failed_probes: 0,
        }
    }
}

impl FlowPolicy for ServerPolicy {
    fn reconfigure(&mut self, options: FlowOptions) {
        self.tuning = Tuning::new(options);
        self.on_recovered();
    }

    fn fixed_limit(&self) -> Option<u32> {
        self.tuning.fixed_limit()
    }

    fn calls(&self, _: u32) -> u32 {
        self.fixed_limit().unwrap_or_else(|| self.tuning.limit().max(self.hosts) + self.lateness.count())
    }

    fn max_connections(&self, now: Instant) -> u32 {
        match self.ceiling {
            Some((ceiling, until)) if now < until => ceiling,
            _ => MAX_CONNECTIONS.into(),
        }
    }

    fn capacity(&self, load: Load) -> Capacity {
        self.tuning.capacity(load)
    }

    fn check_late(&mut self, call: &mut Measured) -> bool {
        self.lateness.check(call)
    }

    fn end_call(&mut self, end: CallEnd<'_>) {
        self.hosts = end.hosts;
        let ceiling = self.max_connections(end.now);
        self.tuning.end_call(end, |raise| raise.from < ceiling);
        match end.outcome {
            Outcome::Consumed(_) => self.lateness.on_success(end.took()),
            Outcome::Busy { .. } => self.tuning.on_refused(end),
            _ => {}
        }
        self.lateness.end(end.call);
    }

    fn on_probe_failed(&mut self, open: u32, now: Instant) {
        if self.ceiling.is_none_or(|(_, until)| now >= until) {
            self.failed_probes += 1;
        }
        // `auto` leaves one thread to other clients.
        let ceiling = if self.fixed_limit().is_some() { open } else { open.saturating_sub(1) };
        self.ceiling = Some((ceiling.max(1), now + CEILING_BACKOFF.delay(self.failed_probes)));
    }

    /// Probes that failed during an outage say nothing about the server's capacity.
    fn on_recovered(&mut self) {
        self.ceiling = None;
        self.failed_probes = 0;
    }
}
