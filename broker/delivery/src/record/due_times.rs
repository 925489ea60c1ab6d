//! Counts messages by when they became due, in bounded memory. The total is exact, and the earliest time may be too early.

/// A span then covers at most about a thirtieth of the time from the first message to the last.
const MAX_SPANS: usize = 64;
/// Nobody acts on a smaller difference in age, and most messages then join an existing span.
const MIN_SPAN_MS: i64 = 1000;

#[derive(Clone, Copy, Debug)]
struct Span {
    first_ms: i64,
    last_ms: i64,
    messages: u64,
}

/// The spans are sorted, and do not overlap.
#[derive(Debug, Default)]
pub struct DueTimes(Vec<Span>);

impl DueTimes {
    pub(super) const MAX_BYTES: usize = MAX_SPANS * size_of::<Span>();

    pub fn messages(&self) -> u64 {
        self.0.iter().map(|span| span.messages).sum()
    }

    pub fn earliest_ms(&self) -> Option<i64> {
        self.0.first().map(|span| span.first_ms)
    }

    pub(super) fn add(&mut self, due_ms: i64, messages: u64) {
        if let Some(span) = self.span_from(due_ms)
            && due_ms <= span.last_ms.max(span.first_ms.saturating_add(MIN_SPAN_MS))
        {
            span.last_ms = span.last_ms.max(due_ms);
            span.messages += messages;
            return;
        }
        let index = self.0.partition_point(|span| span.first_ms <= due_ms);
        self.0.insert(index, Span { first_ms: due_ms, last_ms: due_ms, messages });
        if self.0.len() == MAX_SPANS {
            self.join_closest();
        }
    }

    pub(super) fn remove(&mut self, due_ms: i64, messages: u64) {
        let Some(span) = self.span_from(due_ms) else { return };
        span.messages = span.messages.saturating_sub(messages);
        if span.messages == 0 {
            self.0.retain(|span| span.messages > 0);
        }
    }

    /// The last span that begins no later than this.
    fn span_from(&mut self, due_ms: i64) -> Option<&mut Span> {
        let index = self.0.partition_point(|span| span.first_ms <= due_ms).checked_sub(1)?;
        self.0.get_mut(index)
    }

    fn join_closest(&mut self) {
        let pairs = self.0.iter().zip(self.0.iter().skip(1)).enumerate();
        let Some((index, _)) = pairs.min_by_key(|(_, (earlier, later))| later.last_ms.abs_diff(earlier.first_ms)) else { return };
        let later = self.0.remove(index + 1);
        if let Some(earlier) = self.0.get_mut(index) {
            earlier.last_ms = later.last_ms;
            earlier.messages += later.messages;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_exact_and_the_earliest_time_is_close() {
        let mut minutes: Vec<i64> = (0..3000).collect();
        fastrand::Rng::with_seed(1).shuffle(&mut minutes);
        let mut times = DueTimes::default();
        for minute in minutes {
            times.add(minute * 60_000, 2);
        }
        assert!(times.0.capacity() <= MAX_SPANS);
        for minute in 0..3000_i64 {
            assert_eq!(times.messages(), 2 * minute.abs_diff(3000));
            assert!((minute - 100..=minute).contains(&(times.earliest_ms().unwrap() / 60_000)));
            times.remove(minute * 60_000, 2);
        }
        assert_eq!(times.earliest_ms(), None);
    }
}
