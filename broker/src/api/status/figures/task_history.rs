//! Reads the last hour of a subscriber's tasks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::history::{Series, merge};
use super::{Figures, Gathered};
use crate::api::RequestContext;
use crate::peer::ask_all;
use crate::peer::calls::{Point, ReadTaskHistory, TaskSamples};
use crate::refusal::Refusal;
use crate::time::Moment;

/// An hour of this many tasks is about 2 MB of JSON.
const MAX_TASKS: usize = 100;

impl Figures {
    pub async fn task_history(&self, context: RequestContext, question: ReadTaskHistory) -> Gathered<Vec<TaskSamples>> {
        let local = self.task_history_local(context, question.clone()).await?;
        let (others, warnings) = ask_all(&self.broker.router, question).await;
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for task in others.into_iter().flatten().chain(local) {
            by_topic.entry(task.topic).or_default().push(task.samples);
        }
        let mut tasks = by_topic.into_iter().map(|(topic, brokers)| TaskSamples { topic, samples: merge(&brokers) }).collect();
        keep_worst(&mut tasks);
        Ok((tasks, warnings))
    }

    pub async fn task_history_local(&self, _: RequestContext, question: ReadTaskHistory) -> Result<Vec<TaskSamples>, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let rows = queue.subscription(&question.subscriber)?.reporter().tasks.rows();
        let subscriber = Series::of(queue.uid, Some(&question.subscriber));
        let now = Moment::now();
        let mut tasks = Vec::new();
        for row in rows {
            let samples = self.task_history.lock().read(Some(subscriber.task(row.name())), now);
            if samples.iter().any(|sample| sample.point != Point::default()) {
                tasks.push(TaskSamples { topic: row.name().map(<[u8]>::to_vec), samples });
            }
            if tasks.len() == 2 * MAX_TASKS {
                keep_worst(&mut tasks);
            }
        }
        keep_worst(&mut tasks);
        Ok(tasks)
    }
}

/// Keeps the tasks that failed in the most intervals, and then those that ran in the most.
fn keep_worst(tasks: &mut Vec<TaskSamples>) {
    tasks.sort_by_cached_key(|task| {
        let failing = task.samples.iter().filter(|sample| sample.point.failed > 0.0).count();
        let running = task.samples.iter().filter(|sample| sample.point.delivered > 0.0).count();
        Reverse((failing, running))
    });
    tasks.truncate(MAX_TASKS);
}
