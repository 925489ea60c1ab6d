//! What is only written, and little, is committed by who appends it.

use std::time::{Duration, Instant};

use hqueue_protocol::id::MessageId;
use hqueue_storage::conformance::{batch, scan};
use hqueue_storage::store::{Append, Cursor, Durability};

use crate::support::{Lab, run};

#[test]
#[ignore = "needs two cores"]
fn a_small_put_without_sync_is_done_when_it_returns() {
    run(async {
        let mut lab = Lab::new(2);
        lab.options.durability = Durability::Async;
        let opened = lab.open(lab.disk()).await;
        let (mut put, mut at_once) = (0, false);
        let deadline = Instant::now() + Duration::from_secs(30);
        while !at_once {
            assert!(Instant::now() < deadline, "never in {put} puts");
            tokio::time::sleep(Duration::from_millis(1)).await;
            let Append { mut done, .. } = opened.queue.store.append(put % 2, batch("t", &["v"])).unwrap();
            at_once = matches!(done.try_recv(), Ok(Ok(())));
            if !at_once {
                // Another thread has it.
                done.await.unwrap().unwrap();
            }
            put += 1;
        }
        let mut found = 0;
        for partition in 0..2 {
            found += scan(&*opened.queue.store, partition, Cursor::at(MessageId::MIN), 1 << 20).await.messages.len();
        }
        assert_eq!(found, put as usize);
        opened.store.close().await;
    });
}
