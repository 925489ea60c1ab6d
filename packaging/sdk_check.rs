//! The program that `scripts/package` builds in a new project, with the SDK as a git dependency.

use hqueue::{HQueue, QueueSpec, Scan};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::args().nth(1).ok_or("usage: sdk-check URL")?;
    let hqueue = HQueue::connect(&url).await?;
    let spec = QueueSpec { name: "check".to_owned(), partitions: 1, ttl_seconds: 60, ..QueueSpec::default() };
    hqueue.admin().create_queue(&spec).await?;
    let queue = hqueue.queue("check")?;
    queue.put_to(0, "greeting", "hello").await?;
    let message = queue.queue_scanner(Scan::all()).await?.next().await?.ok_or("the scan found no message")?;
    assert_eq!(message.value, "hello");
    Ok(())
}
