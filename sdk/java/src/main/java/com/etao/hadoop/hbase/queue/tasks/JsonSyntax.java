package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Checks that bytes are a JSON object, by RFC 8259. A codec cannot tell a malformed value, which is rejected, from one that does not fit
 * the task, which is retried. The check does not recurse, so deep nesting cannot overflow the stack.
 */
final class JsonSyntax {
  private static final Pattern SCALAR = Pattern.compile("true|false|null|-?(?:0|[1-9]\\d*+)(?:\\.\\d++)?(?:[eE][+-]?\\d++)?");
  private static final Pattern ESCAPE = Pattern.compile("[\"\\\\/bfnrt]|u\\p{XDigit}{4}");

  private final CharSequence text;
  /** The closing bracket of each open object and array. */
  private final StringBuilder open = new StringBuilder();
  private int position;

  private JsonSyntax(CharSequence text) {
    this.text = text;
  }

  static boolean isObject(byte[] json) {
    try {
      return new JsonSyntax(UTF_8.newDecoder().decode(ByteBuffer.wrap(json))).document();
    } catch (CharacterCodingException notUtf8) {
      return false;
    }
  }

  private boolean document() {
    if (!take('{')) {
      return false;
    }
    open.append('}');
    boolean isFirst = true;
    while (open.length() > 0) {
      int depth = open.length();
      char closing = open.charAt(depth - 1);
      if (take(closing)) {
        open.setLength(depth - 1);
      } else if (!(isFirst || take(',')) || !(closing == ']' || memberName()) || !value()) {
        return false;
      }
      isFirst = open.length() > depth;
    }
    skipSpace();
    return position == text.length();
  }

  private boolean memberName() {
    return take('"') && restOfString() && take(':');
  }

  /** Of an object or an array, this reads only the opening bracket. */
  private boolean value() {
    if (take('{')) {
      open.append('}');
      return true;
    } else if (take('[')) {
      open.append(']');
      return true;
    }
    return take('"') ? restOfString() : take(SCALAR);
  }

  private boolean restOfString() {
    while (position < text.length()) {
      char next = text.charAt(position++);
      if (next == '"') {
        return true;
      } else if (next < ' ' || (next == '\\' && !take(ESCAPE))) {
        return false;
      }
    }
    return false;
  }

  private boolean take(char expected) {
    skipSpace();
    boolean isNext = position < text.length() && text.charAt(position) == expected;
    if (isNext) {
      position++;
    }
    return isNext;
  }

  private boolean take(Pattern expected) {
    Matcher matcher = expected.matcher(text).region(position, text.length());
    boolean isNext = matcher.lookingAt();
    if (isNext) {
      position = matcher.end();
    }
    return isNext;
  }

  private void skipSpace() {
    while (position < text.length() && " \t\r\n".indexOf(text.charAt(position)) >= 0) {
      position++;
    }
  }
}
