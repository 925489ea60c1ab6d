//! Order, cancellation, idempotency and limits.

use bytes::Bytes;
use hqueue_protocol::stored::{PREFIX_LEN, PutBatch, StoredSlice};

use super::*;
use crate::delayed::{Cancellation, HEADER, MAX_PUT_BYTES, PutChain, PutKey, Rejection, Scheduled};
use crate::store::{MessageStore, SizeLimit, WhenFull};

#[tokio::test]
async fn puts_are_released_by_due_time_then_put_order_and_never_early() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    for (due_ms, values) in [(20, &["d"][..]), (10, &["a", "b"]), (10, &["c"]), (-5, &["past"])] {
        owner.put(due_ms, values).await.unwrap();
    }
    for (step_ms, expected) in [(10, "past"), (1, "past a b c"), (10, "past a b c d")] {
        rig.clock.advance(step_ms);
        owner.release_due().await.unwrap();
        assert_eq!(owner.texts().await.join(" "), expected);
    }
    assert_eq!((owner.schedule.totals().bytes, owner.schedule.next_release_ms()), (0, None));
}

#[tokio::test]
async fn headers_are_kept_and_an_earlier_stamp_is_replaced() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let mut messages = PutBatch::default();
    messages.push(b"t", b"v", &[(HEADER, b"old"), ("trace", b"1")]);
    let results = owner.ready().await.unwrap().put(vec![NewPut::new(0, messages, None)], START_MS, |_| true).await.unwrap();
    rig.clock.advance(1);
    owner.release_due().await.unwrap();
    let mut expected = PutBatch::default();
    expected.push(b"t", b"v", &[("trace", b"1"), (HEADER, format!("{}.0", results[0].unwrap().handle).as_bytes())]);
    assert_eq!(
        owner.queue.all(PARTITION).await.messages[0].fields,
        expected.messages().next().unwrap().unwrap().raw[PREFIX_LEN..]
    );
}

#[tokio::test]
async fn a_put_is_cancelled_once() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let (first, second) = (owner.put(5, &["a", "b"]).await.unwrap(), owner.put(5, &["c"]).await.unwrap());
    assert_eq!(owner.schedule.cancel(&[first, first]).await.unwrap(), [Cancellation::Cancelled(2), Cancellation::NotPending]);
    assert_eq!(owner.schedule.cancel(&[first]).await.unwrap(), [Cancellation::NotPending]);
    rig.clock.advance(6);
    owner.release_due().await.unwrap();
    assert_eq!(owner.schedule.cancel(&[second]).await.unwrap(), [Cancellation::NotPending]);
    assert_eq!(owner.texts().await, ["c"]);
}

#[tokio::test]
async fn a_key_outlives_its_put_and_is_deleted_after_its_window() {
    let rig = Rig::simulated();
    let keyed = |content| NewPut::new(0, batch("t", &["a"]), Some(PutKey::new(7, content, rig.clock.now_ms() + 1000)));
    let mut owner = Owner::start(&rig).await;
    let results = owner.ready().await.unwrap().put(vec![keyed(1), keyed(1), keyed(2)], START_MS, |_| true).await.unwrap();
    let repeat = Ok(Scheduled { duplicate: true, ..results[0].unwrap() });
    assert_eq!(results[1..], [repeat, Err(Rejection::KeyReused)]);
    rig.clock.advance(1000);
    owner.release_due().await.unwrap();
    owner.store.close().await;

    let mut owner = Owner::start(&rig).await;
    assert_eq!(owner.ready().await.unwrap().put(vec![keyed(1)], rig.clock.now_ms(), |_| false).await.unwrap(), [repeat]);
    rig.clock.advance(1);
    assert!(!owner.schedule.put(vec![keyed(2)], rig.clock.now_ms(), |_| true).await.unwrap()[0].unwrap().duplicate);
    rig.clock.advance(10_000);
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await, ["a", "a"]);
    let table = owner.queue.store.delay_table().unwrap();
    assert_eq!(table.scan(PARTITION, Bytes::from("a")..Bytes::from("z"), 10).await.unwrap(), []);
}

#[tokio::test]
async fn rejected_puts_do_not_affect_their_group() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let sized = |bytes| NewPut::new(0, batch("t", &[&"x".repeat(bytes)]), None);
    let puts = vec![NewPut::new(0, PutBatch::default(), None), sized(MAX_PUT_BYTES), sized(1), sized(MAX_PUT_BYTES - 200)];
    let results = owner.ready().await.unwrap().put(puts, START_MS, |bytes| bytes > 1000).await.unwrap();
    assert!(matches!(results[..], [Err(Rejection::Invalid), Err(Rejection::TooLarge(_)), Err(Rejection::Full(_)), Ok(_)]));
    rig.clock.advance(1);
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await.iter().map(String::len).collect::<Vec<_>>(), [MAX_PUT_BYTES - 200]);
}

