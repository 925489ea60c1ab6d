use std::time::Duration;

use hqueue::{Error, HQueue, Position};

pub async fn report(client: &HQueue) -> Result<(), Error> {
    let consumer = client.queue("orders")?.pull_consumer("report")?;
    consumer.begin(Position::Earliest).await?;
    loop {
        let polled = consumer.poll_all(100, Duration::from_millis(500)).await?;
        for fetched in &polled.fetched {
            println!("{} orders from partition {}", fetched.messages.len(), fetched.partition);
            consumer.commit(fetched.partition, fetched.next).await?;
        }
        if let Some((_, error)) = polled.failed.first() {
            return Err(error.clone());
        }
        if polled.is_empty() {
            return Ok(());
        }
    }
}
