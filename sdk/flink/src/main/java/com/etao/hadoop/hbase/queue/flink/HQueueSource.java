package com.etao.hadoop.hbase.queue.flink;

import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.connector.source.Boundedness;
import org.apache.flink.api.connector.source.Source;
import org.apache.flink.api.connector.source.SourceReader;
import org.apache.flink.api.connector.source.SourceReaderContext;
import org.apache.flink.api.connector.source.SplitEnumerator;
import org.apache.flink.api.connector.source.SplitEnumeratorContext;
import org.apache.flink.api.java.typeutils.ResultTypeQueryable;
import org.apache.flink.core.io.SimpleVersionedSerializer;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.util.UserCodeClassLoader;

/** Reads a queue exactly once, with its positions in Flink's checkpoints. A record's timestamp is that of its message's id. */
public final class HQueueSource<T> implements Source<T, PartitionSplit, EnumeratorState>, ResultTypeQueryable<T> {
  private static final long serialVersionUID = 1;

  private final SourceSettings settings;
  private final TypeInformation<T> type;
  private final MessageDeserializer<T> deserializer;

  private HQueueSource(SourceSettings settings, TypeInformation<T> type, MessageDeserializer<T> deserializer) {
    this.settings = settings;
    this.type = Objects.requireNonNull(type, "type");
    this.deserializer = Objects.requireNonNull(deserializer, "deserializer");
  }

  public static Builder builder(HQueueEndpoint endpoint) {
    return new Builder(endpoint);
  }

  @Override
  public Boundedness getBoundedness() {
    return settings.stop == null ? Boundedness.CONTINUOUS_UNBOUNDED : Boundedness.BOUNDED;
  }

  @Override
  public TypeInformation<T> getProducedType() {
    return type;
  }

  @Override
  public SourceReader<T, PartitionSplit> createReader(SourceReaderContext context) throws Exception {
    deserializer.open(new DeserializationSchema.InitializationContext() {
      @Override
      public MetricGroup getMetricGroup() {
        return context.metricGroup().addGroup("deserializer");
      }

      @Override
      public UserCodeClassLoader getUserCodeClassLoader() {
        return context.getUserCodeClassLoader();
      }
    });
    return new QueueReader<>(settings, deserializer, context);
  }

  @Override
  public SplitEnumerator<PartitionSplit, EnumeratorState> createEnumerator(SplitEnumeratorContext<PartitionSplit> context) throws IOException {
    return restoreEnumerator(context, new EnumeratorState(0, List.of()));
  }

  @Override
  public SplitEnumerator<PartitionSplit, EnumeratorState> restoreEnumerator(SplitEnumeratorContext<PartitionSplit> context, EnumeratorState state)
      throws IOException {
    return new PartitionEnumerator(settings, context, state);
  }

  @Override
  public SimpleVersionedSerializer<PartitionSplit> getSplitSerializer() {
    return new StateSerializer<>(PartitionSplit::write, PartitionSplit::read);
  }

  @Override
  public SimpleVersionedSerializer<EnumeratorState> getEnumeratorCheckpointSerializer() {
    return new StateSerializer<>(EnumeratorState::write, EnumeratorState::read);
  }

  /** Collects the settings of a source, and throws {@link IllegalArgumentException} for invalid ones. Later changes do not affect a source that has been built. */
  public static final class Builder {
    private final SourceSettings settings;

    private Builder(HQueueEndpoint endpoint) {
      settings = new SourceSettings(endpoint);
    }

    /**
     * Where a job without state starts: {@code earliest} (the default), {@code latest}, {@code -10m}, an RFC 3339 time, an id, or
     * {@code subscriber} for the committed position of {@link #subscriber the subscriber}.
     */
    public Builder start(String position) {
      settings.start = SourceSettings.AT_SUBSCRIBER.equals(position) ? position : Checks.position(position);
      return this;
    }

    /** Makes the source bounded. It ends before this position, which is {@code latest} or in the past when the job first starts. */
    public Builder stop(String position) {
      settings.stop = Checks.position(position);
      return this;
    }

    /** Commits to this pull subscriber after each checkpoint, and creates it if it is missing. */
    public Builder subscriber(String name) {
      settings.subscriber = Checks.name("subscriber", name);
      return this;
    }

    /** Reads only these topics, and those that {@link #topicPrefixes} selects. */
    public Builder topics(String... topics) {
      settings.topics = Arrays.stream(topics).map(topic -> Checks.topic("topic", topic)).toArray(String[]::new);
      return this;
    }

    public Builder topicPrefixes(String... prefixes) {
      settings.topicPrefixes = Arrays.stream(prefixes).map(prefix -> Checks.topic("topic prefix", prefix)).toArray(String[]::new);
      return this;
    }

    /** Reads only messages whose header has this value. All such conditions must hold. */
    public Builder match(String header, String value) {
      if (header.isEmpty()) {
        throw new IllegalArgumentException("a header in the filter has no name");
      }
      settings.headers.put(header, Objects.requireNonNull(value, "value"));
      return this;
    }

    /**
     * Emits watermarks from message ids, for use with {@code WatermarkStrategy.noWatermarks()}. The watermark of a partition that has
     * been read to its end follows the broker's clock by {@code delay}, which should be longer than any put takes.
     */
    public Builder idWatermarks(Duration delay) {
      settings.watermarkDelay = positive("watermark delay", delay);
      return this;
    }

    /** How often an unbounded source looks for added partitions. Default: 10 s. */
    public Builder discoveryInterval(Duration interval) {
      settings.discoveryInterval = positive("discovery interval", interval);
      return this;
    }

    /** Whether the job fails if unread messages were removed or the queue was created again. Default: true. */
    public Builder failOnDataLoss(boolean fails) {
      settings.failsOnDataLoss = fails;
      return this;
    }

    /** Builds a source that decodes the value of each message. */
    public <T> HQueueSource<T> build(DeserializationSchema<T> schema) {
      return build(schema.getProducedType(), MessageDeserializer.ofValue(schema));
    }

    /** Builds a source that sees whole messages. */
    public <T> HQueueSource<T> build(TypeInformation<T> type, MessageDeserializer<T> deserializer) {
      if (settings.start.equals(SourceSettings.AT_SUBSCRIBER) && settings.subscriber == null) {
        throw new IllegalArgumentException("starting at the subscriber's position requires the name of a subscriber");
      }
      settings.endpoint.check();
      return new HQueueSource<>(settings.copy(), type, deserializer);
    }

    private static Duration positive(String name, Duration duration) {
      if (duration.toMillis() < 1) {
        throw new IllegalArgumentException("the " + name + " is at least 1 ms, not " + duration);
      }
      return duration;
    }
  }
}
