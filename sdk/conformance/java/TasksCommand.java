import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobCounts;
import com.etao.hadoop.hbase.queue.ListedJob;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.TaskPolicy;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException;
import com.etao.hadoop.hbase.queue.tasks.HungJobException;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.JsonCodec;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.TasksBuilder;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeoutException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The command {@code tasks}. A task's argument is its script, which is empty if the job has none. */
final class TasksCommand {
  /** The scripts that the suite runs need no escapes, so the adapter needs no JSON library. */
  private static final Pattern ARGUMENT = Pattern.compile("\\{\\s*(?:\"script\":\\s*\"([^\"]*)\")?\\s*}");

  private final Tasks tasks;
  private final Worker worker;
  private final Map<String, Task<String>> byName = new HashMap<>();
  private final Thread working = new Thread(this::work);

  private TasksCommand(String queue) {
    TasksBuilder builder = Tasks.builder(queue, JsonCodec.of(TasksCommand::write, TasksCommand::read));
    if (System.getenv("RETRY_MS") != null) {
      builder.retryFor(millis(System.getenv("RETRY_MS")));
    }
    if (System.getenv("DEDUP_MS") != null) {
      builder.dedupWindow(millis(System.getenv("DEDUP_MS")));
    }
    tasks = builder.build();
    worker = tasks.worker();
  }

  static void run(String[] args) throws IOException, InterruptedException {
    System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
    try {
      TasksCommand command = new TasksCommand(args[1]);
      Arrays.stream(args).skip(2).forEach(command::declare);
      command.interpret();
    } catch (IllegalArgumentException error) {
      exit(error);
    }
  }

  private void declare(String declaration) {
    String[] words = declaration.split(",");
    TaskPolicy policy = new TaskPolicy();
    Duration every = null;
    boolean hasHandler = true;
    boolean isUntyped = false;
    for (String[] option : options(words, 1)) {
      switch (option[0]) {
        case "attempts": policy = policy.withMaxAttempts(Integer.parseInt(option[1])); break;
        case "retry-min": policy = policy.withRetryMin(millis(option[1])); break;
        case "retry-max": policy = policy.withRetryMax(millis(option[1])); break;
        case "timeout": policy = policy.withTimeout(millis(option[1])); break;
        case "expires": policy = policy.withExpires(millis(option[1])); break;
        case "slots": policy = policy.withSlots(Integer.parseInt(option[1])); break;
        case "missed": policy = policy.withMissed(TaskPolicy.Missed.valueOf(option[1].toUpperCase(Locale.ROOT))); break;
        case "every": every = millis(option[1]); break;
        case "unique": policy = policy.withUnique(true); break;
        case "untyped": isUntyped = true; break;
        case "enqueue-only": hasHandler = false; break;
        default: throw new IllegalArgumentException("unknown option " + option[0]);
      }
    }
    if (isUntyped) {
      worker.handle(tasks.define(words[0], Object.class, policy), number -> Adapter.print("number", number));
      return;
    }
    Task<String> task = tasks.define(words[0], String.class, policy);
    byName.put(task.getName(), task);
    if (hasHandler) {
      worker.handle(task, (script, message) -> Adapter.follow(script.isEmpty() ? task.getName() : script, message));
    }
    if (every != null) {
      worker.schedule(task, "", new JobOptions().setEvery(every));
    }
  }

  private void interpret() throws IOException, InterruptedException {
    for (String line; (line = Adapter.INPUT.readLine()) != null;) {
      try {
        Adapter.print(("return " + call(line.split(" "))).trim());
      } catch (HQueueException | IllegalArgumentException error) {
        System.err.println(error);
        Adapter.print("raise", line.startsWith("enqueue") ? outcome(error) : code(error));
      } catch (UncheckedIOException error) {
        System.err.println(error);
        Adapter.print("raise", code(error.getCause()));
      } catch (TimeoutException error) {
        Adapter.print("raise", "TIMEOUT");
      } catch (EnqueueManyException error) {
        Adapter.print("taken", error.getTaken());
        for (EnqueueManyException.Failure failure : error.getFailures()) {
          Adapter.print("failed", failure.getIndex(), outcome(failure.getError()));
        }
        Adapter.print("raise", code(error));
      }
    }
    worker.close();
    working.join();
    tasks.close();
    Adapter.print("closed");
  }

