// @generated from the public items of `hqueue_broker` at commit c9cccdb. Frozen: do not edit.

const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: bool = hqueue_broker::SubscriptionConfig::is_public_only(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: Option<&str> = hqueue_broker::SubscriptionConfig::notify_queue(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: std::time::Duration = hqueue_broker::SubscriptionConfig::notify_after(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: std::time::Duration = hqueue_broker::SubscriptionConfig::worker_timeout(a); } };
