package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Set;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;

/**
 * The settings of an {@link HQueueClient} or an {@link HQueue}. Credential files are read again for each new connection.
 *
 * <p>A builder reads the environment only if you call {@link #fromEnvironment}, which overrides what was set before it.
 *
 * <pre>{@code
 * try (Queue queue = HQueue.builder("shop-orders")
 *     .connect("127.0.0.1:9190")
 *     .timeout(Duration.ofSeconds(10))
 *     .fromEnvironment()
 *     .build()) {
 *   System.out.println(queue.getPartitionCount() + " partitions");
 * }
 * }</pre>
 */
public final class HQueueBuilder {
  /** Brokers recognize a repeated batch for twice this long. */
  private static final Duration MAX_RETRY = Duration.ofMinutes(5);
  private static final List<String> FALSE = Arrays.asList("0", "f", "false", "n", "no", "off");

  /** Null in the builder of a client. */
  final String queueName;
  int listenerThreads = Integer.MAX_VALUE;
  Consumer<? super HQueueException> onError;
  /** If set, a broker with this identity has named the addresses. */
  Identity namedBy;
  int retryForMs = 60_000;
  long bufferBytes = 32 << 20;
  private String connect = "127.0.0.1:9190";
  private int connectTimeoutMs = 3000;
  private int timeoutMs = 30_000;
  boolean tls;
  SSLContext context;
  Path ca;
  Path certificate;
  Path key;
  String token;
  Path tokenFile;

  HQueueBuilder(String queueName) {
    this.queueName = queueName;
  }

  /**
   * Applies the command line's variables: HQUEUE_CONNECT, HQUEUE_TLS, HQUEUE_TLS_CA, HQUEUE_TLS_CERT, HQUEUE_TLS_KEY, HQUEUE_TOKEN and
   * HQUEUE_TOKEN_FILE. A system property, such as hqueue.connect or hqueue.tls.ca, overrides its variable. Empty values count as absent.
   */
  public HQueueBuilder fromEnvironment() {
    setting("HQUEUE_CONNECT", this::connect);
    setting("HQUEUE_TLS", value -> tls |= !FALSE.contains(value.toLowerCase(Locale.ROOT)));
    setting("HQUEUE_TLS_CA", value -> ca = Paths.get(value));
    setting("HQUEUE_TLS_CERT", value -> certificate = Paths.get(value));
    setting("HQUEUE_TLS_KEY", value -> key = Paths.get(value));
    setting("HQUEUE_TOKEN", this::token);
    setting("HQUEUE_TOKEN_FILE", value -> tokenFile(Paths.get(value)));
    return this;
  }

  private static void setting(String variable, Consumer<String> apply) {
    String value = System.getProperty(variable.toLowerCase(Locale.ROOT).replace('_', '.'), System.getenv(variable));
    if (value != null && !value.isEmpty()) {
      apply.accept(value);
    }
  }

  /**
   * The brokers to try in order, as {@code [hqueue://]HOST:PORT[,HOST:PORT]}. Default: 127.0.0.1:9190.
   *
   * <p>A {@code zk://} address is not supported.
   */
  public HQueueBuilder connect(String brokers) {
    connect = Objects.requireNonNull(brokers);
    return this;
  }

  /**
   * Uses TLS, with the JVM's CAs unless {@link #tlsCa} is set.
   *
   * <p>Host names are always checked.
   */
  public HQueueBuilder tls() {
    tls = true;
    return this;
  }

  /** Uses TLS, and trusts only the CAs in this PEM file. */
  public HQueueBuilder tlsCa(Path file) {
    ca = Objects.requireNonNull(file);
    return this;
  }

  /** Uses TLS, and presents this PEM certificate. The key is unencrypted PKCS#8. */
  public HQueueBuilder tlsIdentity(Path certificateFile, Path keyFile) {
    certificate = Objects.requireNonNull(certificateFile);
    key = Objects.requireNonNull(keyFile);
    return this;
  }

