package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueBuilder;
import com.etao.hadoop.hbase.queue.HQueueException;
import java.io.Serializable;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.function.UnaryOperator;

/** A queue, its brokers and the credentials for them. Files are read on the JobManager and the TaskManagers. Immutable. */
public final class HQueueEndpoint implements Serializable {
  private static final long serialVersionUID = 1;

  private interface Setting extends UnaryOperator<HQueueBuilder>, Serializable {}

  final String queue;
  private final String brokers;
  private final Setting settings;
  /** Like {@link #settings}, but without the files, which need not exist where the job is planned. */
  private final Setting offline;

  private HQueueEndpoint(String brokers, String queue, Setting settings, Setting offline) {
    this.brokers = Objects.requireNonNull(brokers, "brokers");
    this.queue = Checks.name("queue", queue);
    this.settings = settings;
    this.offline = offline;
  }

  /** The brokers are written as {@code HOST:PORT[,HOST:PORT]}. */
  public static HQueueEndpoint of(String brokers, String queue) {
    return new HQueueEndpoint(brokers, queue, builder -> builder, builder -> builder);
  }

  /** Uses TLS with the JVM's CAs. */
  public HQueueEndpoint withTls() {
    return with(HQueueBuilder::tls, HQueueBuilder::tls);
  }

  /** Uses TLS, and trusts only the CAs in this PEM file. */
  public HQueueEndpoint withTlsCa(String file) {
    return with(builder -> builder.tlsCa(Path.of(file)), HQueueBuilder::tls);
  }

  /** Uses TLS, and presents this PEM certificate. The key is unencrypted PKCS#8. */
  public HQueueEndpoint withTlsIdentity(String certificateFile, String keyFile) {
    return with(builder -> builder.tlsIdentity(Path.of(certificateFile), Path.of(keyFile)), HQueueBuilder::tls);
  }

  /** Authenticates with a token, which requires TLS. The token becomes part of the job graph, so prefer {@link #withTokenFile}. */
  public HQueueEndpoint withToken(String token) {
    return with(builder -> builder.token(token), builder -> builder.token(token));
  }

  public HQueueEndpoint withTokenFile(String file) {
    return with(builder -> builder.tokenFile(Path.of(file)), builder -> builder.token("unread"));
  }

  private HQueueEndpoint with(Setting setting, Setting standIn) {
    return new HQueueEndpoint(brokers, queue, builder -> setting.apply(settings.apply(builder)), builder -> standIn.apply(offline.apply(builder)));
  }

  /** Has the SDK check the addresses and credentials. It does not connect. */
  void check() {
    try {
      offline.apply(HQueue.builder(queue).connect(brokers)).build().close();
    } catch (HQueueException error) {
      throw new IllegalArgumentException("invalid connection settings for queue " + queue + ": " + error.getMessage(), error);
    }
  }

  /** Each subtask prefers another broker, which spreads the forwarding of requests. */
  HQueueBuilder client(int subtask) {
    List<String> addresses = Arrays.asList(brokers.split(",", -1));
    Collections.rotate(addresses, -subtask);
    return settings.apply(HQueue.builder(queue).connect(String.join(",", addresses)));
  }
}
