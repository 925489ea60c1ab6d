package com.etao.hadoop.hbase.queue.flink.table;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.flink.MessageDeserializer;
import java.io.IOException;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.utils.JoinedRowData;
import org.apache.flink.util.Collector;

/** Decodes a message's value with the table's format, and appends the metadata columns to each row. */
final class RowDeserializer implements MessageDeserializer<RowData> {
  private static final long serialVersionUID = 1;

  private final DeserializationSchema<RowData> format;
  private final Metadata[] columns;

  RowDeserializer(DeserializationSchema<RowData> format, Metadata[] columns) {
    this.format = format;
    this.columns = columns;
  }

  @Override
  public void open(DeserializationSchema.InitializationContext context) throws Exception {
    format.open(context);
  }

  @Override
  public void deserialize(Message message, Collector<RowData> out) throws IOException {
    format.deserialize(message.getValue(), columns.length == 0 ? out : withMetadata(message, out));
  }

  private Collector<RowData> withMetadata(Message message, Collector<RowData> out) {
    GenericRowData metadata = new GenericRowData(columns.length);
    for (int index = 0; index < columns.length; index++) {
      metadata.setField(index, columns[index].reader.apply(message));
    }
    return new Collector<>() {
      @Override
      public void collect(RowData row) {
        out.collect(new JoinedRowData(row.getRowKind(), row, metadata));
      }

      @Override
      public void close() {
        out.close();
      }
    };
  }
}
