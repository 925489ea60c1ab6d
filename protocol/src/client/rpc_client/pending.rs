//! Waits for a reply, and decides what it means for the connection.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use super::Shared;
use super::repeat::OnSilence;
use crate::client::ClientError;
use crate::client::connection::{Connection, ReplyReceiver};
use crate::client::health::{self, CHECK_INTERVAL};
use crate::generated::TErrorCode;

/// A call whose reply was not awaited yet. Dropping it leaves the call to its fate.
#[derive(Debug)]
pub struct PendingCall {
    pub(super) shared: Arc<Shared>,
    pub(super) connection: Arc<Connection>,
    pub(super) receiver: ReplyReceiver,
    pub(super) deadline: Instant,
    pub(super) after: Duration,
    pub(super) on_silence: OnSilence,
}

impl PendingCall {
    /// Waits for the struct of the result, complete and of allowed depth.
    pub async fn reply(self) -> Result<Bytes, ClientError> {
        Ok(self.reply_or_leave().await?.0)
    }

    /// Also returns whether the broker has done nothing for lack of a session, and has been left.
    pub(super) async fn reply_or_leave(self) -> Result<(Bytes, bool), ClientError> {
        let Self { shared, connection, receiver, deadline, after, on_silence } = self;
        let mut reply = pin!(connection.reply(receiver));
        let body = match timeout_at(deadline.min(Instant::now() + CHECK_INTERVAL), &mut reply).await {
            Ok(reply) => reply?,
            Err(_) => tokio::select! {
                biased;
                reply = timeout_at(deadline, reply) => reply.map_err(|_| connection.call_timed_out(after))??,
                patience = shared.silence(&connection) => return Err(connection.timed_out(patience)),
                error = give_up(&connection, on_silence) => return Err(error),
            },
        };
        if health::refusal(&body).is_some_and(|refusal| refusal.code == Some(TErrorCode::UNAUTHENTICATED.0))
            && Box::pin(shared.credentials.login()).await.version != connection.login_version
        {
            // The broker has done nothing, so the call can be repeated on a new connection.
            connection.retire();
            let (address, reason) = (connection.address().to_owned(), "its credentials have been replaced".to_owned());
            return Err(ClientError::Lost { address, reason, sent: false });
        }
        let refusal = shared.can_fail_over().then(|| health::lost_session(&body)).flatten();
        let Some(refusal) = refusal else { return Ok((body, false)) };
        Ok((body, shared.leave(&connection) && refusal.code == Some(TErrorCode::OFFLINE.0)))
    }
}

/// Leaves the connection open for the calls that keep waiting.
async fn give_up(connection: &Connection, on_silence: OnSilence) -> ClientError {
    let OnSilence::FailAfter(patience) = on_silence else { return std::future::pending().await };
    Box::pin(connection.silence.reaches(patience)).await;
    ClientError::Timeout { address: connection.address().to_owned(), after: patience }
}
