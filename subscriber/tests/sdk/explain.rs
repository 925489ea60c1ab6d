//! A delayed put is explained by its handle.

use std::time::Duration;

use hqueue::{NewMessage, PublishOptions, Target};

use crate::support::{Broker, eventually};

#[tokio::test]
async fn a_handle_is_pending_cancelled_or_released() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let put = async |delay| {
        queue.publish(Target::Any, &[NewMessage::new("t", "v")], &PublishOptions::new().delay(delay)).await.unwrap()
    };

    let late = put(Duration::from_secs(3600)).await;
    let handle = late.handle.unwrap();
    let pending = queue.explain_delayed(&handle).await.unwrap();
    assert_eq!((&*pending.state, pending.deliver_at_ms, pending.message), ("delayed", late.deliver_at_ms, None));
    assert_eq!(queue.cancel(&handle).await, Ok(true));
    assert_eq!(queue.explain_delayed(&handle).await.unwrap().state, "cancelled");

    let handle = put(Duration::ZERO).await.handle.unwrap();
    eventually("the release", || async { queue.explain_delayed(&handle).await.unwrap().state == "stored" }).await;
    assert_eq!(queue.explain_delayed(&handle).await.unwrap().message.unwrap().topic.unwrap(), "t");
    broker.stop().await;
}
