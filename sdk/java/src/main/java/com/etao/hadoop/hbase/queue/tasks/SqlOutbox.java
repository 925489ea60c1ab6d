package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.JobSender;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Types;
import java.util.Map;
import java.util.StringJoiner;

/** Puts a job into the outbox of the application's PostgreSQL database. */
final class SqlOutbox {
  /** The delay is in milliseconds, because the days of an interval change their length with daylight saving time. */
  private static final String PUT = "SELECT hqueue_outbox.put(CAST(? AS text), CAST(? AS text), ?, CAST(? AS text), CAST(? AS jsonb),"
      + " COALESCE(NULLIF(?, 0), ? - 1000 * extract(epoch FROM clock_timestamp())) * interval '1 millisecond')";
  private static final String INVALID_MESSAGE_STATE = "22023";
  private static final String CONNECTION_STATE_CLASS = "08";

  private SqlOutbox() {}

  static void put(String queue, Job job) throws HQueueException {
    try (PreparedStatement put = job.getTransaction().prepareStatement(PUT)) {
      put.setString(1, queue);
      put.setString(2, job.getTask());
      put.setBytes(3, job.getMessage().getValue());
      put.setString(4, job.getKey());
      put.setString(5, headers(job));
      put.setLong(6, job.getDelay() == null ? 0 : job.getDelay().toMillis());
      put.setObject(7, job.getDeliverAt() == null ? null : job.getDeliverAt().toEpochMilli(), Types.BIGINT);
      put.execute();
    } catch (SQLException error) {
      String state = error.getSQLState();
      // In auto-commit mode, the row may have been committed before the connection failed.
      boolean mayBeStored = state == null || state.startsWith(CONNECTION_STATE_CLASS);
      throw JobSender.databaseError(INVALID_MESSAGE_STATE.equals(state) ? Code.INVALID : Code.FAILED, error, mayBeStored);
    }
  }

  private static String headers(Job job) {
    StringJoiner object = new StringJoiner(",", "{", "}");
    for (Map.Entry<String, String> header : job.options.headers.entrySet()) {
      // The job's key replaces this header, as it does in any other enqueue.
      if (!header.getKey().equals("hq-key")) {
        object.add(quote(header.getKey()) + ":" + quote(header.getValue()));
      }
    }
    return object.toString();
  }

  private static String quote(String text) {
    StringBuilder json = new StringBuilder("\"");
    for (char character : text.toCharArray()) {
      if (character < ' ' || character == '"' || character == '\\') {
        json.append(String.format("\\u%04x", (int) character));
      } else {
        json.append(character);
      }
    }
    return json.append('"').toString();
  }
}
