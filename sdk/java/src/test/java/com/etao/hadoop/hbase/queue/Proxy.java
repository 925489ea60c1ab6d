package com.etao.hadoop.hbase.queue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;

/** Forwards connections to a broker, and can lose its replies. */
final class Proxy implements AutoCloseable {
  private final ServerSocket server = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
  private final List<Socket> sockets = new CopyOnWriteArrayList<>();
  volatile boolean dropsReplies;

  Proxy(String target) throws IOException {
    InetSocketAddress broker = Dialer.parse(target);
    background(() -> {
      while (true) {
        Socket client = server.accept();
        Socket upstream = new Socket(broker.getHostString(), broker.getPort());
        // A connection that follows a cut must not lose its replies.
        synchronized (this) {
          sockets.addAll(List.of(client, upstream));
        }
        background(() -> pump(client, upstream, false));
        background(() -> pump(upstream, client, true));
      }
    });
  }

  String address() {
    return "127.0.0.1:" + server.getLocalPort();
  }

  private void pump(Socket from, Socket to, boolean isReply) throws IOException {
    try (from; to) {
      byte[] buffer = new byte[65536];
      for (int length; (length = from.getInputStream().read(buffer)) > 0;) {
        to.getOutputStream().write(buffer, 0, isReply && dropsReplies ? 0 : length);
      }
    }
  }

  private static void background(Fixtures.Action action) {
    Threads.named("proxy").newThread(new FutureTask<>(() -> {
      action.run();
      return null;
    })).start();
  }

  /** Ends the open connections, and serves new ones normally. */
  synchronized void cut() throws IOException {
    for (Socket socket : sockets) {
      socket.close();
    }
    dropsReplies = false;
  }

  @Override
  public void close() throws IOException {
    server.close();
    cut();
  }
}
