//! Pushes dead letters to their subscriber again.
//!
//! A redrive tries every dead letter once, in calls of a few seconds that each say where the next one resumes. A call works in cycles:
//! it offers the window of its [`Agenda`] to the partitions' workers, which do the sending, and removes the letters that were accepted.
//! A worker removes an accepted letter itself if the command does not.
//!
//! A call resumes at the oldest untried letter. Later ones may have failed already, so the agenda is kept for the next call. If it is
//! lost, as in a restart, those are tried again.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use hqueue_metadata::SubscriberRecord;
use hqueue_protocol::generated::{TDeadLetterID, TOffered, TRedriven};
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::agenda::{Agenda, MAX_HELD, Origin};
use super::offers::Owners;
use super::selection::{Letter, Selection};
use super::{Confirmation, store};
use crate::catalog::Queue;
use crate::catalog::letter_format::Key;
use crate::catalog::letter_format::Removal;
use crate::memory::{Budget, Tenant, cost};
use crate::peer::Router;
use crate::refusal::Refusal;
use crate::subscription::{NO_ANSWER, REDELIVERY_PATIENCE};
use crate::wire::{read_id, to_i32, wire_id};

const TIME_LIMIT: Duration = Duration::from_secs(5);
/// A cycle ends early only if all of its letters have results. So it is short while some do, and letters that wait delay no others.
const SHORTEST_CYCLE: Duration = Duration::from_millis(10);
/// Cycles without a result grow to this length, because each one copies the window.
const LONGEST_CYCLE: Duration = Duration::from_millis(200);
/// Clients resume at once, so the oldest agendas are those of commands that were interrupted.
const MAX_SUSPENDED: usize = 32;

/// What a call that resumes a redrive has in common with the previous one.
#[derive(Debug, PartialEq, Eq)]
struct Bookmark {
    queue: Uuid,
    subscriber: String,
    is_named: bool,
    resume_at: MessageId,
}

impl Bookmark {
    fn new(selection: &Selection<'_>, resume_at: MessageId) -> Self {
        let subscriber = selection.subscriber.to_owned();
        Self { queue: selection.letters.uid, subscriber, is_named: selection.is_named(), resume_at }
    }
}

/// Runs the redrives of the dead-letter queues that this broker owns.
#[derive(Debug)]
pub struct Redrives {
    pub memory: Budget,
    /// The agendas that are between two calls, oldest first.
    suspended: Mutex<VecDeque<(Bookmark, Agenda)>>,
}

impl Redrives {
    pub fn new(memory: Budget) -> Self {
        Self { memory, suspended: Mutex::default() }
    }

    /// Pushes the selected dead letters for a few seconds, and removes those that the subscriber accepts.
    pub async fn run(
        &self,
        router: &Router,
        queue: &Queue,
        record: &SubscriberRecord,
        mut selection: Selection<'_>,
    ) -> Result<TRedriven, Refusal> {
        let mut totals = Totals::default();
        let slot = self.memory.reserve(Tenant::of(queue.name.as_str()), cost::REDRIVE);
        let Ok(_slot) = timeout(TIME_LIMIT, slot).await else {
            return Ok(totals.result(Some(selection.resumed_at().unwrap_or(selection.start))));
        };
        let mut agenda = self.resume(&selection).unwrap_or_else(|| Agenda::new(&record.options, selection.start));
        let mut owners = Owners::new(router, queue, selection.subscriber);
        let mut confirmation = Confirmation::new(router, queue, selection.subscriber);
        let deadline = Instant::now() + TIME_LIMIT;
        let mut moved_at = Instant::now();
        let mut wait = SHORTEST_CYCLE;
        loop {
            totals.accepted += fill(&mut agenda, &mut selection).await?;
            // A redrive has to work on a full disk. Without the confirmation, a crash can only make a job dead again.
            let _ = confirmation
                .obtain(selection.letters, agenda.window().map(|letter| (letter.stored_id, &letter.key)).collect())
                .await;
            if moved_at.elapsed() >= REDELIVERY_PATIENCE {
                totals.obstacle.get_or_insert_with(|| NO_ANSWER.to_owned());
            }
            let is_stopping = totals.obstacle.is_some();
            let letters = selection.letters;
            let replies = owners.offer(agenda.window().collect(), |letter| is_kept(letters, letter), wait, is_stopping).await;
            let mut cycle = totals.apply(&mut agenda, replies);
            // A worker or another command may have removed some.
            let gone = take_out(&mut agenda, |letter| !is_kept(letters, letter));
            cycle.has_results |= !gone.is_empty();
            totals.accepted += count_accepted(letters, gone);
            store::remove(selection.letters, &cycle.accepted, Removal::Accepted).await?;
            let is_late = Instant::now() >= deadline;
            let Some(oldest) = agenda.oldest() else { return Ok(totals.result(None)) };
            if is_stopping {
                // Calls in flight get the rest of the time. Their workers remove the letters of those that take longer.
                if is_late || !cycle.is_moving {
                    return Ok(totals.result(None));
                }
            } else if (cycle.has_results || cycle.is_moving) && totals.obstacle.is_none() {
                if is_late {
                    self.suspend(Bookmark::new(&selection, oldest), agenda);
                    return Ok(totals.result(Some(oldest)));
                }
                moved_at = Instant::now();
            }
            let is_busy = cycle.has_results || agenda.next_unread().is_some();
            wait = if is_busy { SHORTEST_CYCLE } else { (2 * wait).min(LONGEST_CYCLE) };
        }
    }

