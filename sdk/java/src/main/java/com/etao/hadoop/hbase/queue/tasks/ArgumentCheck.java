package com.etao.hadoop.hbase.queue.tasks;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** Finds values that a worker would silently get changed. That depends on the codec, so an argument with a doubtful value is read back. */
final class ArgumentCheck {
  /** A double holds any number with this many digits. */
  private static final int EXACT_DIGITS = 15;
  /** Jackson writes these numbers as strings, which only a typed field turns into numbers again. */
  private static final List<String> NOT_FINITE = Arrays.asList("\"NaN\"", "\"Infinity\"", "\"-Infinity\"");

  private ArgumentCheck() {}

  /** Returns what is wrong with the argument, or null. */
  static String findFault(Task<?> task, Object argument, byte[] json) {
    List<String> tokens = JsonTokens.of(json);
    boolean hasLongNumber = false;
    boolean hasNotFinite = false;
    for (String token : tokens) {
      hasLongNumber |= token.length() > EXACT_DIGITS && isNumber(token);
      hasNotFinite |= NOT_FINITE.contains(token);
    }
    if (!hasLongNumber && !hasNotFinite) {
      return null;
    }
    try {
      Object copy = task.read(json);
      if (hasNotFinite && countNotFiniteStrings(copy, new IdentityHashMap<>()) > countNotFiniteStrings(argument, new IdentityHashMap<>())) {
        return "NaN or an infinity would arrive as a string";
      }
      return hasLongNumber ? findRounded(numbers(tokens), numbers(JsonTokens.of(task.tasks.codec.write(copy)))) : null;
    } catch (Exception unreadable) {
      // A class that is only enqueued need not be readable, and a worker that cannot read it fails clearly.
      return null;
    }
  }

  private static boolean isNumber(String token) {
    return token.charAt(0) == '-' || Character.isDigit(token.charAt(0));
  }

  private static Set<BigDecimal> numbers(List<String> tokens) {
    Set<BigDecimal> numbers = new TreeSet<>();
    for (String token : tokens) {
      if (isNumber(token)) {
        numbers.add(new BigDecimal(token));
      }
    }
    return numbers;
  }

  /** A number that is missing altogether may be a property that is deliberately only written. */
  private static String findRounded(Set<BigDecimal> written, Set<BigDecimal> read) {
    Set<Double> changed = new HashSet<>();
    for (BigDecimal number : read) {
      if (!written.contains(number)) {
        changed.add(number.doubleValue());
      }
    }
    for (BigDecimal number : written) {
      if (!changed.isEmpty() && changed.contains(number.doubleValue())) {
        return "the codec would read " + number + " as " + number.doubleValue() + ", so give its field an exact type";
      }
    }
    return null;
  }

  /** {@code counts} has the objects that have been visited, which ends a cycle. */
  private static int countNotFiniteStrings(Object value, Map<Object, Integer> counts) throws IllegalAccessException {
    if (value instanceof String) {
      return NOT_FINITE.contains("\"" + value + "\"") ? 1 : 0;
    } else if (value == null || counts.putIfAbsent(value, 0) != null) {
      return counts.getOrDefault(value, 0);
    }
    int count = 0;
    for (Object part : partsOf(value)) {
      count += countNotFiniteStrings(part, counts);
    }
    counts.put(value, count);
    return count;
  }

  private static Collection<?> partsOf(Object value) throws IllegalAccessException {
    if (value instanceof Map) {
      return ((Map<?, ?>) value).values();
    } else if (value instanceof Collection) {
      return (Collection<?>) value;
    } else if (value instanceof Object[]) {
      return Arrays.asList((Object[]) value);
    }
    List<Object> parts = new ArrayList<>();
    for (Class<?> type = value.getClass(); !type.getName().startsWith("java."); type = type.getSuperclass()) {
      for (Field field : type.getDeclaredFields()) {
        if (!Modifier.isStatic(field.getModifiers()) && !Modifier.isTransient(field.getModifiers()) && !field.isSynthetic()) {
          field.setAccessible(true);
          parts.add(field.get(value));
        }
      }
    }
    return parts;
  }
}
