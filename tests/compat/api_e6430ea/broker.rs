// @generated from the public items of `hqueue_broker` at commit e6430ea. Frozen: do not edit.

const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: bool = <hqueue_broker::SubscriptionConfig>::notifies_only_on_errors(a); } };
const _: () = { fn call(a: &hqueue_broker::SubscriptionConfig) { let _: Option<bool> = <hqueue_broker::SubscriptionConfig>::keeps_history(a); } };
