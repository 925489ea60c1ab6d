use hqueue::{Error, HQueue, Scan};

pub async fn count_paid(client: &HQueue) -> Result<usize, Error> {
    let mut scanner = client.queue("orders")?.queue_scanner(Scan::all().topic("paid")).await?;
    let mut count = 0;
    while let Some(message) = scanner.next().await? {
        println!("{} {} {:?}", message.partition, message.id, message.value);
        count += 1;
    }
    Ok(count)
}
