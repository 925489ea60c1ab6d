package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.OutputStream;
import java.lang.ref.WeakReference;
import java.net.Socket;
import java.net.SocketTimeoutException;
import javax.net.ssl.SSLHandshakeException;
import org.apache.thrift.TApplicationException;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TMessage;
import org.apache.thrift.protocol.TMessageType;
import org.apache.thrift.protocol.TProtocolException;

/** A framed connection to one broker. One thread may send while another receives. Any I/O failure closes it. */
final class Connection implements Caller, AutoCloseable {
  static final int MAX_REQUEST_BYTES = 16 << 20;
  /** Allows for a channel's number. */
  private static final int MAX_REPLY_BYTES = (32 << 20) + Integer.BYTES;
  private static final int READ_BYTES = 32 << 10;
  /** A frame up to this size fits into the socket's buffer, so writing it needs no timeout. */
  private static final int SMALL_FRAME_BYTES = 4096;
  /** Checking for a closed connection takes 1 ms, so one that has just been used is trusted. */
  private static final long TRUSTED_MS = 20;
  /** A load balancer may silently forget a connection, so one that has been idle for this long must answer a ping within as long. */
  static final long IDLE_MS = 2000;
  /** A platform thread does not notice an interrupt while it reads, so a long wait checks this often. Nobody perceives a shorter delay. */
  private static final int INTERRUPT_CHECK_MS = 100;
  private static final Log LOG = new Log(Connection.class);

  final String address;
  /** Whether the connection has been used before and taken from a pool. */
  boolean isReused;
  /** Null unless the dialer has checked where the connection leads. */
  Identity verified;
  private final Socket tcp;
  private final DataInputStream in;
  private final OutputStream out;
  /** The buffers are reused until the next garbage collection, so that an idle connection does not keep its largest frames. */
  private WeakReference<Encoder> spareEncoder = new WeakReference<>(null);
  private WeakReference<byte[]> spareFrame = new WeakReference<>(null);
  private long receivedMs = Threads.nowMs();
  private volatile int timeoutMs;
  private volatile int patienceMs = Silence.UNLIMITED;
  /** A socket has a timeout only for reading. */
  private final Silence stuckWrite = new Silence(() -> abandon(waitMs()));
  /** The timeout for which another thread has closed the connection, or 0. */
  private volatile int abandonedAfterMs;
  /** Null unless the client has other brokers to turn to. */
  private Watchdog watchdog;

  /** {@code socket} is {@code tcp} itself, or the TLS layer over it. */
  Connection(String address, Socket tcp, Socket socket, int timeoutMs) throws IOException, TException {
    this.address = address;
    this.tcp = tcp;
    this.timeoutMs = timeoutMs;
    in = new DataInputStream(new BufferedInputStream(socket.getInputStream(), READ_BYTES));
    out = socket.getOutputStream();
  }

  void setTimeout(long ms) {
    timeoutMs = (int) Math.min(ms, Integer.MAX_VALUE);
  }

  /** Makes calls that time out early if nothing moves for this long. */
  <T> T withPatience(int ms, Brokers.Exchange<T> exchange) throws HQueueException {
    patienceMs = ms;
    try {
      return exchange.on(this);
    } finally {
      patienceMs = Silence.UNLIMITED;
    }
  }

  private int waitMs() {
    return Math.min(timeoutMs, patienceMs);
  }

  void setWatchdog(Watchdog watchdog) {
    this.watchdog = watchdog;
  }

  /** Fails the blocked call with a timeout. */
  void abandon(int afterMs) {
    abandonedAfterMs = afterMs;
    close();
  }

  private void beginWait() {
    if (watchdog != null) {
      watchdog.add(this);
    }
  }

  private void endWait() {
    if (watchdog != null) {
      watchdog.remove(this);
    }
  }

  @Override
  public <T> T call(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    try {
      send(method, arguments);
      return receive(method, result);
    } catch (RuntimeException | Error error) {
      // The next call would read the rest of this reply.
      close();
      throw error;
    }
  }

  /** Sends a call or, if {@code method} is null, a frame of a stream. */
  void send(String method, Encoder.Fields fields) throws HQueueException {
    Encoder encoder = encode(frames -> frames.frame(frame -> (method == null ? frame : frame.callHeader(method, 0)).body(fields)));
    if (encoder.size() > MAX_REQUEST_BYTES) {
      throw new HQueueException(Code.TOO_LARGE, "a request of " + encoder.size() + " bytes exceeds the limit of " + MAX_REQUEST_BYTES);
    }
    beginWait();
    try {
      if (encoder.size() <= SMALL_FRAME_BYTES) {
        encoder.sendTo(out);
      } else {
        encoder.sendTo(out, () -> stuckWrite.restart(waitMs()));
      }
    } catch (IOException error) {
      // A broker ignores part of a frame. A close from another thread, though, can coincide with the last byte.
      throw isClosed() ? lost(error) : lost(error).withoutEffect();
    } finally {
      endWait();
      stuckWrite.stop();
    }
  }

  /** Sends several frames in one write. It has no timeout, so another thread must close the connection if the broker is silent. */
  void sendFrames(Encoder.Fields frames) throws HQueueException {
    Encoder encoder = encode(frames);
    try {
      encoder.sendTo(out);
    } catch (IOException error) {
      throw lost(error);
    }
  }

  private Encoder encode(Encoder.Fields frames) throws HQueueException {
    Encoder encoder = spareEncoder.get();
    try {
      if (encoder == null) {
        encoder = new Encoder();
        spareEncoder = new WeakReference<>(encoder);
      }
      encoder.clear();
      frames.write(encoder);
      return encoder;
    } catch (TException error) {
      throw lost(error);
    }
  }

