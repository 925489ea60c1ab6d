package com.etao.hadoop.hbase.queue.flink.table;

import com.etao.hadoop.hbase.queue.flink.HQueueSource;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.api.connector.source.Boundedness;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.DataStreamSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.ProviderContext;
import org.apache.flink.table.connector.format.DecodingFormat;
import org.apache.flink.table.connector.source.DataStreamScanProvider;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.connector.source.ScanTableSource;
import org.apache.flink.table.connector.source.abilities.SupportsReadingMetadata;
import org.apache.flink.table.connector.source.abilities.SupportsSourceWatermark;
import org.apache.flink.table.connector.source.abilities.SupportsWatermarkPushDown;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.factories.FactoryUtil;
import org.apache.flink.table.types.DataType;

/** Plans a scan of a table as an {@link HQueueSource}. */
final class QueueTableSource implements ScanTableSource, SupportsReadingMetadata, SupportsWatermarkPushDown, SupportsSourceWatermark {
  private final ReadableConfig options;
  private final DecodingFormat<DeserializationSchema<RowData>> format;
  private final DataType physicalType;
  private DataType producedType;
  private Metadata[] columns = {};
  private WatermarkStrategy<RowData> watermarks = WatermarkStrategy.noWatermarks();
  private boolean hasIdWatermarks;

  QueueTableSource(ReadableConfig options, DecodingFormat<DeserializationSchema<RowData>> format, DataType physicalType) {
    this.options = options;
    this.format = format;
    this.physicalType = physicalType;
    producedType = physicalType;
  }

  @Override
  public ChangelogMode getChangelogMode() {
    return format.getChangelogMode();
  }

  @Override
  public ScanRuntimeProvider getScanRuntimeProvider(ScanContext context) {
    HQueueSource<RowData> source = TableOptions.source(options, hasIdWatermarks)
        .build(context.createTypeInformation(producedType), new RowDeserializer(format.createRuntimeDecoder(context, physicalType), columns));
    Integer parallelism = TableOptions.parallelism(options, FactoryUtil.SOURCE_PARALLELISM);
    return new DataStreamScanProvider() {
      @Override
      public DataStream<RowData> produceDataStream(ProviderContext provider, StreamExecutionEnvironment environment) {
        DataStreamSource<RowData> stream = environment.fromSource(source, watermarks, asSummaryString());
        provider.generateUid("hqueue").ifPresent(stream::uid);
        return stream;
      }

      @Override
      public boolean isBounded() {
        return source.getBoundedness() == Boundedness.BOUNDED;
      }

      @Override
      public Optional<Integer> getParallelism() {
        return Optional.ofNullable(parallelism);
      }
    };
  }

  @Override
  public Map<String, DataType> listReadableMetadata() {
    return Metadata.types(Metadata.values());
  }

  @Override
  public void applyReadableMetadata(List<String> keys, DataType type) {
    columns = Metadata.named(keys);
    producedType = type;
  }

  /** The planner can leave out metadata columns only if it can also leave out physical ones. */
  @Override
  public boolean supportsMetadataProjection() {
    return false;
  }

  @Override
  public void applyWatermark(WatermarkStrategy<RowData> strategy) {
    watermarks = strategy;
  }

  @Override
  public void applySourceWatermark() {
    hasIdWatermarks = true;
  }

  @Override
  public DynamicTableSource copy() {
    QueueTableSource copy = new QueueTableSource(options, format, physicalType);
    copy.producedType = producedType;
    copy.columns = columns;
    copy.watermarks = watermarks;
    copy.hasIdWatermarks = hasIdWatermarks;
    return copy;
  }

  @Override
  public String asSummaryString() {
    return "HQueue " + options.get(TableOptions.QUEUE);
  }
}
