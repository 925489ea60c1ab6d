use std::time::Duration;

use hqueue::{Error, HQueue, NewMessage, ProducerOptions, Target};

pub async fn produce(client: &HQueue) -> Result<(), Error> {
    let producer = client.queue("orders")?.producer(ProducerOptions::default())?;
    for n in 0..100 {
        let key = Target::Key(format!("customer-{}", n % 10).into());
        let _ = producer.enqueue(key, NewMessage::new("paid", format!("order {n}"))).await?;
    }
    // This fails unless every message is stored.
    producer.close_checked(Duration::from_secs(30)).await
}
