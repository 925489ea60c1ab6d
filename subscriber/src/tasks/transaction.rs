//! Enqueues a job through the outbox, in the application's PostgreSQL transaction.

use hqueue_protocol::key::KEY_HEADER;
use serde_json::{Map, Value};

use super::put::JobPut;
use super::{NewJob, Tasks};
use crate::Error;

/// Every parameter is text, which any driver can bind. The last two are a delay and a time, in milliseconds.
const STATEMENT: &str = "SELECT hqueue_outbox.put($1::text, $2::text, $3::text, key => $4::text, headers => $5::text::jsonb, \
    delay => coalesce($6::text::float8, $7::text::float8 - 1000 * extract(epoch FROM clock_timestamp())) * interval '1 millisecond')";

/// Why [`Tasks::enqueue_in`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError<E> {
    /// The job is invalid, and the transaction was not used.
    #[error(transparent)]
    Job(#[from] Error),
    /// The driver's error.
    #[error(transparent)]
    Database(E),
}

impl Tasks {
    /// Enqueues a job if the caller's PostgreSQL transaction commits. The database needs the outbox, and the queue must exist.
    ///
    /// `execute` gets one statement and its parameters, and runs it in the transaction. With `tokio-postgres`, pass
    /// `|sql, parameters| transaction.execute_raw(sql, parameters)`. A recording does not call it.
    ///
    /// This does not connect to a broker, so there is no message id. The job cannot have a name, a schedule or an idempotency key.
    pub async fn enqueue_in<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        job: NewJob,
        execute: impl FnOnce(&'static str, Vec<Option<String>>) -> F,
    ) -> Result<(), TransactionError<E>> {
        let options = &job.options;
        if options.name.is_some() || options.is_schedule() || options.idempotency_key.is_some() {
            return Err(Error::Invalid("a transaction excludes a name, a schedule and an idempotency key".to_owned()).into());
        }
        let put = JobPut::of(&job)?;
        let parameters = parameters(self.queue_name(), &put)?;
        match &self.recording {
            Some(recording) => _ = recording.enqueue(&put, true)?,
            None => _ = execute(STATEMENT, parameters).await.map_err(TransactionError::Database)?,
        }
        Ok(())
    }
}

fn parameters(queue: &str, put: &JobPut) -> Result<Vec<Option<String>>, Error> {
    let mut headers = Map::new();
    for (name, value) in put.options.headers.iter().filter(|(name, _)| name != KEY_HEADER) {
        headers.insert(text("a header's name", name.as_bytes())?, text("a header's value", value)?.into());
    }
    Ok(vec![
        Some(queue.to_owned()),
        Some(text("the task's name", put.task.as_bytes())?),
        Some(text("the argument", &put.message.value)?),
        Some(text("the key", put.key.as_bytes())?),
        (!headers.is_empty()).then(|| Value::Object(headers).to_string()),
        put.publish.0.delay_ms.map(|ms| ms.to_string()),
        put.publish.0.deliver_at_ms.map(|ms| ms.to_string()),
    ])
}

/// PostgreSQL would refuse anything else, and abort the transaction.
fn text(what: &str, bytes: &[u8]) -> Result<String, Error> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.map(str::to_owned)
        .ok_or_else(|| Error::Invalid(format!("in a transaction, {what} must be UTF-8 without a NUL character")))
}