#[tokio::test]
async fn a_full_queue_holds_a_put_and_a_partial_append_is_completed() {
    let mut rig = Rig::simulated();
    rig.spec.limit = Some(SizeLimit { max_bytes: 1000, when_full: WhenFull::Reject, keep_unread: false });
    let mut owner = Owner::start(&rig).await;
    owner.queue.put(0, &[&"x".repeat(800)]).await;
    let handle = owner.put(0, &["a", "b", "c"]).await.unwrap();
    rig.clock.advance(1);
    assert!(matches!(owner.release_due().await, Err(StoreError::QueueFull { .. })));

    // As if the store had written only the first message, which HBase can do.
    let table = owner.queue.store.delay_table().unwrap();
    let (_, body) = table.scan(PARTITION, Bytes::from("b")..Bytes::from("c"), 1).await.unwrap().remove(0);
    let mut part = PutBatch::default();
    part.push_fields(
        b"t",
        &StoredSlice::from_stored(body).unwrap().unwrap().messages().next().unwrap().unwrap().raw[PREFIX_LEN..],
    );
    owner.queue.put_batch(PARTITION, part).await;
    assert_eq!(owner.ready().await.unwrap().cancel(&[handle]).await.unwrap(), [Cancellation::NotPending]);
    assert!(owner.release_due().await.is_err());

    rig.clock.advance(2 * rig.spec.ttl_ms);
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await, ["b", "c"]);
}

#[tokio::test]
async fn a_release_of_several_puts_has_at_most_a_thousand_messages() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    for _ in 0..3 {
        owner.put(0, &["v"; 400]).await.unwrap();
    }
    assert_eq!(owner.schedule.release(START_MS + 1, usize::MAX).await.unwrap(), 800);
}

#[tokio::test]
async fn other_messages_that_were_dropped_do_not_count_as_the_release() {
    let mut rig = Rig::simulated();
    rig.spec.limit = Some(SizeLimit { max_bytes: 1000, when_full: WhenFull::DropOldest, keep_unread: false });
    let mut owner = Owner::start(&rig).await;
    owner.put(0, &[&"x".repeat(2000)]).await.unwrap();
    rig.clock.advance(1);
    assert!(owner.release_due().await.is_err());
    owner.schedule.reset();
    for _ in 0..5 {
        owner.queue.put(PARTITION, &[&"x".repeat(600)]).await;
    }
    assert_eq!(owner.ready().await.unwrap().totals().messages, 1);
}

#[tokio::test]
async fn a_chain_ends_at_its_first_rejection_or_failed_write() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let put = |chain: &PutChain, values: &[&str]| NewPut::new(0, batch("t", values), None).in_chain(Some(chain.clone()));
    let [a, b] = [(); 2].map(|()| PutChain::default());
    let group = vec![put(&a, &["a"]), put(&a, &[]), put(&b, &["b"]), put(&a, &["after a rejection"])];
    let results = owner.ready().await.unwrap().put(group, START_MS, |_| true).await.unwrap();
    let rejections: Vec<_> = results.into_iter().map(Result::err).collect();
    assert_eq!(rejections, [None, Some(Rejection::Invalid), None, Some(Rejection::EarlierFailed)]);
    rig.simulated.set_free_bytes(Some(0));
    owner.schedule.put(vec![put(&b, &["no room"])], START_MS, |_| true).await.unwrap_err();
    rig.simulated.set_free_bytes(None);
    let group = vec![put(&a, &["later"]), put(&b, &["later"])];
    let results = owner.ready().await.unwrap().put(group, START_MS, |_| true).await.unwrap();
    assert_eq!(results, [Err(Rejection::EarlierFailed); 2]);
    assert_eq!(owner.schedule.totals().messages, 2);
}

#[tokio::test]
async fn a_repeat_may_match_by_the_hash_of_another_release() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let key = |content| PutKey::new(1, content, START_MS + 1000);
    for (key, expected) in
        [(key(1), Ok(false)), (key(2).also_matching([3, 1]), Ok(true)), (key(2).also_matching([3, 4]), Err(Rejection::KeyReused))]
    {
        let put = NewPut::new(0, batch("t", &["a"]), Some(key));
        let results = owner.ready().await.unwrap().put(vec![put], START_MS, |_| true).await.unwrap();
        assert_eq!(results[0].map(|put| put.duplicate), expected);
    }
}
