package com.etao.hadoop.hbase.queue.mapreduce;

import java.io.UnsupportedEncodingException;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.conf.Configuration;

/** The names of the job settings. {@code clients/java/mapreduce/README.md} describes each one. */
public final class HQueueConfiguration {
  /** Comma-separated host:port of the brokers. If one does not respond, the next is tried. */
  public static final String CONNECT = "hqueue.connect";
  /** The timeout of one call. Default: 30s. */
  public static final String CALL_TIMEOUT = "hqueue.call.timeout";
  /** How long a task retries before it fails, for example while the brokers are down or the partition is offline. Default: 2m. */
  public static final String PATIENCE = "hqueue.patience";

  /** true: use TLS. This and the next four settings also exist for one side, as in hqueue.input.tls and hqueue.output.tls. */
  public static final String TLS = "hqueue.tls";
  /** Path of the trusted CAs, in PEM format; turns TLS on. Default: the JVM's CAs. */
  public static final String TLS_CA = "hqueue.tls.ca";
  /** Path of a client certificate, in PEM format; turns TLS on. */
  public static final String TLS_CERT = "hqueue.tls.cert";
  /** Path of its PKCS#8 key, in PEM format. */
  public static final String TLS_KEY = "hqueue.tls.key";
  /** Path of a file that contains the token. */
  public static final String TOKEN_FILE = "hqueue.token.file";

  /** The brokers to read from; default: {@link #CONNECT}. */
  public static final String INPUT_CONNECT = "hqueue.input.connect";
  public static final String INPUT_QUEUE = "hqueue.input.queue";
  /** The start position, inclusive. Default: earliest. */
  public static final String INPUT_START = "hqueue.input.start";
  /** The stop position, exclusive. Default: latest, the end of the queue when the splits are computed. */
  public static final String INPUT_STOP = "hqueue.input.stop";
  /** Comma-separated topics, each URL-encoded (a%2Cb is one topic). Default: all topics. */
  public static final String INPUT_TOPICS = "hqueue.input.topics";
  /** Maximum messages per call. Default: 1000. */
  public static final String INPUT_BATCH = "hqueue.input.batch.messages";
  /** How a task handles expired or damaged messages: count (the default) counts them and continues, fail fails the task. */
  public static final String INPUT_ON_MISSING = "hqueue.input.on.missing";

  /** The brokers to write to; default: {@link #CONNECT}. */
  public static final String OUTPUT_CONNECT = "hqueue.output.connect";
  public static final String OUTPUT_QUEUE = "hqueue.output.queue";
  /** The topic of records whose key is a NullWritable, and of records that are partitioned by a Text or BytesWritable key. */
  public static final String OUTPUT_TOPIC = "hqueue.output.topic";
  /** How the partition is chosen: random (the default), same (that of the HQueueMessageKey) or key (by the hash of the message key). */
  public static final String OUTPUT_PARTITION = "hqueue.output.partition";
  /** Maximum messages per put. Default: 1000. */
  public static final String OUTPUT_BATCH = "hqueue.output.batch.messages";
  /** Maximum bytes per put, unless a single message is larger. Default: 1048576. */
  public static final String OUTPUT_BATCH_BYTES = "hqueue.output.batch.bytes";

  static final int MAX_BATCH_BYTES = 8 << 20;

  private HQueueConfiguration() {}

  static String required(Configuration conf, String setting) throws HQueueRefusedException {
    String value = conf.getTrimmed(setting, "");
    if (value.isEmpty()) {
      throw new HQueueRefusedException(setting + " is not set");
    }
    return value;
  }

  /** The brokers in {@code own} (INPUT_CONNECT or OUTPUT_CONNECT), else in CONNECT, with an optional hqueue:// prefix. */
  static List<String> addresses(Configuration conf, String own) throws HQueueRefusedException {
    String setting = conf.getTrimmed(own, "").isEmpty() ? CONNECT : own;
    String text = required(conf, setting);
    List<String> addresses = new ArrayList<>();
    for (String address : text.replaceFirst("^hqueue://", "").split(",", -1)) {
      if (!address.trim().matches("[^:/\\s]+:\\d{1,5}")) {
        throw new HQueueRefusedException(setting + " is \"" + text + "\": \"" + address + "\" is not a valid host:port");
      }
      addresses.add(address.trim());
    }
    return addresses;
  }

  static int number(Configuration conf, String setting, int usual, int most) throws HQueueRefusedException {
    String text = conf.getTrimmed(setting, Integer.toString(usual));
    int number = text.matches("\\d{1,9}") ? Integer.parseInt(text) : 0;
    if (number < 1 || number > most) {
      throw new HQueueRefusedException(setting + " is \"" + text + "\": expected a number from 1 to " + most);
    }
    return number;
  }

  /** One of these words; the first is the usual one. */
  static String oneOf(Configuration conf, String setting, String... words) throws HQueueRefusedException {
    String text = conf.getTrimmed(setting, words[0]);
    for (String word : words) {
      if (word.equalsIgnoreCase(text)) {
        return word;
      }
    }
    throw new HQueueRefusedException(setting + " is \"" + text + "\": expected " + String.join(" or ", words));
  }

  static String encodeTopics(String... topics) {
    List<String> encoded = new ArrayList<>();
    for (String topic : topics) {
      try {
        encoded.add(URLEncoder.encode(topic, "UTF-8").replace("+", "%20"));
      } catch (UnsupportedEncodingException never) {
        throw new IllegalStateException(never);
      }
    }
    return String.join(",", encoded);
  }

  /** Their bytes: %ff stands for the byte 255, which is no UTF-8. */
  static List<ByteBuffer> topics(Configuration conf) throws HQueueRefusedException {
    List<ByteBuffer> topics = new ArrayList<>();
    String text = conf.getTrimmed(INPUT_TOPICS, "");
    if (text.isEmpty()) {
      return topics;
    }
    for (String topic : text.split(",", -1)) {
      topics.add(ByteBuffer.wrap(decode(topic.trim())));
      int length = topics.get(topics.size() - 1).remaining();
      if (length < 1 || length > 255) {
        throw new HQueueRefusedException(
            INPUT_TOPICS + " is \"" + text + "\": the topic \"" + topic + "\" has " + length + " bytes, a topic has 1 to 255");
      }
    }
    return topics;
  }

  private static byte[] decode(String topic) throws HQueueRefusedException {
    try {
      // Latin 1 keeps each byte; what is not encoded is UTF-8.
      String utf8 = new String(topic.getBytes(StandardCharsets.UTF_8), StandardCharsets.ISO_8859_1);
      return URLDecoder.decode(utf8.replace("+", "%2B"), "ISO-8859-1").getBytes(StandardCharsets.ISO_8859_1);
    } catch (UnsupportedEncodingException | IllegalArgumentException error) {
      throw new HQueueRefusedException(INPUT_TOPICS + ": \"" + topic + "\" is not URL-encoded: " + error.getMessage(), error);
    }
  }
}
