use hqueue::{ConsumeError, Delivery, DeliveryOrder, Error, HQueue, Listeners, Message, Position, Subscription};

fn encode(message: &Message) -> Result<(), ConsumeError> {
    for part in message.value.chunks(4096) {
        if Delivery::current().is_some_and(|job| job.is_abandoned() || job.is_stopping()) {
            return Err(ConsumeError::Busy);
        }
        println!("encoded {} bytes", part.len());
    }
    Ok(())
}

pub async fn work(client: &HQueue, shutdown: impl Future) -> Result<(), Error> {
    let subscription = Subscription::new("encoder").from(Position::Earliest);
    let worker = client.queue("orders")?.create_subscriber(subscription, Listeners::blocking(encode));
    let mut worker = worker.attach().ordering(DeliveryOrder::None).connections(2);
    worker.start().await?;
    client.run(shutdown).await
}
