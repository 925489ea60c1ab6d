package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.Subscription;
import org.apache.flink.core.execution.JobClient;
import org.junit.jupiter.api.Test;

/** A job fails when messages that it has not read are gone, unless it has asked to continue. */
class DataLossTest extends JobFixture {
  private void expireAll(Queue in) throws Exception {
    broker.run("alter", "in", "--yes", "--ttl", "1s");
    await(() -> stored(in).isEmpty());
    broker.run("alter", "in", "--yes", "--ttl", "1h");
  }

  @Test
  void onlyTheExpiryOfUnreadMessagesIsALoss() throws Exception {
    Queue in = broker.createQueue("in", 1);
    Queue out = broker.createQueue("out", 1);
    put(in, 0, "a");
    JobClient job = copy(source(), 1, null);
    awaitTexts(out, "a");
    String savepoint = suspend(job);
    expireAll(in);
    put(in, 0, "b");
    job = copy(source(), 1, savepoint);
    awaitTexts(out, "a", "b");

    savepoint = suspend(job);
    put(in, 0, "lost");
    expireAll(in);
    put(in, 0, "c");
    assertFails("unread messages of queue in have expired", copy(source(), 1, savepoint));
    copy(source().failOnDataLoss(false), 1, savepoint);
    awaitTexts(out, "a", "b", "c");
  }

  @Test
  void aSubscribersExpiredBacklogIsALoss() throws Exception {
    Queue in = broker.createQueue("in", 1);
    in.createPullConsumer(new Subscription("job")).close();
    put(in, 0, "lost");
    expireAll(in);
    assertFails("have expired", () -> readAll(source().subscriber("job").start("subscriber").stop("latest")));
  }

  @Test
  void aQueueThatWasCreatedAgainIsReadOnlyOnRequest() throws Exception {
    Queue in = broker.createQueue("in", 3);
    Queue out = broker.createQueue("out", 1);
    put(in, 0, "a");
    JobClient job = copy(source(), 2, null);
    awaitTexts(out, "a");
    String savepoint = suspend(job);
    awaitRunning(copy(source().failOnDataLoss(false), 2, savepoint));
    broker.run("disable", "in");
    broker.run("drop", "in", "--yes");
    put(broker.createQueue("in", 1), 0, "b");
    awaitTexts(out, "a", "b");
    broker.run("alter", "in", "--yes", "--partitions", "3");
    put(in, 2, "c");
    awaitTexts(out, "a", "b", "c");
    assertFails("queue in was created again", copy(source(), 2, savepoint));
  }
}
