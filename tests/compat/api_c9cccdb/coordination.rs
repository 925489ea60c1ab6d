// @generated from the public items of `hqueue_coordination` at commit c9cccdb. Frozen: do not edit.

const _: () = { fn call(a: &mut hqueue_coordination::Watched, b: &str) { let _: () = hqueue_coordination::Watched::forget_node(a, b); } };
