// @generated from the public items of `hqueue_coordination` at commit 9ad9738. Frozen: do not edit.

const _: () = { fn call<'a>(a: &'a impl hqueue_coordination::Coordinator, b: &'a str, c: &'a [u8], d: i32, e: std::time::Duration) { let _: futures_util::future::BoxFuture<'a, Result<i32, hqueue_coordination::CoordinationError>> = hqueue_coordination::Coordinator::set_unwatched(a, b, c, d, e); } };
const _: () = { fn call(a: &impl hqueue_coordination::Coordinator) { let _: &'static str = hqueue_coordination::Coordinator::name(a); } };
const _: () = { fn call(a: std::sync::Arc<dyn hqueue_storage::disk::Disk>, b: &std::path::Path, c: fn(&str) -> bool) { let _: Result<hqueue_coordination::embedded::EmbeddedCoordinator, hqueue_storage::journal::JournalError> = hqueue_coordination::embedded::EmbeddedCoordinator::open_with_reserve(a, b, c); } };
