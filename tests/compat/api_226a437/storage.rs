// @generated from the public items of `hqueue_storage` at commit 226a437. Frozen: do not edit.

const _: () = { fn call<T: hqueue_storage::clock::Clock>(a: &T) { let _: i64 = T::suspended_ms(a); } };
const _: () = { fn call(a: i64, b: &hqueue_storage::expiry::GuardedTime, c: hqueue_protocol::stored::PutBatch, d: Option<hqueue_storage::delayed::PutKey>) { let _: hqueue_storage::delayed::NewPut = hqueue_storage::delayed::NewPut::after(a, b, c, d); } };
const _: () = { fn call(a: &hqueue_storage::delayed::NewPut) { let _: i64 = hqueue_storage::delayed::NewPut::due_ms(a); } };
const _: () = { fn call(a: &mut hqueue_storage::delayed::Schedule, b: i64) { let _: () = hqueue_storage::delayed::Schedule::set_key_window(a, b); } };
const _: () = { fn call(a: &hqueue_storage::expiry::GuardedTime, b: i64) { let _: i64 = hqueue_storage::expiry::GuardedTime::cutoff_ms(a, b); } };
const _: () = { fn call<T: hqueue_storage::store::QueueStore>(a: &T, b: bool) { let _: () = T::set_compressed(a, b); } };
const _: () = { fn call<T: hqueue_storage::store::CommitListener>(a: &T, b: i16, c: &[std::sync::Arc<hqueue_storage::store::Block>]) { let _: () = T::published(a, b, c); } };