    fn resume(&self, selection: &Selection<'_>) -> Option<Agenda> {
        let bookmark = Bookmark::new(selection, selection.resumed_at()?);
        let mut suspended = self.suspended.lock();
        let index = suspended.iter().position(|(other, _)| *other == bookmark)?;
        suspended.remove(index).map(|(_, agenda)| agenda)
    }

    fn suspend(&self, bookmark: Bookmark, mut agenda: Agenda) {
        agenda.suspend();
        let mut suspended = self.suspended.lock();
        suspended.retain(|(other, _)| *other != bookmark);
        while suspended.len() >= MAX_SUSPENDED || suspended.iter().map(|(_, other)| other.held()).sum::<usize>() > MAX_HELD {
            suspended.pop_front();
        }
        suspended.push_back((bookmark, agenda));
    }
}

/// Fills the window. Reading on behind letters that have to wait gets the time of a short cycle, so that it does not delay the offer.
///
/// Returns how many letters were accepted and removed since the previous call of the redrive.
async fn fill(agenda: &mut Agenda, selection: &mut Selection<'_>) -> Result<usize, Refusal> {
    let mut gone = BTreeSet::new();
    while let Some(from) = agenda.next_held() {
        gone.extend(agenda.add(from, selection.read(from).await?));
    }
    let deadline = Instant::now() + SHORTEST_CYCLE;
    while let Some(from) = agenda.next_unread() {
        gone.extend(agenda.add(from, selection.read(from).await?));
        if agenda.held() > 0 && Instant::now() >= deadline {
            break;
        }
    }
    Ok(count_accepted(selection.letters, gone))
}

fn is_kept(letters: &Queue, letter: &Letter) -> bool {
    letters.letters.as_ref().is_some_and(|index| index.id_of(&letter.key).is_some())
}

/// Takes these letters out of the window, and returns their ids.
fn take_out(agenda: &mut Agenda, is_unwanted: impl Fn(&Letter) -> bool) -> BTreeSet<MessageId> {
    let unwanted = agenda.window().filter(|letter| is_unwanted(letter));
    let origins: Vec<Origin> = unwanted.map(|letter| (letter.key.partition, letter.key.id)).collect();
    origins.into_iter().filter_map(|origin| agenda.remove(origin)).map(|letter| letter.stored_id).collect()
}

/// How many of these removed letters were accepted.
fn count_accepted(letters: &Queue, gone: BTreeSet<MessageId>) -> usize {
    letters.letters.as_ref().map_or(0, |index| index.take_accepted(gone))
}

#[derive(Debug, Default)]
struct CycleResults {
    accepted: Vec<Key>,
    has_results: bool,
    is_moving: bool,
}

/// What one call of a redrive reports.
#[derive(Debug, Default)]
struct Totals {
    accepted: usize,
    failed: usize,
    /// Why the first letter failed.
    error: Option<String>,
    /// Why the subscriber cannot be called, which ends the redrive.
    obstacle: Option<String>,
}

impl Totals {
    fn apply(&mut self, agenda: &mut Agenda, replies: Vec<TOffered>) -> CycleResults {
        let mut cycle = CycleResults::default();
        let mut failures = 0;
        for TOffered { accepted, failed, error, obstacle, moving } in replies {
            cycle.accepted.extend(origins(accepted).filter_map(|origin| agenda.remove(origin)).map(|letter| letter.key));
            failures += origins(failed).filter_map(|origin| agenda.remove(origin)).count();
            cycle.is_moving |= moving == Some(true);
            self.error = self.error.take().or(error);
            self.obstacle = self.obstacle.take().or(obstacle);
        }
        self.accepted += cycle.accepted.len();
        self.failed += failures;
        CycleResults { has_results: cycle.accepted.len() + failures > 0, ..cycle }
    }

    fn result(self, resume_at: Option<MessageId>) -> TRedriven {
        let error = self.obstacle.or(self.error);
        TRedriven {
            accepted: Some(to_i32(self.accepted)),
            // A client that starts over instead of resuming would only repeat the failures.
            more: Some(resume_at.is_some() && error.is_none()),
            error,
            failed: Some(to_i32(self.failed)),
            resume_i_d: resume_at.map(wire_id),
        }
    }
}

fn origins(letters: Option<Vec<TDeadLetterID>>) -> impl Iterator<Item = Origin> {
    letters.into_iter().flatten().filter_map(|letter| Some((letter.partition?, read_id(&letter.id?).ok()?)))
}
