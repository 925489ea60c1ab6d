//! Questions about single messages, keys and positions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_metadata::{Ordering, Progress};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::Instant;

use super::keys::{self, KeyStanding};
use super::obstacle::{MessageState, Obstacle};
use super::waiting::{self, Obstacles};
use super::workload::Workload;
use crate::call::CallId;
use crate::choose::Room;
use crate::chunk::Position;
use crate::fail::RetryState;
use crate::ids::{id_of, ordinal};
use crate::lanes::{Calls, Cause, Class, Classes, Group, Kind, Lane, Lanes, Pacer, Selection, Stop, key_of};
use crate::read::{Fate, Floor, overflow};
use crate::record::{self, Census, Listing, Query, Record, Sieve};
use crate::redrive::{Redrives, Unaccepted};
use crate::redrive::{Retry, RetryProgress};
use crate::tasks::{TopicId, Unserved};

/// Where one message stands.
#[derive(Debug)]
pub struct MessageReport {
    pub is_finished: bool,
    /// The lanes in memory cannot tell whether it is finished.
    pub is_in_doubt: bool,
    /// If its lane is held back: the first message of that lane, and how many precede it there, at most.
    pub place_in_lane: Option<(MessageId, u64)>,
    /// What delays it, which may be the message itself.
    pub obstacle: Option<Obstacle>,
    /// Until when the rate limit holds its key back.
    pub paced_until: Option<Instant>,
    /// The oldest running job of its parallel key, if that is at its limit.
    pub awaited_job: Option<MessageId>,
    /// Its key is running as many jobs as it may.
    pub is_key_busy: bool,
    /// Its topic, or that of the message that it is ordered after, if that topic is not being sent.
    pub unserved: Option<(Unserved, Box<[u8]>)>,
}

#[derive(Clone, Copy, Debug)]
pub struct Details<'a> {
    pub(super) room: Room<'a>,
    pub(super) calls: &'a Calls,
    floor: &'a Floor,
    retry: &'a RetryState,
    pacer: Option<&'a Pacer>,
    pub(super) redrives: Option<&'a Redrives>,
}

impl<'a> Details<'a> {
    pub(crate) const fn new(
        room: Room<'a>,
        calls: &'a Calls,
        floor: &'a Floor,
        retry: &'a RetryState,
        pacer: Option<&'a Pacer>,
        redrives: Option<&'a Redrives>,
    ) -> Self {
        Self { room, calls, floor, retry, pacer, redrives }
    }

    /// The progress that a release before the record has stored, as far as the checkpoint has not passed it.
    pub(crate) fn progress(&self) -> Progress {
        let restored = self.room.cursor.restored();
        let mut progress = restored.map(|restored| restored.after(self.floor.checkpoint().id)).unwrap_or_default();
        self.room.lanes.skips().describe(&mut progress);
        progress.topics = self.room.cursor.filter().fingerprint;
        progress
    }

    /// Whether the checkpoint says everything about a state machine that is running and has no call.
    pub fn is_only_checkpoint(&self, now: Instant) -> bool {
        let Room { lanes, record, cursor, .. } = self.room;
        let checkpoint = self.floor.checkpoint();
        lanes.len() == 0
            && record.is_none()
            && lanes.skips().is_empty()
            && self.redrives.is_none()
            && !self.floor.has_inherited_attempts()
            && cursor.is_only_position()
            && cursor.end() == Position { id: checkpoint.id, number: checkpoint.number }
            && self.pacer.is_none_or(|pacer| !pacer.holds_any(now))
    }

    /// No later message is finished, has failed or waits for a time.
    pub fn passed(&self) -> MessageId {
        id_of(record::passed(self.room.lanes, self.room.record).after).max(self.floor.checkpoint().id)
    }

    /// How many messages have been read. Only the difference between two values has a meaning.
    pub const fn read_count(&self) -> u64 {
        self.room.cursor.offset()
    }

    pub const fn is_read_to_end(&self) -> bool {
        self.room.cursor.is_read_to_end()
    }

    /// How many more messages fit in the memory and in `--max-span`.
    pub fn room_left(&self) -> u32 {
        self.room.left(self.room.is_passing())
    }

    /// Whether the memory is full, and a write of the record would free some.
    pub fn is_cramped(&self) -> bool {
        self.room.is_cramped()
    }

