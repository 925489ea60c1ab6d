//! Presents the problems that the broker has found.

use std::io::{self, Write};

use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TClusterStatus, TProblem, TQueueStatus, TSubscriptionStatus};

use super::error_text;
use crate::failure::Failure;

/// The worst first.
#[derive(Debug)]
pub(crate) struct Problems {
    all: Vec<TProblem>,
    omitted: i64,
    /// They may belong to different queues.
    names_queues: bool,
}

impl Problems {
    pub(crate) fn of_cluster(status: &TClusterStatus) -> Self {
        let omitted = status.queues.iter().flatten().filter_map(|queue| queue.omitted_problems).sum();
        Self { all: status.problems.clone().unwrap_or_default(), omitted, names_queues: true }
    }

    pub(crate) fn of_queue(status: &TQueueStatus) -> Self {
        let omitted = status.omitted_problems.unwrap_or_default();
        Self { all: status.problems.clone().unwrap_or_default(), omitted, names_queues: false }
    }

    pub(crate) fn of_subscribers(subscribers: &[TSubscriptionStatus]) -> Self {
        let all = subscribers.iter().filter_map(|status| status.problems.clone()).flatten().collect();
        Self { all, omitted: 0, names_queues: false }
    }

    /// Fails unless all of them are notices.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let failing: Vec<_> = self.all.iter().filter(|problem| !is_notice(problem)).collect();
        match failing.as_slice() {
            [] => Ok(()),
            [only] => Err(Failure::failed(format!("1 problem: {}", self.line(only)))),
            [first, ..] => Err(Failure::failed(format!("{} problems, starting with: {}", failing.len(), self.line(first)))),
        }
    }

    /// The subscribers that have a problem which quotes an error.
    pub(super) fn with_errors(&self) -> impl Iterator<Item = &str> {
        self.all.iter().filter(|problem| problem.error.is_some()).filter_map(|problem| problem.subscriber.as_deref())
    }

    /// The notices come first, so that the rest stays on the screen.
    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let (notices, others): (Vec<_>, Vec<_>) = self.all.iter().partition(|problem| is_notice(problem));
        for (heading, problems) in [("notices", notices), ("in trouble", others)] {
            if !problems.is_empty() {
                writeln!(out, "\n{heading}:")?;
            }
            for problem in problems {
                writeln!(out, "  {}", self.line(problem))?;
            }
        }
        if self.omitted > 0 {
            writeln!(out, "at least {} more are left out; list_subscribers shows every subscriber", self.omitted)?;
        }
        Ok(())
    }

    fn line(&self, problem: &TProblem) -> String {
        let job = job_of(problem).map(|job| format!(" (job {job})")).unwrap_or_default();
        let text = format!("{}{job}", problem.text.as_deref().unwrap_or_default());
        error_text(&match (&problem.subscriber, &problem.queue) {
            (Some(subscriber), Some(queue)) if self.names_queues => format!("subscriber {subscriber} of queue {queue}: {text}"),
            (Some(subscriber), _) => format!("subscriber {subscriber}: {text}"),
            (None, _) => text,
        })
    }
}

/// The job that shows the problem, such as the one with a task's last error.
fn job_of(problem: &TProblem) -> Option<JobId> {
    Some(JobId::Stored { partition: problem.partition?, id: problem.message_i_d.as_ref()?.parse().ok()? })
}

pub(super) fn is_notice(problem: &TProblem) -> bool {
    problem.severity.as_deref() == Some("notice")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(severity: &str) -> (String, bool) {
        let problem = TProblem {
            kind: Some("trial".to_owned()),
            severity: Some(severity.to_owned()),
            text: Some("new\nkind".to_owned()),
            subscriber: Some("s".to_owned()),
            ..Default::default()
        };
        let problems = Problems::of_queue(&TQueueStatus { problems: Some(vec![problem]), ..Default::default() });
        let mut out = Vec::new();
        problems.write(&mut out).unwrap();
        (String::from_utf8(out).unwrap(), problems.check().is_ok())
    }

    #[test]
    fn an_unknown_kind_is_shown_and_checked_by_its_severity() {
        assert_eq!(trial("warning"), ("\nin trouble:\n  subscriber s: new\\nkind\n".to_owned(), false));
        assert_eq!(trial("notice"), ("\nnotices:\n  subscriber s: new\\nkind\n".to_owned(), true));
    }
}
