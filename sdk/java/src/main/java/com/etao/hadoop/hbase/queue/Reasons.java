package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

/** The text that goes to the broker with a failure or a rejection. */
final class Reasons {
  /** More would not fit into a reason. This also ends a chain that is a cycle. */
  private static final int MAX_CAUSES = 15;
  private static final String GAP = "\u2026";
  /** Details are opt-in, because programs compare reasons, and the grant {@code monitor} can read them. */
  private static final boolean WANTS_DETAILS = "1".equals(System.getenv("HQUEUE_ERROR_DETAILS"));

  private Reasons() {}

  /** Returns the text, followed by the error's causes if details are wanted. */
  static String of(String text, Throwable error) {
    return WANTS_DETAILS ? withCauses(text, error) : text;
  }

  /** Appends each cause of the error, unless the text quotes it already. */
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

  /** Fits a reason into this much UTF-8. It keeps the start, and with details also the end. */
  static String fit(String reason, int maxBytes) {
    byte[] bytes = reason.getBytes(UTF_8);
    if (bytes.length <= maxBytes || WANTS_DETAILS) {
      return shorten(reason, maxBytes, GAP);
    }
    int end = maxBytes;
    while (isInsideCharacter(bytes[end])) {
      end--;
    }
    return new String(bytes, 0, end, UTF_8);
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
