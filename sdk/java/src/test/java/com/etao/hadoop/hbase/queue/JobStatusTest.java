package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.Recording;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** What the conformance suite cannot test of job ids and their status. */
class JobStatusTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  @Test
  void theIdIsInTheJsonOfAReceipt() throws Exception {
    Queue queue = BROKER.createQueue("json", 1);
    Message message = new Message("t", "v");
    PutResult receipt = queue.put(message);
    assertNull(message.jobId());
    ObjectMapper mapper = new ObjectMapper();
    for (PutResult each : List.of(receipt, queue.put(message, new PutOptions().setDelay(Duration.ofHours(1))))) {
      assertEquals(each.jobId(), mapper.valueToTree(each).get("jobId").asText());
    }
    assertTrue(receipt.toString().endsWith(", job " + receipt.jobId() + ")"), receipt.toString());
  }

  @Test
  void theIdIsInTheJsonOfAJob() throws Exception {
    try (Tasks tasks = TaskFixtures.builder("json").build(); Recording recording = tasks.record()) {
      Job job = tasks.define("report", Void.class).enqueue(null);
      assertEquals(recording.getJobs().get(0).jobId(), new ObjectMapper().valueToTree(job).get("jobId").asText());
    }
  }

  @Test
  void explainPassesOnTheOutcome() throws Exception {
    Queue queue = BROKER.createQueue("explain", 1);
    BROKER.run("add_subscriber", "explain", "s");
    BROKER.run("pause", "explain", "s");
    Explanation explanation = queue.explain(queue.put(new Message("t", "v")));
    MessageStanding standing = explanation.getSubscribers().get("s");
    assertEquals(List.of("queued", "paused"), List.of(explanation.getOutcome(), explanation.getOutcomeReason()));
    assertEquals(List.of("queued", "paused"), List.of(standing.getOutcome(), standing.getOutcomeReason()));
  }

  @Test
  void aRecordingChecksTheIdAndNeedsNoBroker() throws Exception {
    try (Tasks tasks = TaskFixtures.builder("jobs").build(); Recording recording = tasks.record()) {
      tasks.define("report", Void.class).enqueue(null);
      assertEquals("unknown", tasks.status(recording.getJobs().get(0).jobId()).getState());
      assertThrows(IllegalArgumentException.class, () -> tasks.status(null));
      assertThrows(IllegalArgumentException.class, () -> tasks.status(""));
    }
  }
}
