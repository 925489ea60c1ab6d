package com.etao.hadoop.hbase.queue;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.event.Level;
import org.slf4j.helpers.FormattingTuple;
import org.slf4j.helpers.MessageFormatter;
import org.slf4j.helpers.NOPLogger;

/**
 * A logger that is safe to use on an I/O thread and under a lock. An appender is application code that may block or call the SDK, so
 * appenders run on a separate thread. Warnings and errors that cannot reach an appender go to standard error.
 */
final class Log {
  private static final long FLUSH_MS = 1000;
  private static final Mailbox<Line> LINES = new Mailbox<>("log", Line::append);
  /** The application can lock {@code System.err}, or redirect it to its appenders. */
  private static final PrintStream STANDARD_ERROR = new PrintStream(new FileOutputStream(FileDescriptor.err), true);

  private final Logger logger;

  private final class Line {
    final Level level;
    final FormattingTuple text;

    Line(Level level, FormattingTuple text) {
      this.level = level;
      this.text = text;
    }

    void append() {
      try {
        switch (level) {
          case ERROR: logger.error(text.getMessage(), text.getThrowable()); break;
          case WARN: logger.warn(text.getMessage(), text.getThrowable()); break;
          case INFO: logger.info(text.getMessage(), text.getThrowable()); break;
          default: logger.debug(text.getMessage(), text.getThrowable());
        }
      } catch (Throwable error) {
        print();
      }
    }

    void print() {
      if (level == Level.ERROR || level == Level.WARN) {
        STANDARD_ERROR.println(level + " hqueue - " + text.getMessage());
      }
    }
  }

  Log(Class<?> source) {
    logger = LoggerFactory.getLogger(source);
  }

  void debug(String format, Object... arguments) {
    if (logger.isDebugEnabled()) {
      log(Level.DEBUG, format, arguments);
    }
  }

  void info(String format, Object... arguments) {
    log(Level.INFO, format, arguments);
  }

  void warn(String format, Object... arguments) {
    log(Level.WARN, format, arguments);
  }

  void error(String format, Object... arguments) {
    log(Level.ERROR, format, arguments);
  }

  /** For a listener's thread, which may wait for the appenders. They see its context, and a full mailbox cannot keep the line from them. */
  void errorOnThisThread(String format, Object... arguments) {
    Line line = new Line(Level.ERROR, MessageFormatter.arrayFormat(format, arguments));
    if (logger instanceof NOPLogger || Exit.hasBegun()) {
      line.print();
    } else {
      line.append();
    }
  }

  private void log(Level level, String format, Object[] arguments) {
    Line line = new Line(level, MessageFormatter.arrayFormat(format, arguments));
    // Logging frameworks close their appenders in shutdown hooks of their own.
    if (logger instanceof NOPLogger || (level == Level.ERROR && Exit.hasBegun()) || !LINES.offer(line)) {
      line.print();
    }
  }

  /** Gives the appenders a moment before the JVM halts. */
  static void flush() throws InterruptedException {
    LINES.awaitEmpty(FLUSH_MS).forEach(Line::print);
  }
}
