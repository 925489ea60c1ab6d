// @generated from the public items of `hqueue_broker` at commit 39afb96. Frozen: do not edit.

const _: () = { use hqueue_broker::{SubscriptionConfig, Security, MIN_MEMORY_LIMIT, memory_limit, HttpApi, ProcessOptions}; };
const _: () = { async fn call(a: hqueue_broker::Options, b: hqueue_broker::ProcessOptions) { let _: Result<hqueue_broker::Broker, hqueue_broker::StartError> = hqueue_broker::Broker::start_with(a, b).await; } };
const _: () = { fn call(a: &hqueue_broker::Broker) { let _: Option<&str> = hqueue_broker::Broker::console_url(a); } };
const _: () = { fn call(a: &hqueue_broker::Options, b: &hqueue_broker::ProcessOptions) { let _: usize = hqueue_broker::memory_limit(a, b); } };
const _: usize = hqueue_broker::MIN_MEMORY_LIMIT;
const _: fn(hqueue_broker::ProcessOptions) = |a| { let _: &Option<usize> = &a.memory_limit; let _: &Option<fn() -> u64> = &a.dropped_log_lines; let _: &Vec<hqueue_protocol::dial::AllowRule> = &a.push_allow; let _: &hqueue_broker::HttpApi = &a.http_api; let _: &Option<std::sync::Arc<hqueue_broker::Security>> = &a.security; let _: &bool = &a.allow_plaintext; };
const _: fn() = || { fn is<T: Send + Sync + Clone + Default>() {} is::<hqueue_broker::ProcessOptions>(); };
const _: fn(hqueue_broker::HttpApi) = |a| match a { hqueue_broker::HttpApi::Auto => {} hqueue_broker::HttpApi::On => {} hqueue_broker::HttpApi::Off => {} _ => {} };
const _: fn() = || { fn is<T: Send + Sync + Clone + Copy + Default + PartialEq + Eq>() {} is::<hqueue_broker::HttpApi>(); };