    /// Whether bodies are worth keeping between calls, because the rate limit allows the next one soon.
    pub fn keeps_bodies(&self, now: Instant) -> bool {
        self.pacer.is_some_and(|pacer| !pacer.is_slow() && pacer.holds_any(now))
    }

    /// Begins a list of the unfinished messages below this id that have been read.
    pub fn census(&self, stop: MessageId) -> Census {
        Census::new(self.room.lanes, self.room.record, self.floor.checkpoint().id, stop, None)
    }

    /// The same for the messages that may be in one of these selections.
    pub fn census_of(&self, selections: Vec<Selection>, listing: Listing, stop: MessageId) -> Census {
        Census::new(self.room.lanes, self.room.record, self.floor.checkpoint().id, stop, Some(Sieve::new(selections, listing)))
    }

    /// The task of a call's first unfinished job, if that is known without its body.
    pub fn task_of(&self, call: CallId) -> Option<TopicId> {
        let lanes = self.room.lanes;
        let call = self.calls.find(call)?;
        call.topics.first().or_else(|| lanes.get(call.head(lanes)?)?.topic_id())
    }

    /// Whether this message is the first of a lane that waits for this topic.
    pub fn leads_topic(&self, id: MessageId, topic: TopicId) -> bool {
        self.room.lanes.at(ordinal(id)).is_some_and(|(_, lane)| lane.topic_id() == Some(topic))
    }

