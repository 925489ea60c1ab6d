//! Enqueues jobs through the outbox, in the application's PostgreSQL transaction.

use std::any::type_name;

use hqueue_protocol::key::KEY_HEADER;
use serde_json::{Map, Value};

use super::many::Chunk;
use super::put::JobPut;
use super::{NewJob, Tasks};
use crate::Error;

/// Every parameter is text, which any driver can bind. The last two are a delay and a time, in milliseconds.
const STATEMENT: &str = "SELECT hqueue_outbox.put($1::text, $2::text, $3::text, key => $4::text, headers => $5::text::jsonb, \
    delay => coalesce($6::text::float8, $7::text::float8 - 1000 * extract(epoch FROM clock_timestamp())) * interval '1 millisecond')";

/// Takes the queue, and a JSON array with the other parameters of [`STATEMENT`] for each job. So a driver prepares it only once.
const BULK_STATEMENT: &str = "SELECT hqueue_outbox.put($1::text, job->>0, job->>1, key => job->>2, headers => (job->>3)::jsonb, \
    delay => coalesce((job->>4)::float8, (job->>5)::float8 - 1000 * extract(epoch FROM clock_timestamp())) * interval '1 millisecond') \
    FROM jsonb_array_elements($2::text::jsonb) WITH ORDINALITY AS jobs (job, place) ORDER BY place";

type Statement = (&'static str, Vec<Option<String>>);
type Row = [Option<String>; 6];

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
    ///
    /// With `sqlx`, pass this closure:
    ///
    /// `|sql, parameters| parameters.into_iter().fold(sqlx::query(sql), sqlx::query::Query::bind).execute(&mut *tx)`.
    ///
    /// A pool or a plain connection would commit the job at once. So this fails with [`Error::Invalid`] if the closure directly returns
    /// the future of a `tokio_postgres::Client`, or that of a query on a `sqlx::Pool`. The SDK cannot see into an `async` block, so use
    /// one for a `Client` that is inside a transaction, as after a manual `BEGIN`.
    pub async fn enqueue_in<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        job: NewJob,
        execute: impl FnOnce(&'static str, Vec<Option<String>>) -> F,
    ) -> Result<(), TransactionError<E>> {
        let put = put_of(&job)?;
        let parameters = [Some(self.queue_name().to_owned())].into_iter().chain(row(&put)?).collect();
        if let Some(recording) = &self.recording {
            recording.enqueue(&put, true)?;
        } else {
            require_transaction(type_name::<F>())?;
            execute(STATEMENT, parameters).await.map_err(TransactionError::Database)?;
        }
        Ok(())
    }

    /// Returns the statements that enqueue many jobs, with their parameters. Run them in order, in your transaction.
    ///
    /// Each has about 1,000 jobs or 1 MiB. The jobs have the same limits as in [`enqueue_in`](Self::enqueue_in). A recording lists
    /// the jobs, and returns no statement.
    pub fn outbox_statements(&self, jobs: impl IntoIterator<Item = NewJob>) -> Result<Vec<Statement>, Error> {
        let mut statements = Vec::new();
        for (chunk, rows) in chunks_of(jobs)? {
            if let Some(recording) = &self.recording {
                chunk.jobs.iter().try_for_each(|put| recording.enqueue(put, true).map(drop))?;
            } else {
                statements.push((BULK_STATEMENT, vec![Some(self.queue_name().to_owned()), Some(Value::from(rows).to_string())]));
            }
        }
        Ok(statements)
    }
}

/// The SDK depends on no driver, so it knows a pool or a plain connection by the type name of the statement's future.
fn require_transaction(future: &str) -> Result<(), Error> {
    // The type arguments of an application's own function say nothing about the connection that it uses.
    let (function, type_arguments) = future.split_once('<').unwrap_or((future, ""));
    let is_client = function.contains("tokio_postgres::client::Client::");
    let is_pool = function.starts_with("sqlx_core::") && type_arguments.contains("sqlx_core::pool::Pool<");
    if is_client || is_pool {
        let problem = "the pool or client is not in a transaction, so a rollback could not undo the job";
        return Err(Error::Invalid(format!("{problem}: run the statement on the driver's transaction")));
    }
    Ok(())
}

fn chunks_of(jobs: impl IntoIterator<Item = NewJob>) -> Result<Vec<(Chunk, Vec<Row>)>, Error> {
    let mut chunks: Vec<(Chunk, Vec<Row>)> = Vec::new();
    for job in jobs {
        let put = put_of(&job)?;
        let (mut chunk, mut rows) = chunks.pop_if(|(chunk, _)| chunk.accepts(&put)).unwrap_or_default();
        rows.push(row(&put)?);
        chunk.push(put);
        chunks.push((chunk, rows));
    }
    Ok(chunks)
}

fn put_of(job: &NewJob) -> Result<JobPut, Error> {
    let options = &job.options;
    if options.name.is_some() || options.is_schedule() || options.idempotency_key.is_some() {
        return Err(Error::Invalid("a transaction excludes a name, a schedule and an idempotency key".to_owned()));
    }
    JobPut::of(job)
}

fn row(put: &JobPut) -> Result<Row, Error> {
    let mut headers = Map::new();
    for (name, value) in put.message.headers.iter().filter(|(name, _)| name != KEY_HEADER) {
        headers.insert(text("a header's name", name.as_bytes())?, text("a header's value", value)?.into());
    }
    Ok([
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
