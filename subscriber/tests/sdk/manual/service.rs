use std::time::Duration;

use hqueue::{Error, HQueue, Listeners, Message, MessageListener, NewMessage, Position};
use hqueue::{Producer, ProducerOptions, QueueSpec, Subscription, Target};

const TIMEOUT: Duration = Duration::from_secs(10);

struct Billing(Producer);

impl MessageListener for Billing {
    type Error = Error;

    async fn consume(&self, order: &Message) -> Result<(), Error> {
        let invoice = NewMessage::new("due", order.value.clone());
        let _ = self.0.enqueue_timeout(Target::Any, invoice, TIMEOUT).await?;
        // If the invoice was not stored, this fails and the order is delivered again.
        self.0.flush_checked(TIMEOUT).await
    }
}

pub async fn serve(client: &HQueue, shutdown: impl Future) -> Result<(), Error> {
    for name in ["orders", "invoices"] {
        let spec = QueueSpec { name: name.into(), partitions: 4, ..QueueSpec::default() };
        client.admin().ensure_queue(&spec).await?;
    }
    let invoices = client.queue("invoices")?.producer(ProducerOptions::default())?;
    let subscription = Subscription::new("billing").from(Position::Earliest);
    let listeners = Listeners::one(Billing(invoices.clone()));
    let mut subscriber = client.queue("orders")?.create_subscriber(subscription, listeners).attach();
    subscriber.start().await?;
    client.run(shutdown).await?;
    invoices.close_checked(TIMEOUT).await
}
