package com.etao.hadoop.hbase.queue;

import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import org.apache.thrift.TException;

/** Forwards connections to a broker, and can lose its replies, delay or refuse requests, or hide methods. */
final class Proxy implements AutoCloseable {
  private static final int CALL_HEADER = 0x80010001;
  private static final int REPLY_HEADER = 0x80010002;
  private static final int BUSY = 8;

  private final ServerSocket server = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
  private final List<Socket> sockets = new CopyOnWriteArrayList<>();
  private final List<Fixtures.Action> held = new ArrayList<>();
  /** The connections on which each method has been called, outside of channels. */
  private final Map<String, Set<Socket>> callers = new ConcurrentHashMap<>();
  volatile boolean dropsReplies;
  /** The next call of a method that starts with this sets {@link #dropsReplies}. */
  volatile String dropsRepliesFrom;
  /** The broker does not know these methods. */
  volatile Set<String> hidden = Set.of();
  /** Requests that contain this text wait for {@link #release}, while later ones pass. */
  volatile String holds;
  /** The next calls do not reach the broker, and each fails as BUSY with one of these reasons. */
  final Deque<Integer> busyReasons = new ConcurrentLinkedDeque<>();

  Proxy(String target) throws IOException {
    InetSocketAddress broker = Dialer.parse(target);
    background(() -> {
      while (true) {
        Socket client = server.accept();
        Socket upstream = new Socket(broker.getHostString(), broker.getPort());
        client.setTcpNoDelay(true);
        upstream.setTcpNoDelay(true);
        // A connection that follows a cut must not lose its replies.
        synchronized (this) {
          sockets.addAll(List.of(client, upstream));
          // An accept that is under way can still return a connection after the close.
          if (server.isClosed()) {
            cut();
            return;
          }
        }
        background(() -> pumpRequests(client, upstream));
        background(() -> pumpReplies(upstream, client));
      }
    });
  }

  String address() {
    return "127.0.0.1:" + server.getLocalPort();
  }

  int connectionsThatCalled(String method) {
    return callers.getOrDefault(method, Set.of()).size();
  }

  long openConnections() {
    return sockets.stream().filter(socket -> !socket.isClosed()).count() / 2;
  }

  synchronized int heldRequests() {
    return held.size();
  }

  synchronized void release() throws Exception {
    holds = null;
    for (Fixtures.Action send : held) {
      try {
        send.run();
      } catch (SocketException closed) {
        // The client has left the silent connection, and repeats the request on another.
      }
    }
    held.clear();
  }

  private void pumpRequests(Socket from, Socket to) throws IOException, TException {
    try (from; to) {
      for (DataInputStream in = new DataInputStream(from.getInputStream());;) {
        int length = in.readInt();
        ByteBuffer frame = ByteBuffer.allocate(4 + length).putInt(length);
        in.readFully(frame.array(), 4, length);
        if (length > 8 && frame.getInt() == CALL_HEADER) {
          String method = new String(frame.array(), 12, frame.getInt(), StandardCharsets.UTF_8);
          callers.computeIfAbsent(method, absent -> ConcurrentHashMap.newKeySet()).add(from);
          String trigger = dropsRepliesFrom;
          if (trigger != null && method.startsWith(trigger)) {
            dropsRepliesFrom = null;
            dropsReplies = true;
          }
          Integer reason = busyReasons.poll();
          if (reason != null) {
            replyBusy(from, method, frame.getInt(12 + method.length()), reason);
            continue;
          }
          if (hidden.contains(method)) {
            frame.put((byte) 'X');
          }
        }
        forward(frame.array(), to);
      }
    }
  }

  private static void replyBusy(Socket client, String method, int sequenceId, int reason) throws IOException, TException {
    Encoder.Fields error = out -> out.i32(FieldIds.HQUEUE_ERROR_CODE, BUSY).i32(FieldIds.HQUEUE_ERROR_REASON, reason);
    Encoder encoder = new Encoder();
    encoder.frame(out -> out.callHeader(method, sequenceId).body(result -> result.struct(1, error)));
    ByteArrayOutputStream frame = new ByteArrayOutputStream();
    encoder.sendTo(frame);
    client.getOutputStream().write(ByteBuffer.wrap(frame.toByteArray()).putInt(4, REPLY_HEADER).array());
  }

  private synchronized void forward(byte[] frame, Socket to) throws IOException {
    String text = holds;
    if (text != null && Fixtures.text(frame).contains(text)) {
      held.add(() -> to.getOutputStream().write(frame));
    } else {
      to.getOutputStream().write(frame);
    }
  }

  private void pumpReplies(Socket from, Socket to) throws IOException {
    try (from; to) {
      byte[] buffer = new byte[65536];
      for (int length; (length = from.getInputStream().read(buffer)) > 0;) {
        to.getOutputStream().write(buffer, 0, dropsReplies ? 0 : length);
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
