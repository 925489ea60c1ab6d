package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;

/**
 * The options of one put.
 *
 * <p>This example stores a named reminder and a weekly schedule, and then cancels both:
 *
 * <pre>{@code
 * Message reminder = new Message("reminder", "order 17").withKey("customer-42");
 * orders.put(reminder, new PutOptions().setName("unpaid").setDelay(Duration.ofHours(1)));
 * orders.put(new Message("digest", ""), new PutOptions().setName("weekly").setCron("0 9 * * MON").setTimeZone("Asia/Tokyo"));
 * System.out.println("cancelled " + orders.cancelNamed("unpaid", "customer-42") + " " + orders.cancelNamed("weekly"));
 * }</pre>
 */
public final class PutOptions {
  static final short ANY_PARTITION = -1;
  /** Zero would mean "no delay" on the wire, which the broker refuses for a name, and which starts an interval one period later. */
  private static final long SHORTEST_NAMED_DELAY_MS = 1;

  /** What a named put does if a put with its key and name is pending. */
  public enum IfPending {
    /** Takes its place, with the new content and due time. */
    REPLACE,
    /** Stores nothing, and returns the pending put as a duplicate. */
    KEEP
  }

  private Short partition;
  byte[] idempotencyKey;
  long delayMs;
  long deliverAtMs;
  private boolean hasTime;
  /** Null unless one of its options is set. */
  Naming naming;

  /** Uses this partition whatever the messages' keys are. -1 lets the broker choose. */
  public PutOptions setPartition(short partition) {
    this.partition = partition;
    return this;
  }

  /**
   * A put that repeats this key within the queue's deduplication window stores nothing, and returns the first result. The SDK itself repeats
   * the put if its connection is silent.
   */
  public PutOptions setIdempotencyKey(String key) {
    idempotencyKey = nonEmpty(key, "idempotency key").getBytes(UTF_8);
    return this;
  }

  /** Holds the messages for this long, by the broker's clock. */
  public PutOptions setDelay(Duration delay) {
    delayMs = delay.toMillis();
    hasTime = true;
    return this;
  }

  /** Holds the messages until this time. */
  public PutOptions setDeliverAt(Instant time) {
    deliverAtMs = time.toEpochMilli();
    hasTime = true;
    return this;
  }

  /**
   * Gives a delayed put or a schedule a name of 1 to 255 bytes. At most one put per message key and name is pending, and
   * {@link Queue#cancelNamed(String, String)} cancels it. A name excludes a partition and an idempotency key. The put is retried after
   * errors that have certainly stored nothing.
   */
  public PutOptions setName(String name) {
    naming().name = nonEmpty(name, "name");
    return this;
  }

  /** Needs a name. The default is {@link IfPending#REPLACE}. */
  public PutOptions setIfPending(IfPending ifPending) {
    naming().ifPending = Objects.requireNonNull(ifPending, "ifPending");
    return this;
  }

  /** Repeats a named put of one message at the times of an expression with five fields. Declaring it again keeps its next time. */
  public PutOptions setCron(String expression) {
    naming().cron = nonEmpty(expression, "cron expression");
    return this;
  }

  /** The IANA time zone of {@link #setCron}, such as {@code Europe/Berlin}. The default is UTC. */
  public PutOptions setTimeZone(String zone) {
    naming().timeZone = nonEmpty(zone, "time zone");
    return this;
  }

  /** Like {@link #setCron}, at an interval from 1 second to 366 days. Without a delay or a time, it is first due after one interval. */
  public PutOptions setEvery(Duration interval) {
    if (interval.toMillis() <= 0) {
      throw new IllegalArgumentException("invalid interval " + interval + ": expected 1 second to 366 days");
    }
    naming().everyMs = interval.toMillis();
    return this;
  }

  private Naming naming() {
    if (naming == null) {
      naming = new Naming();
    }
    return naming;
  }

  /** The broker would take an empty text as absent. */
  private static String nonEmpty(String text, String what) {
    if (text.isEmpty()) {
      throw new IllegalArgumentException("the " + what + " is empty");
    }
    return text;
  }