  /** Waits up to this long for the first byte of a reply. An interrupt ends the wait, and so does the close of the pool. */
  void awaitReply(long limitMs, Brokers pool) throws HQueueException {
    long deadlineMs = Threads.nowMs() + limitMs;
    beginWait();
    try {
      while (!Thread.currentThread().isInterrupted()) {
        if (replyBegins()) {
          return;
        } else if (Threads.nowMs() >= deadlineMs) {
          throw timedOut(limitMs, null);
        }
        pool.checkOpen();
      }
      throw HQueueException.interrupted(null);
    } catch (HQueueException error) {
      // The next call would read this reply.
      close();
      // The interrupt of a virtual thread closes its socket, which is no fault of the broker.
      throw Thread.currentThread().isInterrupted() ? HQueueException.interrupted(null) : error;
    } finally {
      endWait();
    }
  }

  private boolean replyBegins() throws HQueueException {
    try {
      tcp.setSoTimeout(INTERRUPT_CHECK_MS);
      in.mark(1);
      in.readByte();
      in.reset();
      return true;
    } catch (SocketTimeoutException silent) {
      return false;
    } catch (IOException error) {
      throw lost(error);
    }
  }

  /** Receives the reply to the oldest unanswered call. */
  <T> T receive(String method, Decoder.Value<T> result) throws HQueueException {
    try {
      Decoder reply = readFrame();
      return readReply(reply.protocol().readMessageBegin(), reply, method, result);
    } catch (TException error) {
      throw lost(error);
    } catch (HQueueException error) {
      if (error.getCode() == Code.UNAUTHENTICATED) {
        // Only a new connection can present new credentials.
        close();
      }
      throw error;
    }
  }

  /** Reads what follows the header of a reply. */
  <T> T readReply(TMessage header, Decoder reply, String method, Decoder.Value<T> result) throws HQueueException, TException {
    if (header.type == TMessageType.EXCEPTION) {
      TApplicationException error = TApplicationException.readFrom(reply.protocol());
      throw error.getType() == TApplicationException.UNKNOWN_METHOD
          ? new HQueueException(Code.UNSUPPORTED, "the broker at " + address + " is too old: it has no method " + method + "; upgrade it")
          : new HQueueException(Code.FAILED, method + " failed at " + address + ": " + error.getMessage());
    }
    if (header.type != TMessageType.REPLY || !header.name.equals(method)) {
      throw new TProtocolException("the peer sent something other than the reply to " + method);
    }
    boolean hasField = reply.nextField();
    if (hasField && reply.field() == 1) {
      throw HQueueException.read(reply);
    }
    if (result != null && !hasField) {
      throw new TProtocolException("the reply to " + method + " has no result");
    }
    return result == null ? null : result.read(reply);
  }

  /** Receives a frame of a stream. */
  <T> T receiveFrame(Decoder.Value<T> value) throws HQueueException {
    try {
      return value.read(readFrame());
    } catch (TException error) {
      throw lost(error);
    }
  }

  private Decoder readFrame() throws HQueueException, TException {
    beginWait();
    try {
      tcp.setSoTimeout(waitMs());
      int length = in.readInt();
      if (length < 1 || length > MAX_REPLY_BYTES) {
        throw new TProtocolException("the peer does not answer like a broker: check the port and the TLS settings");
      }
      byte[] frame = spareFrame.get();
      if (frame == null || frame.length < length) {
        frame = new byte[length + length / 4];
        spareFrame = new WeakReference<>(frame);
      }
      in.readFully(frame, 0, length);
      receivedMs = Threads.nowMs();
      return new Decoder(frame, length);
    } catch (IOException error) {
      throw lost(error);
    } finally {
      endWait();
    }
  }

  /** Whether an idle connection is still open. Otherwise a put on it would fail with an unknown outcome. */
  boolean isAlive() {
    long idleMs = Threads.nowMs() - receivedMs;
    if (idleMs < TRUSTED_MS) {
      return true;
    }
    if (idleMs > IDLE_MS) {
      return answersPing();
    }
    try {
      tcp.setSoTimeout(1);
      in.read();
      return false;
    } catch (IOException error) {
      return error instanceof SocketTimeoutException;
    }
  }

  /** Closes the connection unless it gets a reply of some kind. No other call may be in flight. */
  boolean answersPing() {
    int usualMs = timeoutMs;
    setTimeout(Math.min(usualMs, IDLE_MS));
    try {
      call("ping", out -> { }, null);
    } catch (HQueueException error) {
      LOG.debug("a ping to {} failed: {}", address, error.getMessage());
    }
    setTimeout(usualMs);
    return !isClosed();
  }

  boolean isClosed() {
    return tcp.isClosed();
  }

  HQueueException timedOut(long waitedMs, Exception cause) {
    return new HQueueException(Code.TIMEOUT, address + " did not answer within " + waitedMs + " ms", cause);
  }

  private HQueueException lost(Exception cause) {
    close();
    if (abandonedAfterMs > 0 || cause instanceof SocketTimeoutException) {
      int waitedMs = abandonedAfterMs > 0 ? abandonedAfterMs : waitMs();
      return timedOut(waitedMs, cause);
    }
    if (cause instanceof SSLHandshakeException) {
      return new HQueueException(Code.UNTRUSTED, address + " rejected the TLS handshake: " + cause.getMessage(), cause);
    }
    String why = cause instanceof EOFException ? "the broker closed it" : cause.getMessage();
    return new HQueueException(Code.CONNECTION_LOST, "lost the connection to " + address + ": " + why, cause);
  }

  /** Closes the TCP socket, because closing the TLS layer would wait for a blocked writer. */
  @Override
  public void close() {
    try {
      tcp.close();
    } catch (IOException error) {
      LOG.debug("cannot close the connection to {}", address, error);
    }
  }
}
