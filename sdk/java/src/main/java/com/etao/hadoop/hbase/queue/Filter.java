package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.thrift.TException;

/** The topic prefixes and headers that go with a list of topics. Immutable. */
final class Filter {
  static final Filter NONE = new Filter(Collections.emptyList(), Collections.emptyMap());

  private final List<byte[]> prefixes;
  private final Map<String, byte[]> headers;

  private Filter(List<byte[]> prefixes, Map<String, byte[]> headers) {
    this.prefixes = prefixes;
    this.headers = headers;
  }

  Filter withPrefixes(String... added) {
    List<byte[]> all = new ArrayList<>(prefixes);
    for (String prefix : added) {
      all.add(prefix.getBytes(UTF_8));
    }
    return new Filter(all, headers);
  }

  Filter withHeader(String name, String value) {
    Map<String, byte[]> all = new TreeMap<>(headers);
    byte[] former = all.put(name, value.getBytes(UTF_8));
    if (former != null && !Arrays.equals(former, all.get(name))) {
      throw new IllegalArgumentException("header " + name + " is given two values, but a message must match every condition");
    }
    return new Filter(prefixes, all);
  }

  boolean isEmpty() {
    return prefixes.isEmpty() && headers.isEmpty();
  }

  /** The methods that accept a filter have their own names. */
  String method(String name) {
    return isEmpty() ? name : name + "Filtered";
  }

  /** Writes a TFilter, unless this one is empty. */
  Encoder write(Encoder out, int field) throws TException {
    return isEmpty() ? out : out.struct(field,
        filter -> filter.binaries(FieldIds.FILTER_TOPIC_PREFIXES, prefixes).mapByName(FieldIds.FILTER_HEADERS, headers));
  }
}