    /// The selections that were skipped, and that the checkpoint has not passed.
    pub fn skips(&self) -> &'a [Selection] {
        self.room.lanes.skips().skipped()
    }

    /// The same for those that were cancelled.
    pub fn cancels(&self) -> &'a [Selection] {
        self.room.lanes.skips().cancelled()
    }

    /// The jobs that were skipped or cancelled by id, until the checkpoint or the record shows that they have ended.
    pub fn stopped_ids(&self) -> &'a BTreeMap<MessageId, Stop> {
        self.room.lanes.skips().ids()
    }

    /// Whether a cancellation keeps this message from being sent. Without the message, only its id is compared.
    pub fn is_cancelled(&self, id: MessageId, message: Option<&StoredMessage<'_>>) -> bool {
        message.map_or_else(|| self.room.lanes.skips().cancels_id(id), |message| self.room.lanes.skips().cancels(message))
    }

    /// From this id on, messages may have been read without being in their lanes yet.
    pub fn unsorted_from(&self) -> Option<MessageId> {
        self.room.lanes.overflow().map(|(_, lane)| id_of(lane.first()))
    }

    /// Whether the subscriber works through a backlog so quickly that other reads could hold it up.
    pub fn is_fast(&self) -> bool {
        self.room.is_fast()
    }

    /// Absent lanes count as waiting until [`workload_scan`](Self::workload_scan) has covered them.
    pub fn workload(&self, now: Instant, wall_ms: i64) -> Workload {
        Workload::of(self.room, self.calls, self.retry, now, wall_ms)
    }

    /// The next scan that the workload needs. The record must not be written or loaded until its rows have been passed on.
    pub fn workload_scan(&self, now: Instant) -> Option<Query> {
        Query::count(self.room.record?, self.room.lanes.rules().timeline.time_of(now))
    }

    /// The position of a replay that has not reached the cursor yet. Every later message is unfinished.
    pub fn replays_after(&self) -> Option<MessageId> {
        self.room.cursor.replay().map(|replay| id_of(replay.after))
    }

    /// Whether the record, if there is one, has followed the latest replay.
    pub fn is_replay_stored(&self) -> bool {
        self.room.record.is_none_or(Record::has_replay_stored)
    }

    /// Whether delivery could go on without the rows of a record that has been opened.
    pub fn is_in_memory(&self) -> bool {
        self.room.record.is_none_or(|record| record.is_in_memory(self.room.lanes))
    }

    /// Whether this message was read before a truncation. A shared store cannot tell that from expiry when it reads by id.
    pub fn is_truncated(&self, id: MessageId) -> bool {
        ordinal(id) < self.room.lanes.truncated_below()
    }

    /// Whether some expired messages have yet to be loaded and counted.
    pub fn is_expiring(&self) -> bool {
        self.floor.oldest().is_some_and(|oldest| ordinal(oldest) < self.room.lanes.rules().expired_below)
    }

    /// How many waits a `resume` would end. Of the lanes that are only in the record, this includes those that a rate limit holds.
    pub fn waits(&self) -> u64 {
        let Room { lanes, record, .. } = self.room;
        let absent = |class| record.map_or(0, |record| record.absent().count(class));
        lanes.iter().filter(|(_, lane)| lane.is_waiting()).count() as u64
            + Classes::woken_by(Cause::Resume).iter().map(absent).sum::<u64>()
    }

    /// The state of a message that has led a call, or `None` if it is finished. If its lane may be absent, it is taken to be waiting.
    pub fn state_of(&self, id: MessageId) -> Option<MessageState> {
        match self.room.lanes.at(ordinal(id)) {
            Some((_, lane)) => Some(MessageState::of(lane)),
            None => self.room.record?.may_reach(ordinal(id)).then_some(MessageState::Backoff),
        }
    }

    /// Whether this message is the first of its lane, and later ones have to wait for it.
    pub fn holds_up_others(&self, id: MessageId) -> bool {
        self.room.lanes.at(ordinal(id)).is_some_and(|(_, lane)| lane.holds_up_others())
    }

    /// Whether later jobs wait for this one in its ordered key, and no other lane begins with a job of its task. It visits all lanes.
    pub fn leads_only_key_of_task(&self, id: MessageId) -> bool {
        let Room { lanes, record, .. } = self.room;
        let Some((_, lane)) = lanes.at(ordinal(id)) else { return false };
        lane.kind == Kind::Key
            && lane.backlog.count() > 1
            && record.is_none_or(|record| record.absent().is_empty())
            && lane.topic_id().is_some_and(|task| self.lanes_of(task).nth(1).is_none())
    }

    /// Whether a lane in memory begins with a job of this task. It visits all lanes.
    pub fn has_lane_of(&self, task: TopicId) -> bool {
        self.lanes_of(task).next().is_some()
    }

    fn lanes_of(&self, task: TopicId) -> impl Iterator<Item = &Lane> {
        self.room.lanes.iter().map(|(_, lane)| lane).filter(move |lane| !lane.backlog.is_empty() && lane.topic_id() == Some(task))
    }

    /// `is_loaded` means that the lanes of the message and its key are in memory if they exist. A doubt counts as "unfinished".
    pub fn message(&self, id: MessageId, message: Option<&StoredMessage<'_>>, is_loaded: bool, now: Instant) -> MessageReport {
        let Room { lanes, record, cursor, .. } = self.room;
        let name = lanes.rules().lane_of(message);
        let key = message.map(key_of);
        let own = name.and_then(|name| lanes.get(name));
        let must_search = record::has_former(lanes, record) || (key.is_none() && lanes.rules().ordering == Ordering::Key);
        let mut holder = lanes.at(ordinal(id));
        if holder.is_none() && must_search {
            holder = lanes.iter().find(|(_, lane)| lane.backlog.may_hold(ordinal(id)));
        }
        let holder = holder.map(|(_, lane)| lane);
        let mut candidates = holder.into_iter().chain(name.and_then(|name| overflow::lane_for(lanes, name)));
        let unsorted = candidates.find(|lane| lane.is_unsorted() && lane.backlog.may_hold(ordinal(id)));
        let is_unsorted = unsorted.is_some();
        // The cursor moves back only when the lanes are regrouped.
        let awaits_replay = self.replays_after().is_some_and(|after| id > after);
        let is_surely_unfinished =
            awaits_replay || id > cursor.end().id || unsorted.is_some_and(|lane| lane.backlog.is_known_to_hold(ordinal(id)));
        let lane = holder.filter(|lane| !lane.is_unsorted()).or(own);
        let is_known = record.is_none_or(|record| record.absent().is_empty()) || (is_loaded && !must_search);
        let is_finished = if id <= self.floor.checkpoint().id {
            true
        } else if awaits_replay {
            false
        } else if id > cursor.end().id {
            cursor.restored().is_some_and(|restored| restored.fate(id, key) == Fate::Finished)
        } else {
            is_known && !is_unsorted && lane.is_none_or(|lane| lane.is_resolved && !lane.backlog.may_hold(ordinal(id)))
        };
        let main = key.map(|key| lanes.rules().lane_of_key(key));
        let sent = main.and_then(|main| lanes.get(main).and_then(|lane| lane.sent).max(self.pacer?.sent(main)));
        let awaited = lane.and_then(|lane| lane.topic.as_ref()).map(|topic| &*topic.name);
        let mut topics = message.map(|message| message.topic).into_iter().chain(awaited);
        // A command may have taken the message out of the part of its lane that is only in the record.
        let is_in_gap = |lane: &Lane| lane.backlog.may_hold(ordinal(id)) && !lane.backlog.is_known_to_hold(ordinal(id));
        let is_unclear = |lane: &Lane| !lane.is_resolved || is_in_gap(lane);
        let awaited_job = main.and_then(|main| awaited_job(lanes, Group::of_parallel(main)?));
        let redriven = name.and_then(|name| self.redrives?.lane(name));
        let holds_key = |lane: &Lane| lane.kind == Kind::Key && lane.flight.is_some();
        MessageReport {
            is_finished,
            is_in_doubt: !is_surely_unfinished && (!is_known || is_unsorted || lane.is_some_and(is_unclear)),
            unserved: topics.find_map(|topic| Some((lanes.roster().why_unserved(TopicId::of(topic))?, topic.into()))),
            awaited_job,
            is_key_busy: awaited_job.is_some() || [lane, own, redriven].into_iter().flatten().any(holds_key),
            place_in_lane: lane.and_then(|lane| place_in_lane(lanes, lane, id)),
            obstacle: lane.and_then(|lane| Obstacle::of(lane, self.retry, now)),
            paced_until: sent.zip(lanes.rules().interval).map(|(sent, interval)| sent + interval).filter(|until| *until > now),
        }
    }

    /// The number of messages in an ordered key's lane, or `None` if others may still have to be sorted into it.
    #[cfg(test)]
    pub fn sorted_backlog(&self, key: &[u8]) -> Option<u64> {
        let lanes = self.room.lanes;
        let id = lanes.rules().lane_of_key(key);
        overflow::lane_for(lanes, id).is_none().then(|| lanes.get(id).map_or(0, |lane| lane.backlog.count()))
    }

    /// The keys with the largest backlogs: up to `limit` for each reason to be held back, and as many that are not. `has_unread`
    /// makes the backlogs lower bounds.
    pub fn keys(&self, limit: usize, has_unread: bool, now: Instant) -> Vec<KeyStanding> {
        keys::standings(
            self.room.lanes,
            self.room.record,
            self.retry,
            limit,
            has_unread || self.room.lanes.overflow().is_some(),
            now,
        )
    }

    /// `time_left` gives what remains of a message's TTL.
    pub fn obstacles(&self, time_left: impl Fn(MessageId) -> Duration, now: Instant) -> Obstacles {
        waiting::obstacles(self.room.lanes, self.room.record, self.retry, time_left, now)
    }

    /// The first `count` obstacles of each class that are not in a call, each with the number of messages in its lane, and whether
    /// there are further ones.
    pub fn due_next(&self, count: usize, now: Instant) -> (Vec<(Obstacle, u64)>, bool) {
        let Room { lanes, record, .. } = self.room;
        let listed = |(_, lane): (_, &Lane)| Some((Obstacle::of(lane, self.retry, now)?, lane.backlog.count()));
        let waiting = Classes::SET_BACK.without(Classes::RETRIES);
        let waiting = waiting.iter().flat_map(|class| lanes.filed(class, 0).filter_map(listed).take(count));
        // Most ready lanes of a group are not filed under their class.
        let ready = || lanes.by_place(0).filter(|(_, lane)| lane.class.is_ready() && lane.flight.is_none());
        let is_retry = |lane: &Lane| Classes::RETRIES.has(lane.class) || lane.is_isolated();
        let due = ready().filter(|(_, lane)| is_retry(lane) && lanes.unserved(lane).is_none());
        let mut obstacles: Vec<_> = due.filter_map(listed).take(count).chain(waiting).collect();
        let absent = record.map(|record| record.absent().classes()).unwrap_or_default();
        let mut has_more = !absent.and(Classes::SET_BACK).is_empty() || record::has_parked_obstacles(lanes);
        // A paused backlog must not push the retries off the list, so each topic shows only its oldest lane.
        let mut topics = BTreeSet::new();
        for (_, lane) in ready() {
            match lanes.unserved(lane) {
                Some((why, topic)) if topics.insert(topic) => {
                    obstacles.push((Obstacle::of_topic(lane, why, topic), lane.backlog.count()))
                }
                Some(_) => has_more = true,
                None => {}
            }
        }
        (obstacles, has_more)
    }

    /// The oldest message that has been read and is neither finished nor in its first attempt, or an id just before it.
    pub fn oldest_not_running(&self) -> Option<MessageId> {
        let oldest = waiting::oldest_not_running(self.room.lanes, self.room.record)?;
        Some(id_of(oldest).max(self.floor.checkpoint().id))
    }

    /// The message that `skip` applies to: the oldest one that has led an unsuccessful call, or whose task no worker has. The
    /// `expected` message takes precedence if it is blocked or its topic is not being sent.
    pub fn skippable(&self, expected: Option<MessageId>) -> Option<MessageId> {
        let lanes = self.room.lanes;
        let is_stuck = |lane: &Lane| lane.class == Class::BLOCKED || lanes.unserved(lane).is_some();
        let has_failed = |lane: &Lane| lane.trouble().is_some() || matches!(lanes.unserved(lane), Some((Unserved::NoWorker, _)));
        let blocked = expected.and_then(|id| lanes.at(ordinal(id))).filter(|(_, lane)| is_stuck(lane));
        let is_aside = |lane: &Lane| lane.class == Class::DEAD && lane.kind == Kind::Loose;
        let oldest = || lanes.by_place(0).find(|(_, lane)| has_failed(lane) && !is_aside(lane));
        blocked.or_else(oldest).map(|(_, lane)| id_of(lane.first()))
    }

    /// The first few topics that no worker has, and for which jobs are waiting.
    pub fn unknown_tasks(&self) -> Vec<Box<[u8]>> {
        let listed = self.room.lanes.index().topics().listed(self.room.lanes.roster(), Unserved::NoWorker);
        listed.filter(|waiting| waiting.pool.has_lanes()).map(|waiting| waiting.topic.name.clone()).collect()
    }

    /// The result of an offered message, if it has one.
    pub fn redriven(&self, id: MessageId) -> Option<Result<(), Unaccepted>> {
        self.redrives?.results().get(id).cloned()
    }

    pub fn is_offered_as_letter(&self, id: MessageId) -> bool {
        self.redrives.is_some_and(|redrives| redrives.has_letter(ordinal(id)))
    }

    /// Whether an offered message is in a call.
    pub fn is_redriving(&self, id: MessageId) -> bool {
        self.redrives.is_some_and(|redrives| redrives.is_in_call(id))
    }

    pub fn is_offered_as_retry(&self, id: MessageId) -> bool {
        self.redrives.is_some_and(|redrives| redrives.has_retry(id))
    }

    /// How far an offered attempt of a retry has come.
    pub fn retried(&self, id: MessageId, retry: Retry) -> RetryProgress {
        self.redrives.map_or(RetryProgress::Absent, |redrives| redrives.progress_of(id, retry))
    }

    /// Whether an offered message is in a call, or waits for a time.
    pub fn is_redrive_moving(&self) -> bool {
        self.redrives.is_some_and(|redrives| redrives.is_moving(self.room.lanes))
    }
}

fn awaited_job(lanes: &Lanes, group: Group) -> Option<MessageId> {
    if lanes.index().groups()?.calls(group) < lanes.rules().limit {
        return None;
    }
    let (_, lane) = lanes.by_place(0).find(|(id, lane)| Group::of(*id) == group && lane.is_first_in_call())?;
    Some(id_of(lane.first()))
}

fn place_in_lane(lanes: &Lanes, lane: &Lane, id: MessageId) -> Option<(MessageId, u64)> {
    let backlog = &lane.backlog;
    let at = ordinal(id);
    if (lane.class.is_ready() && lanes.unserved(lane).is_none()) || !backlog.may_hold(at) {
        return None;
    } else if lane.kind.is_loose() || lane.first() == at {
        return Some((id, 0));
    }
    let ahead = match backlog.gap() {
        Some(gap) if at >= gap.gap_start.first => {
            backlog.count_below(at.max(gap.gap_end)).saturating_sub((at < gap.gap_end).into())
        }
        _ => backlog.front().iter().map(|run| u64::from(run.count_below(at))).sum(),
    };
    Some((id_of(lane.first()), ahead))
}
