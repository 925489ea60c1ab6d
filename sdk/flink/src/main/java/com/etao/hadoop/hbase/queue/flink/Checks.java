package com.etao.hadoop.hbase.queue.flink;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.DateTimeException;
import java.time.LocalDate;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Finds mistakes in settings while a job is planned, when no broker may be in reach. Each check accepts whatever a broker accepts, and the
 * broker has the last word.
 */
final class Checks {
  private static final int MAX_TOPIC_BYTES = 255;
  private static final Pattern NAME = Pattern.compile("\\w[\\w.-]{0,127}");

  private static final String UNIT = "w(?:ks?|eeks?)?|d(?:ays?)?|h(?:rs?|ours?)?|m(?:ins?|inutes?)?|[muµn]?s(?:ecs?)?|(?:milli|micro|nano)s?"
      + "|(?:milli|micro|nano)?seconds?";
  private static final String DURATION = "\\s*(?:0|P[\\dWDTHMS.]+|(?:[\\d.]+\\s*(?:" + UNIT + "),?\\s*|\\d+:\\d\\d:[\\d.]+)+)\\s*";
  /** Milliseconds from 1973 to 2286, except for what looks like a date without separators. */
  private static final String MILLISECONDS = "(?!20\\d\\d(?:0[1-9]|1[0-2])(?:0[1-9]|[12]\\d|3[01])(?:[01]\\d|2[0-3])[0-5]\\d$)0*[1-9]\\d{11,12}";
  /** 14:05 is a time of day. */
  private static final String ID = "(?!\\d\\d?:\\d\\d$)\\d+:\\d+";
  private static final String TIME = "(?<year>\\d{4})-?(?<month>\\d\\d)-?(?<day>\\d\\d)[T ](?:[01]\\d|2[0-3])(?::?[0-5]\\d(?::?[0-6]\\d(?:[.,]\\d+)?)?)?"
      + "(?:Z| UTC| ?[+-]\\d\\d[\\d:.]*)(?:\\[.*])?";
  private static final Pattern POSITION = Pattern.compile(
      String.join("|", "earliest", "latest", "now", "-" + DURATION, DURATION + " ago", MILLISECONDS, ID, TIME), Pattern.CASE_INSENSITIVE);

  private Checks() {}

  static String name(String owner, String name) {
    if (!NAME.matcher(Objects.requireNonNull(name, owner)).matches()) {
      throw new IllegalArgumentException("the " + owner + " name \"" + name + "\" is not allowed: expected 1 to 128 of A-Z a-z 0-9 _ . -,"
          + " not starting with . or -");
    }
    return name;
  }

  static String topic(String what, String topic) {
    int bytes = Objects.requireNonNull(topic, what).getBytes(UTF_8).length;
    if (bytes < 1 || bytes > MAX_TOPIC_BYTES) {
      throw new IllegalArgumentException("a " + what + " has 1 to " + MAX_TOPIC_BYTES + " bytes, not " + bytes);
    }
    return topic;
  }

  static String position(String position) {
    Matcher parts = POSITION.matcher(Objects.requireNonNull(position, "position").replace('\ufeff', ' ').strip());
    if (!parts.matches() || (parts.group("year") != null && !hasValidDate(parts))) {
      throw new IllegalArgumentException("invalid position \"" + position + "\": expected earliest, latest, -10m, a time with its zone"
          + " (2026-03-29T02:30:00Z), milliseconds since 1970 or an id (1700000000000:12)");
    }
    return position;
  }

  private static boolean hasValidDate(Matcher parts) {
    try {
      LocalDate.parse(parts.group("year") + "-" + parts.group("month") + "-" + parts.group("day"));
      return true;
    } catch (DateTimeException error) {
      return false;
    }
  }
}
