package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import org.apache.thrift.TException;

/** The delivery status of a message for one subscriber, from {@link Queue#explain}. A value that does not apply is null. */
public final class MessageStanding {
  private String subscriber = "";
  private String state = "";
  private String text = "";
  private String reason;
  private Instant time;
  private String endpoint;
  private Integer attempts;
  private String lastError;
  private MessageID behind;
  private Long ahead;
  private Duration maxWait;
  private MessageID letterId;
  private String outcome;
  private String outcomeReason;

  private MessageStanding() {}

  /** Such as {@code waiting}, {@code in_flight}, {@code delivered}, {@code filtered} or {@code dead_lettered}. Brokers may add values. */
  public String getState() {
    return state;
  }

  /** A summary for people. */
  public String getText() {
    return text;
  }

  /** Why it waits, such as {@code paused}, {@code no_endpoint} or {@code retrying}. Brokers may add values. */
  public String getReason() {
    return reason;
  }

  /** When its last call ended, or when the one in flight began. */
  public Instant getTime() {
    return time;
  }

  /** The endpoint of that call, or the one that it waits for. */
  public String getEndpoint() {
    return endpoint;
  }

  /** Includes a call in flight. */
  public Integer getAttempts() {
    return attempts;
  }

  public String getLastError() {
    return lastError;
  }

  /** The oldest message that it waits for. */
  public MessageID getBehind() {
    return behind;
  }

  /** An upper bound on the matching messages ahead of it. */
  public Long getAhead() {
    return ahead;
  }

  /** The longest expected wait until the next attempt. */
  public Duration getWait() {
    return maxWait;
  }

  /** Its id in the dead-letter queue. */
  public MessageID getLetterId() {
    return letterId;
  }

  /** The state of its {@link JobStatus}. */
  public String getOutcome() {
    return outcome;
  }

  /** The reason of that status, or null. */
  public String getOutcomeReason() {
    return outcomeReason;
  }

  static Map<String, MessageStanding> readAll(Decoder in) throws TException {
    Map<String, MessageStanding> bySubscriber = new LinkedHashMap<>();
    in.list(MessageStanding::read).forEach(standing -> bySubscriber.put(standing.subscriber, standing));
    return Collections.unmodifiableMap(bySubscriber);
  }

  private static MessageStanding read(Decoder in) throws TException {
    MessageStanding standing = new MessageStanding();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.MESSAGE_STANDING_SUBSCRIBER: standing.subscriber = in.string(); break;
        case FieldIds.MESSAGE_STANDING_STATE: standing.state = in.string(); break;
        case FieldIds.MESSAGE_STANDING_REASON: standing.reason = in.string(); break;
        case FieldIds.MESSAGE_STANDING_TEXT: standing.text = in.string(); break;
        case FieldIds.MESSAGE_STANDING_TIME: standing.time = OffsetDateTime.parse(in.string()).toInstant(); break;
        case FieldIds.MESSAGE_STANDING_ENDPOINT: standing.endpoint = in.string(); break;
        case FieldIds.MESSAGE_STANDING_ATTEMPTS: standing.attempts = in.i32(); break;
        case FieldIds.MESSAGE_STANDING_LAST_ERROR: standing.lastError = in.string(); break;
        case FieldIds.MESSAGE_STANDING_BEHIND: standing.behind = MessageID.read(in); break;
        case FieldIds.MESSAGE_STANDING_AHEAD: standing.ahead = in.i64(); break;
        case FieldIds.MESSAGE_STANDING_WAIT_MS: standing.maxWait = Duration.ofMillis(in.i64()); break;
        case FieldIds.MESSAGE_STANDING_LETTER_ID: standing.letterId = MessageID.read(in); break;
        case FieldIds.MESSAGE_STANDING_OUTCOME: standing.outcome = in.string(); break;
        case FieldIds.MESSAGE_STANDING_OUTCOME_REASON: standing.outcomeReason = in.string(); break;
        default: in.skip();
      }
    }
    return standing;
  }

  @Override
  public String toString() {
    return "MessageStanding(" + state + ": " + text + ")";
  }
}
