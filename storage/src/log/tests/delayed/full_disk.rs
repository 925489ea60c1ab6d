//! Delayed puts are refused while there is still room to drain.

use uuid::Uuid;

use super::*;
use crate::delayed::Cancellation;

#[tokio::test]
async fn puts_that_filled_the_disk_can_all_be_released_or_cancelled() {
    for (len, free, cancels) in [(1, 600_000, false), (1, 600_000, true), (20_000, 6 << 20, false), (20_000, 6 << 20, true)] {
        let mut rig = Rig::simulated();
        let store = rig.open();
        rig.simulated.set_free_bytes(Some(free));
        let mut filled = Vec::new();
        // Each further queue finds the room taken, although most of the disk is free.
        for n in 0..6 {
            rig.spec.name = format!("q{n}");
            rig.spec.uid = Uuid::from_u128(n + 1);
            let queue = rig.queue(&store).await;
            let mut schedule = Schedule::new(queue.store.delay_table().unwrap(), Arc::clone(&queue.store), PARTITION);
            schedule.load().await.unwrap();
            let mut handles = Vec::new();
            let error = loop {
                let put = NewPut::new(START_MS, batch("t", &[&"x".repeat(len)]), None);
                match schedule.put(vec![put], START_MS, |_| true).await {
                    Ok(results) => handles.push(results[0].unwrap().handle),
                    Err(error) => break error,
                }
            };
            assert!(matches!(error, StoreError::NoSpace { .. }), "{error}");
            assert!(n > 0 || handles.len() > 50, "only {} puts of {len} bytes fit", handles.len());
            filled.push((schedule, handles));
        }
        rig.clock.advance(1);
        for (schedule, handles) in &mut filled {
            schedule.load().await.unwrap();
            for handle in handles {
                if cancels {
                    assert_eq!(schedule.cancel(&[*handle]).await.unwrap(), [Cancellation::Cancelled(1)]);
                } else {
                    assert_eq!(schedule.release(START_MS + 1, 0).await.unwrap(), 1);
                }
            }
            assert_eq!(schedule.totals().messages, 0);
        }
        if cancels {
            let put = NewPut::new(START_MS, batch("t", &["again"]), None);
            filled[0].0.put(vec![put], START_MS, |_| true).await.unwrap();
        }
    }
}
