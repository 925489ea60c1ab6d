package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.Scan;
import java.io.StringWriter;
import java.util.List;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.appender.WriterAppender;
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
    StringWriter log = new StringWriter();
    WriterAppender appender = WriterAppender.createAppender(null, null, log, "commits", false, true);
    appender.start();
    Logger logger = (Logger) LogManager.getLogger(Committer.class);
    logger.addAppender(appender);
    try (Committer committer = new Committer(settings, fetcher, new UnregisteredMetricsGroup())) {
      for (long checkpoint = 1; checkpoint <= 2; checkpoint++) {
        committer.snapshot(checkpoint, positions);
        committer.complete(checkpoint);
        await(() -> log.toString().contains("subscriber cut-off"));
      }
    } finally {
      logger.removeAppender(appender);
    }
    assertEquals(1, log.toString().lines().filter(line -> line.contains("cannot commit to subscriber cut-off")).count());
  }
}
