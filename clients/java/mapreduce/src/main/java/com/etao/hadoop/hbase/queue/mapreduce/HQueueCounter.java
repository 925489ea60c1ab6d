package com.etao.hadoop.hbase.queue.mapreduce;

/** The job counters, shown in the group "HQueue". */
public enum HQueueCounter {
  /** Messages that were read. */
  MESSAGES_READ,
  /** Bytes of their values. */
  BYTES_READ,
  /** Messages in the range, of any topic, that expired or were dropped by the size limit before they were read. */
  EXPIRED_MESSAGES,
  /** Messages in the range, of any topic, whose bytes on the broker's disk are damaged. */
  DAMAGED_MESSAGES,
  /** How often reading resumed after the last message because a broker, a connection or an idle scanner was lost. */
  REOPENED_SCANNERS,
  /** Messages that were put and acknowledged. */
  MESSAGES_PUT,
  /** Bytes of their values. */
  BYTES_PUT,
  /** Messages of puts that got no response and were retried. Some of them may be in the queue twice. */
  MESSAGES_PUT_AGAIN
}
