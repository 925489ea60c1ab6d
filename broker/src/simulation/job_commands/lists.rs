//! Compares the lists by state with the status of each job.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::generated::{TJobSelector, TJobStatus};
use hqueue_protocol::rpc;

use super::job::What;
use super::rules::CANCELLED;
use super::scene::Scene;
use crate::simulation::history::Label;

const STATES: [&str; 7] = ["scheduled", "queued", "running", "retrying", "succeeded", "dead", "skipped"];

/// Reads all pages, and returns their rows, each with the number of its job, and their warnings.
pub(super) async fn list(scene: &Scene, state: &str, selector: &TJobSelector) -> (Vec<(usize, TJobStatus)>, Vec<String>) {
    let mut statuses = Vec::new();
    let mut warnings = Vec::new();
    let mut next = Some(String::new());
    while let Some(cursor) = next {
        let args = rpc::ListJobsByStateArgs {
            queue_name: "q".into(),
            subscriber: Vec::new(),
            state: state.to_owned(),
            selector: selector.clone(),
            cursor,
            limit: fastrand::i32(1..30),
        };
        let page = scene.insist::<rpc::ListJobsByState>(args).await;
        for job in page.jobs.into_iter().flatten() {
            statuses.push((Label::of_value(&job.arguments.unwrap()).number as usize, job.status.unwrap()));
        }
        warnings.extend(page.warnings.into_iter().flatten());
        next = page.cursor;
    }
    (statuses, warnings)
}

/// Describes each difference. No job may change its state meanwhile.
pub(super) async fn compare_with_statuses(scene: &Scene) -> Vec<String> {
    let mut differences = Vec::new();
    let mut listed = BTreeMap::<usize, Vec<(String, &str)>>::new();
    for state in STATES {
        let (statuses, warnings) = list(scene, state, &TJobSelector::new(None, None, None)).await;
        differences.extend(warnings);
        for (number, status) in statuses {
            listed.entry(number).or_default().push((status.job_i_d.unwrap(), state));
        }
    }
    let stored: BTreeSet<_> = scene.cluster.stored("q").await.iter().map(|message| Label::of(message).number as usize).collect();
    let count = scene.jobs.lock().len();
    for number in 0..count {
        let status = scene.status(number).await;
        let state = status.split('/').next().unwrap();
        // A job is listed by its message, its delayed put or its letter. Without them, it is found only by its id.
        let is_listed = match state {
            "succeeded" | "skipped" => stored.contains(&number),
            _ => state != "unknown" && status != "dead/letter_gone",
        };
        let expected = Vec::from_iter(is_listed.then(|| (scene.id_of(number), state)));
        let found = listed.remove(&number).unwrap_or_default();
        let job = &scene.jobs.lock()[number];
        // A cancellation that fails may remove a pending letter without writing the history, which the list reads.
        let lacks_history = status == CANCELLED && job.has(What::CancelFailed);
        // Once a retry has reset a job's attempts, only the list of failures shows it, whose last seconds a crash loses.
        let may_be_missing = job.has(What::MayBeRetried) && (lacks_history || state == "retrying");
        // The list cannot tell that a handle has expired under a TTL that was raised again.
        let has_old_id =
            job.has(What::Renamed) && found.iter().map(|(_, state)| state).eq(expected.iter().map(|(_, state)| state));
        if found != expected && !has_old_id && !(found.is_empty() && may_be_missing) {
            differences.push(format!("listed as {found:?} while it is {status}: {job}"));
        }
    }
    differences
}
