package com.etao.hadoop.hbase.queue.flink.table;

import com.etao.hadoop.hbase.queue.Message;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.Function;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.data.GenericMapData;
import org.apache.flink.table.data.MapData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.types.DataType;

/** The parts of a message that a table can declare as {@code METADATA} columns. */
enum Metadata {
  ID(DataTypes.STRING().notNull(), message -> StringData.fromString(message.getId().toString())),
  PARTITION(DataTypes.INT().notNull(), message -> (int) message.getPartition()),
  TIMESTAMP(DataTypes.TIMESTAMP_LTZ(3).notNull(), message -> TimestampData.fromEpochMillis(message.getId().getTimestamp())),
  TOPIC(DataTypes.STRING(), message -> StringData.fromBytes(message.getTopic())),
  KEY(DataTypes.BYTES(), Message::getKey),
  HEADERS(DataTypes.MAP(DataTypes.STRING(), DataTypes.BYTES()), Metadata::headers);

  final Function<Message, Object> reader;
  private final DataType type;

  Metadata(DataType type, Function<Message, Object> reader) {
    this.type = type;
    this.reader = reader;
  }

  static Map<String, DataType> types(Metadata... columns) {
    Map<String, DataType> types = new LinkedHashMap<>();
    for (Metadata column : columns) {
      types.put(column.name().toLowerCase(Locale.ROOT), column.type);
    }
    return types;
  }

  static Metadata[] named(List<String> keys) {
    return keys.stream().map(key -> valueOf(key.toUpperCase(Locale.ROOT))).toArray(Metadata[]::new);
  }

  private static MapData headers(Message message) {
    Map<StringData, byte[]> headers = new HashMap<>();
    message.getHeaders().forEach((name, value) -> headers.put(StringData.fromString(name), value));
    return new GenericMapData(headers);
  }
}