  /** Uses TLS with this context instead of PEM files. Host names are still checked. */
  public HQueueBuilder sslContext(SSLContext sslContext) {
    context = Objects.requireNonNull(sslContext);
    return this;
  }

  /** Authenticates with a token, which requires TLS. */
  public HQueueBuilder token(String secret) {
    token = Objects.requireNonNull(secret);
    tokenFile = null;
    return this;
  }

  /** Like {@link #token}, with the token in this file. */
  public HQueueBuilder tokenFile(Path file) {
    tokenFile = Objects.requireNonNull(file);
    return this;
  }

  /** How long one broker may take to accept a connection. Default: 3 s. */
  public HQueueBuilder connectTimeout(Duration timeout) {
    connectTimeoutMs = positive(timeout);
    return this;
  }

  /** How long a call waits for the broker. Default: 30 s. */
  public HQueueBuilder timeout(Duration timeout) {
    timeoutMs = positive(timeout);
    return this;
  }

  /** How long producers, scanners, named puts and cancellations retry, from zero to 5 minutes. Default: 1 minute. */
  public HQueueBuilder retryFor(Duration time) {
    retryForMs = retryMillis(time);
    return this;
  }

  static int retryMillis(Duration time) {
    if (time.compareTo(MAX_RETRY) > 0) {
      throw new IllegalArgumentException("retryFor is at most 5 minutes, not " + time);
    }
    return Threads.millis(time);
  }

  /**
   * How much a producer holds before {@link Producer#send} blocks. Default: 32 MiB.
   *
   * <p>Lower it if you have many producers, because they all fill up during an outage.
   */
  public HQueueBuilder bufferBytes(long bytes) {
    if (bytes < 1) {
      throw new IllegalArgumentException("bufferBytes must be positive, not " + bytes);
    }
    bufferBytes = bytes;
    return this;
  }

  /**
   * How many listeners run at a time, over all subscribers that have no executor of their own. By default, only the concurrency of each
   * subscriber limits them.
   */
  public HQueueBuilder listenerThreads(int threads) {
    if (threads < 1) {
      throw new IllegalArgumentException("listenerThreads must be positive, not " + threads);
    }
    listenerThreads = threads;
    return this;
  }

  /**
   * Receives the errors that have no caller: a subscriber's failures to attach, and a producer's dropped messages. It is called on a
   * separate thread, as often as those errors are logged. What it throws is logged.
   */
  public HQueueBuilder onError(Consumer<? super HQueueException> callback) {
    onError = Objects.requireNonNull(callback);
    return this;
  }

  /** Checks the settings, and returns the queue that was named in {@link HQueue#builder}. It does not connect. */
  public HQueue build() throws HQueueException {
    if (queueName == null) {
      throw new IllegalStateException("this builder names no queue: call buildClient()");
    }
    return new HQueue(this);
  }

  /** Checks the settings, and returns a client for any number of queues. It does not connect. */
  public HQueueClient buildClient() throws HQueueException {
    return new HQueueClient(this, brokers());
  }

  private static int positive(Duration timeout) {
    if (Threads.millis(timeout) == 0) {
      throw new IllegalArgumentException("a timeout is at least 1 ms, not " + timeout);
    }
    return Threads.millis(timeout);
  }

  Brokers brokers() throws HQueueException {
    if (connect.trim().startsWith("zk://")) {
      throw new HQueueException(Code.INVALID, "the Java SDK does not support zk://: list one or more brokers as HOST:PORT");
    }
    Set<String> addresses = new LinkedHashSet<>();
    for (String address : connect.trim().replaceAll("(?<=^|,)\\s*hqueue://|/\\s*(?=,|$)", "").split(",", -1)) {
      Dialer.parse(address.trim());
      addresses.add(address.trim());
    }
    Dialer dialer = new Dialer(new CredentialSource(this), connectTimeoutMs, timeoutMs);
    return new Brokers(new ArrayList<>(addresses), namedBy == null ? dialer : dialer.expecting(queueName, namedBy));
  }
}
