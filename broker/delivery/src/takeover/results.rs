//! Applies the results of workers or of a former owner, in the order of their ids.
//!
//! Each result becomes a call that completes at once. It therefore applies only to the first unfinished message of an ordered lane. If a
//! result is missing, the later ones of its key are refused, and all those messages run again in order.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use super::finished::{Applied, End, Finished, ReportedLetter};
use super::search::{Found, MAX_EVICTION_WAITS, Scope, Search, Step};
use super::skipped::clear_way;
use crate::call::Reply;
use crate::choose::adoption::Unadopted;
use crate::fail::{FailureCause, FailureFacts, FailureOrigin, Grounds, Poison, Verdict, judge, poison};
use crate::ids::{Ordinal, id_of, ordinal};
use crate::tasks::{TaskList, TaskPolicy, TopicId};

/// This many results hold the state for about a millisecond.
const RESULTS_PER_TURN: u32 = 256;
/// Far more than a call has. It bounds the memory that an edited node can take.
const MAX_CALL_MESSAGES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Results {
    /// Runs of consumed messages, and the first message of each other result. The next one is last.
    pending: Vec<(Range<Ordinal>, Arc<Finished>)>,
    /// A success does not finish these, because the next message of the key would overlap their present run.
    running: BTreeSet<MessageId>,
    /// The end of the newest run of consumed messages.
    consumed_to: Ordinal,
    in_turn: u32,
    eviction_waits: u32,
    /// Some results may fit once the lanes have been regrouped, or the dead-letter queue answers.
    is_incomplete: bool,
    /// The latest search for a dead letter, with its answer once that has come.
    letter: Option<(MessageId, Option<bool>)>,
    /// The dead-letter queue has not answered. It is not asked again, because the partition would wait for each question.
    are_letters_offline: bool,
}

/// What a result means for its messages.
struct Ruling {
    reply: Reply,
    task: TaskPolicy,
    letter: Option<ReportedLetter>,
}

impl Results {
    pub(super) fn new(results: &[Arc<Finished>], running: &[MessageId]) -> Self {
        let mut pending = Vec::new();
        let mut consumed_to = 0;
        for result in results {
            if result.is_consumed() {
                pending.extend(result.runs.iter().map(|run| (run.0.clone(), Arc::clone(result))));
                consumed_to = consumed_to.max(result.runs.last().map_or(0, |run| run.0.end));
            } else {
                pending.extend(result.runs.first().map(|run| (run.0.start..run.0.start + 1, Arc::clone(result))));
            }
        }
        // A success comes before the failures of its message, which then no longer matter.
        pending.sort_unstable_by_key(|(ids, result)| Reverse((ids.start, !result.is_consumed(), result.attempt)));
        let running = running.iter().copied().collect();
        Self {
            pending,
            running,
            consumed_to,
            in_turn: 0,
            eviction_waits: 0,
            is_incomplete: false,
            letter: None,
            are_letters_offline: false,
        }
    }

    pub(super) fn on_letter(&mut self, answer: Option<bool>) {
        self.are_letters_offline |= answer.is_none();
        self.letter = self.letter.map(|(id, _)| (id, answer));
    }

    pub(super) fn next(&mut self, scope: &mut Scope<'_>, search: &mut Search) -> Found {
        while let Some((mut ids, result)) = self.pending.pop() {
            ids.start = ids.start.max(scope.checkpoint.next());
            if ids.is_empty() {
                if !result.is_consumed() {
                    // The former owner went on with the key after the dead letter, which is stored again in case it was lost.
                    poison::set_one_aside(scope.lanes, ids.end - 1);
                }
                continue;
            }
            let (Ok(found) | Err(found)) = self.try_result(scope, search, ids.start, &result);
            match found {
                Found::Result { .. } => self.eviction_waits = 0,
                Found::Refused(_) => self.is_incomplete |= !scope.phase.reads() || self.are_letters_offline,
                _ => {
                    self.pending.push((ids, result));
                    return found;
                }
            }
            self.in_turn += 1;
            self.pending.push((ids.start + 1..ids.end, result));
            if matches!(found, Found::Result { .. }) {
                return found;
            }
        }
        if self.is_incomplete { Found::Refused(Unadopted::NotYet) } else { Found::End }
    }

    fn try_result(&mut self, scope: &mut Scope<'_>, search: &mut Search, first: Ordinal, result: &Arc<Finished>) -> Step<Found> {
        if self.in_turn >= RESULTS_PER_TURN {
            self.in_turn = 0;
            return Err(Found::NeedsPause);
        }
        let id = id_of(first);
        if !scope.hold.accepts_result(result, id) || (result.is_consumed() && self.running.contains(&id)) {
            return Err(Found::Refused(Unadopted::Never));
        }
        let found = self.begin(scope, search, id, result);
        if matches!(found, Err(Found::Refused(_))) && self.eviction_waits < MAX_EVICTION_WAITS && scope.room().needs_eviction() {
            self.eviction_waits += 1;
            return Err(Found::NeedsPause);
        }
        found
    }

