//! Which figures the results page shows, and under which names.

use super::figures::HIGHEST_RATE;

/// One table, with a row for each workload and figure that was measured.
#[derive(Debug)]
pub(super) struct Section {
    pub(super) title: &'static str,
    pub(super) introduction: &'static str,
    /// Scenario names without their durability class, and their labels.
    pub(super) workloads: &'static [(&'static str, &'static str)],
    /// Figure names, and what each adds to the workload's label.
    pub(super) figures: &'static [(&'static str, &'static str)],
}

pub(super) const SECTIONS: &[Section] = &[
    Section {
        title: "Throughput",
        introduction: "Messages per second from producers to a consumer (`headline`). Higher is better.",
        workloads: &[
            ("tput-100b", "Batches of 500 messages of 100 bytes"),
            ("tput-1k", "Batches of 100 messages of 1 KiB"),
            ("tput-1k, retention", "The same while retention recycles the files"),
            ("handlers, 5 ms", "32 handlers of 5 ms, which can reach 6,400"),
        ],
        figures: &[("msgs/s", "")],
    },
    Section {
        title: "Put latency",
        introduction: "The time until a single 1 KiB message is acknowledged, when each client waits for one put before it sends the next \
            (`headline`). Lower is better.",
        workloads: &[("put-lat, 1 client", "1 client"), ("put-lat, 64 clients", "64 clients")],
        figures: &[("put p50 us", ", median"), ("put p99 us", ", p99")],
    },
    Section {
        title: "Latency from put to listener",
        introduction: "Four producers put single 1 KiB messages to 8 partitions at a fixed rate (`headline`). Lower is better.",
        workloads: &[
            ("e2e-fixed, 1000/s", "1,000 per second"),
            ("e2e-fixed, 5000/s", "5,000 per second"),
            ("e2e-fixed, 20000/s", "20,000 per second"),
        ],
        figures: &[("age p50 us", ", median"), ("age p99 us", ", p99")],
    },
    Section {
        title: "Highest rate with many partitions and queues",
        introduction: "The most single 1 KiB messages per second that one producer can put while half of them reach the listener within \
            5 ms, and 99% within 20 ms (`spread`). Higher is better.",
        workloads: &[
            ("spread, 1 partition, highest rate", "1 partition"),
            ("spread, 32 partitions, highest rate", "32 partitions"),
            ("spread, 256 partitions, highest rate", "256 partitions"),
            ("spread, 128 queues, highest rate", "128 queues"),
        ],
        figures: &[(HIGHEST_RATE, "")],
    },
    Section {
        title: "Slow handlers",
        introduction: "32 handlers that sleep for each message drain a backlog (`handlers`). The table shows their rate as a percentage of \
            the highest possible one.",
        workloads: &[
            ("handlers, 1 ms, 32 partitions", "1 ms per message, 32 partitions"),
            ("handlers, 5 ms, 32 partitions", "5 ms per message, 32 partitions"),
            ("handlers, 50 ms, 32 partitions", "50 ms per message, 32 partitions"),
            ("handlers, 1 ms, 1,000 keys", "1 ms per message, 1,000 keys in one partition"),
            ("handlers, 5 ms, 1,000 keys", "5 ms per message, 1,000 keys in one partition"),
            ("handlers, 50 ms, 1,000 keys", "50 ms per message, 1,000 keys in one partition"),
        ],
        figures: &[("% of possible", "")],
    },
    Section {
        title: "TLS, idempotency keys, HTTP and webhooks",
        introduction: "Messages per second with one feature at a time (`features`). Puts are batches of 100. Webhooks are compared with \
            the HTTP load generator `wrk` on the same receiver.",
        workloads: &[("features", "Messages of 1 KiB")],
        figures: &[("msgs/s", "")],
    },
    Section {
        title: "Delayed messages",
        introduction: "One broker holds a million messages of 256 bytes that are due within 30 days (`delayed`).",
        workloads: &[("delayed", "")],
        figures: &[
            ("RSS growth MiB", "Additional memory in MiB"),
            ("p99 late ms", "Lateness of messages that become due, p99"),
            ("restart ms", "Restart after a graceful shutdown"),
            ("restart after kill ms", "Restart after `kill -9`"),
        ],
    },
    Section {
        title: "Deferred jobs and keys",
        introduction: "In one partition, with `--memory-limit 256MiB`, a handler defers every job, or the first of each key's ten messages. \
            New messages then arrive at 1,000 per second, and the broker is killed (`waiting`).",
        workloads: &[
            ("waiting, small, jobs", "100,000 jobs"),
            ("waiting, large, jobs", "1,000,000 jobs"),
            ("waiting, small, keys", "10,000 keys"),
            ("waiting, large, keys", "100,000 keys"),
        ],
        figures: &[
            ("p99 empty ms", ": p99 of new messages in the empty queue"),
            ("p99 waiting ms", ": p99 of new messages while they wait"),
            ("repeated s", ": seconds of work that the kill repeats"),
            ("resumed ms", ": from the restart to the next delivery"),
            ("peak RSS MiB", ": peak memory in MiB"),
            ("drained/s", ": messages per second once they are due"),
        ],
    },
    Section {
        title: "Failing jobs and killed workers",
        introduction: "Two workers with 8 slots each share a backlog of jobs that take from 10 ms to 10 s. 5% of the jobs always fail, and \
            a worker is killed and replaced every 20 s (`jobs`).",
        workloads: &[("jobs, with failures", "")],
        figures: &[
            ("% busy", "Percentage of time in which the slots are busy"),
            ("healthy dead", "Healthy jobs that become dead letters"),
        ],
    },
    Section {
        title: "Webhooks with hanging customers",
        introduction: "One webhook with key ordering gets 500 messages per second for 3,000 customers, and never answers for 100 of them \
            (`customers`). The times are from put to receipt, for the other customers.",
        workloads: &[("customers", "")],
        figures: &[
            ("p99 onset ms", "p99 while the customers begin to hang"),
            ("p99 steady ms", "p99 in the steady state"),
            ("p99 restart ms", "p99 in the first 5 s after a kill and restart"),
            ("peak connections", "Most connections open at the receiver"),
        ],
    },
    Section {
        title: "Throughput on PostgreSQL",
        introduction: "Messages per second with a server that shares the machine and has no standby (`postgres`). The plain inserts write \
            one row per batch, which is never read. The `SKIP LOCKED` table has one row per message, and consumers.",
        workloads: &[("postgres, tput-1k", "Batches of 100 messages of 1 KiB")],
        figures: &[("msgs/s", "")],
    },
    Section {
        title: "Put latency on PostgreSQL",
        introduction: "The time until a single 1 KiB message is committed (`postgres`).",
        workloads: &[("postgres, put-lat", "1 client")],
        figures: &[("put p50 us", ", median")],
    },
];