  PutResult put(HQueue queue, List<Message> messages) throws HQueueException {
    return naming == null ? putUnnamed(queue.brokers, queue.name, messages) : putNamed(queue, messages);
  }

  /** A put that may have been stored is not repeated: it may also have been released, which frees its name. */
  private PutResult putNamed(HQueue queue, List<Message> messages) throws HQueueException {
    naming.check(messages.size(), hasTime);
    if (partition != null || idempotencyKey != null) {
      throw new HQueueException(Code.INVALID, "a name excludes a partition and an idempotency key");
    }
    Encoder.Fields request = request(messages, ANY_PARTITION, commonKey(messages), null);
    return queue.brokers.callAtMostOnce(queue.retryForMs, queue.patienceMs, method(), arguments(queue.name, request), PutResult::read);
  }

  private PutResult putUnnamed(Brokers brokers, String queue, List<Message> messages) throws HQueueException {
    short target = partition == null ? ANY_PARTITION : partition;
    if (target < ANY_PARTITION) {
      throw new HQueueException(Code.INVALID, "there is no partition " + target);
    }
    byte[] key = partition == null ? commonKey(messages) : null;
    if (key == null && idempotencyKey == null && delayMs == 0 && deliverAtMs == 0) {
      // Every release of the broker has this method, and its result is the start of a TPublishResult.
      return brokers.call("putMessagesForIds",
          out -> out.string(FieldIds.PUT_MESSAGES_FOR_IDS_ARGS_QUEUE_NAME, queue)
              .i16(FieldIds.PUT_MESSAGES_FOR_IDS_ARGS_PARTITION_ID, target)
              .structs(FieldIds.PUT_MESSAGES_FOR_IDS_ARGS_T_MESSAGES, messages, Message::fields),
          PutResult::read);
    }
    Encoder.Fields arguments = arguments(queue, request(messages, target, key, idempotencyKey));
    return idempotencyKey == null ? brokers.call(method(), arguments, PutResult::read) : brokers.callIdempotent(method(), arguments, PutResult::read);
  }

  /** A TPublishRequest without a sequence number. */
  Encoder.Fields request(List<Message> messages, short target, byte[] key, byte[] repeatKey) {
    boolean isDueNow = naming != null && hasTime && delayMs == 0 && deliverAtMs == 0;
    return out -> {
      out.structs(FieldIds.PUBLISH_REQUEST_MESSAGES, messages, Message::fields);
      if (naming == null) {
        out.i16(FieldIds.PUBLISH_REQUEST_PARTITION_ID, target);
      }
      out.binary(FieldIds.PUBLISH_REQUEST_KEY, key)
          .binary(FieldIds.PUBLISH_REQUEST_IDEMPOTENCY_KEY, repeatKey)
          .i64(FieldIds.PUBLISH_REQUEST_DELIVER_AT_MS, deliverAtMs)
          .i64(FieldIds.PUBLISH_REQUEST_DELAY_MS, isDueNow ? SHORTEST_NAMED_DELAY_MS : delayMs);
    };
  }

  /** The method that takes one request with these options. */
  String method() {
    return naming == null ? "publish" : "publishNamed";
  }

  Encoder.Fields arguments(String queue, Encoder.Fields request) {
    if (naming == null) {
      return out -> out.string(FieldIds.PUBLISH_ARGS_QUEUE_NAME, queue).struct(FieldIds.PUBLISH_ARGS_REQUEST, request);
    }
    return out -> out.string(FieldIds.PUBLISH_NAMED_ARGS_QUEUE_NAME, queue)
        .struct(FieldIds.PUBLISH_NAMED_ARGS_REQUEST, request)
        .struct(FieldIds.PUBLISH_NAMED_ARGS_NAMING, naming::write);
  }

  private static byte[] commonKey(List<Message> messages) throws HQueueException {
    byte[] key = messages.isEmpty() ? null : messages.get(0).getKey();
    for (Message message : messages) {
      if (!Arrays.equals(key, message.getKey())) {
        throw new HQueueException(Code.INVALID, "a put goes to one partition, but these messages have different keys: use a Producer");
      }
    }
    return key;
  }
}
