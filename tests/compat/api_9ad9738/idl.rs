// @generated from the types and fields that were new in the IDL at commit 9ad9738. Frozen: do not edit.

const _: fn() = || { let _ = hqueue_protocol::generated::HQueueError { reason: super::any::<Option<i32>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TPublishOutcome { result: super::any::<Option<hqueue_protocol::generated::TPublishResult>>(), error: super::any::<Option<hqueue_protocol::generated::HQueueError>>(), partition_i_d: super::any::<Option<i16>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TRegistration { accepts_stream: super::any::<Option<bool>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TAttached { address: super::any::<Option<String>>(), owners: super::any::<Option<Vec<String>>>(), heartbeat_ms: super::any::<Option<i32>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TPush { push_i_d: super::any::<Option<i64>>(), queue_name: super::any::<Option<hqueue_protocol::generated::Text>>(), partition_i_d: super::any::<Option<i16>>(), attempt: super::any::<Option<i32>>(), ordering: super::any::<Option<String>>(), messages: super::any::<Option<Vec<hqueue_protocol::generated::TMessage>>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TPushResult { push_i_d: super::any::<Option<i64>>(), consumed: super::any::<Option<i32>>(), failure: super::any::<Option<i32>>(), reason: super::any::<Option<String>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TBrokerFrame { pushes: super::any::<Option<Vec<hqueue_protocol::generated::TPush>>>(), cancelled: super::any::<Option<Vec<i64>>>(), owners: super::any::<Option<Vec<String>>>(), error: super::any::<Option<hqueue_protocol::generated::HQueueError>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TConsumerFrame { results: super::any::<Option<Vec<hqueue_protocol::generated::TPushResult>>>(), detach: super::any::<Option<bool>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TFetch { committed_i_d: super::any::<Option<hqueue_protocol::generated::TMessageID>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TFetched { committed_i_d: super::any::<Option<hqueue_protocol::generated::TMessageID>>(), damaged: super::any::<Option<i64>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TRedriven { failed: super::any::<Option<i32>>(), resume_i_d: super::any::<Option<hqueue_protocol::generated::TMessageID>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TQueueStatus { oldest_dead_letters: super::any::<Option<std::collections::BTreeMap<String, i64>>>(), ..Default::default() }; };
const _: fn() = || { let _ = hqueue_protocol::generated::TBrokerStatus { version: super::any::<Option<String>>(), ..Default::default() }; };
const _: () = assert!(hqueue_protocol::generated::TErrorReason::NOT_OWNER.0 == 1);
const _: () = assert!(hqueue_protocol::generated::TErrorReason::NO_SESSION.0 == 2);
const _: () = assert!(hqueue_protocol::generated::TErrorReason::EARLIER_FAILED.0 == 3);
const _: () = assert!(hqueue_protocol::generated::TErrorReason::OWNER_TOO_OLD.0 == 4);
const _: () = assert!(hqueue_protocol::generated::TPushFailure::FAILED.0 == 1);
const _: () = assert!(hqueue_protocol::generated::TPushFailure::BUSY.0 == 2);
const _: () = assert!(hqueue_protocol::generated::TPushFailure::REJECTED.0 == 3);
