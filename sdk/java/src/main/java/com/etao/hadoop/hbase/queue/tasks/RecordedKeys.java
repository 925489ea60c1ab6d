package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobSender;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The idempotency keys of a recording. It compares a repeat with the first job as a broker does, but never forgets a key. */
final class RecordedKeys {
  private final Map<List<Object>, List<Object>> contentByScope = new HashMap<>();
  private final Map<List<Object>, String> idByScope = new HashMap<>();

  /** Remembers a job's idempotency key, and returns the original's id for a duplicate, and otherwise the given one. */
  String add(Job job, String id) throws HQueueException {
    long delayMs = job.getDelay() == null ? 0 : job.getDelay().toMillis();
    long deliverAtMs = job.getDeliverAt() == null ? 0 : job.getDeliverAt().toEpochMilli();
    Map<String, String> headers = new HashMap<>(job.options.headers);
    headers.keySet().removeIf(name -> name.equals("hq-key") || Tracing.isHeader(name));
    // A broker keeps the keys of each partition apart, and also those of delayed jobs.
    List<Object> scope = Arrays.asList(job.getIdempotencyKey(), job.getKey(), delayMs != 0 || deliverAtMs != 0);
    List<Object> content = Arrays.asList(job.getTask(), ByteBuffer.wrap(job.getMessage().getValue()), headers, job.isUnique(), delayMs, deliverAtMs);
    List<Object> original = contentByScope.putIfAbsent(scope, content);
    if (original != null && !original.equals(content)) {
      throw JobSender.invalid("the idempotency key " + job.getIdempotencyKey() + " was already used for different content");
    }
    return idByScope.computeIfAbsent(scope, absent -> id);
  }
}
