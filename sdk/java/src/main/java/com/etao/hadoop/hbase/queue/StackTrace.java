package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.PrintWriter;
import java.io.StringWriter;

/** Formats the stack trace of a listener's failure for the broker. */
final class StackTrace {
  /** The broker keeps no more than this. */
  private static final int MAX_BYTES = 4096;
  private static final String GAP = "\n...\n";

  private StackTrace() {}

  /** A long trace keeps its start, which has the error, and its end, which has the root cause. */
  static String of(Throwable error) {
    StringWriter text = new StringWriter();
    error.printStackTrace(new PrintWriter(text));
    byte[] bytes = text.toString().getBytes(UTF_8);
    if (bytes.length <= MAX_BYTES) {
      return text.toString();
    }
    int headEnd = (MAX_BYTES - GAP.length()) / 2;
    int tailStart = bytes.length - headEnd;
    while (isInsideCharacter(bytes[headEnd])) {
      headEnd--;
    }
    while (isInsideCharacter(bytes[tailStart])) {
      tailStart++;
    }
    return new String(bytes, 0, headEnd, UTF_8) + GAP + new String(bytes, tailStart, bytes.length - tailStart, UTF_8);
  }

  static boolean isInsideCharacter(byte utf8) {
    return (utf8 & 0xc0) == 0x80;
  }
}
