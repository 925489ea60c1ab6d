//! Plans the moves that relieve overloaded brokers. It does no I/O and reads no clock.
//!
//! Each move leaves its receiver clearly below the load that the giver had, so a steady load causes a finite number of moves, and noise
//! cannot reverse one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_metadata::{Assignment, LoadRecord};
use tokio::time::Instant;

use crate::cluster::ownership::MESSAGE_WEIGHT;
use crate::cluster::spreading::Spread;

/// A broker with less load, about 50 small messages per second, is never overloaded.
const MIN_LOAD: u64 = 50 * MESSAGE_WEIGHT;
/// A broker is overloaded above this percentage of the mean.
const OVERLOADED: u64 = 125;
/// It then gives partitions away until it is down to this percentage.
const RELIEVED: u64 = 110;
/// A receiver ends with at most this percentage of the giver's load.
const RECEIVER: u64 = 85;
/// Moves that shed less than this percentage of the giver's load are not worth their interruption.
const MIN_GAIN: u64 = 10;
/// The most partitions that one broker gives away at once.
const MAX_MOVES: usize = 32;
/// How long an overload has to last. This spans several reports, so a burst moves nothing.
const SUSTAINED: Duration = Duration::from_secs(30);

/// The reports of the brokers that take part.
pub(in crate::cluster) type Reports<'a> = BTreeMap<&'a str, LoadRecord>;

#[derive(Debug, Default)]
pub(in crate::cluster) struct Relief {
    /// The brokers that moves would relieve, and since when.
    overloaded: BTreeMap<String, Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Partition<'a> {
    queue: &'a Spread,
    number: i16,
    load: u64,
}

/// The load of each broker.
type Loads<'a> = BTreeMap<&'a str, u64>;
/// Partitions and their new brokers.
type Moves<'a> = Vec<(Partition<'a>, &'a str)>;

impl Relief {
    /// Returns the assignments that change, and when to plan again.
    pub(in crate::cluster) fn plan(
        &mut self,
        queues: &[Spread],
        reports: &Reports<'_>,
        now: Instant,
    ) -> (Vec<(String, Assignment)>, Option<Instant>) {
        let (mut loads, mut movable) = attribute(queues, reports);
        let mean = loads.values().fold(0, |sum: u64, load| sum.saturating_add(*load)) / loads.len().max(1) as u64;
        let mut givers: Vec<_> = loads.iter().map(|(broker, load)| (Reverse(*load), *broker)).collect();
        givers.retain(|(Reverse(load), _)| *load >= MIN_LOAD && *load > percent(mean, OVERLOADED));
        givers.sort_unstable();
        let earlier = std::mem::take(&mut self.overloaded);
        let mut moves = Moves::new();
        for (_, giver) in givers {
            let Some((shed, after)) = shed(giver, movable.remove(giver).unwrap_or_default(), &loads, mean) else { continue };
            let since = earlier.get(giver).copied().unwrap_or(now);
            if now < since + SUSTAINED {
                self.overloaded.insert(giver.to_owned(), since);
            } else {
                tracing::info!(broker = giver, partitions = shed.len(), "moving partitions off an overloaded broker");
                moves.extend(shed);
                loads = after;
            }
        }
        (assignments(&moves), self.overloaded.values().min().map(|since| *since + SUSTAINED))
    }
}

/// Returns each broker's load, and its partitions that may move. Traffic counts for the broker that a partition is assigned to now,
/// whichever broker has reported it.
fn attribute<'a>(queues: &'a [Spread], reports: &Reports<'a>) -> (Loads<'a>, BTreeMap<&'a str, Vec<Partition<'a>>>) {
    let mut loads: Loads<'_> = reports.iter().map(|(broker, report)| (*broker, report.rest)).collect();
    let mut movable = BTreeMap::<_, Vec<_>>::new();
    for queue in queues {
        let Some(assignment) = &queue.assignment else { continue };
        let mut partitions = BTreeMap::<i16, u64>::new();
        for (number, load) in reports.values().filter_map(|report| report.queues.get(&queue.name)).flatten() {
            partitions.entry(*number).and_modify(|sum| *sum = sum.saturating_add(*load)).or_insert(*load);
        }
        for (number, load) in partitions {
            let Some(broker) = assignment.broker_of(number) else { continue };
            loads.entry(broker).and_modify(|sum| *sum = sum.saturating_add(load));
            if load > 0 && !assignment.is_manual(number) {
                movable.entry(&**broker).or_default().push(Partition { queue, number, load });
            }
        }
    }
    (loads, movable)
}

/// Gives partitions to the least loaded brokers, largest first. Returns the moves and the resulting loads, if they are worth it.
fn shed<'a>(giver: &'a str, mut partitions: Vec<Partition<'a>>, loads: &Loads<'a>, mean: u64) -> Option<(Moves<'a>, Loads<'a>)> {
    let before = *loads.get(giver)?;
    let mut loads = loads.clone();
    let mut moves = Moves::new();
    let mut left = before;
    partitions.sort_by_key(|partition| Reverse(partition.load));
    for partition in partitions {
        if left <= percent(mean, RELIEVED) || moves.len() == MAX_MOVES {
            break;
        }
        let (receiver, load) = loads.iter_mut().filter(|(broker, _)| **broker != giver).min_by_key(|(_, load)| **load)?;
        if load.saturating_add(partition.load) <= percent(left, RECEIVER) {
            *load += partition.load;
            left = left.saturating_sub(partition.load);
            moves.push((partition, *receiver));
        }
    }
    loads.insert(giver, left);
    (before - left >= percent(before, MIN_GAIN) || moves.len() == MAX_MOVES).then_some((moves, loads))
}

fn assignments(moves: &Moves<'_>) -> Vec<(String, Assignment)> {
    let mut changed = BTreeMap::new();
    for (Partition { queue, number, .. }, receiver) in moves {
        let assignment = changed.entry(queue.name.clone()).or_insert_with(|| queue.assignment.clone().unwrap_or_default());
        *assignment = assignment.moved(*number, receiver, queue.partitions);
    }
    changed.into_iter().collect()
}

fn percent(load: u64, percentage: u64) -> u64 {
    (load / 100).saturating_mul(percentage)
}
