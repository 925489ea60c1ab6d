//! Decides how long a put waits for its partition.

use std::time::Duration;

use crate::peer::{CLAIM_TIMEOUT, Origin};

/// How long a put waits for an unreachable owner if its client retries. That covers the news of a planned handover. After a crash the client
/// does better by itself: it can choose another partition, and its other calls do not wait behind this one.
const RETRIED_TIMEOUT: Duration = Duration::from_millis(200);

/// Why an attempt has not placed a put. Nothing was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RouteFault {
    /// The partition is between owners.
    Unclaimed,
    /// Two brokers disagree about the owner.
    Misrouted,
    /// The owner does not accept connections.
    Unreachable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// Keep trying until this long after the put's arrival.
    For(Duration),
    /// Soon return the put to the broker that forwarded it. A long wait would delay every other reply on their connection.
    Return,
}

/// `put_timeout` is the time allowed for a partition to get an owner. `is_retried`: the client repeats a put that is refused, or had better,
/// because earlier puts have waited for this owner in vain.
pub(super) fn patience(
    fault: RouteFault,
    origin: Origin,
    expects_new_owners: bool,
    put_timeout: Duration,
    is_retried: bool,
) -> Patience {
    let timeout = match fault {
        RouteFault::Misrouted | RouteFault::Unreachable if !expects_new_owners => Duration::ZERO,
        RouteFault::Unclaimed | RouteFault::Misrouted => put_timeout,
        RouteFault::Unreachable if is_retried => RETRIED_TIMEOUT,
        RouteFault::Unreachable => CLAIM_TIMEOUT,
    };
    if origin == Origin::Broker && timeout > CLAIM_TIMEOUT { Patience::Return } else { Patience::For(timeout) }
}

#[cfg(test)]
mod tests {
    use super::Origin::{Broker, Client};
    use super::RouteFault::{Misrouted, Unclaimed, Unreachable};
    use super::*;

    #[test]
    fn a_put_waits_only_for_what_can_change_and_never_long_between_brokers() {
        let short = CLAIM_TIMEOUT;
        let long = Duration::from_secs(12);
        for (fault, origin, moves, timeout, expected) in [
            (Unclaimed, Client, false, short, Patience::For(short)),
            (Unclaimed, Client, true, long, Patience::For(long)),
            (Unclaimed, Broker, false, short, Patience::For(short)),
            (Unclaimed, Broker, true, long, Patience::Return),
            (Misrouted, Client, false, short, Patience::For(Duration::ZERO)),
            (Misrouted, Client, true, long, Patience::For(long)),
            (Misrouted, Broker, true, long, Patience::Return),
            (Unreachable, Client, false, short, Patience::For(Duration::ZERO)),
            (Unreachable, Client, true, long, Patience::For(short)),
        ] {
            assert_eq!(patience(fault, origin, moves, timeout, false), expected, "{fault:?} {origin:?} {moves}");
        }
    }

    #[test]
    fn a_put_that_is_retried_waits_for_a_handover_but_hardly_for_a_crashed_owner() {
        let long = Duration::from_secs(12);
        assert_eq!(patience(Unclaimed, Client, true, long, true), Patience::For(long));
        assert_eq!(patience(Unreachable, Client, true, long, true), Patience::For(RETRIED_TIMEOUT));
    }
}
