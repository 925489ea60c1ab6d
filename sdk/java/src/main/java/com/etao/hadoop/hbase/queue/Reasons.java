package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

/** The text that goes to the broker with a failure or a rejection. */
final class Reasons {
  /** More would not fit into a reason. This also ends a chain that is a cycle. */
  private static final int MAX_CAUSES = 15;
  private static final String GAP = "\u2026";

  private Reasons() {}

  /** Appends each cause of the error, unless the text quotes it already. The broker hides the causes from the grant {@code monitor}. */
  static String withCauses(String start, Throwable error) {
    StringBuilder text = new StringBuilder(start);
    try {
      Throwable cause = error.getCause();
      for (int count = 0; cause != null && count < MAX_CAUSES; count++) {
        String message = cause.getMessage();
        String printed = cause.toString();
        if (text.indexOf(message == null || message.isEmpty() ? printed : message) < 0) {
          text.append("; caused by: ").append(printed);
        }
        cause = cause.getCause();
      }
      return text.toString();
    } catch (RuntimeException | Error unprintable) {
      return text.toString();
    }
  }

  /** Fits a reason into this much UTF-8. */
  static String fit(String reason, int maxBytes) {
    return shorten(reason, maxBytes, GAP);
  }

  /** Fits a text into this much UTF-8. It keeps the start, which says what has failed, and the end, which often says why. */
  static String shorten(String text, int maxBytes, String gap) {
    byte[] bytes = text.getBytes(UTF_8);
    if (bytes.length <= maxBytes) {
      return text;
    }
    int headEnd = (maxBytes - gap.getBytes(UTF_8).length) / 2;
    int tailStart = bytes.length - headEnd;
    while (isInsideCharacter(bytes[headEnd])) {
      headEnd--;
    }
    while (isInsideCharacter(bytes[tailStart])) {
      tailStart++;
    }
    return new String(bytes, 0, headEnd, UTF_8) + gap + new String(bytes, tailStart, bytes.length - tailStart, UTF_8);
  }

  private static boolean isInsideCharacter(byte utf8) {
    return (utf8 & 0xc0) == 0x80;
  }
}
