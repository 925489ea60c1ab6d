package com.etao.hadoop.hbase.queue.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.Queue;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A JUnit 5 extension that runs a real broker on a free port, with a temporary data directory. Register it with {@code @RegisterExtension}:
 * in a static field it serves the whole class, otherwise each test gets its own. The executable is $HQUEUE_BIN, or hqueue on the PATH.
 */
public final class TestBroker implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, AutoCloseable {
  private static final Pattern SERVING = Pattern.compile("serving on (\\S+),");
  private static final long START_SECONDS = 60;

  private final List<String> flags;
  private final List<Queue> queues = new CopyOnWriteArrayList<>();
  private Path directory;
  private Process process;
  private Socket reservation;
  private String address;
  private ExtensionContext owner;

  /** The flags are added to {@code hqueue standalone}. */
  public TestBroker(String... flags) {
    this.flags = Arrays.asList(flags.clone());
  }

  /** HOST:PORT of the broker. */
  public String getAddress() {
    return address;
  }

  /** The broker's temporary data directory. */
  public Path getDataDirectory() {
    return directory.resolve("data");
  }

  /** Creates a queue, and returns a client that is closed with the broker. */
  public Queue createQueue(String name, int partitions) throws IOException, InterruptedException {
    run("create", name, "--partitions", Integer.toString(partitions), "--ttl", "1d");
    Queue queue = HQueue.builder(name).connect(address).build();
    queues.add(queue);
    return queue;
  }

  /** Runs a command of the command line against this broker, and returns its standard output. */
  public String run(String... arguments) throws IOException, InterruptedException {
    Path output = Files.createTempFile(directory, "output", "");
    Path errors = Files.createTempFile(directory, "errors", "");
    ProcessBuilder command = command(Arrays.asList(arguments)).redirectOutput(output.toFile()).redirectError(errors.toFile());
    command.environment().put("HQUEUE_CONNECT", address);
    Process child = launch(command);
    try {
      child.getOutputStream().close();
      if (child.waitFor() != 0) {
        throw new IOException("hqueue " + String.join(" ", arguments) + " failed: " + read(errors));
      }
    } finally {
      child.destroyForcibly();
    }
    return read(output);
  }

  /** Starts the broker, unless it is running. After {@link #kill} it comes back with the same address and data. */
  public void start() throws IOException, InterruptedException {
    if (process != null) {
      return;
    }
    directory = directory == null ? Files.createTempDirectory("hqueue-") : directory;
    if (address == null && System.getProperty("os.name").equals("Linux")) {
      reservePort();
    }
    Path log = directory.resolve("log");
    List<String> arguments = new ArrayList<>(Arrays.asList("standalone", "--data", getDataDirectory().toString(),
        "--listen", address == null ? "127.0.0.1:0" : address, "--http", "127.0.0.1:0"));
    arguments.addAll(flags);
    process = launch(command(arguments).redirectErrorStream(true).redirectOutput(log.toFile()));
    long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(START_SECONDS);
    Matcher serving;
    while (!(serving = SERVING.matcher(read(log))).find()) {
      if (process.waitFor(10, TimeUnit.MILLISECONDS) || System.nanoTime() - deadline > 0) {
        kill();
        throw new IOException("the broker did not start: " + read(log));
      }
    }
    address = serving.group(1);
  }

  /** Ends the broker as a crash would. */
  public void kill() {
    if (process != null) {
      process.destroyForcibly();
      // The port and the data directory are not free before the process has ended.
      boolean interrupted = Thread.interrupted();
      try {
        process.waitFor();
      } catch (InterruptedException error) {
        interrupted = true;
      }
      process = null;
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Closes the clients, ends the broker and deletes its data. */
  @Override
  public void close() throws IOException {
    try {
      for (Queue queue : queues) {
        queue.close();
      }
    } finally {
      queues.clear();
      kill();
      address = null;
      if (directory != null) {
        try (Stream<Path> files = Files.walk(directory)) {
          files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
        }
        directory = null;
      }
      if (reservation != null) {
        reservation.close();
        reservation = null;
      }
    }
  }

  @Override
  public void beforeAll(ExtensionContext context) throws IOException, InterruptedException {
    owner = owner == null ? context : owner;
    start();
  }

  @Override
  public void beforeEach(ExtensionContext context) throws IOException, InterruptedException {
    beforeAll(context);
  }

  @Override
  public void afterEach(ExtensionContext context) throws IOException {
    afterAll(context);
  }

  @Override
  public void afterAll(ExtensionContext context) throws IOException {
    if (context == owner) {
      owner = null;
      close();
    }
  }

  /**
   * A bound socket that does not listen keeps the kernel from giving the port to another process while the broker is down.
   * Only Linux lets the broker share it.
   */
  private void reservePort() throws IOException {
    reservation = new Socket();
    reservation.setReuseAddress(true);
    reservation.bind(new InetSocketAddress("127.0.0.1", 0));
    address = "127.0.0.1:" + reservation.getLocalPort();
  }

  /** The developer's own settings, such as a production token, do not reach the command. */
  private static ProcessBuilder command(List<String> arguments) {
    String chosen = System.getenv().getOrDefault("HQUEUE_BIN", "");
    ProcessBuilder builder = new ProcessBuilder(chosen.isEmpty() ? "hqueue" : chosen);
    builder.command().addAll(arguments);
    builder.environment().keySet().removeIf(name -> name.startsWith("HQUEUE_"));
    return builder;
  }

  private static Process launch(ProcessBuilder command) throws IOException {
    try {
      return command.start();
    } catch (IOException error) {
      String advice = "Install the broker on the PATH as described in docs/install.md in the HQueue repository, or set HQUEUE_BIN to its path.";
      throw new IOException(error.getMessage() + ". " + advice, error);
    }
  }

  private static String read(Path file) throws IOException {
    return new String(Files.readAllBytes(file), UTF_8);
  }
}