  private Object call(String[] words) throws IOException, InterruptedException, TimeoutException {
    switch (words[0]) {
      case "enqueue": return enqueue(Arrays.copyOfRange(words, 1, words.length));
      case "enqueue-id": return enqueueForId(Arrays.copyOfRange(words, 1, words.length));
      case "status": return Adapter.describe(tasks.status(words[1]));
      case "wait": return Adapter.describe(tasks.awaitJob(words[1], millis(words[2])));
      case "counts": return describe(words.length > 1 ? tasks.counts(words[1]) : tasks.counts());
      case "jobs": return printJobs(words);
      case "retry-job": return tasks.retryJob(words[1]);
      case "pause": pause(words); break;
      case "unpause": unpause(words); break;
      case "together": enqueueTogether(Files.readAllLines(Paths.get(words[1]))); break;
      case "in-order": enqueueInOrder(Files.readAllLines(Paths.get(words[1]))); break;
      case "record": tasks.record(); break;
      case "many": return enqueueMany(Files.readAllLines(Paths.get(words[1])));
      case "cancel": return tasks.cancel(words[1], words.length > 2 ? words[2] : null);
      case "work":
        worker.setConcurrency(Integer.parseInt(words[1]));
        for (String[] option : options(words, 2)) {
          if (option[0].equals("hung")) {
            worker.setExitOnHungJob(true).setDrainTimeout(Duration.ofSeconds(1));
          } else {
            worker.setOption(option[0], option[1]);
          }
        }
        working.start();
        break;
      default: throw new IllegalArgumentException("unknown call " + words[0]);
    }
    return "";
  }

  private static String describe(JobCounts counts) {
    Object scheduled = counts.getScheduled().isPresent() ? counts.getScheduled().getAsLong() : "-";
    return Stream.of(scheduled, counts.getQueued(), counts.getRunning(), counts.getRetrying(), counts.getDead(), counts.isPaused())
        .map(String::valueOf).collect(Collectors.joining(" "));
  }

  private int printJobs(String[] words) throws HQueueException {
    Map<String, String> selector = Arrays.stream(options(words, 2)).collect(Collectors.toMap(option -> option[0], option -> option[1]));
    List<ListedJob> jobs = tasks.jobs(words[1], selector.get("task"), selector.get("key")).collect(Collectors.toList());
    for (ListedJob job : jobs) {
      Adapter.print("job", job.getJobId(), job.getTask(), Objects.toString(job.getKey(), "-"), job.getStatus().getState());
    }
    return jobs.size();
  }

  private void pause(String[] words) throws HQueueException {
    if (words.length > 1) {
      tasks.pause(words[1]);
    } else {
      tasks.pause();
    }
  }

  private void unpause(String[] words) throws HQueueException {
    if (words.length > 1) {
      tasks.unpause(words[1]);
    } else {
      tasks.unpause();
    }
  }

  private String enqueue(String[] job) throws HQueueException {
    return byName.get(job[0]).enqueue(job[1], jobOptions(job)).isDuplicate() ? "duplicate" : "";
  }

  private String enqueueForId(String[] job) throws HQueueException {
    return Objects.toString(byName.get(job[0]).enqueue(job[1], jobOptions(job)).jobId(), "-");
  }

  private void enqueueTogether(List<String> lines) throws InterruptedException {
    List<Thread> callers = new ArrayList<>();
    for (String line : lines) {
      int index = callers.size();
      callers.add(new Thread(() -> enqueueOrReport(index, line)));
    }
    callers.forEach(Thread::start);
    for (Thread caller : callers) {
      caller.join();
    }
  }

