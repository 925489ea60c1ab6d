package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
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

/** The settings of an {@link HQueue}. Files are read once, by {@link #build}. */
public final class HQueueBuilder {
  /** Brokers recognize a repeated batch for twice this long. */
  private static final Duration MAX_RETRY = Duration.ofMinutes(5);
  private static final List<String> FALSE = Arrays.asList("0", "f", "false", "n", "no", "off");

  final String queueName;
  int retryForMs = 60_000;
  long bufferBytes = 32 << 20;
  private String connect = "127.0.0.1:9190";
  private int connectTimeoutMs = 3000;
  private int timeoutMs = 30_000;
  private boolean tls;
  private SSLContext context;
  private Path ca;
  private Path certificate;
  private Path key;
  private String token;
  private Path tokenFile;

  HQueueBuilder(String queueName) {
    this.queueName = Objects.requireNonNull(queueName, "queueName");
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

  /** The brokers to try in order, as {@code [hqueue://]HOST:PORT[,HOST:PORT]}. Default: 127.0.0.1:9190. */
  public HQueueBuilder connect(String brokers) {
    connect = Objects.requireNonNull(brokers);
    return this;
  }

  /** Uses TLS, with the JVM's CAs unless {@link #tlsCa} is set. */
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

  /** How long producers and scanners retry, from zero to 5 minutes. Default: 1 minute. */
  public HQueueBuilder retryFor(Duration time) {
    if (time.compareTo(MAX_RETRY) > 0) {
      throw new IllegalArgumentException("retryFor is at most 5 minutes, not " + time);
    }
    retryForMs = Threads.millis(time);
    return this;
  }

  /** How much a producer holds before {@link Producer#send} blocks. Default: 32 MiB. */
  public HQueueBuilder bufferBytes(long bytes) {
    if (bytes < 1) {
      throw new IllegalArgumentException("bufferBytes must be positive, not " + bytes);
    }
    bufferBytes = bytes;
    return this;
  }

  /** Checks the settings. It does not connect. */
  public HQueue build() throws HQueueException {
    return new HQueue(this);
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
    for (String address : connect.trim().replaceAll("^hqueue://|/$", "").split(",", -1)) {
      Dialer.parse(address.trim());
      addresses.add(address.trim());
    }
    String secret = loadToken();
    SSLContext security = loadTls();
    if (secret != null && security == null) {
      throw new HQueueException(Code.INVALID, "a token is never sent in plaintext: turn on TLS, for example with HQUEUE_TLS_CA");
    }
    return new Brokers(new ArrayList<>(addresses), new Dialer(security, secret, connectTimeoutMs, timeoutMs));
  }

  private SSLContext loadTls() throws HQueueException {
    if (context != null) {
      return context;
    }
    if ((certificate == null) != (key == null)) {
      throw new HQueueException(Code.INVALID, "HQUEUE_TLS_CERT and HQUEUE_TLS_KEY must be set together");
    }
    return tls || ca != null || certificate != null ? Pem.context(read("CA", ca), read("certificate", certificate), read("key", key)) : null;
  }

  private String loadToken() throws HQueueException {
    String text = tokenFile == null ? token : read("token", tokenFile);
    if (text != null && !text.trim().matches("\\p{Graph}{1,4095}")) {
      throw new HQueueException(Code.INVALID, "expected one token and nothing else");
    }
    return text == null ? null : text.trim();
  }

  /** Accepts UTF-8, and the UTF-16 that a redirection in Windows PowerShell writes. */
  private static String read(String what, Path file) throws HQueueException {
    if (file == null) {
      return null;
    }
    try {
      byte[] bytes = Files.readAllBytes(file);
      boolean isUtf16 = bytes.length > 0 && (bytes[0] & 0xfe) == 0xfe;
      return new String(bytes, isUtf16 ? StandardCharsets.UTF_16 : UTF_8).replace("\uFEFF", "");
    } catch (IOException error) {
      // The file name is left out, because it may be the secret itself by mistake.
      throw new HQueueException(Code.INVALID, "cannot read the " + what + " file: " + error.getClass().getSimpleName());
    }
  }
}
