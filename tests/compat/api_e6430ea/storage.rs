// @generated from the public items of `hqueue_storage` at commit e6430ea. Frozen: do not edit.

const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug + Default>() {} is::<hqueue_storage::delayed::PutChain>(); };
const _: () = { fn call(a: &hqueue_storage::delayed::PutChain) { let _: () = <hqueue_storage::delayed::PutChain>::fail(a); } };
const _: () = { fn call(a: hqueue_storage::delayed::NewPut, b: Option<hqueue_storage::delayed::PutChain>) { let _: hqueue_storage::delayed::NewPut = <hqueue_storage::delayed::NewPut>::in_chain(a, b); } };
const _: () = { fn call(a: &hqueue_storage::delayed::NewPut) { let _: Option<&hqueue_storage::delayed::PutChain> = <hqueue_storage::delayed::NewPut>::chain(a); } };
const _: () = { fn call(a: hqueue_storage::delayed::PutKey, b: [u64; 2]) { let _: hqueue_storage::delayed::PutKey = <hqueue_storage::delayed::PutKey>::also_matching(a, b); } };
const _: () = { async fn call(a: &hqueue_storage::delayed::Schedule, b: &[hqueue_storage::delayed::Handle]) { let _: Result<Vec<Option<bytes::Bytes>>, hqueue_storage::store::StoreError> = <hqueue_storage::delayed::Schedule>::read_many(a, b).await; } };
const _: fn(hqueue_storage::delayed::Change) -> bool = |a| a.is_new;
const _: () = { fn call(a: hqueue_storage::dedup::Tag, b: std::num::NonZeroU32, c: Option<&hqueue_storage::dedup::Tag>) { let _: hqueue_storage::dedup::Tag = <hqueue_storage::dedup::Tag>::in_chain(a, b, c); } };
const _: () = { fn call(a: &dyn hqueue_storage::store::QueueStore) { let _: bool = <dyn hqueue_storage::store::QueueStore>::has_chains(a); } };
