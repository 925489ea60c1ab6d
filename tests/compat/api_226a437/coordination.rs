// @generated from the public items of `hqueue_coordination` at commit 226a437. Frozen: do not edit.

const _: () = { fn call<T: hqueue_coordination::Coordinator>(a: &T) { let _: Option<tokio::sync::watch::Receiver<Option<String>>> = T::outage(a); } };
const _: () = { fn call<T: hqueue_coordination::Coordinator>(a: &T) { let _: usize = T::batch_size(a); } };
