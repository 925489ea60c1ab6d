package com.etao.hadoop.hbase.queue;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.protocol.TField;
import org.apache.thrift.protocol.TProtocol;
import org.apache.thrift.protocol.TProtocolUtil;
import org.apache.thrift.protocol.TType;
import org.apache.thrift.transport.TMemoryInputTransport;

/** Reads one frame in Thrift's binary protocol. Field numbers come from {@link FieldIds}. */
final class Decoder {
  /** Reads one value. */
  interface Value<T> {
    T read(Decoder in) throws TException;
  }

  private final TProtocol protocol;
  private TField field;

  Decoder(byte[] frame, int length) throws TException {
    protocol = new TBinaryProtocol(new TMemoryInputTransport(frame, 0, length), length, length, true, true);
  }

  TProtocol protocol() {
    return protocol;
  }

  int remainingBytes() {
    return protocol.getTransport().getBytesRemainingInBuffer();
  }

  /** Returns a decoder for the rest of the frame that stays valid when the frame's array is reused. */
  Decoder copyRest() throws TException {
    byte[] rest = new byte[remainingBytes()];
    protocol.getTransport().readAll(rest, 0, rest.length);
    return new Decoder(rest, rest.length);
  }

  /** Moves to the next field of the current struct, whose value must then be read or skipped. Returns false at the struct's end. */
  boolean nextField() throws TException {
    field = protocol.readFieldBegin();
    return field.type != TType.STOP;
  }

  int field() {
    return field.id;
  }

  void skip() throws TException {
    TProtocolUtil.skip(protocol, field.type);
  }

  /** Reads a struct for one of its fields. Returns null if that is absent. */
  <T> T only(int id, Value<T> value) throws TException {
    T found = null;
    while (nextField()) {
      if (field() == id) {
        found = value.read(this);
      } else {
        skip();
      }
    }
    return found;
  }

  boolean bool() throws TException {
    return protocol.readBool();
  }

  short i16() throws TException {
    return protocol.readI16();
  }

  int i32() throws TException {
    return protocol.readI32();
  }

  long i64() throws TException {
    return protocol.readI64();
  }

  String string() throws TException {
    return protocol.readString();
  }

  /** Returns a copy, because the frame's array is reused. */
  byte[] binary() throws TException {
    ByteBuffer slice = protocol.readBinary();
    byte[] bytes = new byte[slice.remaining()];
    slice.get(bytes);
    return bytes;
  }

  <T> List<T> list(Value<T> item) throws TException {
    int size = protocol.readListBegin().size;
    List<T> items = new ArrayList<>(size);
    while (items.size() < size) {
      items.add(item.read(this));
    }
    return items;
  }

  Map<String, byte[]> mapByName() throws TException {
    Map<String, byte[]> entries = new LinkedHashMap<>();
    for (int left = protocol.readMapBegin().size; left > 0; left--) {
      entries.put(string(), binary());
    }
    return entries;
  }
}
