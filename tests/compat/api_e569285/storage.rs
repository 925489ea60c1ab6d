// @generated from the public items of `hqueue_storage` at commit e569285. Frozen: do not edit.

const _: () = { fn call(a: &hqueue_storage::delayed::Recurrence) { let _: Option<String> = hqueue_storage::delayed::Recurrence::warning(a); } };
const _: () = { async fn call(a: &hqueue_storage::expiry::GuardedClock) { let _: () = hqueue_storage::expiry::GuardedClock::woke(a).await; } };
const _: () = { fn call(a: &dyn hqueue_storage::delayed::DelayTable) { let _: u64 = hqueue_storage::delayed::DelayTable::generation(a); } };
const _: () = { async fn call(a: &dyn hqueue_storage::delayed::DelayTable, b: i16, c: Vec<hqueue_storage::delayed::Change>) { let _: Result<(), hqueue_storage::store::StoreError> = hqueue_storage::delayed::DelayTable::write_growing(a, b, c).await; } };
