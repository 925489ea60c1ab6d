package com.etao.hadoop.hbase.queue.flink;

import java.io.IOException;
import org.apache.flink.core.io.SimpleVersionedSerializer;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;

/** Versions the state that the source keeps in checkpoints and savepoints. */
final class StateSerializer<T> implements SimpleVersionedSerializer<T> {
  private static final int VERSION = 1;

  interface Writer<T> {
    void write(T state, DataOutputSerializer out) throws IOException;
  }

  interface Reader<T> {
    T read(DataInputDeserializer in) throws IOException;
  }

  private final Writer<T> writer;
  private final Reader<T> reader;

  StateSerializer(Writer<T> writer, Reader<T> reader) {
    this.writer = writer;
    this.reader = reader;
  }

  @Override
  public int getVersion() {
    return VERSION;
  }

  @Override
  public byte[] serialize(T state) throws IOException {
    DataOutputSerializer out = new DataOutputSerializer(64);
    writer.write(state, out);
    return out.getCopyOfBuffer();
  }

  @Override
  public T deserialize(int version, byte[] bytes) throws IOException {
    if (version != VERSION) {
      throw new IOException("a newer HQueue connector wrote this state: its version is " + version + ", and this one reads " + VERSION);
    }
    return reader.read(new DataInputDeserializer(bytes));
  }
}
