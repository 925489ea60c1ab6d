package com.etao.hadoop.hbase.queue.flink.table;

import com.etao.hadoop.hbase.queue.flink.HQueueEndpoint;
import com.etao.hadoop.hbase.queue.flink.HQueueSource;
import com.etao.hadoop.hbase.queue.flink.MessageSerializer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.ConfigOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.factories.FactoryUtil;

/** The options in a table's {@code WITH} clause. sdk/flink/README.md describes each one. */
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
  static final ConfigOption<String> TOPICS = text("scan.topics");
  static final ConfigOption<String> TOPIC_PREFIXES = text("scan.topic-prefixes");
  static final ConfigOption<Map<String, String>> MATCH = ConfigOptions.key("scan.match").mapType().defaultValue(Map.of());
  static final ConfigOption<Duration> WATERMARK_DELAY = ConfigOptions.key("scan.watermark-delay").durationType().defaultValue(Duration.ofSeconds(10));
  static final ConfigOption<Duration> DISCOVERY_INTERVAL = ConfigOptions.key("scan.discovery-interval").durationType().noDefaultValue();
  static final ConfigOption<Boolean> FAIL_ON_DATA_LOSS = ConfigOptions.key("scan.fail-on-data-loss").booleanType().defaultValue(true);
  static final ConfigOption<String> SINK_TOPIC = text("sink.topic");

  static final Set<ConfigOption<?>> REQUIRED = Set.of(CONNECT, QUEUE, FactoryUtil.FORMAT);
  static final Set<ConfigOption<?>> OPTIONAL = Set.of(TLS, TLS_CA, TLS_CERT, TLS_KEY, TOKEN, TOKEN_FILE, START, STOP, SUBSCRIBER, TOPICS,
      TOPIC_PREFIXES, MATCH, WATERMARK_DELAY, DISCOVERY_INTERVAL, FAIL_ON_DATA_LOSS, SINK_TOPIC, FactoryUtil.SOURCE_PARALLELISM,
      FactoryUtil.SINK_PARALLELISM);

  /** A quoted item of a list, or a comma outside one. */
  private static final Pattern QUOTED_OR_COMMA = Pattern.compile("(?<=^|[;,])\\s*(?:\"(?:[^\"]|\"\")*\"|'(?:[^']|'')*')|,");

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
    for (ConfigOption<String> file : List.of(TLS_CA, TLS_CERT, TLS_KEY, TOKEN_FILE)) {
      apply(options, file, path -> require(!path.isBlank(), "expected the path of a file"));
    }
    HQueueEndpoint endpoint = HQueueEndpoint.of(options.get(CONNECT), options.get(QUEUE));
    endpoint = options.get(TLS) ? endpoint.withTls() : endpoint;
    endpoint = options.getOptional(TLS_CA).map(endpoint::withTlsCa).orElse(endpoint);
    endpoint = options.getOptional(TOKEN).map(endpoint::withToken).orElse(endpoint);
    endpoint = options.getOptional(TOKEN_FILE).map(endpoint::withTokenFile).orElse(endpoint);
    return options.get(TLS_CERT) == null ? endpoint : endpoint.withTlsIdentity(options.get(TLS_CERT), options.get(TLS_KEY));
  }

  static HQueueSource.Builder source(ReadableConfig options, boolean hasIdWatermarks) {
    HQueueSource.Builder builder = HQueueSource.builder(endpoint(options));
    apply(options, FAIL_ON_DATA_LOSS, builder::failOnDataLoss);
    apply(options, TOPICS, topics -> builder.topics(items(topics)));
    apply(options, TOPIC_PREFIXES, prefixes -> builder.topicPrefixes(items(prefixes)));
    apply(options, MATCH, headers -> headers.forEach(builder::match));
    apply(options, START, builder::start);
    apply(options, STOP, builder::stop);
    apply(options, SUBSCRIBER, builder::subscriber);
    apply(options, DISCOVERY_INTERVAL, builder::discoveryInterval);
    if (hasIdWatermarks) {
      apply(options, WATERMARK_DELAY, builder::idWatermarks);
    }
    return builder;
  }

  static String sinkTopic(ReadableConfig options) {
    // This has the same rule for topics.
    apply(options, SINK_TOPIC, topic -> MessageSerializer.ofValue(topic, new SimpleStringSchema()));
    return options.getOptional(SINK_TOPIC).orElse(options.get(QUEUE));
  }

  /** Returns null if the planner chooses. */
  static Integer parallelism(ReadableConfig options, ConfigOption<Integer> option) {
    apply(options, option, subtasks -> require(subtasks > 0, "expected at least 1, not " + subtasks));
    return options.get(option);
  }

  /** Flink separates items with semicolons, or writes a list as {@code [a, b]}. Commas separate them too, except in quotes. */
  private static String[] items(String text) {
    String list = text.strip().startsWith("[") ? text
        : QUOTED_OR_COMMA.matcher(text).replaceAll(match -> match.group().equals(",") ? ";" : Matcher.quoteReplacement(match.group()));
    List<String> items = Configuration.fromMap(Map.of("list", list)).get(ConfigOptions.key("list").stringType().asList().defaultValues());
    return items.toArray(String[]::new);
  }

  /** Passes an option's value to the action, if it has one, and names the option if the action rejects it. */
  private static <T> void apply(ReadableConfig options, ConfigOption<T> option, Consumer<T> action) {
    try {
      Optional.ofNullable(options.get(option)).ifPresent(action);
    } catch (IllegalArgumentException error) {
      throw new ValidationException("invalid value for '" + option.key() + "': " + error.getMessage(), error);
    }
  }

  private static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }
}