  private void enqueueInOrder(List<String> lines) {
    for (int index = 0; index < lines.size(); index++) {
      enqueueOrReport(index, lines.get(index));
    }
  }

  private void enqueueOrReport(int index, String line) {
    try {
      enqueue(line.split(" "));
    } catch (HQueueException | IllegalArgumentException error) {
      Adapter.print("failed", index, outcome(error));
    }
  }

  private long enqueueMany(List<String> lines) throws EnqueueManyException {
    Stream<String[]> jobLines = lines.stream().map(line -> line.split(" ")).filter(words -> !runIfCancel(words));
    Stream<Job> jobs = jobLines.map(job -> byName.get(job[0]).job(job[1], jobOptions(job)));
    boolean hasCancel = lines.stream().anyMatch(line -> line.startsWith("cancel "));
    // An invalid job has to fail within the call.
    boolean needsList = lines.stream().anyMatch(line -> line.matches(".* (transaction|name)=.*") && !line.contains(" idempotency="));
    return tasks.enqueueMany(needsList && !hasCancel ? jobs.collect(Collectors.toList()) : jobs::iterator);
  }

  private boolean runIfCancel(String[] words) {
    if (!words[0].equals("cancel")) {
      return false;
    }
    try {
      Adapter.print("cancelled", tasks.cancel(words[1]));
    } catch (HQueueException error) {
      exit(error);
    }
    return true;
  }

  private void work() {
    try {
      worker.run();
    } catch (HQueueException | HungJobException | InterruptedException error) {
      exit(error);
    }
  }

  private static JobOptions jobOptions(String[] words) {
    JobOptions job = new JobOptions();
    for (String[] option : options(words, 2)) {
      switch (option[0]) {
        case "key": job.setKey(option[1]); break;
        case "name": job.setName(option[1]); break;
        case "delay": job.setDelay(millis(option[1])); break;
        case "every": job.setEvery(millis(option[1])); break;
        case "if-pending": job.setIfPending(IfPending.KEEP); break;
        case "idempotency": job.setIdempotencyKey(option[1]); break;
        case "unique": job.setUnique(Boolean.parseBoolean(option[1])); break;
        case "transaction": job.setTransaction(option[1].equals("autocommit") ? FakeTransaction.AUTO_COMMIT : FakeTransaction.OPEN); break;
        case "header": job.setHeader(option[1], option[2]); break;
        default: throw new IllegalArgumentException("unknown option " + option[0]);
      }
    }
    return job;
  }

  private static String[][] options(String[] words, int from) {
    return Arrays.stream(words).skip(from).map(word -> word.split("=", 3)).toArray(String[][]::new);
  }

  private static Duration millis(String number) {
    return Duration.ofMillis(Long.parseLong(number));
  }

  private static byte[] write(Object script) {
    String escaped = script.toString().replace("\\", "\\\\").replace("\"", "\\\"");
    return (escaped.isEmpty() ? "{}" : "{\"script\":\"" + escaped + "\"}").getBytes(UTF_8);
  }

  private static Object read(byte[] json, Class<?> type) throws IOException {
    if (type == Object.class) {
      return new BigInteger(new String(json, UTF_8).split("[:}]")[1].trim());
    }
    Matcher argument = ARGUMENT.matcher(new String(json, UTF_8));
    if (!argument.matches()) {
      throw new IOException("the only argument is the string script");
    }
    return argument.group(1) == null ? "" : argument.group(1);
  }

  private static String outcome(Exception error) {
    return code(error) + (error instanceof HQueueException && ((HQueueException) error).mayHaveTakenEffect() ? " maybe" : "");
  }

  private static String code(Exception error) {
    return error instanceof HQueueException ? Adapter.code((HQueueException) error) : "CLIENT";
  }

  private static void exit(Exception error) {
    System.err.println(error);
    Adapter.print("fatal", error instanceof HungJobException ? "HUNG" : code(error));
    System.exit(1);
  }
}
