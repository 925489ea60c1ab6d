// @generated from the public items of `hqueue` at commit 9ad9738. Frozen: do not edit.

const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug + Default + PartialEq + Eq>() {} is::<hqueue::RedriveReport>(); };
const _: fn(hqueue::RedriveReport) = |a| { let _: &u64 = &a.accepted; };
const _: fn(hqueue::RedriveReport) = |a| { let _: &u64 = &a.failed; };
const _: fn(hqueue::RedriveReport) = |a| { let _: &Option<String> = &a.error; };
const _: () = { async fn call(a: &hqueue::Admin, b: &str, c: &str, d: &[(i16, hqueue_protocol::id::MessageId)], e: impl FnMut(&hqueue::RedriveReport) + Send) { let _: Result<hqueue::RedriveReport, hqueue::Error> = hqueue::Admin::redrive(a, b, c, d, e).await; } };
const _: () = { async fn call(a: &hqueue::Admin, b: &str, c: &str, d: i16, e: Option<hqueue_protocol::id::MessageId>) { let _: Result<hqueue_protocol::id::MessageId, hqueue::Error> = hqueue::Admin::skip_message(a, b, c, d, e).await; } };
const _: () = { async fn call(a: &hqueue::Admin, b: &str, c: &str, d: i16) { let _: Result<hqueue_protocol::id::MessageId, hqueue::Error> = hqueue::Admin::plan_skip(a, b, c, d).await; } };
const _: fn(hqueue::ClusterReport) = |a| { let _: &std::collections::BTreeMap<String, String> = &a.versions; };
const _: fn(hqueue::QueueReport) = |a| { let _: &std::collections::BTreeMap<String, i64> = &a.dead_letters; };
const _: fn(hqueue::QueueReport) = |a| { let _: &std::collections::BTreeMap<String, i64> = &a.oldest_dead_letters; };
const _: fn(String) -> hqueue::ConsumeError = hqueue::ConsumeError::Unavailable;
const _: () = { fn call(a: &hqueue::DeadLetters) { let _: u64 = hqueue::DeadLetters::damaged(a); } };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug>() {} is::<hqueue::Delivery>(); };
const _: () = { fn call() { let _: Option<hqueue::Delivery> = hqueue::Delivery::current(); } };
const _: () = { fn call(a: &hqueue::Delivery) { let _: &str = hqueue::Delivery::queue(a); } };
const _: () = { fn call(a: &hqueue::Delivery) { let _: u32 = hqueue::Delivery::attempt(a); } };
const _: () = { fn call(a: &hqueue::Delivery) { let _: bool = hqueue::Delivery::is_abandoned(a); } };
const _: () = { fn call(a: &hqueue::PullConsumer) { let _: u64 = hqueue::PullConsumer::damaged(a); } };
const _: () = { fn call(a: hqueue::Producer) { let _: hqueue::Producer = hqueue::Producer::stop_on_failure(a); } };
const _: () = { fn call(a: &hqueue::CombinedPartitionScanner) { let _: u64 = hqueue::CombinedPartitionScanner::damaged(a); } };
const _: () = { fn call(a: &hqueue::QueueScanner) { let _: u64 = hqueue::QueueScanner::damaged(a); } };
const _: () = { fn call(a: &hqueue::PartitionScanner) { let _: u64 = hqueue::PartitionScanner::damaged(a); } };
const _: () = { fn call(a: hqueue::HQueueSubscriber) { let _: hqueue::HQueueSubscriber = hqueue::HQueueSubscriber::attach(a); } };
