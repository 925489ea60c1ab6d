// @generated from the public items of `hqueue_broker` at commit 226a437. Frozen: do not edit.

const _: fn(hqueue_broker::SubscriptionConfig) = |a| { let _: &hqueue_protocol::filter::Filter = &a.filter; };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: std::time::Duration = hqueue_broker::SubscriptionConfig::run_time_limit(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: Option<std::time::Duration> = hqueue_broker::SubscriptionConfig::key_interval(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: Option<std::time::Duration> = hqueue_broker::SubscriptionConfig::message_interval(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: Option<u32> = hqueue_broker::SubscriptionConfig::call_limit(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: Result<(), hqueue_broker::OptionError> = hqueue_broker::SubscriptionConfig::check(a); } };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug>() {} is::<hqueue_broker::OutboxOptions>(); };
const _: fn(hqueue_broker::OutboxOptions) = |a| { let _: &hqueue_postgres::PostgresUrl = &a.url; };
const _: fn(hqueue_broker::OutboxOptions) = |a| { let _: &Option<String> = &a.principal; };
const _: () = { fn call(a: hqueue_postgres::PostgresUrl, b: Option<String>) { let _: hqueue_broker::OutboxOptions = hqueue_broker::OutboxOptions::new(a, b); } };
const _: fn(hqueue_broker::ProcessOptions) = |a| { let _: &bool = &a.hold_delivery; };
const _: fn(hqueue_broker::ProcessOptions) = |a| { let _: &Vec<hqueue_broker::OutboxOptions> = &a.outboxes; };
const _: () = { fn call(a: hqueue_broker::Options, b: hqueue_broker::ProcessOptions) { let _: Result<(), hqueue_broker::StartError> = hqueue_broker::Broker::check(a, b); } };
const _: fn() = || { fn is<T: From<hqueue_storage::store::StoreError>>() {} is::<hqueue_broker::StartError>(); };
const _: fn(hqueue_broker::NotForwarded) = |a| { let _: &Option<std::time::Duration> = &a.retry_after; };
