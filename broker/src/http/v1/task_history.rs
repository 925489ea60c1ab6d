//! The recent rates of a subscriber's tasks.

use axum::Json;
use axum::extract::Path;
use hqueue_json::escaped;
use hqueue_security::Action::Monitor;
use serde::Serialize;

use super::extract::{Client, NoQuery, Result, SubscriberPath};
use crate::api::INTERVAL_MS;
use crate::peer::calls::{ReadTaskHistory, Sample};

routes! {
    "/queues/{queue}/subscribers/{subscriber}/task-history" => get(task_history),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TaskHistory {
    interval_ms: i64,
    /// Up to 100 tasks, those that failed most often first. Tasks that were idle for the whole hour are absent.
    tasks: Vec<TaskSeries>,
    /// Brokers that did not answer.
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TaskSeries {
    /// As in the subscriber's `tasks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// Oldest first. Intervals whose figures are unknown are absent.
    samples: Vec<TaskSample>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TaskSample {
    /// The end of the interval.
    time_ms: i64,
    /// Jobs per second.
    finished: f32,
    /// Attempts per second.
    failed: f32,
}

/// Show the last hour's rates of each task
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/subscribers/{subscriber}/task-history",
    params(SubscriberPath),
    responses((status = 200, body = TaskHistory))
))]
async fn task_history(client: Client, Path(path): Path<SubscriberPath>, _: NoQuery) -> Result<Json<TaskHistory>> {
    let context = client.caller.authorize_read("readTaskHistory", Monitor, Some(&path.queue))?;
    let question = ReadTaskHistory { queue: path.queue, subscriber: path.subscriber };
    let (tasks, warnings) = client.backend.api.figures().task_history(context, question).await?;
    let sample = |Sample { time_ms, point }| TaskSample { time_ms, finished: point.delivered, failed: point.failed };
    let tasks = tasks.into_iter().map(|task| TaskSeries {
        topic: task.topic.map(|topic| escaped(&topic).into_owned()),
        samples: task.samples.into_iter().map(sample).collect(),
    });
    Ok(Json(TaskHistory { interval_ms: INTERVAL_MS, tasks: tasks.collect(), warnings }))
}
