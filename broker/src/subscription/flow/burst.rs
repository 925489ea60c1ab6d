//! How many pushes a stream may have in flight while its consumer answers quickly.
//!
//! Another push costs a stream nothing, and a quick answer shows that no work is piling up in the consumer. So partitions do not wait for
//! each other unless the handlers are slow, in which case the search measures what helps.
//!
//! The search alone leaves partitions waiting for a few round trips (`a_commit_to_many_partitions_is_pushed_at_once`).

use std::time::Duration;

use hqueue_metadata::MAX_CONNECTIONS;

/// Longer than a round trip within a region, and short enough that little work can pile up in the consumer.
const QUICK: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, Default)]
pub struct Burst(u32);

impl Burst {
    pub const fn size(self) -> u32 {
        self.0
    }

    /// Records a successful push. The size doubles with each round trip, as long as all of it is used.
    pub fn record(&mut self, took: Duration, in_flight: u32, work_is_waiting: bool) {
        if took > QUICK {
            self.0 /= 2;
        } else if work_is_waiting {
            self.0 = (self.0.max(in_flight) + 1).min(MAX_CONNECTIONS.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The most pushes in flight to a consumer with this many threads, which needs 1 ms for each.
    fn peak(threads: u32) -> u32 {
        let mut burst = Burst::default();
        let push = |_| {
            let in_flight = burst.size().max(1);
            burst.record(Duration::from_millis(in_flight.div_ceil(threads).into()), in_flight, true);
            burst.size()
        };
        (0..1000).map(push).max().unwrap()
    }

    #[test]
    fn it_grows_until_work_piles_up_in_the_consumer() {
        assert_eq!([1, 4, 1000].map(peak), [21, 81, 256]);
    }
}
