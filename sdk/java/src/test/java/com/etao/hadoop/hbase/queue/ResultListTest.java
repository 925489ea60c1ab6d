package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import org.junit.jupiter.api.Test;

/** What a worker remembers of its results, and for how long. */
class ResultListTest {
  private static final short PARTITION = 3;
  private static final long EPOCH = 7;

  private static MessageID id(long timestamp, int sequence) {
    return new MessageID(timestamp, (short) sequence);
  }

  private static List<FinishedJobs> consumed(MessageID... ids) {
    return Collections.singletonList(FinishedJobs.consumed(PARTITION, EPOCH, ids));
  }

  private static List<String> runs(List<FinishedJobs> results) {
    List<String> runs = new ArrayList<>();
    for (FinishedJobs jobs : results) {
      for (ByteBuffer bytes = ByteBuffer.wrap(jobs.runs); bytes.hasRemaining();) {
        runs.add(bytes.getLong() + "-" + bytes.getShort() + " x" + bytes.getShort());
      }
    }
    return runs;
  }

  /** 100,000 ids that form no longer runs, and then a failure. */
  private static List<FinishedJobs> tooMany() {
    List<FinishedJobs> results = new ArrayList<>();
    for (int timestamp = 0; timestamp < 100_000; timestamp++) {
      results.addAll(consumed(id(timestamp, 0)));
    }
    results.add(FinishedJobs.failed(PARTITION, EPOCH, id(100_000, 0), new FinishedJobs.Failure(1, 1, "no")));
    return results;
  }

  @Test
  void onlyConsecutiveIdsShareARun() {
    assertEquals(Arrays.asList("1-0 x2", "1-3 x1", "2-4 x1"), runs(consumed(id(1, 0), id(1, 1), id(1, 3), id(2, 4))));
  }

  @Test
  void aReasonIsCutBetweenCharacters() {
    String reason = String.join("", Collections.nCopies(100, "€"));
    assertEquals("€".repeat(42) + "…" + "€".repeat(42), new String(new FinishedJobs.Failure(1, 1, reason).reason, UTF_8));
  }

  @Test
  void theOldestResultsMakeRoomInTheListAndInAFrame() throws Exception {
    ResultList list = ResultList.recent();
    list.add(tooMany(), 0);
    List<FinishedJobs> report = list.report(ResultList.MAX_REPORT_BYTES, 0);
    assertEquals(2, report.size());
    assertEquals(Arrays.asList("100000-0 x1", "99999-0 x1"), runs(report).subList(0, 2));
    int spareBytes = (768 << 10) - Encoder.sizeOf(out -> out.structs(FieldIds.CONSUMER_FRAME_FINISHED, report, jobs -> jobs));
    assertTrue(spareBytes >= 0 && spareBytes < 12, "spare bytes: " + spareBytes);
    assertEquals("25-0 x1", runs(list.takeAll(0)).get(0));
  }

  @Test
  void aLargeRegistrationStillFitsInAChannel() throws Exception {
    Replies stream = new Replies();
    stream.remember(tooMany());
    Orphans orphans = new Orphans();
    orphans.forget(stream, false);
    int bytes = Encoder.sizeOf(orphans.register(out -> out.binary(1, new byte[512 << 10])));
    assertTrue(bytes > 510 << 10 && bytes <= 511 << 10, "bytes: " + bytes);
  }

  @Test
  void aStreamKeepsItsResultsForFifteenSeconds() {
    ResultList list = ResultList.recent();
    list.add(consumed(id(1, 0)), 0);
    list.add(consumed(id(2, 0)), 2000);
    assertEquals(Collections.singletonList("2-0 x1"), runs(list.takeAll(16_000)));
  }

  @Test
  void unconfirmedResultsStayUntilTheirPartitionPushesOrTenMinutesPass() {
    ResultList list = ResultList.unconfirmed();
    list.add(consumed(id(1, 0)), 0);
    list.add(Collections.singletonList(FinishedJobs.consumed((short) 0, EPOCH, id(2, 0))), 0);
    assertEquals(Collections.singletonList("1-0 x1"), runs(list.takePartition(PARTITION, 0)));
    assertTrue(list.takePartition(PARTITION, 0).isEmpty());
    assertFalse(list.isEmpty(599_000));
    assertTrue(list.isEmpty(601_000));
  }

  @Test
  void unconfirmedResultsAgeOnlyWhileAStreamIsOpen() {
    ResultList list = ResultList.unconfirmed();
    list.add(consumed(id(1, 0)), 0);
    list.setPaused(true, 100_000);
    list.add(consumed(id(2, 0), id(2, 1)), 1_000_000);
    assertEquals(Arrays.asList("3-2-0", "3-2-1"), list.unreported(5_000_000));
    list.setPaused(false, 5_000_000);
    assertEquals(Arrays.asList("2-0 x2", "1-0 x1"), runs(list.report(ResultList.MAX_REPORT_BYTES, 5_499_000)));
    assertEquals(Collections.singletonList("2-0 x2"), runs(list.report(ResultList.MAX_REPORT_BYTES, 5_599_000)));
    assertTrue(list.isEmpty(5_601_000));
  }
}
