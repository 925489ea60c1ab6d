package com.etao.hadoop.hbase.queue.flink.table;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.flink.MessageSerializer;
import java.util.Arrays;
import java.util.stream.IntStream;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.table.data.ArrayData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.utils.ProjectedRowData;

/** Encodes a row's physical columns with the table's format. The metadata columns follow them in the row. */
final class RowSerializer implements MessageSerializer<RowData> {
  private static final long serialVersionUID = 1;

  private final SerializationSchema<RowData> format;
  private final int[] physical;
  private final Metadata[] columns;
  private final byte[] defaultTopic;

  RowSerializer(SerializationSchema<RowData> format, int physicalCount, Metadata[] columns, String defaultTopic) {
    this.format = format;
    this.columns = columns;
    this.defaultTopic = defaultTopic.getBytes(UTF_8);
    physical = IntStream.range(0, physicalCount).toArray();
  }

  @Override
  public void open(SerializationSchema.InitializationContext context) throws Exception {
    format.open(context);
  }

  @Override
  public Message serialize(RowData row) {
    byte[] value = format.serialize(ProjectedRowData.from(physical).replaceRow(row));
    int topic = find(Metadata.TOPIC, row);
    // The raw format encodes NULL as no value.
    Message message = new Message(topic < 0 ? defaultTopic : row.getString(topic).toBytes(), value == null ? new byte[0] : value);
    int headers = find(Metadata.HEADERS, row);
    if (headers >= 0) {
      ArrayData names = row.getMap(headers).keyArray();
      ArrayData values = row.getMap(headers).valueArray();
      for (int index = 0; index < names.size(); index++) {
        if (!names.isNullAt(index) && !values.isNullAt(index)) {
          message = message.withHeader(names.getString(index).toString(), values.getBinary(index));
        }
      }
    }
    int key = find(Metadata.KEY, row);
    return key < 0 ? message : message.withKey(row.getBinary(key));
  }

  /** Returns the position of a column in the row, or -1 if it is not declared or is NULL. */
  private int find(Metadata column, RowData row) {
    int index = Arrays.asList(columns).indexOf(column);
    return index < 0 || row.isNullAt(physical.length + index) ? -1 : physical.length + index;
  }
}
