//! Moves lanes into the pools of their topics, unless their first messages have been skipped or cancelled.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::stored::StoredMessage;

use crate::fail::skips;
use crate::ids::{Ordinal, Run, ordinal};
use crate::lanes::{Bodies, Cause, Classes, Groups, Kind, Lane, LaneId, Lanes, Wait, Wake, detach};
use crate::tasks::{Topic, TopicId};

/// A lane whose topic gets no pool waits for the next worker to attach. Those that attach just after a restart end no wait, so it is
/// also examined again after this long.
const WITHOUT_POOL: Duration = Duration::from_secs(300);
/// This many lanes are moved before a call, which takes about a millisecond. No call of a default batch leaves more behind.
const MAX_LABELS: usize = 1000;
/// The topics of this many of a lane's runs are compared, so that most turns need no new label.
const MAX_RUNS: usize = 16;

/// The oldest ready lane of these classes whose task is not known yet.
fn next_unlabelled(lanes: &Lanes, open: Classes) -> Option<(LaneId, &Lane)> {
    if !lanes.is_sorted_by_task() {
        return None;
    }
    let common = lanes.index().common();
    let files = [common.files()].into_iter().chain(common.groups().map(Groups::busy));
    let firsts = files.flat_map(|files| open.and(files.classes()).iter().filter_map(|class| files.iter(class, 0).next()));
    let (_, id) = firsts.min()?;
    Some((id, lanes.get(id)?))
}

/// Labels such lanes, of which up to `detachable` may be new. Returns the one at which it has stopped for lack of a body.
pub fn label_ready(lanes: &mut Lanes, bodies: &mut Bodies, open: Classes, detachable: usize) -> Option<LaneId> {
    let max_lanes = lanes.len() + detachable;
    for _ in 0..MAX_LABELS {
        let (id, _) = next_unlabelled(lanes, open).filter(|_| lanes.len() < max_lanes)?;
        if label(lanes, bodies, id).is_none() {
            return Some(id);
        }
    }
    None
}

/// Whether this lane has had a turn, and a line has an older message. The reads for that line will bring its body in time.
pub fn is_ahead_of_line(lanes: &Lanes, id: LaneId) -> bool {
    let Some(lane) = lanes.get(id).filter(|lane| Classes::LINE.has(lane.class)) else { return false };
    let mut firsts =
        lanes.pools_for(None).flat_map(|(_, pool)| Classes::LINE.iter().filter_map(|class| pool.files().iter(class, 0).next()));
    firsts.any(|(order, _)| order < lane.order)
}

/// Moves a lane into the pool of its first message, whose body must be there. If not every endpoint takes that topic, the first
/// messages of a parallel key or a loose lane go there alone, so that the others can pass them.
pub fn label(lanes: &mut Lanes, bodies: &mut Bodies, id: LaneId) -> Option<()> {
    let lane = lanes.get(id)?;
    if !lanes.skips().is_empty() {
        let head = lane.backlog.head();
        let topic = topic_of(head.first, lanes, bodies)?;
        let is_cancelled = |message: &StoredMessage<'_>| *message.topic == *topic.name && lanes.skips().cancels(message);
        if let to @ 1.. = end_of_alike(std::iter::once(head), bodies, is_cancelled) {
            let run = head.below(to);
            bodies.take(run.first, run.count, usize::MAX);
            skips::finish_cancelled(lanes, id, run, topic.id);
            return Some(());
        }
        let runs = lane.backlog.front().iter().take(MAX_RUNS).copied();
        if let to @ 1.. = end_of_alike(runs, bodies, |message| lanes.skips().covers(message)) {
            for run in lane.backlog.front_below(to) {
                bodies.take(run.first, run.count, usize::MAX);
            }
            skips::condemn_front(lanes, id, to);
            return Some(());
        }
    }
    let topic = topic_of(lane.first(), lanes, bodies)?;
    let is_restricted = lanes.roster().restricts(topic.id);
    let runs = lane.backlog.front().iter().take(if is_restricted { 1 } else { MAX_RUNS });
    let topic_to = match lane.last_task {
        Some(last) if last.task == topic.id && last.from <= lane.first() => lane.backlog.end(),
        _ => end_of_alike(runs.copied(), bodies, |message| *message.topic == *topic.name),
    };
    let head = lane.backlog.head().below(topic_to);
    if lanes.roster().why_unserved(topic.id).is_some() {
        bodies.take(head.first, head.count, usize::MAX);
    }
    let mut moving = id;
    if is_restricted && lane.kind == Kind::Parallel && lane.key.is_some() {
        moving = detach::detach(lanes, id, topic_to, false).first()?.0;
    } else if is_restricted {
        detach::split(lanes, id, topic_to);
    }
    if !lanes.index().topics().has_room_for(topic.id, lanes.roster()) {
        let wait = Wait::new(lanes.rules().now + WITHOUT_POOL, Wake::default().with(Cause::NewEndpoint, true));
        return lanes.update(moving, |lane| lane.setback().wait = Some(wait));
    }
    let next_round = lanes.index().pool(Some(topic.id)).map(|pool| pool.turns()).unwrap_or_default().round().next();
    lanes.update(moving, |lane| {
        lane.topic = Some(topic);
        lane.topic_to = topic_to;
        lane.round = lane.round.and(Some(next_round));
    })
}

fn topic_of(id: Ordinal, lanes: &Lanes, bodies: &Bodies) -> Option<Arc<Topic>> {
    let slice = bodies.get(id)?;
    let name = slice.messages().flatten().find(|message| ordinal(message.id) == id)?.topic;
    Some(lanes.index().topics().intern(TopicId::of(name), name))
}

/// The id after the first messages of these runs whose bodies are there and meet a condition, or 0.
fn end_of_alike(runs: impl Iterator<Item = Run>, bodies: &Bodies, is_alike: impl Fn(&StoredMessage<'_>) -> bool) -> Ordinal {
    let mut end = 0;
    for run in runs {
        let Some(slice) = bodies.get(run.first) else { break };
        let messages = slice.messages().flatten().skip_while(|message| ordinal(message.id) < run.first);
        let last = messages.take(run.count as usize).take_while(&is_alike).last();
        end = last.map_or(end, |message| ordinal(message.id) + 1);
        if end < run.end() {
            break;
        }
    }
    end
}
