//! A statement that waits for a connection.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;
use uuid::Uuid;

use crate::error::Error;

/// Each role has its own quota of connections, so that none can starve another. A group has jobs of one role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::store) enum Role {
    Write,
    Read,
    WriteHistory,
    ReadHistory,
    /// Retention and vacuum.
    Upkeep,
    /// Creating, emptying and dropping queues.
    Admin,
}

/// What a job does about a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum OnLock {
    /// It is set aside and retried for a while.
    Retry,
    /// It is set aside from the start, so that it delays no group.
    Expect,
    Fail,
}

pub(in crate::store) type Parameters<'a> = &'a [&'a dyn Parameter];
type Value = Box<dyn ToSql + Send + Sync>;

/// A job outlives a cancelled caller, so it owns clones of its parameters. Message bodies are reference-counted.
pub(in crate::store) trait Parameter: Sync {
    fn to_value(&self) -> Value;
}

impl<T: ToSql + Clone + Send + Sync + 'static> Parameter for T {
    fn to_value(&self) -> Value {
        Box::new(self.clone())
    }
}

/// The result of a committed statement.
pub(in crate::store) struct Answer {
    pub(in crate::store) rows: Vec<Row>,
    /// Identifies the server that committed it.
    pub(in crate::store) server: i64,
}

pub(super) enum Work {
    Statement(Vec<Value>),
    /// Several statements without parameters, and how long they may take.
    Script(Duration),
}

pub(super) struct Job {
    pub(super) queue: Option<Uuid>,
    pub(super) role: Role,
    pub(super) on_lock: OnLock,
    pub(super) sql: String,
    pub(super) work: Work,
    pub(super) bytes: usize,
    pub(super) submitted: Instant,
    pub(super) reply: oneshot::Sender<Result<Answer, Error>>,
}

/// Jobs with the same key are expected to need the same locks.
pub(super) type LockKey = (Option<Uuid>, Role);

impl Job {
    pub(super) const fn lock_key(&self) -> LockKey {
        (self.queue, self.role)
    }

    pub(super) fn values(&self) -> Vec<&(dyn ToSql + Sync)> {
        match &self.work {
            Work::Statement(values) => values.iter().map(|value| &**value as _).collect(),
            Work::Script(_) => Vec::new(),
        }
    }

    pub(super) fn fail(self, error: &Error) {
        let _ = self.reply.send(Err(error.clone()));
    }
}
