//! Answers the calls on each channel of a connection, until the channel becomes a stream.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::reply;
use super::request::{Cut, Input, Request};
use super::service::{Call, Hurry, ReplyFuture};
use super::session::Session;
use crate::client::channels::{MAX_CHANNELS, MAX_CLIENT_FRAME};
use crate::client::{Channel, FrameStream};
use crate::pieces::Pieces;

/// How long a channel that is not a stream may stay without a call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Divides the connection into channels once the current call is answered. Returns how many the client may open, and a future that
/// serves them. `open` makes the handler of a channel's calls, which is dropped with the channel.
pub fn serve_channels<H, O>(session: &Session, open: O) -> (u16, impl Future<Output = ()> + Send + use<H, O>)
where
    O: Fn() -> H + Send + 'static,
    H: Fn(&Session, &Call) -> ReplyFuture + Send + 'static,
{
    let (session, (sender, stream)) = (session.clone(), oneshot::channel());
    session.upgrade(sender);
    let serve = async move {
        let Some(mut incoming) = stream.await.ok().and_then(FrameStream::accept_channels) else { return };
        let mut handshakes = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(_) = handshakes.next() => {}
                channel = incoming.next() => match channel {
                    Some(channel) => handshakes.push(answer(channel, session.for_channel(), open())),
                    None => return,
                },
            }
        }
    };
    (MAX_CHANNELS, serve)
}

/// Anything but a call closes the channel.
async fn answer(
    channel: Channel,
    session: Session,
    handler: impl Fn(&Session, &Call) -> ReplyFuture + Send + 'static,
) -> Option<()> {
    loop {
        let mut input = Input::new(MAX_CLIENT_FRAME);
        input.buffer = timeout(IDLE_TIMEOUT, channel.read(Duration::MAX)).await.ok()?.ok()??.into();
        let Cut::Request(Request { head, args }) = input.cut() else { return None };
        let (dialect, mut output) = (input.dialect()?, Pieces::default());
        let (method, hurry) = (head.method.clone(), Hurry::default());
        let result = handler(&session, &Call { method, protocol: dialect.protocol, args, peer: session.peer(), hurry });
        tokio::select! {
            biased;
            // An attach that its client has given up could otherwise displace the next attempt.
            () = channel.closed() => return None,
            result = result => reply::encode(&mut output, dialect, &head, result),
        }
        channel.write(output.into(), |_| false).await.ok()?;
        if let Some(to) = session.take_upgrade() {
            return to.send(FrameStream::from(channel).holding(handler)).ok();
        } else if session.is_closed() {
            return None;
        }
    }
}
