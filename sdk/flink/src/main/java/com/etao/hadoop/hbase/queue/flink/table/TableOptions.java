package com.etao.hadoop.hbase.queue.flink.table;

import com.etao.hadoop.hbase.queue.flink.HQueueEndpoint;
import com.etao.hadoop.hbase.queue.flink.HQueueSource;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.ConfigOptions;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.factories.FactoryUtil;

/** The options in a table's {@code WITH} clause. docs/flink.md describes each one. */
final class TableOptions {
  static final ConfigOption<String> CONNECT = text("connect");
  static final ConfigOption<String> QUEUE = text("queue");
  static final ConfigOption<Boolean> TLS = ConfigOptions.key("tls").booleanType().defaultValue(false);
  static final ConfigOption<String> TLS_CA = text("tls-ca");
  static final ConfigOption<String> TLS_CERT = text("tls-cert");
  static final ConfigOption<String> TLS_KEY = text("tls-key");
  static final ConfigOption<String> TOKEN = text("token");
  static final ConfigOption<String> TOKEN_FILE = text("token-file");
  static final ConfigOption<String> START = text("scan.start");
  static final ConfigOption<String> STOP = text("scan.stop");
  static final ConfigOption<String> SUBSCRIBER = text("scan.subscriber");
  static final ConfigOption<List<String>> TOPICS = ConfigOptions.key("scan.topics").stringType().asList().defaultValues();
  static final ConfigOption<List<String>> TOPIC_PREFIXES = ConfigOptions.key("scan.topic-prefixes").stringType().asList().defaultValues();
  static final ConfigOption<Map<String, String>> MATCH = ConfigOptions.key("scan.match").mapType().defaultValue(Map.of());
  static final ConfigOption<Duration> WATERMARK_DELAY = ConfigOptions.key("scan.watermark-delay").durationType().defaultValue(Duration.ofSeconds(10));
  static final ConfigOption<Duration> DISCOVERY_INTERVAL = ConfigOptions.key("scan.discovery-interval").durationType().noDefaultValue();
  static final ConfigOption<Boolean> FAIL_ON_DATA_LOSS = ConfigOptions.key("scan.fail-on-data-loss").booleanType().defaultValue(true);
  static final ConfigOption<String> SINK_TOPIC = text("sink.topic");

  static final Set<ConfigOption<?>> REQUIRED = Set.of(CONNECT, QUEUE, FactoryUtil.FORMAT);
  static final Set<ConfigOption<?>> OPTIONAL = Set.of(TLS, TLS_CA, TLS_CERT, TLS_KEY, TOKEN, TOKEN_FILE, START, STOP, SUBSCRIBER, TOPICS,
      TOPIC_PREFIXES, MATCH, WATERMARK_DELAY, DISCOVERY_INTERVAL, FAIL_ON_DATA_LOSS, SINK_TOPIC);

  private TableOptions() {}

  private static ConfigOption<String> text(String key) {
    return ConfigOptions.key(key).stringType().noDefaultValue();
  }

  static HQueueEndpoint endpoint(ReadableConfig options) {
    if ((options.get(TLS_CERT) == null) != (options.get(TLS_KEY) == null)) {
      throw new ValidationException("'tls-cert' and 'tls-key' must be set together");
    }
    if (options.get(TOKEN) != null && options.get(TOKEN_FILE) != null) {
      throw new ValidationException("set only one of 'token' and 'token-file'");
    }
    HQueueEndpoint endpoint = HQueueEndpoint.of(options.get(CONNECT), options.get(QUEUE));
    endpoint = options.get(TLS) ? endpoint.withTls() : endpoint;
    endpoint = options.getOptional(TLS_CA).map(endpoint::withTlsCa).orElse(endpoint);
    endpoint = options.getOptional(TOKEN).map(endpoint::withToken).orElse(endpoint);
    endpoint = options.getOptional(TOKEN_FILE).map(endpoint::withTokenFile).orElse(endpoint);
    return options.get(TLS_CERT) == null ? endpoint : endpoint.withTlsIdentity(options.get(TLS_CERT), options.get(TLS_KEY));
  }

  static HQueueSource.Builder source(ReadableConfig options) {
    HQueueSource.Builder builder = HQueueSource.builder(endpoint(options)).failOnDataLoss(options.get(FAIL_ON_DATA_LOSS))
        .topics(options.get(TOPICS).toArray(String[]::new)).topicPrefixes(options.get(TOPIC_PREFIXES).toArray(String[]::new));
    options.get(MATCH).forEach(builder::match);
    options.getOptional(START).ifPresent(builder::start);
    options.getOptional(STOP).ifPresent(builder::stop);
    options.getOptional(SUBSCRIBER).ifPresent(builder::subscriber);
    options.getOptional(DISCOVERY_INTERVAL).ifPresent(builder::discoveryInterval);
    return builder;
  }
}
