package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Message;
import java.io.IOException;
import java.io.Serializable;
import org.apache.flink.api.common.serialization.SerializationSchema;

/** Turns a record into a message. Its key, if it has one, selects the partition. */
@FunctionalInterface
public interface MessageSerializer<T> extends Serializable {
  /** Called once in each subtask, before the first record. */
  default void open(SerializationSchema.InitializationContext context) throws Exception {}

  Message serialize(T record) throws IOException;

  /** Encodes the record as the value of a message without a key. */
  static <T> MessageSerializer<T> ofValue(String topic, SerializationSchema<T> schema) {
    Checks.topic("topic", topic);
    return new MessageSerializer<>() {
      private static final long serialVersionUID = 1;

      @Override
      public void open(SerializationSchema.InitializationContext context) throws Exception {
        schema.open(context);
      }

      @Override
      public Message serialize(T record) {
        return new Message(topic, schema.serialize(record));
      }
    };
  }
}
