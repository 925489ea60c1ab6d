// @generated from the public items of `hqueue_broker` at commit e569285. Frozen: do not edit.

const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: _ = hqueue_broker::SubscriptionConfig::give_up_after(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: u32 = hqueue_broker::SubscriptionConfig::concurrency_per_key(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: bool = hqueue_broker::SubscriptionConfig::is_keyless_parallel(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: bool = hqueue_broker::SubscriptionConfig::relaxes_key_order(a); } };
const _: () = { fn call(a: &mut hqueue_broker::SubscriptionConfig, b: &std::collections::BTreeMap<String, String>) { let _: Result<(), hqueue_broker::OptionError> = hqueue_broker::SubscriptionConfig::apply(a, b); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: &dyn ExactSizeIterator<Item = &[u8]> = &hqueue_broker::SubscriptionConfig::paused_topics(a); } };
const _: () = { fn call(a: &mut hqueue_broker::SubscriptionConfig, b: &[Vec<u8>]) { let _: Result<(), String> = hqueue_broker::SubscriptionConfig::pause_topics(a, b); } };
const _: () = { fn call(a: &mut hqueue_broker::SubscriptionConfig, b: &[Vec<u8>]) { let _: () = hqueue_broker::SubscriptionConfig::unpause_topics(a, b); } };
