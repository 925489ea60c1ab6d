package com.etao.hadoop.hbase.queue;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.List;
import java.util.stream.Collectors;

/** Collects what slf4j-simple writes until it is closed. */
final class CapturedLog implements AutoCloseable {
  private final PrintStream standard = System.err;
  private final ByteArrayOutputStream written = new ByteArrayOutputStream();

  CapturedLog() {
    System.setErr(new PrintStream(written, true));
  }

  List<String> linesWith(String part) throws InterruptedException {
    Log.flush();
    return written.toString().lines().filter(line -> line.contains(part)).collect(Collectors.toList());
  }

  @Override
  public void close() {
    System.setErr(standard);
    standard.print(written);
  }
}
