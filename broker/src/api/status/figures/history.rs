//! An hour of rates and lag in bounded memory.
//!
//! A frame holds one interval's figures for the queues and subscribers that were not idle. If there are too many, it keeps the busiest.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::AddAssign;

use uuid::Uuid;

use crate::peer::calls::{Point, Sample};
use crate::time::Moment;

pub const INTERVAL_MS: i64 = 10_000;
const FRAMES: usize = 360;
const SPAN_MS: i64 = 3_600_000;
const MAX_SERIES: usize = 2000;

/// Identifies a queue, a subscriber or a task within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Series(u64);

impl Series {
    pub(super) fn of(queue: Uuid, subscriber: Option<&str>) -> Self {
        let mut hasher = DefaultHasher::new();
        (queue, subscriber).hash(&mut hasher);
        Self(hasher.finish())
    }

    /// One of this subscriber's tasks.
    pub(super) fn task(self, topic: Option<&[u8]>) -> Self {
        let mut hasher = DefaultHasher::new();
        (self, topic).hash(&mut hasher);
        Self(hasher.finish())
    }
}

impl AddAssign for Point {
    fn add_assign(&mut self, other: Self) {
        self.published += other.published;
        self.delivered += other.delivered;
        self.failed += other.failed;
        self.lag = self.lag.saturating_add(other.lag);
    }
}

#[derive(Debug)]
struct Frame {
    total: Sample,
    /// Sorted.
    points: Box<[(Series, Point)]>,
    /// A series that is absent was idle. Otherwise it is unknown.
    is_complete: bool,
}

#[derive(Debug)]
pub(super) struct History {
    frames: VecDeque<Frame>,
    max_series: usize,
}

impl History {
    pub(super) fn new(max_bytes: usize) -> Self {
        let max_series = max_bytes / FRAMES / size_of::<(Series, Point)>();
        Self { frames: VecDeque::new(), max_series }
    }

    /// Leaves room for the points that another history has `taken` of the same memory. Returns how many it has kept.
    pub(super) fn record(&mut self, total: Sample, mut points: Vec<(Series, Point)>, taken: usize) -> usize {
        let room = self.max_series.saturating_sub(taken).min(MAX_SERIES);
        points.retain(|(_, point)| *point != Point::default());
        let is_complete = points.len() <= room;
        if !is_complete {
            let weight = |point: &Point| f64::from(point.published + point.delivered + point.failed) + point.lag as f64;
            points.sort_by(|(_, a), (_, b)| weight(b).total_cmp(&weight(a)));
            points.truncate(room);
        }
        points.sort_by_key(|(series, _)| *series);
        // The clock may have been set back.
        self.frames.retain(|frame| (total.time_ms - SPAN_MS + 1..total.time_ms).contains(&frame.total.time_ms));
        let kept = points.len();
        self.frames.push_back(Frame { total, points: points.into(), is_complete });
        kept
    }

    /// Oldest first. `None` selects the total.
    pub(super) fn read(&self, series: Option<Series>, now: Moment) -> Vec<Sample> {
        let sample = |frame: &Frame| {
            let Some(series) = series else { return Some(frame.total) };
            let found = frame.points.binary_search_by_key(&series, |(series, _)| *series).ok();
            let point = found.and_then(|index| frame.points.get(index)).map(|(_, point)| *point);
            Some(Sample { point: point.or(frame.is_complete.then(Point::default))?, ..frame.total })
        };
        self.frames.iter().filter(|frame| frame.total.time_ms > now.0 - SPAN_MS).filter_map(sample).collect()
    }
}

/// Adds up the brokers' samples. An interval that a broker lacks although it has an earlier one is left out, as its sum would be too low.
pub(super) fn merge(brokers: &[Vec<Sample>]) -> Vec<Sample> {
    let mut sums = BTreeMap::<i64, (Point, usize)>::new();
    for sample in brokers.iter().flatten() {
        let (sum, count) = sums.entry(sample.time_ms).or_default();
        *sum += sample.point;
        *count += 1;
    }
    let expected =
        |time_ms| brokers.iter().filter(|samples| samples.first().is_some_and(|first| first.time_ms <= time_ms)).count();
    sums.into_iter()
        .filter(|(time_ms, (_, count))| *count == expected(*time_ms))
        .map(|(time_ms, (point, _))| Sample { time_ms, point })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(interval: i64, lag: u64) -> Sample {
        Sample { time_ms: interval * INTERVAL_MS, point: Point { lag, ..Point::default() } }
    }

    #[test]
    fn an_hour_of_the_busiest_series_fits_its_share_of_memory() {
        let limit = 512 << 10;
        let mut history = History::new(512 << 10);
        for interval in 1..=400 {
            let busy = if interval == 400 { 2 } else { 200 };
            history.record(sample(interval, 7), (0..busy).map(|n| (Series(n), sample(0, n).point)).collect(), 0);
        }
        let bytes: usize = history.frames.iter().map(|frame| size_of_val(&*frame.points)).sum();
        assert!(history.frames.len() == FRAMES && bytes <= limit, "{bytes}");
        let read = |series| history.read(series, Moment(400 * INTERVAL_MS));
        assert_eq!(read(None), (41..=400).map(|interval| sample(interval, 7)).collect::<Vec<_>>());
        assert_eq!(read(Some(Series(199)))[358..], [sample(399, 199), sample(400, 0)]);
        assert_eq!(read(Some(Series(1))), [sample(400, 1)]);
    }

    #[test]
    fn times_still_rise_after_the_clock_is_set_back() {
        let mut history = History::new(512 << 10);
        for (interval, lag) in [1, 2, 3, 2].into_iter().zip(1..) {
            history.record(sample(interval, lag), Vec::new(), 0);
        }
        assert_eq!(history.read(None, Moment(0)), [sample(1, 1), sample(2, 4)]);
    }

    #[test]
    fn an_interval_needs_every_broker_that_had_started() {
        let brokers = [(1..=4).map(|interval| sample(interval, 1)).collect(), vec![sample(2, 10), sample(4, 10)], Vec::new()];
        assert_eq!(merge(&brokers), [sample(1, 1), sample(2, 11), sample(4, 11)]);
    }
}
