//! Hands a connection to its service as a stream.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use tokio::sync::oneshot;

use super::shared::Shared;
use super::watch::{NEVER, Watch};
use crate::client::FrameStream;

/// Returns when the stream is dropped or the server stops. Until then, the stream occupies the connection's slot.
pub(super) async fn hand_over(shared: &Shared, watch: &Arc<Watch>, stream: FrameStream, to: oneshot::Sender<FrameStream>) {
    watch.stamp(NEVER);
    drop(to.send(stream.holding(CloseOnDrop(Arc::clone(watch)))));
    poll_fn(|cx| {
        watch.register(cx.waker());
        if watch.is_closed() || shared.is_stopping() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

struct CloseOnDrop(Arc<Watch>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}
