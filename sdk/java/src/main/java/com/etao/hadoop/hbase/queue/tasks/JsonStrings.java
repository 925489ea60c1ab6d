package com.etao.hadoop.hbase.queue.tasks;

/** Writes, reads and orders the strings of JSON. */
final class JsonStrings {
  /** The characters that have a short escape, and the letter of each. */
  private static final String ESCAPED = "\"\\\b\f\n\r\t";
  private static final String LETTERS = "\"\\bfnrt";
  private static final int HEX_DIGITS = 4;

  private JsonStrings() {}

  /** Uses only the escapes that JSON requires, in their shortest form. */
  static String quote(String text) {
    StringBuilder json = new StringBuilder("\"");
    for (char character : text.toCharArray()) {
      int escape = ESCAPED.indexOf(character);
      if (escape >= 0) {
        json.append('\\').append(LETTERS.charAt(escape));
      } else if (character < ' ') {
        json.append(String.format("\\u%04x", (int) character));
      } else {
        json.append(character);
      }
    }
    return json.append('"').toString();
  }

  /** Reads the string with which valid JSON starts, and ignores the rest. */
  static String unquote(String json) {
    StringBuilder text = new StringBuilder();
    for (int index = 1; json.charAt(index) != '"'; index++) {
      if (json.charAt(index) != '\\') {
        text.append(json.charAt(index));
        continue;
      }
      char letter = json.charAt(++index);
      if (letter == 'u') {
        text.append((char) Integer.parseInt(json.substring(index + 1, index + 1 + HEX_DIGITS), 16));
        index += HEX_DIGITS;
      } else {
        text.append(letter == '/' ? letter : ESCAPED.charAt(LETTERS.indexOf(letter)));
      }
    }
    return text.toString();
  }

  /** Orders by code points, as UTF-8 does. {@link String#compareTo} would put an emoji before U+FFFD. */
  static int compare(String left, String right) {
    for (int index = 0; index < left.length() && index < right.length(); index++) {
      if (left.charAt(index) != right.charAt(index)) {
        return Integer.compare(left.codePointAt(index), right.codePointAt(index));
      }
    }
    return Integer.compare(left.length(), right.length());
  }
}
