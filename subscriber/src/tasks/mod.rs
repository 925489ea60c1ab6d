//! Background jobs with a name and a typed argument.
//!
//! A [`Task`] declares the name and the argument's type. [`Tasks`] enqueues jobs, and a [`Worker`] runs them. A job is a message whose
//! topic is the task's name and whose value is a JSON object, so the other SDKs can enqueue and run the same tasks.
//!
//! ```no_run
//! use hqueue::tasks::{Task, TaskResult, Tasks};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Mail {
//!     to: String,
//! }
//!
//! const SEND_MAIL: Task<Mail> = Task::new("send_mail");
//!
//! async fn send_mail(mail: Mail) -> TaskResult {
//!     println!("sending to {}", mail.to);
//!     Ok(())
//! }
//!
//! # async fn example() -> Result<(), hqueue::Error> {
//! let tasks = Tasks::new("jobs");
//! tasks.enqueue(&SEND_MAIL, &Mail { to: "a@example.com".into() }).await?;
//! tasks.worker().handle(&SEND_MAIL, send_mail)?.run(tokio::signal::ctrl_c()).await
//! # }
//! ```

mod argument;
mod attachments;
mod client;
mod connection;
mod dispatch;
mod environment;
mod hung_exit;
mod job;
mod list;
mod manage;
mod many;
mod new_job;
mod options;
mod policy;
mod put;
mod recording;
mod retry;
mod schedules;
mod send;
mod task;
mod transaction;
mod wait;
mod worker;

pub use self::client::Tasks;
pub use self::dispatch::{TaskFuture, TaskResult};
pub use self::job::Job;
pub use self::list::{Jobs, ListedJob};
pub use self::manage::JobCounts;
pub use self::many::{EnqueueManyError, FailedJob};
pub use self::new_job::NewJob;
pub use self::options::JobOptions;
pub use self::policy::Missed;
pub use self::recording::{RecordedCancel, RecordedJob, Recording};
pub use self::task::Task;
pub use self::transaction::TransactionError;
pub use self::worker::{RunError, Worker};

/// The workers of every SDK share this subscriber.
const SUBSCRIBER: &str = "tasks";
