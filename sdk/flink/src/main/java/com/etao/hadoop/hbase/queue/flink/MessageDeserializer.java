package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Message;
import java.io.IOException;
import java.io.Serializable;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.util.Collector;

/** Turns a message, with its id, partition, topic, key and headers, into any number of records. */
@FunctionalInterface
public interface MessageDeserializer<T> extends Serializable {
  /** Called once in each subtask, before the first message. */
  default void open(DeserializationSchema.InitializationContext context) throws Exception {}

  void deserialize(Message message, Collector<T> out) throws IOException;

  /** Decodes only the value. */
  static <T> MessageDeserializer<T> ofValue(DeserializationSchema<T> schema) {
    return new MessageDeserializer<>() {
      private static final long serialVersionUID = 1;

      @Override
      public void open(DeserializationSchema.InitializationContext context) throws Exception {
        schema.open(context);
      }

      @Override
      public void deserialize(Message message, Collector<T> out) throws IOException {
        schema.deserialize(message.getValue(), out);
      }
    };
  }
}
