package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.Collection;
import java.util.Map;
import java.util.function.Function;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.protocol.TField;
import org.apache.thrift.protocol.TList;
import org.apache.thrift.protocol.TMap;
import org.apache.thrift.protocol.TMessage;
import org.apache.thrift.protocol.TMessageType;
import org.apache.thrift.protocol.TProtocol;
import org.apache.thrift.protocol.TType;
import org.apache.thrift.transport.TIOStreamTransport;

/** Builds frames in Thrift's binary protocol. Field numbers come from {@link FieldIds}. A null value is an absent field. */
final class Encoder {
  private static final int PREFIX_BYTES = 4;

  /** Writes the fields of a struct. */
  interface Fields {
    void write(Encoder out) throws TException;
  }

  /** Exposes the array, so that a frame's length can be filled in afterwards. */
  private static final class Buffer extends ByteArrayOutputStream {
    private static final int TAIL_BYTES = 4096;
    /** The JDK writes no more than this at a time, so slices cost no further system calls. */
    private static final int SLICE_BYTES = 128 << 10;

    /** Leaves room after a large value, or the next field would double the array. */
    @Override
    public void write(byte[] bytes, int offset, int length) {
      if (length > buf.length) {
        buf = Arrays.copyOf(buf, count + length + TAIL_BYTES);
      }
      super.write(bytes, offset, length);
    }

    void writeInSlices(OutputStream socket, Runnable beforeSlice) throws IOException {
      for (int start = 0; start < count; start += SLICE_BYTES) {
        beforeSlice.run();
        socket.write(buf, start, Math.min(SLICE_BYTES, count - start));
      }
    }

    void setLength(int frameStart) {
      ByteBuffer.wrap(buf).putInt(frameStart, count - frameStart - PREFIX_BYTES);
    }
  }

  private final Buffer buffer = new Buffer();
  private final TProtocol protocol;

  Encoder() throws TException {
    protocol = new TBinaryProtocol(new TIOStreamTransport(buffer));
  }

  /** The encoded size of a struct. */
  static int sizeOf(Fields fields) throws HQueueException {
    try {
      return new Encoder().body(fields).buffer.size();
    } catch (TException error) {
      throw HQueueException.unexpected(error);
    }
  }

  void clear() {
    buffer.reset();
  }

  /** Appends a frame. */
  void frame(Fields content) throws TException {
    int start = buffer.size();
    protocol.writeI32(0);
    content.write(this);
    buffer.setLength(start);
  }

  Encoder channelHeader(int number) throws TException {
    protocol.writeI32(number);
    return this;
  }

  Encoder callHeader(String method, int sequenceId) throws TException {
    protocol.writeMessageBegin(new TMessage(method, TMessageType.CALL, sequenceId));
    return this;
  }

  Encoder body(Fields fields) throws TException {
    fields.write(this);
    protocol.writeFieldStop();
    return this;
  }

  int size() {
    return buffer.size() - PREFIX_BYTES;
  }

  void sendTo(OutputStream socket) throws IOException {
    buffer.writeTo(socket);
  }

  /** Sends in slices, so that the caller can tell a slow write from one that is stuck. */
  void sendTo(OutputStream socket, Runnable beforeSlice) throws IOException {
    buffer.writeInSlices(socket, beforeSlice);
  }

  Encoder bool(int id, boolean value) throws TException {
    field(id, TType.BOOL).writeBool(value);
    return this;
  }

  Encoder i16(int id, short value) throws TException {
    field(id, TType.I16).writeI16(value);
    return this;
  }

  Encoder i32(int id, int value) throws TException {
    field(id, TType.I32).writeI32(value);
    return this;
  }

  Encoder i64(int id, long value) throws TException {
    field(id, TType.I64).writeI64(value);
    return this;
  }

  Encoder string(int id, String value) throws TException {
    return binary(id, value == null ? null : value.getBytes(UTF_8));
  }

  Encoder binary(int id, byte[] value) throws TException {
    if (value != null) {
      field(id, TType.STRING).writeBinary(ByteBuffer.wrap(value));
    }
    return this;
  }

  Encoder id(int id, MessageID value) throws TException {
    return value == null ? this : struct(id, value::write);
  }

  Encoder struct(int id, Fields fields) throws TException {
    field(id, TType.STRUCT);
    return body(fields);
  }

  <T> Encoder structs(int id, Collection<T> items, Function<T, Fields> fields) throws TException {
    field(id, TType.LIST).writeListBegin(new TList(TType.STRUCT, items.size()));
    for (T item : items) {
      body(fields.apply(item));
    }
    return this;
  }

  Encoder binaries(int id, Collection<byte[]> items) throws TException {
    field(id, TType.LIST).writeListBegin(new TList(TType.STRING, items.size()));
    for (byte[] item : items) {
      protocol.writeBinary(ByteBuffer.wrap(item));
    }
    return this;
  }

  Encoder i16s(int id, Collection<Short> items) throws TException {
    field(id, TType.LIST).writeListBegin(new TList(TType.I16, items.size()));
    for (short item : items) {
      protocol.writeI16(item);
    }
    return this;
  }

  Encoder mapByName(int id, Map<String, byte[]> entries) throws TException {
    field(id, TType.MAP).writeMapBegin(new TMap(TType.STRING, TType.STRING, entries.size()));
    for (Map.Entry<String, byte[]> entry : entries.entrySet()) {
      protocol.writeString(entry.getKey());
      protocol.writeBinary(ByteBuffer.wrap(entry.getValue()));
    }
    return this;
  }

  Encoder mapByPartition(int id, Map<Short, ?> entries) throws TException {
    field(id, TType.MAP).writeMapBegin(new TMap(TType.I16, TType.STRING, entries.size()));
    for (Map.Entry<Short, ?> entry : entries.entrySet()) {
      protocol.writeI16(entry.getKey());
      protocol.writeString(entry.getValue().toString());
    }
    return this;
  }

  private TProtocol field(int id, byte type) throws TException {
    protocol.writeFieldBegin(new TField("", type, (short) id));
    return protocol;
  }
}
