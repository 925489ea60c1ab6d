// @generated from the rustdoc JSON of `hqueue_broker` at commit b953d79. Frozen: do not edit.

const _: () = { use hqueue_broker::{Broker, Coordination, Durability, HBaseOptions, MESSAGE_BYTES_LIMIT, OptionError, Options, OptionsError, SMALLEST_TAIL_CACHE, StartError, Store, SubscriptionOptions}; };
const _: () = { async fn call(a: hqueue_broker::Options) { let _: Result<hqueue_broker::Broker, hqueue_broker::StartError> = hqueue_broker::Broker::start(a).await; } };
const _: () = { fn call(a: &hqueue_broker::Broker) { let _: std::net::SocketAddr = hqueue_broker::Broker::address(a); } };
const _: () = { fn call(a: &hqueue_broker::Broker) { let _: Option<std::net::SocketAddr> = hqueue_broker::Broker::http_address(a); } };
const _: () = { async fn call(a: hqueue_broker::Broker) { let _: () = hqueue_broker::Broker::stop(a).await; } };
const _: fn() = || { fn is<T: Send + Sync>() {} is::<hqueue_broker::Broker>(); };
const _: fn() = || { use hqueue_broker::StartError as E; match super::any::<E>() { E::Options(_) | E::DataFolder(_) | E::Journal(_) | E::CoordinationLost { data: _, journal: _ } | E::HasLog { data: _ } | E::Coordination(_) | E::Identity(_) | E::StoreKind(_) | E::Advertise(_) | E::Store(_) | E::Listen { address: _, error: _ } | E::Server(_) => {} } };
const _: fn() = || { fn is<T: Send + Sync + std::error::Error + std::fmt::Display>() {} is::<hqueue_broker::StartError>(); };
const _: fn() = || { use hqueue_broker::Coordination as E; match super::any::<E>() { E::Embedded | E::ZooKeeper(_) => {} } };
const _: fn() = || { fn is<T: Send + Sync + Clone>() {} is::<hqueue_broker::Coordination>(); };
const _: fn() = || { let _ = hqueue_broker::Options { coordination: super::any::<hqueue_broker::Coordination>(), store: super::any::<hqueue_broker::Store>(), advertise: super::any::<Option<String>>(), data: super::any::<std::path::PathBuf>(), listen: super::any::<std::net::SocketAddr>(), http: super::any::<Option<std::net::SocketAddr>>(), durability: super::any::<hqueue_storage::store::Durability>(), max_message_bytes: super::any::<usize>(), tail_cache_bytes: super::any::<usize>() }; };
const _: () = { fn call(a: &hqueue_broker::Options) { let _: Result<(), hqueue_broker::OptionsError> = hqueue_broker::Options::check(a); } };
const _: fn() = || { fn is<T: Send + Sync + Clone + Default>() {} is::<hqueue_broker::Options>(); };
const _: fn() = || { use hqueue_broker::OptionsError as E; match super::any::<E>() { E::MaxMessageBytes(_) | E::TailCacheBytes(_) | E::Gateway(_) | E::NoGateway | E::ZooKeeper(_) => {} } };
const _: fn() = || { fn is<T: Send + Sync + Clone + Eq + std::error::Error + std::fmt::Display>() {} is::<hqueue_broker::OptionsError>(); };
const _: fn() = || { use hqueue_broker::Store as E; match super::any::<E>() { E::Log | E::HBase(_) => {} } };
const _: fn() = || { fn is<T: Send + Sync + Clone>() {} is::<hqueue_broker::Store>(); };
const _: fn() = || { use hqueue_broker::OptionError as E; match super::any::<E>() { E::Unknown(_) | E::BadValue { name: _, value: _, wanted: _ } | E::RetryOrder { min: _, max: _ } => {} } };
const _: fn() = || { fn is<T: Send + Sync + Clone + Eq + std::error::Error + std::fmt::Display>() {} is::<hqueue_broker::OptionError>(); };
const _: fn() = || { let _ = hqueue_broker::SubscriptionOptions { retry_min: super::any::<std::time::Duration>(), retry_max: super::any::<std::time::Duration>(), call_timeout: super::any::<std::time::Duration>(), transport: super::any::<_>(), protocol: super::any::<_>(), batch_messages: super::any::<u32>(), batch_bytes: super::any::<u32>(), max_attempts: super::any::<u32>(), on_poison: super::any::<_>(), max_dead_in_a_row: super::any::<u32>(), window_messages: super::any::<u32>(), window_bytes: super::any::<u32>(), linger: super::any::<std::time::Duration>(), rate_messages: super::any::<u32>(), rate_bytes: super::any::<u32>(), ordering: super::any::<_>(), calls: super::any::<u32>(), max_span: super::any::<u32>() }; };
const _: () = { fn call(a: &mut hqueue_broker::SubscriptionOptions, b: &str, c: &str) { let _: Result<(), hqueue_broker::OptionError> = hqueue_broker::SubscriptionOptions::set(a, b, c); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionOptions) { let _: Result<(), hqueue_broker::OptionError> = hqueue_broker::SubscriptionOptions::check(a); } };
const _: fn() = || { fn is<T: Send + Sync + Clone + Eq + Default>() {} is::<hqueue_broker::SubscriptionOptions>(); };
