//! What an application's calls do when their connection goes silent.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{PendingCall, RpcClient};
use crate::client::connection::{Connection, ReplyReceiver};
use crate::client::{ClientError, FIRST_PATIENCE, health};
use crate::generated::TErrorCode;
use crate::rpc::{DescribeQueue, GetQueueLocations, Method};

/// These change nothing, so they are always repeated.
const LOOKUPS: [&str; 2] = [GetQueueLocations::NAME, DescribeQueue::NAME];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnSilence {
    Wait,
    FailAfter(Duration),
    Repeat,
}

/// A series of calls that must not overtake each other.
#[derive(Debug, Default)]
pub struct Pipeline(Weak<Connection>);

impl RpcClient {
    /// From the next connection on, one that owes replies and goes silent takes no new calls. This also applies to clones.
    pub fn replace_silent_connections(&self) {
        self.shared.replaces_silent.store(true, Ordering::Relaxed);
    }

    /// The same connection, for calls that the caller repeats. They time out once it has been silent for `patience`.
    #[must_use]
    pub fn with_patience(&self, patience: Option<Duration>) -> Self {
        Self { on_silence: patience.map_or(OnSilence::Wait, OnSilence::FailAfter), ..self.clone() }
    }

    /// The same connection, for idempotent calls. If it goes silent, they are repeated on a new one until their timeout.
    #[must_use]
    pub fn repeating(&self) -> Self {
        Self { on_silence: OnSilence::Repeat, ..self.clone() }
    }

    /// Like [`start`](Self::start), but stays on a silent connection while that may still carry an earlier call of the pipeline.
    pub async fn start_in(&self, pipeline: &mut Pipeline, method: &'static str, args: Bytes) -> Result<PendingCall, ClientError> {
        let call = self.start_after(pipeline, method, args).await?;
        pipeline.0 = Arc::downgrade(&call.connection);
        Ok(call)
    }

    /// Sends a lookup directly behind the ping of an idle connection, which saves a round trip if that connection still works.
    pub(super) async fn send_with_ping(&self, method: &'static str, args: &Bytes) -> Option<(Arc<Connection>, ReplyReceiver)> {
        if !LOOKUPS.contains(&method) || !self.shared.health.pings_idle.load(Ordering::Relaxed) {
            return None;
        }
        let mut slot = self.shared.slot.try_lock().ok()?;
        let connection = slot.connection.clone().filter(|connection| connection.is_idle() && !connection.is_expired())?;
        slot.idle_ping.send(&connection).await.ok()?;
        let receiver = connection.start(method, args.clone()).await.ok()?;
        Some((connection, receiver))
    }

    /// Waits for the reply to `call`, or to a repeat of it.
    pub(super) async fn await_reply(
        &self,
        call: PendingCall,
        method: &'static str,
        args: &Bytes,
    ) -> Result<(Bytes, bool), ClientError> {
        let is_lookup = LOOKUPS.contains(&method);
        if !is_lookup && self.on_silence != OnSilence::Repeat {
            return call.reply_or_leave().await;
        }
        let deadline = call.deadline;
        let mut connection = Arc::clone(&call.connection);
        let mut reply = Box::pin(call.reply_or_leave());
        let mut patience = FIRST_PATIENCE;
        let mut unanswered = None;
        let mut earlier = FuturesUnordered::new();
        let result = loop {
            let repeat = Box::pin(async {
                connection.silence.reaches(patience).await;
                self.start(method, args.clone()).await
            });
            let repeat = tokio::select! {
                biased;
                Some(result) = earlier.next() => match result {
                    Ok(answer) if is_conclusive(&answer) => return Ok(answer),
                    _ => continue,
                },
                result = &mut reply => break result,
                repeat = repeat => repeat,
            };
            // Without a new connection, the old one may still answer.
            if let Ok(repeat) = repeat {
                unanswered = Some(ClientError::Timeout { address: connection.address().to_owned(), after: patience });
                connection = Arc::clone(&repeat.connection);
                let next = Box::pin(PendingCall { deadline, ..repeat }.reply_or_leave());
                // A broker that is only slow answers the earlier try first.
                earlier.push(std::mem::replace(&mut reply, next));
            }
            patience *= 2;
        };
        // The failure of a repeat says nothing about the try that was not answered.
        let may_hide_effect = match &result {
            Ok(answer) => !is_conclusive(answer),
            Err(error) => !error.may_have_been_carried_out(),
        };
        unanswered.filter(|_| may_hide_effect && !is_lookup).map_or(result, Err)
    }
}

/// Whether a reply holds for every try of its call: it is a success, or refuses the request for its content.
fn is_conclusive((body, _): &(Bytes, bool)) -> bool {
    health::refusal(body)
        .is_none_or(|refusal| matches!(refusal.code.map(TErrorCode), Some(TErrorCode::INVALID | TErrorCode::TOO_LARGE)))
}

impl Pipeline {
    pub(super) fn silent_connection(&self) -> Option<Arc<Connection>> {
        self.0.upgrade().filter(|connection| connection.was_silent() && connection.owes_replies() && !connection.is_broken())
    }
}
