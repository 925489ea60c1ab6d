package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import org.apache.thrift.TException;

/** The options that only a named put can have: a TNaming. Null and zero are unset. */
final class Naming {
  String name;
  IfPending ifPending;
  String cron;
  String timeZone;
  long everyMs;

  boolean isSchedule() {
    return cron != null || everyMs != 0;
  }

  /** Refuses options that do not fit together. The broker checks the limits, the expression and the zone. */
  void check(int messages, boolean hasTime) throws HQueueException {
    require(name != null, "setIfPending, setCron, setTimeZone and setEvery need a name");
    require(timeZone == null || cron != null, "a time zone needs a cron expression");
    require(cron == null || everyMs == 0, "a cron expression and an interval cannot be combined");
    require(hasTime || isSchedule(), "a name needs a delay, a time or a schedule");
    require(messages > 0, "a named put needs at least one message");
    require(messages == 1 || !isSchedule(), "a schedule has exactly one message");
  }

  private static void require(boolean condition, String fault) throws HQueueException {
    if (!condition) {
      throw new HQueueException(Code.INVALID, fault);
    }
  }

  void write(Encoder out) throws TException {
    out.string(FieldIds.NAMING_NAME, name)
        .bool(FieldIds.NAMING_KEEP_PENDING, ifPending == IfPending.KEEP)
        .string(FieldIds.NAMING_CRON, cron)
        .string(FieldIds.NAMING_TIME_ZONE, timeZone)
        .i64(FieldIds.NAMING_EVERY_MS, everyMs);
  }
}
