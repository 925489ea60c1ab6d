package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueBuilder;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.SdkInternals;
import java.io.Closeable;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.util.Progressable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Retries a call on one broker after the other, and reports progress meanwhile. For one thread. */
final class Brokers implements Closeable {
  private static final Logger LOG = LoggerFactory.getLogger(Brokers.class);
  private static final long LEAST_PAUSE_MS = 50;
  private static final long MOST_PAUSE_MS = 2000;

  /** A call through the client of one broker. If it fails, it is repeated with another client. */
  interface Call<T> {
    T on(HQueue queue) throws HQueueException;
  }

  private final Set<String> configured;
  private final List<String> addresses;
  private final HQueueBuilder builder;
  private final long patienceMs;
  private final Progressable progress;
  /** The cluster that an address must lead to, unless it is configured. */
  private String identity;
  private int at;
  private HQueue client;

  /** @param setting INPUT_CONNECT or OUTPUT_CONNECT */
  Brokers(Configuration conf, String setting, String queue, Progressable progress) throws HQueueRefusedException {
    configured = new LinkedHashSet<>(HQueueConfiguration.addresses(conf, setting));
    addresses = new ArrayList<>(configured);
    builder = HQueue.builder(queue).timeout(Duration.ofMillis(duration(conf, HQueueConfiguration.CALL_TIMEOUT, 30))).retryFor(Duration.ZERO);
    patienceMs = duration(conf, HQueueConfiguration.PATIENCE, 120);
    new Credentials(conf, setting.equals(HQueueConfiguration.INPUT_CONNECT) ? "input" : "output").applyTo(builder);
    this.progress = progress;
  }

  /** Tries this address first, unless it is empty. A broker of the given cluster has named it. */
  void prefer(String address, String cluster) {
    if (!address.isEmpty()) {
      addresses.remove(address);
      addresses.add(0, address);
      identity = cluster;
    }
  }

  private static long duration(Configuration conf, String setting, int usualSeconds) throws HQueueRefusedException {
    try {
      long ms = conf.getTimeDuration(setting, TimeUnit.SECONDS.toMillis(usualSeconds), TimeUnit.MILLISECONDS);
      if (ms > 0) {
        return ms;
      }
    } catch (NumberFormatException error) {
      // It is said below.
    }
    throw new HQueueRefusedException(setting + " is \"" + conf.get(setting) + "\", which is not a duration such as 500ms, 30s or 2m");
  }

  /**
   * Asks the broker, and others if it does not answer or cannot now, until the patience has gone.
   *
   * @throws HQueueRefusedException if the broker refuses for good
   */
  <T> T call(String what, Call<T> call) throws IOException, InterruptedException {
    long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(patienceMs);
    long pause = LEAST_PAUSE_MS;
    int untrusted = 0;
    for (int tries = 1;; tries++) {
      String address = addresses.get(at);
      HQueueException trouble;
      try {
        client = client == null ? SdkInternals.expect(builder, configured.contains(address) ? null : identity).connect(address).build() : client;
        return call.on(client);
      } catch (HQueueException error) {
        trouble = error;
      }
      close();
      untrusted = trouble.getCode() == Code.UNTRUSTED ? untrusted + 1 : 0;
      if (untrusted == configured.size()) {
        throw new HQueueRefusedException(what + ": " + trouble.getMessage(), trouble);
      }
      if (untrusted == 0 && !trouble.isRetryable()) {
        throw new HQueueRefusedException(what + ": refused by " + address + ": " + trouble.getMessage(), trouble);
      }
      LOG.info("{}: {}: {}", what, address, text(trouble));
      if (System.nanoTime() >= deadline) {
        throw new IOException(what + ": timed out after " + patienceMs + " ms (" + HQueueConfiguration.PATIENCE + ") on "
            + String.join(", ", addresses) + "; last attempt: " + address + ": " + text(trouble), trouble);
      }
      progress.progress();
      at = (at + 1) % addresses.size();
      if (tries % addresses.size() == 0) {
        Thread.sleep(pause);
        pause = Math.min(pause * 2, MOST_PAUSE_MS);
      }
    }
  }

  private static String text(HQueueException trouble) {
    return trouble.getMessage() + (trouble.getCode() == Code.TIMEOUT ? " (" + HQueueConfiguration.CALL_TIMEOUT + ")" : "");
  }

  @Override
  public void close() {
    try {
      if (client != null) {
        client.close();
      }
    } catch (HQueueException error) {
      LOG.debug("cannot close the client: {}", error.getMessage());
    }
    client = null;
  }
}
