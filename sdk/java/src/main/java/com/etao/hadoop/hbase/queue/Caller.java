package com.etao.hadoop.hbase.queue;

/** Makes one call at a time to a broker. */
interface Caller {
  /** {@code result} is null for a void method. */
  <T> T call(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException;
}
