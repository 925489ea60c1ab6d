package com.etao.hadoop.hbase.queue.flink.table;

import java.util.Set;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.format.DecodingFormat;
import org.apache.flink.table.connector.format.EncodingFormat;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.factories.DeserializationFormatFactory;
import org.apache.flink.table.factories.DynamicTableSinkFactory;
import org.apache.flink.table.factories.DynamicTableSourceFactory;
import org.apache.flink.table.factories.FactoryUtil;
import org.apache.flink.table.factories.SerializationFormatFactory;

/** Implements {@code 'connector' = 'hqueue'}. Flink finds it on the class path. */
public final class HQueueTableFactory implements DynamicTableSourceFactory, DynamicTableSinkFactory {
  @Override
  public String factoryIdentifier() {
    return "hqueue";
  }

  @Override
  public Set<ConfigOption<?>> requiredOptions() {
    return TableOptions.REQUIRED;
  }

  @Override
  public Set<ConfigOption<?>> optionalOptions() {
    return TableOptions.OPTIONAL;
  }

  @Override
  public DynamicTableSource createDynamicTableSource(Context context) {
    FactoryUtil.TableFactoryHelper helper = FactoryUtil.createTableFactoryHelper(this, context);
    DecodingFormat<DeserializationSchema<RowData>> format = helper.discoverDecodingFormat(DeserializationFormatFactory.class, FactoryUtil.FORMAT);
    helper.validate();
    checkPrimaryKey(context, format.getChangelogMode());
    return new QueueTableSource(helper.getOptions(), format, context.getPhysicalRowDataType());
  }

  @Override
  public DynamicTableSink createDynamicTableSink(Context context) {
    FactoryUtil.TableFactoryHelper helper = FactoryUtil.createTableFactoryHelper(this, context);
    EncodingFormat<SerializationSchema<RowData>> format = helper.discoverEncodingFormat(SerializationFormatFactory.class, FactoryUtil.FORMAT);
    helper.validate();
    checkPrimaryKey(context, format.getChangelogMode());
    return new QueueTableSink(helper.getOptions(), format, context.getPhysicalRowDataType());
  }

  /** The planner would assume that the key is unique. */
  private static void checkPrimaryKey(Context context, ChangelogMode mode) {
    if (context.getPrimaryKeyIndexes().length > 0 && mode.equals(ChangelogMode.insertOnly())) {
      throw new ValidationException("a queue does not enforce a PRIMARY KEY: remove it, or use a changelog format such as debezium-json");
    }
  }
}
