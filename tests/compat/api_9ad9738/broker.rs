// @generated from the public items of `hqueue_broker` at commit 9ad9738. Frozen: do not edit.

const _: fn(hqueue_broker::ProcessOptions) = |a| { let _: &bool = &a.hbase_own_tables; };
const _: fn(hqueue_broker::ProcessOptions) = |a| { let _: &Option<hqueue_broker::PostgresOptions> = &a.postgres; };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug>() {} is::<hqueue_broker::PostgresOptions>(); };
const _: fn(hqueue_broker::PostgresOptions) = |a| { let _: &hqueue_broker::PostgresUrl = &a.url; };
const _: fn(hqueue_broker::PostgresOptions) = |a| { let _: &std::time::Duration = &a.session_timeout; };
const _: () = { fn call(a: hqueue_broker::PostgresUrl, b: std::time::Duration) { let _: hqueue_broker::PostgresOptions = hqueue_broker::PostgresOptions::new(a, b); } };
const _: fn() = || { fn is<T: Send + Sync + std::fmt::Debug>() {} is::<hqueue_broker::WebhookForwarder>(); };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug + PartialEq + Eq>() {} is::<hqueue_broker::NotForwarded>(); };
const _: fn(hqueue_broker::NotForwarded) = |a| { let _: &usize = &a.accepted; };
const _: fn(hqueue_broker::NotForwarded) = |a| { let _: &String = &a.reason; };
const _: fn(hqueue_broker::NotForwarded) = |a| { let _: &bool = &a.is_attempt; };
const _: fn(hqueue_broker::NotForwarded) = |a| { let _: &bool = &a.is_rejected; };
const _: () = { fn call(c: &hqueue_broker::SubscriptionConfig, d: &str, e: i64, f: &str) { let _: hqueue_broker::WebhookForwarder = hqueue_broker::WebhookForwarder::new(super::any(), Vec::new(), c, d, e, f); } };
const _: () = { async fn call(a: &hqueue_broker::WebhookForwarder, b: &[hqueue_protocol::generated::TMessage], c: u32) { let _: Result<(), hqueue_broker::NotForwarded> = hqueue_broker::WebhookForwarder::forward(a, b, c).await; } };
