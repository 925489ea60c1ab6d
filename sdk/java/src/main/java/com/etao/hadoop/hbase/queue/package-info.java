/**
 * Puts, consumes and scans the messages of HQueue. For background jobs, see {@link com.etao.hadoop.hbase.queue.tasks}.
 *
 * <p>Start with an {@link HQueueClient}, or with an {@link HQueue} if you use only one queue. Both give you a {@link Queue}, which creates
 * producers, subscribers and scanners. In the examples, {@code orders} is a {@code Queue}. The SDK's only dependency is {@code slf4j-api}, because
 * Thrift is shaded into its jar.
 *
 * <h2>Shutdown</h2>
 *
 * <p>The SDK's shutdown hook never closes a producer or a client, so other hooks can still use them. What it does on SIGTERM or {@code System.exit}
 * depends on whether a thread is in {@link HQueueClient#run}, in {@link HQueueSubscriber#awaitStop}, or in the {@code run} of a worker:
 *
 * <ul>
 * <li>If so, it drains all subscribers of the process together, and then flushes the producers. The JVM does not wait for the code after that call.
 * <li>If not, it leaves the subscribers to your framework, and flushes the producers for up to 10 s.
 * </ul>
 *
 * <p>The hook reports how many messages it could not store. If your own hook sends messages, flush or close the producer there.
 *
 * <h2>Logging</h2>
 *
 * <p>The SDK logs through SLF4J. It never calls an appender on an I/O thread or under a lock, so an appender may put to a queue. Without an SLF4J
 * binding, dropped messages and connection problems are written to standard error. So are errors during shutdown, when the appenders may already be
 * closed.
 */
package com.etao.hadoop.hbase.queue;
