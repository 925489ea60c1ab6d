package com.etao.hadoop.hbase.queue;

import java.util.Objects;

/** Two values, either of which may be null. */
public final class Pair<A, B> {
  private final A first;
  private final B second;

  public Pair(A first, B second) {
    this.first = first;
    this.second = second;
  }

  public A getFirst() {
    return first;
  }

  public B getSecond() {
    return second;
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Pair && Objects.equals(first, ((Pair<?, ?>) other).first) && Objects.equals(second, ((Pair<?, ?>) other).second);
  }

  @Override
  public int hashCode() {
    return Objects.hash(first, second);
  }

  @Override
  public String toString() {
    return "(" + first + ", " + second + ")";
  }
}
