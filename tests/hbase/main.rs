//! Messages in a real HBase, through its real Thrift2 gateway. All tests share one, which the first of them starts.

mod alter;
mod brokers;
mod brokers_clock;
mod brokers_cut;
mod brokers_deliver;
mod brokers_fail;
mod brokers_moves;
mod brokers_recovery;
mod conformance;
mod delayed;
mod distributed;
mod foreign_tools;
mod gate;
mod gateways;
mod http;
mod late_deletes;
mod monitoring;
mod operators;
mod producers;
mod restarts;
mod story;
mod support;
