package com.etao.hadoop.hbase.queue.tasks;

/**
 * Converts the argument of a task to and from JSON in UTF-8. It must be thread-safe.
 *
 * <p>The codec decides what happens to a stored job that has more or fewer arguments than its task has now.
 */
public interface JsonCodec {
  /** The writing half of a codec. */
  @FunctionalInterface
  interface Writer {
    byte[] write(Object argument) throws Exception;
  }

  /** The reading half of a codec. */
  @FunctionalInterface
  interface Reader {
    Object read(byte[] json, Class<?> type) throws Exception;
  }

  /** Must return a JSON object. */
  byte[] write(Object argument) throws Exception;

  /** Must return an instance of the type. */
  Object read(byte[] json, Class<?> type) throws Exception;

  /** For Jackson, this is {@code JsonCodec.of(mapper::writeValueAsBytes, mapper::readValue)}. */
  static JsonCodec of(Writer writer, Reader reader) {
    return new JsonCodec() {
      @Override
      public byte[] write(Object argument) throws Exception {
        return writer.write(argument);
      }

      @Override
      public Object read(byte[] json, Class<?> type) throws Exception {
        return reader.read(json, type);
      }
    };
  }
}
