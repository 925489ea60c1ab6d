package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.Queue;
import java.io.IOException;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.RejectedExecutionException;
import org.apache.flink.api.common.operators.MailboxExecutor;
import org.apache.flink.api.connector.sink2.SinkWriter;
import org.apache.flink.api.connector.sink2.WriterInitContext;
import org.apache.flink.metrics.Counter;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** One subtask of the sink. A checkpoint waits until everything before it is stored, so the writer has no state. */
final class QueueWriter<T> implements SinkWriter<T> {
  private static final Logger LOG = LoggerFactory.getLogger(QueueWriter.class);

  private final MessageSerializer<T> serializer;
  private final Counter records;
  private final Counter bytes;
  private final Queue queue;
  private final Producer producer;

  QueueWriter(HQueueEndpoint endpoint, MessageSerializer<T> serializer, WriterInitContext context) throws HQueueException {
    this.serializer = serializer;
    records = context.metricGroup().getNumRecordsSendCounter();
    bytes = context.metricGroup().getNumBytesSendCounter();
    MailboxExecutor mailbox = context.getMailboxExecutor();
    queue = endpoint.client(context.getTaskInfo().getIndexOfThisSubtask()).onError(error -> failTask(mailbox)).build();
    try {
      producer = queue.createProducer().stopAtFirstFailure();
    } catch (HQueueException error) {
      queue.close();
      throw error;
    }
  }

  /** The next record or checkpoint would report the failure too, but may never come. */
  private void failTask(MailboxExecutor mailbox) {
    try {
      mailbox.execute(() -> flush(false), "report a failed put");
    } catch (RejectedExecutionException ended) {
      LOG.debug("a put failed after the task had ended", ended);
    }
  }

  @Override
  public void write(T record, Context context) throws IOException {
    Message message = Objects.requireNonNull(serializer.serialize(record), "the serializer returned no message");
    if (producer.send(message).isCompletedExceptionally()) {
      // This throws the first failure, which may be that of an earlier message.
      producer.flush();
    }
    records.inc();
    bytes.inc(message.getValue().length);
  }

  @Override
  public void flush(boolean endOfInput) throws IOException {
    producer.flush();
  }

  /** Flink flushes before a regular end. After a failure it sends the remaining messages again, so they are not waited for. */
  @Override
  public void close() {
    // An interrupt would leave the producer running beside its successor.
    boolean wasInterrupted = Thread.interrupted();
    try {
      queue.close(Duration.ZERO);
    } catch (HQueueException error) {
      LOG.debug("closed with unsent messages", error);
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }
}
