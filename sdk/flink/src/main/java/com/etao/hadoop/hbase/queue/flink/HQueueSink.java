package com.etao.hadoop.hbase.queue.flink;

import java.io.IOException;
import java.util.Objects;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.api.connector.sink2.SinkWriter;
import org.apache.flink.api.connector.sink2.WriterInitContext;

/** Writes records to a queue at least once. The messages that one subtask sends with the same key stay in order. */
public final class HQueueSink<T> implements Sink<T> {
  private static final long serialVersionUID = 1;

  private final HQueueEndpoint endpoint;
  private final MessageSerializer<T> serializer;

  private HQueueSink(HQueueEndpoint endpoint, MessageSerializer<T> serializer) {
    this.endpoint = Objects.requireNonNull(endpoint, "endpoint");
    this.serializer = Objects.requireNonNull(serializer, "serializer");
    endpoint.check();
  }

  public static <T> HQueueSink<T> of(HQueueEndpoint endpoint, MessageSerializer<T> serializer) {
    return new HQueueSink<>(endpoint, serializer);
  }

  @Override
  public SinkWriter<T> createWriter(WriterInitContext context) throws IOException {
    try {
      serializer.open(context.asSerializationSchemaInitializationContext());
    } catch (Exception error) {
      throw new IOException("cannot open the serializer for queue " + endpoint.queue, error);
    }
    return new QueueWriter<>(endpoint, serializer, context);
  }
}
