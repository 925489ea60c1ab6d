//! Removes from a result the queues, message keys, stack traces and parts of errors that its caller may not see.

use hqueue_protocol::generated::{
    TAttempts, TClusterStatus, TDelayedPage, TDelayedPut, TExplanation, TJobChange, TJobPage, TJobStatus, TJobs, TProblem,
    TQueueDescription, TQueueStatus, TSubscriptionStatus,
};
use hqueue_protocol::rpc;
use hqueue_protocol::unique::is_hash;
use hqueue_security::{Action, Principal};

use super::rules::Rule;
use crate::problem::redaction::redact;
use crate::problem::{Kind, derived, list, sentence};

/// Implemented on a method's arguments. A filtered method implements it only for its Thrift result, so a front end cannot convert
/// the result before it is filtered.
pub trait Filter<T> {
    fn filter(&self, _: &Principal, _: &mut T) {}
}

impl Filter<Vec<TQueueDescription>> for rpc::ListQueuesArgs {
    fn filter(&self, principal: &Principal, queues: &mut Vec<TQueueDescription>) {
        queues.retain(|queue| queue.name.as_ref().is_some_and(|name| principal.has_grant_on(name)));
    }
}

impl Filter<TClusterStatus> for rpc::ClusterStatusArgs {
    fn filter(&self, principal: &Principal, status: &mut TClusterStatus) {
        status.queues.get_or_insert_default().retain_mut(|queue| {
            let name = queue.name.as_deref().unwrap_or_default();
            hide_content(principal, name, queue.unhealthy.as_deref_mut().unwrap_or_default());
            principal.may(Action::Monitor, name, None)
        });
        if let Some(outbox) = &mut status.outbox {
            outbox.retain(|rows| rows.queue.as_ref().is_some_and(|name| principal.may(Action::Monitor, name.as_bytes(), None)));
        }
        let problems = status.problems.get_or_insert_default();
        if !principal.may_everywhere(Action::Monitor) {
            status.partial = Some(true);
            let sees_a_queue = status.queues.as_ref().is_some_and(|queues| !queues.is_empty());
            // A problem of the installation may name any queue.
            problems.retain(|problem| match &problem.queue {
                Some(queue) => principal.may(Action::Monitor, queue.as_bytes(), None),
                None => sees_a_queue && problem.affects_all_queues == Some(true),
            });
            if !sees_a_queue {
                let blind = format!("no queue is checked: {} has no monitor grant on any existing queue", principal.name());
                problems.push(Kind::Incomplete.problem(status.trouble.get_or_insert(blind).as_str()));
                list::arrange(problems);
            }
        }
        hide_problems(principal, problems);
        derived::set_cluster_warnings(status);
        status.queue_warnings = None;
    }
}

impl Filter<TQueueStatus> for rpc::QueueStatusArgs {
    fn filter(&self, principal: &Principal, status: &mut TQueueStatus) {
        hide_content(principal, &self.queue_name, status.subscriptions.as_deref_mut().unwrap_or_default());
        let problems = status.problems.get_or_insert_default();
        hide_problems(principal, problems);
        status.warnings = Some(derived::shared_warnings(problems));
    }
}

impl Filter<TQueueStatus> for rpc::SubscriberStatusArgs {
    fn filter(&self, principal: &Principal, status: &mut TQueueStatus) {
        rpc::QueueStatusArgs { queue_name: self.queue_name.clone() }.filter(principal, status);
    }
}

impl Filter<Vec<TSubscriptionStatus>> for rpc::ListSubscribersArgs {
    fn filter(&self, principal: &Principal, subscriptions: &mut Vec<TSubscriptionStatus>) {
        hide_content(principal, &self.queue_name, subscriptions);
    }
}

impl Filter<TAttempts> for rpc::ListAttemptsArgs {
    fn filter(&self, principal: &Principal, found: &mut TAttempts) {
        if !principal.may(Action::Consume, &self.queue_name, None) {
            for attempt in found.attempts.iter_mut().flatten() {
                attempt.error.iter_mut().for_each(redact);
                attempt.trace = None;
            }
        }
    }
}

impl Filter<TJobStatus> for rpc::GetJobStatusArgs {
    fn filter(&self, principal: &Principal, status: &mut TJobStatus) {
        hide_errors(principal, &self.queue_name, status);
        if !principal.may(Action::Monitor, &self.queue_name, None) {
            status.subscriber.take_if(|_| self.subscriber.is_empty());
        }
    }
}

impl Filter<TJobStatus> for rpc::AwaitJobArgs {
    fn filter(&self, principal: &Principal, status: &mut TJobStatus) {
        hide_errors(principal, &self.queue_name, status);
    }
}

impl Filter<TJobChange> for rpc::RetryJobArgs {
    fn filter(&self, principal: &Principal, change: &mut TJobChange) {
        change.status.iter_mut().for_each(|status| hide_errors(principal, &self.queue_name, status));
    }
}

impl Filter<TJobChange> for rpc::CancelJobArgs {
    fn filter(&self, principal: &Principal, change: &mut TJobChange) {
        change.status.iter_mut().for_each(|status| hide_errors(principal, &self.queue_name, status));
    }
}