    fn begin(&mut self, scope: &mut Scope<'_>, search: &mut Search, id: MessageId, result: &Arc<Finished>) -> Step<Found> {
        clear_way(scope, search, id)?;
        let Ruling { reply, task, letter } = match &result.end {
            End::Reply(reply) => Ruling { reply: *reply, task: TaskPolicy::default(), letter: None },
            End::Failed(tasks) => self.rule_on_failure(scope, search, id, result, tasks.as_deref())?,
        };
        // The checkpoint counts a message's attempts, but only the record says that the last of them has ended it.
        let is_final = is_final(result, reply, scope.poison.for_task(&task));
        let is_next = |used: u32| result.attempt == 0 || result.attempt - 1 == used || (is_final && result.attempt == used);
        let mut request = if result.is_consumed() {
            search.begin_call(scope, &[id], is_next)?
        } else {
            let ids = result.runs.iter().flat_map(|run| run.0.clone()).take(MAX_CALL_MESSAGES);
            search.begin_call(scope, &ids.map(id_of).collect::<Vec<_>>(), is_next)?
        };
        if is_final
            && request.attempts == result.attempt
            && let Some((lane, _)) = scope.lanes.at(ordinal(id))
        {
            // Applying the result counts it again.
            request.attempts -= 1;
            scope.lanes.update(lane, |lane| lane.setback().trouble.get_or_insert_default().attempts = request.attempts);
        }
        let result = Applied {
            first: id,
            attempts: request.attempts,
            reply,
            source: Arc::clone(result),
            letter: letter.filter(|_| is_final),
        };
        Ok(Found::Result { call: request.call, task, result: Box::new(result) })
    }

    /// A report does not say which tasks have succeeded, or whether the former owner had given the job a place. So the last attempt of
    /// a task's job counts only if its dead letter shows that. Otherwise the job runs once more, and that call is judged.
    fn rule_on_failure(
        &mut self,
        scope: &Scope<'_>,
        search: &Search,
        id: MessageId,
        result: &Finished,
        tasks: Option<&TaskList>,
    ) -> Step<Ruling> {
        let mut declared = None;
        if let Some(tasks) = tasks {
            let topic = search.message(id)?.messages().flatten().next().map(|message| TopicId::of(message.topic));
            declared = topic.and_then(|topic| Some((topic, *tasks.get(&topic)?)));
        }
        let policy = declared.map(|(_, policy)| policy).unwrap_or_default();
        let task = declared.map(|(topic, _)| topic).filter(|_| scope.has_task_outages);
        // A batch listener may have failed for any message of a first attempt.
        let cause = if declared.is_some() || result.attempt > 1 { FailureCause::HandlerError } else { FailureCause::Shared };
        let has_evidence = self.consumed_to > ordinal(id);
        let limit = scope.poison.for_task(&policy).limit;
        let mut facts = FailureFacts::new(FailureOrigin::Report { has_letter: false }, cause, result.attempt, limit);
        facts.subscriber.has_evidence = has_evidence;
        facts.task = task.map(|_| Grounds::default());
        if !judge(facts).is_attempt() && result.messages() == 1 {
            facts.origin = FailureOrigin::Report { has_letter: self.has_letter(id)? };
        }
        let verdict = judge(facts);
        let letter = ReportedLetter { counts_for_subscriber: !has_evidence, task };
        let letter = (verdict == Verdict::Final && !limit.is_set_by_task()).then_some(letter);
        Ok(Ruling { reply: Reply::Failed(verdict.to_failure(has_evidence)), task: policy, letter })
    }

    fn has_letter(&mut self, id: MessageId) -> Step<bool> {
        match self.letter {
            Some((asked, Some(answer))) if asked == id => Ok(answer),
            _ if self.are_letters_offline => Err(Found::Refused(Unadopted::NotYet)),
            _ => {
                self.letter = Some((id, None));
                Err(Found::NeedsLetter(id))
            }
        }
    }
}

/// Whether this is a numbered attempt of one message, after which that message is given up.
fn is_final(result: &Finished, reply: Reply, poison: Poison) -> bool {
    let gives_up = match reply {
        Reply::Rejected => true,
        Reply::Failed(failure) => failure.is_attempt && poison.limit.is_last(result.attempt),
        _ => false,
    };
    gives_up && result.attempt > 0 && result.messages() == 1
}
