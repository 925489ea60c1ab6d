//! Makes jobs of mixed lengths, and puts them.

use std::time::Duration;

use hqueue::{NewMessage, ProducerOptions, Queue, Target};
use serde_json::json;

use super::worker::Job;

pub(super) const SHORTEST: Duration = Duration::from_millis(10);
pub(super) const LONGEST: Duration = Duration::from_secs(10);

/// The durations are evenly spaced on a logarithmic scale.
pub(super) fn backlog(count: u32, longest: Duration) -> Vec<Job> {
    let ratio = longest.div_duration_f64(SHORTEST);
    let steps = f64::from(count.max(2) - 1);
    let duration = |number| SHORTEST.mul_f64(ratio.powf(f64::from(number) / steps));
    (0..count).map(|number| Job { number, duration: duration(number), fails: false }).collect()
}

/// Each job has its own key, so that any waiting job may run.
pub(super) async fn put(queue: &Queue, jobs: &[Job]) -> Result<(), hqueue::Error> {
    let producer = queue.producer(ProducerOptions::default())?;
    let mut puts = Vec::new();
    for job in jobs {
        let message = NewMessage::new("job", json!(job).to_string());
        puts.push(producer.enqueue(Target::Key(job.number.to_string().into()), message).await?);
    }
    for put in puts {
        put.placed().await?;
    }
    Ok(())
}
