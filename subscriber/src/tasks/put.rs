//! A job as a put that is safe to repeat.

use std::hash::{BuildHasher, RandomState};
use std::slice;
use std::time::{Duration, SystemTime};

use hqueue_protocol::key::INVENTED_KEY_PREFIX;
use serde::Serialize;

use super::{JobOptions, Task, argument};
use crate::{Error, IfPending, NewMessage, PublishOptions, Published, Queue, Target};

/// A queue remembers an idempotency key for 2 minutes by default, and the last try may take 30 s.
const IDEMPOTENT_FOR: Duration = Duration::from_secs(90);
/// The time that a retry is given to reach the broker before its job is due.
const TRANSIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct JobPut {
    pub(super) task: &'static str,
    pub(super) options: JobOptions,
    pub(super) message: NewMessage,
    key: String,
    publish: PublishOptions,
}

impl JobPut {
    /// Checks everything that needs no broker.
    pub(super) fn new<A: Serialize>(task: &Task<A>, argument: &A, options: JobOptions) -> Result<Self, Error> {
        task.check()?;
        let mut message = NewMessage::new(task.name(), argument::encode(task.name(), argument)?);
        message.headers.clone_from(&options.headers);
        let key = match options.identity() {
            Some((key, _)) => key.to_owned(),
            None => options.key.clone().filter(|key| !key.is_empty()).unwrap_or_else(invent_key),
        };
        let mut publish = publish_options(&options);
        publish.0.key = Some(key.clone().into());
        publish.0.check(None).map_err(Error::Invalid)?;
        Ok(Self { task: task.name(), options, message, key, publish })
    }

    /// The same put, except that it leaves a pending one with its name alone.
    pub(super) fn keeping_pending(self) -> Self {
        Self { publish: self.publish.if_pending(IfPending::Keep), ..self }
    }

    pub(super) async fn send(&self, queue: &Queue) -> Result<Published, Error> {
        let mut published =
            queue.publish(Target::Key(self.key.clone().into()), slice::from_ref(&self.message), &self.publish).await?;
        // Nobody else has this idempotency key, so its duplicate is an earlier try of the same call.
        published.duplicate &= self.options.name.is_some();
        Ok(published)
    }

    /// How long after a try that may have been stored another one cannot store the job twice.
    pub(super) fn repeatable_for(&self) -> Duration {
        if self.options.name.is_none() {
            return IDEMPOTENT_FOR;
        }
        if self.options.is_schedule() {
            return Duration::MAX;
        }
        // The release of a job frees its name.
        let until_due = self.options.deliver_at.and_then(|time| time.duration_since(SystemTime::now()).ok());
        self.options.delay.or(until_due).unwrap_or_default().saturating_sub(TRANSIT)
    }
}

fn publish_options(options: &JobOptions) -> PublishOptions {
    let mut publish = match &options.name {
        Some(name) => PublishOptions::new().name(name),
        None => PublishOptions::new().idempotency_key(random_key()),
    };
    if options.if_pending != IfPending::default() {
        publish = publish.if_pending(options.if_pending);
    }
    if options.name.is_some() && !options.has_time() {
        publish = publish.delay(Duration::ZERO);
    }
    publish = options.delay.into_iter().fold(publish, PublishOptions::delay);
    publish = options.deliver_at.into_iter().fold(publish, PublishOptions::deliver_at);
    publish = options.cron.iter().fold(publish, PublishOptions::cron);
    publish = options.time_zone.iter().fold(publish, PublishOptions::time_zone);
    options.every.into_iter().fold(publish, PublishOptions::every)
}

fn invent_key() -> String {
    format!("{INVENTED_KEY_PREFIX}{}", random_key())
}

/// A collision would lose a job. `RandomState` is seeded by the operating system, whereas `fastrand` uses the clock or the application's seed.
fn random_key() -> String {
    let state = RandomState::new();
    format!("{:016x}{:016x}", state.hash_one(0), state.hash_one(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_job_is_repeated_only_before_it_is_due() {
        let repeatable_for = |options| JobPut::new(&Task::new("t"), &(), options).unwrap().repeatable_for();
        let named = || JobOptions::new().name("n");
        assert_eq!(repeatable_for(named().delay(TRANSIT * 5)), TRANSIT * 4);
        assert_eq!(repeatable_for(named().deliver_at(SystemTime::UNIX_EPOCH)), Duration::ZERO);
        assert_eq!(repeatable_for(named()), Duration::ZERO);
        assert_eq!(repeatable_for(named().cron("@daily")), Duration::MAX);
        assert_eq!(repeatable_for(JobOptions::new().delay(TRANSIT)), IDEMPOTENT_FOR);
    }
}
