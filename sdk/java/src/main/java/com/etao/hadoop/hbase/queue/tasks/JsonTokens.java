package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.List;

/** Splits and reorders JSON that has passed {@link JsonSyntax}. */
final class JsonTokens {
  private static final String PUNCTUATION = "{}[]:,";

  private JsonTokens() {}

  /** Returns the strings, scalars and punctuation as they are written. */
  static List<String> of(byte[] json) {
    String text = new String(json, UTF_8);
    List<String> tokens = new ArrayList<>();
    for (int start = 0; start < text.length();) {
      int end = endOfToken(text, start);
      if (text.charAt(start) > ' ') {
        tokens.add(text.substring(start, end));
      }
      start = end;
    }
    return tokens;
  }

  private static int endOfToken(String text, int start) {
    int end = start + 1;
    if (text.charAt(start) == '"') {
      while (text.charAt(end) != '"') {
        end += text.charAt(end) == '\\' ? 2 : 1;
      }
      return end + 1;
    }
    while (isInScalar(text.charAt(start)) && isInScalar(text.charAt(end))) {
      end++;
    }
    return end;
  }

  private static boolean isInScalar(char character) {
    return character > ' ' && PUNCTUATION.indexOf(character) < 0;
  }

  /** Sorts the members of every object. The order of a {@code Map.of}, or of a class's getters, differs from one process to the next. */
  static byte[] sortMembers(byte[] json) {
    return joinSorted(of(json), Comparator.naturalOrder()).getBytes(UTF_8);
  }

  /** The form that every SDK hashes: members sorted by name, and no optional space or escape. Numbers stay as they are written. */
  static String canonical(byte[] json) {
    List<String> tokens = of(json);
    tokens.replaceAll(token -> token.indexOf('\\') < 0 ? token : JsonStrings.quote(JsonStrings.unquote(token)));
    return joinSorted(tokens, Comparator.comparing(JsonStrings::unquote, JsonStrings::compare));
  }

  /** {@code order} compares whole members, such as {@code "a":1}. */
  private static String joinSorted(List<String> tokens, Comparator<String> order) {
    // For each open object or array: its finished items, and the text that precedes its bracket in the enclosing item.
    Deque<List<String>> items = new ArrayDeque<>();
    Deque<StringBuilder> prefixes = new ArrayDeque<>();
    StringBuilder item = new StringBuilder();
    for (String token : tokens) {
      if (token.equals("{") || token.equals("[")) {
        items.push(new ArrayList<>());
        prefixes.push(item.append(token));
        item = new StringBuilder();
      } else if (token.equals(",")) {
        items.getFirst().add(item.toString());
        item.setLength(0);
      } else if (token.equals("}") || token.equals("]")) {
        List<String> finished = items.pop();
        finished.add(item.toString());
        if (token.equals("}")) {
          finished.sort(order);
        }
        item = prefixes.pop().append(String.join(",", finished)).append(token);
      } else {
        item.append(token);
      }
    }
    return item.toString();
  }
}
