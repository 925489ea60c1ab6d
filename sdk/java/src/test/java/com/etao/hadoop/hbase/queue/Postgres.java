package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.File;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** A temporary server, of the newest version that is installed. */
final class Postgres implements AutoCloseable {
  private final String programs = Collections.max(List.of(new File("/usr/lib/postgresql").listFiles())) + "/bin/";
  /** Not in TMPDIR, which the server's user may be unable to enter. */
  private final String directory = run("mktemp", "-d", "/tmp/hqueue-postgres-XXXXXX");
  /** It is bound without listening, so that the kernel gives the port to no other process. */
  private final Socket reservation = new Socket();
  private final int port;

  Postgres() throws Exception {
    run(programs + "initdb", "-D", directory, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync");
    reservation.setReuseAddress(true);
    reservation.bind(new InetSocketAddress("127.0.0.1", 0));
    port = reservation.getLocalPort();
    run(programs + "pg_ctl", "start", "-D", directory, "-l", directory + "/log", "-o", "-F -h 127.0.0.1 -p " + port + " -k " + directory);
  }

  String url() {
    return "postgres://postgres@127.0.0.1:" + port + "/postgres";
  }

  Connection connect() throws SQLException {
    return DriverManager.getConnection("jdbc:postgresql://127.0.0.1:" + port + "/postgres?user=postgres&sslmode=disable");
  }

  /** PostgreSQL refuses to run as root. */
  private static String run(String... words) throws Exception {
    List<String> command = new ArrayList<>(List.of(words));
    if (System.getProperty("user.name").equals("root")) {
      command.addAll(0, List.of("setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"));
    }
    Process process = new ProcessBuilder(command).directory(new File("/tmp")).redirectErrorStream(true).start();
    String output = Fixtures.text(process.getInputStream().readAllBytes());
    assertEquals(0, process.waitFor(), output);
    return output.trim();
  }

  @Override
  public void close() throws Exception {
    run(programs + "pg_ctl", "stop", "-D", directory, "-m", "immediate");
    reservation.close();
    run("rm", "-r", directory);
  }
}
