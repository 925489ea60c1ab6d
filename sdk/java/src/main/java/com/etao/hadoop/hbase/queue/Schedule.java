package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.apache.thrift.TException;

/** A stored schedule, from {@link Queue#listSchedules}. Do not modify the arrays that it returns. */
public final class Schedule {
  private String handle;
  private byte[] topic = new byte[0];
  private String name;
  private byte[] key;
  private String cron;
  private String timeZone;
  private Duration every;
  private Instant next;

  private Schedule() {}

  /** The topic of the message that the schedule repeats. */
  public byte[] getTopic() {
    return topic;
  }

  /** Null for a caller that may neither produce nor consume. */
  public String getName() {
    return name;
  }

  /** Null if there is none, and for a caller that may neither produce nor consume. */
  public byte[] getKey() {
    return key == null || key.length == 0 ? null : key;
  }

  /** Null if it repeats at an interval. */
  public String getCron() {
    return cron;
  }

  /** Null if it repeats at an interval. */
  public String getTimeZone() {
    return timeZone;
  }

  /** Null if it has a cron expression. */
  public Duration getEvery() {
    return every;
  }

  /** The time of the next occurrence. */
  public Instant getNext() {
    return next;
  }

  static List<Schedule> list(HQueue queue, Schedule after, int limit) throws HQueueException {
    return queue.brokers.callAny("listSchedules",
        out -> out.string(FieldIds.LIST_SCHEDULES_ARGS_QUEUE_NAME, queue.name)
            .string(FieldIds.LIST_SCHEDULES_ARGS_AFTER_HANDLE, after == null ? "" : after.handle)
            .i32(FieldIds.LIST_SCHEDULES_ARGS_LIMIT, limit),
        in -> in.list(Schedule::read));
  }

  private static Schedule read(Decoder in) throws TException {
    Schedule schedule = new Schedule();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.DELAYED_PUT_HANDLE: schedule.handle = in.string(); break;
        case FieldIds.DELAYED_PUT_TOPIC: schedule.topic = in.binary(); break;
        case FieldIds.DELAYED_PUT_NAME: schedule.name = in.string(); break;
        case FieldIds.DELAYED_PUT_KEY: schedule.key = in.binary(); break;
        case FieldIds.DELAYED_PUT_CRON: schedule.cron = in.string(); break;
        case FieldIds.DELAYED_PUT_TIME_ZONE: schedule.timeZone = in.string(); break;
        case FieldIds.DELAYED_PUT_EVERY_MS: schedule.every = Duration.ofMillis(in.i64()); break;
        case FieldIds.DELAYED_PUT_DELIVER_AT_MS: schedule.next = Instant.ofEpochMilli(in.i64()); break;
        default: in.skip();
      }
    }
    return schedule;
  }

  @Override
  public String toString() {
    return "Schedule(" + name + ", " + (cron == null ? "every " + every : cron + " " + timeZone) + ")";
  }
}
