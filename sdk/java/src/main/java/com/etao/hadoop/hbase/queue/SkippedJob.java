package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.apache.thrift.TException;

/** A job that has failed, and that the broker has then skipped instead of retrying it. */
final class SkippedJob {
  private Message message;
  private String reason = "";
  private String trace;

  static SkippedJob read(Decoder in) throws TException {
    SkippedJob job = new SkippedJob();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.SKIPPED_JOB_MESSAGE: job.message = Message.read(in); break;
        case FieldIds.SKIPPED_JOB_REASON: job.reason = in.string(); break;
        case FieldIds.SKIPPED_JOB_TRACE: job.trace = in.string(); break;
        default: in.skip();
      }
    }
    return job;
  }

  void log() {
    if (message != null) {
      String task = new String(message.getTopic(), UTF_8);
      String text = trace == null ? reason : reason + "\n" + trace;
      Push.FINAL_FAILURES.error(Push.FAILED_FOR_GOOD, task, message.getPartition(), message.getId(), message.jobId(), text);
    }
  }
}
