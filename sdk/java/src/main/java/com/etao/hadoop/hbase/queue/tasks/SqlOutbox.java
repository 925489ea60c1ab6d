package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.JobSender;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Types;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;

/** Puts jobs into the outbox of the application's PostgreSQL database. */
final class SqlOutbox {
  /** The delay is in milliseconds, because the days of an interval change their length with daylight saving time. */
  private static final String JOB = "CAST(? AS text), ?, CAST(? AS text), CAST(? AS jsonb),"
      + " COALESCE(NULLIF(?, 0), ? - 1000 * extract(epoch FROM clock_timestamp())) * interval '1 millisecond'";
  private static final String PUT = "SELECT hqueue_outbox.put(CAST(? AS text), " + JOB + ")";
  /** It returns one row, because with a fetch size the database would compute only the rows that are read. */
  private static final String PUT_MANY = "SELECT count(hqueue_outbox.put(CAST(? AS text), topic, value, key, headers, delay))"
      + " FROM (VALUES %s ORDER BY 1) AS jobs (place, topic, value, key, headers, delay)";
  private static final String INVALID_MESSAGE_STATE = "22023";
  private static final String CONNECTION_STATE_CLASS = "08";

  private final String queue;

  SqlOutbox(String queue) {
    this.queue = queue;
  }

  /** Runs one statement for jobs that have the same transaction. */
  void put(List<Job> jobs) throws HQueueException {
    Connection connection = jobs.get(0).getTransaction();
    try (PreparedStatement put = connection.prepareStatement(jobs.size() == 1 ? PUT : putMany(jobs.size()))) {
      int parameter = 0;
      put.setString(++parameter, queue);
      for (Job job : jobs) {
        put.setString(++parameter, job.getTask());
        put.setBytes(++parameter, job.getMessage().getValue());
        put.setString(++parameter, job.getKey());
        put.setString(++parameter, headers(job));
        put.setLong(++parameter, job.getDelay() == null ? 0 : job.getDelay().toMillis());
        put.setObject(++parameter, job.getDeliverAt() == null ? null : job.getDeliverAt().toEpochMilli(), Types.BIGINT);
      }
      put.execute();
    } catch (SQLException error) {
      String state = error.getSQLState();
      // Behind a wrapper that hides auto-commit, the row may have been committed before the connection failed.
      boolean mayBeStored = state == null || state.startsWith(CONNECTION_STATE_CLASS);
      throw JobSender.databaseError(INVALID_MESSAGE_STATE.equals(state) ? Code.INVALID : Code.FAILED, error, mayBeStored);
    }
  }

  private static String putMany(int count) {
    StringJoiner rows = new StringJoiner(", ");
    for (int place = 0; place < count; place++) {
      rows.add("(" + place + ", " + JOB + ")");
    }
    return String.format(PUT_MANY, rows);
  }

  /** Refuses a connection on which a rollback could not undo the job. */
  static void requireTransaction(Connection connection) {
    Limits.require(!isAutoCommitting(connection), "the connection is not in a transaction, so a rollback could not undo the job."
        + " Pass the connection of your transaction, with auto-commit off");
  }

  private static boolean isAutoCommitting(Connection connection) {
    try {
      return connection.getAutoCommit();
    } catch (SQLException | RuntimeException unknown) {
      // A wrapper or a mock may not support the question.
      return false;
    }
  }

  private static String headers(Job job) {
    StringJoiner object = new StringJoiner(",", "{", "}");
    for (Map.Entry<String, byte[]> header : job.getMessage().getHeaders().entrySet()) {
      // The key is a parameter of its own.
      if (!header.getKey().equals("hq-key")) {
        object.add(JsonStrings.quote(header.getKey()) + ":" + JsonStrings.quote(new String(header.getValue(), UTF_8)));
      }
    }
    return object.toString();
  }
}