impl Filter<TJobPage> for rpc::ListJobsByStateArgs {
    fn filter(&self, principal: &Principal, page: &mut TJobPage) {
        if !principal.may(Action::Consume, &self.queue_name, None) {
            for job in page.jobs.iter_mut().flatten() {
                job.status.iter_mut().for_each(|status| hide_errors(principal, &self.queue_name, status));
                job.key.take_if(|key| is_hash(key) || !Rule::JobKeys(&self.queue_name).allows(principal));
                job.arguments = None;
            }
        }
    }
}

fn hide_errors(principal: &Principal, queue: &[u8], status: &mut TJobStatus) {
    if !principal.may(Action::Monitor, queue, None) {
        status.error = None;
        status.worker = None;
    } else if !principal.may(Action::Consume, queue, None) {
        status.error.iter_mut().for_each(redact);
    }
}

impl Filter<TJobs> for rpc::ListJobsArgs {
    fn filter(&self, principal: &Principal, jobs: &mut TJobs) {
        hide_job_contents(principal, &self.queue_name, jobs);
    }
}

impl Filter<TJobs> for rpc::SelectJobsArgs {
    fn filter(&self, principal: &Principal, jobs: &mut TJobs) {
        hide_job_contents(principal, &self.queue_name, jobs);
    }
}

fn hide_job_contents(principal: &Principal, queue: &[u8], jobs: &mut TJobs) {
    if !principal.may(Action::Consume, queue, None) {
        for job in jobs.running.iter_mut().chain(&mut jobs.waiting).chain(&mut jobs.queued).flatten() {
            job.error.iter_mut().for_each(redact);
            job.key.take_if(|key| is_hash(key) || !Rule::JobKeys(queue).allows(principal));
            job.arguments = None;
        }
    }
}

impl Filter<TExplanation> for rpc::ExplainMessageArgs {
    fn filter(&self, principal: &Principal, explanation: &mut TExplanation) {
        hide_details(principal, &self.queue_name, explanation);
    }
}

impl Filter<TExplanation> for rpc::ExplainDelayedArgs {
    fn filter(&self, principal: &Principal, explanation: &mut TExplanation) {
        hide_details(principal, &self.queue_name, explanation);
    }
}

impl Filter<Vec<TDelayedPut>> for rpc::ListDelayedArgs {
    fn filter(&self, principal: &Principal, puts: &mut Vec<TDelayedPut>) {
        hide_names(principal, &self.queue_name, puts);
    }
}

impl Filter<Vec<TDelayedPut>> for rpc::ListSchedulesArgs {
    fn filter(&self, principal: &Principal, puts: &mut Vec<TDelayedPut>) {
        hide_names(principal, &self.queue_name, puts);
    }
}

impl Filter<TDelayedPage> for rpc::SelectDelayedArgs {
    fn filter(&self, principal: &Principal, page: &mut TDelayedPage) {
        hide_names(principal, &self.queue_name, page.puts.as_deref_mut().unwrap_or_default());
    }
}

fn hide_details(principal: &Principal, queue: &[u8], explanation: &mut TExplanation) {
    if !principal.may(Action::Consume, queue, None) {
        for status in explanation.subscriptions.iter_mut().flatten() {
            status.calls.iter_mut().flatten().for_each(|call| call.trace = None);
            let results = status.calls.iter_mut().flatten().map(|call| &mut call.result);
            results.chain([&mut status.last_error]).flatten().for_each(redact);
            status.text = status.redacted_text.take();
        }
    }
}

fn hide_names(principal: &Principal, queue: &[u8], puts: &mut [TDelayedPut]) {
    if !Rule::DelayedKeys(queue).allows(principal) {
        for put in puts {
            put.name = None;
            put.key = None;
        }
    }
}

/// Keeps the number of keys, and their figures.
fn hide_content(principal: &Principal, queue: &[u8], subscriptions: &mut [TSubscriptionStatus]) {
    if !principal.may(Action::Consume, queue, None) {
        for status in subscriptions {
            let keys = status.keys.iter_mut().flatten().filter_map(|entry| entry.key.as_mut());
            keys.chain(status.blocked_keys.iter_mut().flatten()).for_each(|key| *key = "(hidden)".into());
            let problems = status.problems.get_or_insert_default();
            hide_problems(principal, problems);
            status.warnings = Some(derived::warnings(&*problems));
            let causes = status.blocked_partitions.iter_mut().flatten().filter_map(|blocked| blocked.cause.as_mut());
            causes.chain(&mut status.last_error).for_each(redact);
            status.tasks.iter_mut().flatten().filter_map(|task| task.last_error.as_mut()).for_each(redact);
        }
    }
}

fn hide_problems(principal: &Principal, problems: &mut [TProblem]) {
    for problem in problems {
        let may_consume = match &problem.queue {
            Some(queue) => principal.may(Action::Consume, queue.as_bytes(), None),
            None => principal.may_everywhere(Action::Consume),
        };
        if !may_consume {
            sentence::hide(problem);
        }
    }
}
