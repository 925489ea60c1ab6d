use hqueue::{ConsumeError, Error, HQueue, Listeners, Message, MessageListener, Position, Subscription};

struct Mailer;

impl MessageListener for Mailer {
    type Error = ConsumeError;

    async fn consume(&self, message: &Message) -> Result<(), ConsumeError> {
        let order = str::from_utf8(&message.value).map_err(ConsumeError::rejected)?;
        println!("sending the receipt for {order}");
        Ok(())
    }
}

pub async fn subscribe(client: &HQueue, shutdown: impl Future) -> Result<(), Error> {
    let subscription = Subscription::new("mailer").topic("paid").from(Position::Earliest);
    let mut subscriber = client.queue("orders")?.create_subscriber(subscription, Listeners::one(Mailer)).attach();
    subscriber.start().await?;
    client.run(shutdown).await
}
