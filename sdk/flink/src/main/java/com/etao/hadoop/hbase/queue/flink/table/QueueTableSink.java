package com.etao.hadoop.hbase.queue.flink.table;

import com.etao.hadoop.hbase.queue.flink.HQueueSink;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.format.EncodingFormat;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.sink.SinkV2Provider;
import org.apache.flink.table.connector.sink.abilities.SupportsWritingMetadata;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.factories.FactoryUtil;
import org.apache.flink.table.types.DataType;

/** Plans an insert into a table as an {@link HQueueSink}. */
final class QueueTableSink implements DynamicTableSink, SupportsWritingMetadata {
  private final ReadableConfig options;
  private final EncodingFormat<SerializationSchema<RowData>> format;
  private final DataType physicalType;
  private Metadata[] columns = {};

  QueueTableSink(ReadableConfig options, EncodingFormat<SerializationSchema<RowData>> format, DataType physicalType) {
    this.options = options;
    this.format = format;
    this.physicalType = physicalType;
  }

  @Override
  public ChangelogMode getChangelogMode(ChangelogMode requested) {
    return format.getChangelogMode();
  }

  @Override
  public SinkRuntimeProvider getSinkRuntimeProvider(Context context) {
    if (!format.getChangelogMode().equals(ChangelogMode.insertOnly()) && !Arrays.asList(columns).contains(Metadata.KEY)) {
      throw new ValidationException("writing a changelog requires the metadata column `key`, which keeps the changes of a row in order");
    }
    String topic = TableOptions.sinkTopic(options);
    RowSerializer serializer = new RowSerializer(format.createRuntimeEncoder(context, physicalType), DataType.getFieldCount(physicalType), columns, topic);
    return SinkV2Provider.of(HQueueSink.of(TableOptions.endpoint(options), serializer), TableOptions.parallelism(options, FactoryUtil.SINK_PARALLELISM));
  }

  @Override
  public Map<String, DataType> listWritableMetadata() {
    return Metadata.types(Metadata.TOPIC, Metadata.KEY, Metadata.HEADERS);
  }

  @Override
  public void applyWritableMetadata(List<String> keys, DataType consumedType) {
    columns = Metadata.named(keys);
  }

  @Override
  public DynamicTableSink copy() {
    QueueTableSink copy = new QueueTableSink(options, format, physicalType);
    copy.columns = columns;
    return copy;
  }

  @Override
  public String asSummaryString() {
    return "HQueue " + options.get(TableOptions.QUEUE);
  }
}
