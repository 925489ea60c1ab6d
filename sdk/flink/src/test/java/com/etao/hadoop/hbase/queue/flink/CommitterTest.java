package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.Scan;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;
import org.junit.jupiter.api.Test;

class CommitterTest extends JobFixture {
  @Test
  void repeatedFailuresAreLoggedOnce() throws Exception {
    Queue queue = broker.createQueue("in", 1);
    Fetcher fetcher = queue.createFetcher(new Scan());
    List<Bookmark> positions = fetcher.origins();
    queue.close();
    SourceSettings settings = new SourceSettings(endpoint("in"));
    settings.subscriber = "cut-off";
    List<String> warnings = new CopyOnWriteArrayList<>();
    try (Committer committer = new Committer(settings, fetcher, new UnregisteredMetricsGroup(), warnings::add)) {
      for (long checkpoint = 1; checkpoint <= 2; checkpoint++) {
        committer.snapshot(checkpoint, positions);
        committer.complete(checkpoint);
        await(() -> !warnings.isEmpty());
      }
    }
    assertEquals(1, warnings.stream().filter(line -> line.contains("cannot commit to subscriber cut-off")).count());
  }
}
