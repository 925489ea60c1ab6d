//! Detects a transaction pooler, behind which settings, prepared statements and `LISTEN` silently stop working.

use tokio_postgres::SimpleQueryMessage;

use crate::connection::{Connection, DEADLINE};
use crate::error::{Error, ErrorKind};

/// Fails unless each of the two connections keeps a backend of its own. Leaves no state behind in a pooled backend.
pub(crate) async fn check(first: &Connection, second: &Connection) -> Result<(), Error> {
    let own = backend(first).await?;
    // A pooler hands out either the backend that was used last or the next one in turn.
    let mut is_dedicated = true;
    for (connection, is_own) in [(first, true), (second, false), (first, true), (first, true)] {
        is_dedicated &= (backend(connection).await? == own) == is_own;
    }
    if is_dedicated {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::TransactionPooler,
        "the URL leads to a transaction pooler, such as PgBouncer with pool_mode = transaction. \
         Connect to PostgreSQL directly, or use session pooling",
    ))
}

async fn backend(connection: &Connection) -> Result<Option<String>, Error> {
    let messages = connection.run(DEADLINE, connection.client().simple_query("SELECT pg_backend_pid()")).await?;
    Ok(messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    }))
}
