use std::time::Duration;

use hqueue::{Error, HQueue, NewMessage, PublishOptions, QueueSpec, Target};

pub async fn put(client: &HQueue) -> Result<(), Error> {
    let spec = QueueSpec { name: "orders".into(), partitions: 4, ..QueueSpec::default() };
    client.admin().ensure_queue(&spec).await?;
    let orders = client.queue("orders")?;

    let placed = orders.put_keyed("customer-42", "created", "order 17").await?;
    println!("partition {}, id {}", placed.partition, placed.id);

    let payment = NewMessage::new("paid", "order 17").header("region", "eu");
    let once = PublishOptions::new().idempotency_key("payment-17");
    let receipt = orders.publish(Target::Key("customer-42".into()), &[payment], &once).await?;
    println!("duplicate: {}", receipt.duplicate);

    let later = PublishOptions::new().delay(Duration::from_secs(3600));
    orders.publish(Target::Any, &[NewMessage::new("reminder", "order 17")], &later).await?;
    Ok(())
}
