//! A small put without sync is committed on the thread that appends it.

use std::sync::Arc;
use std::sync::mpsc;
use std::thread::{self, ThreadId};
use std::time::Duration;

use hqueue_storage::conformance::batch;
use hqueue_storage::store::{CommitListener, Durability};

use crate::support::{Lab, run};

#[derive(Debug)]
struct CommitThreads(mpsc::Sender<ThreadId>);

impl CommitListener for CommitThreads {
    fn committed(&self, _partition: i16) {
        self.0.send(thread::current().id()).unwrap();
    }
}

#[test]
fn a_small_put_without_sync_is_done_when_it_returns() {
    run(async {
        let mut lab = Lab::new(1);
        lab.options.durability = Durability::Async;
        lab.options.segment_bytes = 16 << 20;
        let opened = lab.open(lab.disk()).await;
        let (sender, threads) = mpsc::channel();
        let queue = opened.store.open_queue(lab.spec.clone(), Arc::new(CommitThreads(sender))).await.unwrap();

        // Only a put into preallocated space is committed inline. The small put after the large one doubles the file.
        for value in ["v".repeat(512 << 10), "v".to_owned()] {
            queue.append(0, batch("t", &[&value])).unwrap().done.await.unwrap().unwrap();
            assert_ne!(threads.recv().unwrap(), thread::current().id());
        }

        // The I/O thread answers before it becomes idle, and takes the next put if that comes first. So the pause grows.
        let mut is_inline = false;
        for doublings in 0..12 {
            tokio::time::sleep(Duration::from_millis(1 << doublings)).await;
            let mut done = queue.append(0, batch("t", &["v"])).unwrap().done;
            is_inline = threads.recv().unwrap() == thread::current().id();
            if is_inline {
                done.try_recv().unwrap().unwrap();
                break;
            }
            done.await.unwrap().unwrap();
        }
        assert_eq!(is_inline, thread::available_parallelism().unwrap().get() > 1);
        opened.store.close().await;
    });
}
