package com.etao.hadoop.hbase.queue;

import java.time.Instant;
import java.util.Collections;
import java.util.Map;
import org.apache.thrift.TException;

/** What has happened to a put, from {@link Queue#explain(PutResult)}. */
public final class Explanation {
  private String state = "";
  private String text = "";
  private short partition;
  private MessageID id;
  private Instant deliverAt;
  private Map<String, MessageStanding> subscribers = Collections.emptyMap();
  private String outcome;
  private String outcomeReason;

  private Explanation() {}

  /** Such as {@code delayed}, {@code cancelled} (or replaced), {@code stored} or {@code expired}. Brokers may add values. */
  public String getState() {
    return state;
  }

  /** A summary for people. */
  public String getText() {
    return text;
  }

  /** The partition of the put. */
  public short getPartition() {
    return partition;
  }

  /** Null for a delayed put that has not been released. */
  public MessageID getId() {
    return id;
  }

  /** When the put is due. Null unless the state is {@code delayed}. */
  public Instant getDeliverAt() {
    return deliverAt;
  }

  /** The delivery status for each subscriber, by name. Empty for a delayed put that has not been released. */
  public Map<String, MessageStanding> getSubscribers() {
    return subscribers;
  }

  /** The state that {@link Queue#getJobStatus} reports without a subscriber. */
  public String getOutcome() {
    return outcome;
  }

  /** The reason of that status, or null. */
  public String getOutcomeReason() {
    return outcomeReason;
  }

  static Explanation ofMessage(HQueue queue, short partition, MessageID id) throws HQueueException {
    return queue.brokers.callAny("explainMessage",
        out -> out.string(FieldIds.EXPLAIN_MESSAGE_ARGS_QUEUE_NAME, queue.name)
            .i16(FieldIds.EXPLAIN_MESSAGE_ARGS_PARTITION_ID, partition)
            .id(FieldIds.EXPLAIN_MESSAGE_ARGS_ID, id)
            .string(FieldIds.EXPLAIN_MESSAGE_ARGS_SUBSCRIBER, ""),
        Explanation::read);
  }

  static Explanation ofHandle(HQueue queue, String handle) throws HQueueException {
    return queue.brokers.callAny("explainDelayed",
        out -> out.string(FieldIds.EXPLAIN_DELAYED_ARGS_QUEUE_NAME, queue.name)
            .string(FieldIds.EXPLAIN_DELAYED_ARGS_HANDLE, handle)
            .string(FieldIds.EXPLAIN_DELAYED_ARGS_SUBSCRIBER, ""),
        Explanation::read);
  }

  private static Explanation read(Decoder in) throws TException {
    Explanation explanation = new Explanation();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.EXPLANATION_STATE: explanation.state = in.string(); break;
        case FieldIds.EXPLANATION_TEXT: explanation.text = in.string(); break;
        case FieldIds.EXPLANATION_PARTITION: explanation.partition = in.i16(); break;
        case FieldIds.EXPLANATION_ID: explanation.id = MessageID.read(in); break;
        case FieldIds.EXPLANATION_DELIVER_AT_MS: explanation.deliverAt = Instant.ofEpochMilli(in.i64()); break;
        case FieldIds.EXPLANATION_SUBSCRIPTIONS: explanation.subscribers = MessageStanding.readAll(in); break;
        case FieldIds.EXPLANATION_OUTCOME: explanation.outcome = in.string(); break;
        case FieldIds.EXPLANATION_OUTCOME_REASON: explanation.outcomeReason = in.string(); break;
        default: in.skip();
      }
    }
    return explanation;
  }

  @Override
  public String toString() {
    return "Explanation(" + state + ": " + text + ")";
  }
}
