//! A job as a put that is safe to repeat.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::key::INVENTED_KEY_PREFIX;
use hqueue_protocol::unique::{UNIQUE_HEADER, UniqueHash};
use ring::digest::{SHA256, digest};

use super::{JobOptions, NewJob, argument};
use crate::put::{Job, PutArgs, Ticket, Tries};
use crate::{Error, IfPending, NewMessage, PublishOptions, Published, Queue, Target};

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
        let hash = (options.unique == Some(true)).then(|| unique_hash(job.task, &options, &message.value)).transpose()?;
        // A handler may pass on the headers of its own job.
        message.headers.retain(|(name, _)| name != UNIQUE_HEADER);
        if let Some(hash) = hash {
            message = message.header(UNIQUE_HEADER, hash.to_string());
        }
        let given_key = options.key.as_deref().unwrap_or_default();
        let key = match (options.identity(), hash) {
            (Some((key, _)), _) => key.to_owned(),
            (None, Some(hash)) => String::from_utf8_lossy(&hash.key(given_key.as_bytes())).into_owned(),
            (None, None) if given_key.is_empty() => invent_key(&options),
            (None, None) => given_key.to_owned(),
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

    /// Whether the key selects the partition. A random one does not.
    fn has_fixed_key(&self) -> bool {
        let JobOptions { key, name, idempotency_key, unique, .. } = &self.options;
        key.as_ref() == Some(&self.key) || name.is_some() || idempotency_key.is_some() || *unique == Some(true)
    }

    pub(super) fn byte_len(&self) -> usize {
        PutArgs::message_len(&self.message) + self.key.len()
    }

    pub(super) fn to_job(&self, ticket: Ticket) -> Job {
        let key = Bytes::from(self.key.clone());
        let mut job = Job {
            message: self.message.clone(),
            options: None,
            key: self.has_fixed_key().then(|| key.clone()),
            ticket,
            tries: Tries::default(),
        };
        if self.options.name.is_some() || self.publish.0.idempotency_key.is_some() {
            job.options.insert(Box::new(self.publish.0.clone())).ordered_by_key = self.options.name.is_none();
        } else {
            job.message = job.message.with_key(key);
        }
        job
    }

    pub(super) async fn send(&self, queue: &Queue) -> Result<Published, Error> {
        queue.publish(Target::Key(self.key.clone().into()), std::slice::from_ref(&self.message), &self.publish).await
    }
}

fn unique_hash(task: &str, options: &JobOptions, value: &[u8]) -> Result<UniqueHash, Error> {
    if options.name.is_some() || options.is_schedule() {
        let advice = "if its task is unique by default, set unique(false)";
        return Err(Error::Invalid(format!("a unique job cannot have a name or a schedule: {advice}")));
    }
    let headers = options.headers.iter().map(|(name, value)| (name.as_str(), &**value));
    Ok(UniqueHash::new(task.as_bytes(), options.key.as_deref().unwrap_or_default().as_bytes(), value, headers))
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
    let Some(key) = &options.idempotency_key else { return [INVENTED_KEY_PREFIX, &random_key()].concat() };
    let start = digest(&SHA256, key.as_bytes()).as_ref().first_chunk().copied().unwrap_or_default();
    format!("{INVENTED_KEY_PREFIX}{:032x}", u128::from_be_bytes(start))
}

/// A collision would lose a job. `RandomState` is seeded by the operating system, whereas `fastrand` uses the clock or the application's seed.
fn random_key() -> String {
    let state = RandomState::new();
    format!("{:032x}", u128::from(state.hash_one(0)) << 64 | u128::from(state.hash_one(1)))
}
