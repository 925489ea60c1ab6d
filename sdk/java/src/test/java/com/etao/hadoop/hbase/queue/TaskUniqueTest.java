package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.JsonCodec;
import com.etao.hadoop.hbase.queue.tasks.Recording;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** An argument here is its own JSON, so the tests decide how a codec has written it. */
class TaskUniqueTest {
  private final JsonCodec verbatim = JsonCodec.of(json -> ((String) json).getBytes(UTF_8), (json, type) -> text(json));
  private final Tasks tasks = Tasks.builder("jobs", verbatim).build();
  private final Task<String> index = tasks.define("index", String.class, new TaskPolicy().withUnique(true).withMaxAttempts(2));

  private static String hashOf(Job job) {
    return text(job.getMessage().getHeaders().get("hq-unique"));
  }

  @Test
  void theHashMatchesTheProtocolsVectors() {
    Job keyless = index.job("{\"script\":\"é\"}");
    assertEquals("8a91fda093bd2604134ea6b0f056d4f3", hashOf(keyless));
    assertEquals("hq-unique-" + hashOf(keyless), keyless.getKey());

    String json = "{\"b\":[{\"y\":1,\"x\":2}],\"a\":null}";
    Job keyed = index.job(json, new JobOptions().setKey("doc-7").setHeader("tenant", "acme").setHeader("traceparent", "1"));
    assertEquals("5cc50cca4573bc4654bcd6d95f5b7d5c", hashOf(keyed));
    assertEquals(List.of("doc-7", json), List.of(keyed.getKey(), keyed.getMessage().getText()));
  }

  /** The hash is that of Python's {@code json.dumps} with {@code sort_keys}. */
  @Test
  void theHashDoesNotDependOnHowTheCodecWrites() {
    String json = """
        { "\\uD83D\\uDE00": 1, "\\uFFFD": 2, "a b": "\\/\\u000A\\u001F\\u0022\\\\\\u00e9", "\\u0061": 123456789012345678901234567890 }""";
    assertEquals("6fc52120858ba7ee35231f8ab18ffe1f", hashOf(index.job(json)));
  }

  @Test
  void largeIntegersKeepTheirDigits() {
    assertNotEquals(hashOf(index.job("{\"id\":9007199254740992}")), hashOf(index.job("{\"id\":9007199254740993}")));
  }

  @Test
  void aNameOrAScheduleNeedsTheDefaultOverridden() {
    JobOptions named = new JobOptions().setName("n");
    JobOptions hourly = new JobOptions().setEvery(Duration.ofHours(1));
    assertTrue(assertThrows(IllegalArgumentException.class, () -> index.job("{}", named)).getMessage().contains("setUnique(false)"));
    assertTrue(assertThrows(IllegalArgumentException.class, () -> tasks.worker().schedule(index, "{}", hourly)).getMessage().contains("setUnique(false)"));
    assertThrows(IllegalArgumentException.class, () -> index.job("{}", named.setUnique(true)));

    assertFalse(index.job("{}", named.setUnique(false)).getMessage().getHeaders().containsKey("hq-unique"));
    tasks.worker().schedule(index, "{}", hourly.setUnique(false));
  }

  @Test
  void aRecordingShowsEveryEnqueueAndItsOption() throws Exception {
    try (Recording recording = tasks.record()) {
      JobOptions options = new JobOptions().setKey("k").setHeader("tenant", "acme");
      assertNotEquals(index.enqueue("{}", options).jobId(), index.enqueue("{}", options).jobId());
      index.enqueue("{}", options.setUnique(false).setIdempotencyKey("once"));
      failure(Code.INVALID, () -> index.enqueue("{}", options.setUnique(true)));

      assertEquals(List.of(true, true, false), recording.getJobs().stream().map(Job::isUnique).toList());
      Job first = recording.getJobs().getFirst();
      assertEquals(List.of("k", Map.of("tenant", "acme")), List.of(first.getKey(), first.getHeaders()));
    }
  }
}
