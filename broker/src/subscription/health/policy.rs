//! What differs between kinds of endpoints when their calls fail.

#[derive(Clone, Copy, Debug, Default)]
pub struct HealthPolicy {
    /// After calls have broken together, they are made one at a time. Otherwise a message that crashes its consumer would never fail
    /// alone (`a_message_that_crashes_its_consumer_is_dead_lettered_alone` in `tests/e2e`).
    pub(super) has_serial_mode: bool,
    /// The same message failing again counts against the endpoint, so that a blocked partition moves to another one.
    pub(super) counts_repeats: bool,
    /// A suspect endpoint loses its messages to a healthy one, so those that it has failed need no backoff.
    pub(super) fails_over: bool,
    /// A failed ping is listed as an attempt of a waiting message, because customers read that list and cannot see the status.
    pub(super) lists_pings: bool,
}

impl HealthPolicy {
    /// A consumer whose calls end with their connection.
    pub const LISTENER: Self = Self { has_serial_mode: true, counts_repeats: true, fails_over: true, lists_pings: false };
    /// A broken connection may be a proxy's, so it is never taken for a crash.
    pub const WEBHOOK: Self = Self { has_serial_mode: false, lists_pings: true, ..Self::LISTENER };
    /// A worker's lost jobs go into quarantine. Even a suspect worker gets messages while the others are full.
    pub const WORKER: Self = Self { has_serial_mode: false, counts_repeats: false, fails_over: false, lists_pings: false };
}
