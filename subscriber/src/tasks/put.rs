//! A job as a put that is safe to repeat.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, SystemTime};

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::key::INVENTED_KEY_PREFIX;
use ring::digest::{SHA256, digest};

use super::{JobOptions, NewJob, argument};
use crate::put::PutArgs;
use crate::queue::call_publish;
use crate::{Error, IfPending, NewMessage, PublishOptions, Published, Queue};

/// The time that a retry is given to reach the broker before its job is due.
const TRANSIT: Duration = Duration::from_secs(1);

/// What lets the broker recognize a repeat of the put: a sequence number, an idempotency key or a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Numbered,
    Tagged,
    Named,
}

/// A job and its position among those of one call.
pub(super) type Indexed<'a> = (usize, &'a JobPut);

#[derive(Debug)]
pub(super) struct JobPut {
    pub(super) task: &'static str,
    pub(super) options: JobOptions,
    pub(super) message: NewMessage,
    pub(super) key: String,
    pub(super) publish: PublishOptions,
}

impl JobPut {
    /// Checks everything that needs no broker.
    pub(super) fn of(job: &NewJob) -> Result<Self, Error> {
        let options = job.options.clone();
        let mut message = NewMessage::new(job.task, job.value.clone()?);
        if options.idempotency_key.is_some() {
            if options.name.is_some() || options.is_schedule() {
                return Err(Error::Invalid("an idempotency key excludes a name and a schedule".to_owned()));
            }
            let sorted = serde_json::from_slice(&message.value).and_then(argument::sort_fields);
            message.value = sorted.map_err(|error| Error::Invalid(error.to_string()))?.get().to_owned().into();
        }
        message.headers.clone_from(&options.headers);
        let key = match options.identity() {
            Some((key, _)) => key.to_owned(),
            None => options.key.clone().filter(|key| !key.is_empty()).unwrap_or_else(|| invent_key(&options)),
        };
        let mut publish = publish_options(&options);
        publish.0.key = Some(key.clone().into());
        publish.0.check(None).map_err(Error::Invalid)?;
        Ok(Self { task: job.task, options, message, key, publish })
    }

    /// The same put, except that it leaves a pending one with its name alone.
    pub(super) fn keeping_pending(self) -> Self {
        Self { publish: self.publish.if_pending(IfPending::Keep), ..self }
    }

    pub(super) fn into_job(self) -> NewJob {
        NewJob { task: self.task, options: self.options, value: Ok(self.message.value) }
    }

    pub(super) const fn way(&self) -> Way {
        match (&self.options.name, &self.publish.0.idempotency_key) {
            (Some(_), _) => Way::Named,
            (None, Some(_)) => Way::Tagged,
            (None, None) => Way::Numbered,
        }
    }

    /// The key that selects the partition. A random one does not.
    pub(super) fn fixed_key(&self) -> Option<&str> {
        let JobOptions { key, name, idempotency_key, .. } = &self.options;
        (key.as_ref() == Some(&self.key) || name.is_some() || idempotency_key.is_some()).then_some(&self.key)
    }

    pub(super) fn byte_len(&self) -> usize {
        PutArgs::message_len(&self.message) + self.key.len()
    }

    /// The message for a batch, where each has its own key.
    pub(super) fn keyed_message(&self) -> NewMessage {
        self.message.clone().with_key(self.key.clone().into())
    }

    pub(super) async fn send(&self, queue: &Queue) -> Result<Published, Error> {
        self.send_with(queue.hqueue.client(), queue.name(), None).await
    }

    pub(super) async fn send_with(&self, client: &RpcClient, queue: &str, partition: Option<i16>) -> Result<Published, Error> {
        let args = self.encode(queue)?.as_publish(partition, &self.publish.0);
        call_publish(client, &self.publish.0, args, 1).await
    }

    /// Appends the job to the arguments of `publishMany`.
    pub(super) fn write_request(&self, out: &mut Vec<u8>, queue: &str, partition: Option<i16>) -> Result<(), Error> {
        let mut options = self.publish.0.clone();
        options.ordered_by_key = true;
        self.encode(queue)?.write_request(out, partition, &options);
        Ok(())
    }

    fn encode(&self, queue: &str) -> Result<PutArgs, Error> {
        let mut args = PutArgs::new(queue.into(), PutArgs::extra_for(&self.publish.0), self.byte_len());
        args.push(&self.message)?;
        Ok(args)
    }

    /// How long after a try that may have stored a named job another one cannot store it twice.
    pub(super) fn repeatable_for(&self) -> Duration {
        if self.options.is_schedule() {
            return Duration::MAX;
        }
        // The release of a job frees its name.
        let until_due = self.options.deliver_at.and_then(|time| time.duration_since(SystemTime::now()).ok());
        self.options.delay.or(until_due).unwrap_or_default().saturating_sub(TRANSIT)
    }
}

fn publish_options(options: &JobOptions) -> PublishOptions {
    let mut publish = match (&options.name, &options.idempotency_key) {
        (Some(name), _) => PublishOptions::new().name(name),
        (None, Some(key)) => PublishOptions::new().idempotency_key(key.as_str()),
        (None, None) if options.has_time() => PublishOptions::new().idempotency_key(random_key()),
        (None, None) => PublishOptions::new(),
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

/// Every SDK derives the same key from an idempotency key, so that a repeat is the same message in the same partition.
fn invent_key(options: &JobOptions) -> String {
    let Some(key) = &options.idempotency_key else { return format!("{INVENTED_KEY_PREFIX}{}", random_key()) };
    let start = digest(&SHA256, key.as_bytes()).as_ref().first_chunk().copied().unwrap_or_default();
    format!("{INVENTED_KEY_PREFIX}{:032x}", u128::from_be_bytes(start))
}

/// A collision would lose a job. `RandomState` is seeded by the operating system, whereas `fastrand` uses the clock or the application's seed.
pub(super) fn random_key() -> String {
    let state = RandomState::new();
    format!("{:016x}{:016x}", state.hash_one(0), state.hash_one(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::Task;

    #[test]
    fn a_named_job_is_repeated_only_before_it_is_due() {
        let repeatable_for = |options| JobPut::of(&Task::new("t").job_with(&(), &options)).unwrap().repeatable_for();
        let named = || JobOptions::new().name("n");
        assert_eq!(repeatable_for(named().delay(TRANSIT * 5)), TRANSIT * 4);
        assert_eq!(repeatable_for(named().deliver_at(SystemTime::UNIX_EPOCH)), Duration::ZERO);
        assert_eq!(repeatable_for(named()), Duration::ZERO);
        assert_eq!(repeatable_for(named().cron("@daily")), Duration::MAX);
    }
}
