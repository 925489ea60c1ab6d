//! The rule for what a call's outcome means for its messages.

use tokio::time::Instant;

use super::ledger::Ledger;
use super::state::{Case, Finding, Health, State};
use crate::subscription::delivery::{Failure, Reply};
use crate::subscription::outcome::Outcome;

/// Also updates the endpoint's health.
pub fn judge(case: Case<'_>, health: &mut Health, ledger: &mut Ledger, now: Instant) -> Reply {
    let was_failing = health.is_failing();
    let finding = health.end(case, now);
    let has_evidence = finding == Finding::Evidence;
    // This endpoint keeps failing while another one works.
    let is_excused = case.has_substitute && was_failing && finding == Finding::Unproven && health.state(now) >= State::Suspect;
    let is_own_error = match *case.outcome {
        Outcome::Consumed(consumed) if consumed < case.messages => return Reply::First(consumed),
        Outcome::Consumed(_) => return Reply::All,
        Outcome::Rejected(_) => return Reply::Rejected,
        Outcome::Deferred { after, .. } => return Reply::Deferred(after),
        Outcome::GivenBack | Outcome::Moved => return Reply::Inconclusive,
        Outcome::Lost(_) if !case.suspicion.is_kept_apart() => return Reply::Lost,
        // A worker keeps getting messages while the others are full, so those that it fails have to back off.
        _ if finding == Finding::Nothing || (is_excused && !health.is_worker()) => return Reply::Inconclusive,
        Outcome::Busy { .. } | Outcome::Gone(_) => return Reply::Busy { has_evidence },
        Outcome::Failed(_) | Outcome::Overrun(_) => true,
        Outcome::Lost(_) | Outcome::Doubtful { .. } | Outcome::TooLarge(_) | Outcome::Unsent(_) => finding == Finding::Crash,
    };
    let is_crash = case.outcome.is_crash();
    // A message of another queue or broker may have caused the crash, unless this one was kept apart from all suspects.
    let may_count = !is_excused && (case.was_apart || !is_crash);
    let is_attempt = may_count && (has_evidence || (is_own_error && ledger.charge(case.first, now)));
    Reply::Failed(Failure { is_attempt, has_evidence, is_outage: !is_attempt && ledger.is_failing(), is_crash })
}
