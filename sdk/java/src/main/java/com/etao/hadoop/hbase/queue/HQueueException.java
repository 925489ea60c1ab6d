package com.etao.hadoop.hbase.queue;

import java.io.IOException;
import java.util.Arrays;
import org.apache.thrift.TException;

/** A failed operation. Decide by its {@link #getCode code}, not by its message. */
public final class HQueueException extends IOException {
  private static final long serialVersionUID = 1;
  private static final int NOT_OWNER = 1;
  private static final int NO_SESSION = 2;
  private static final int EARLIER_FAILED = 3;
  private static final int NOT_STORED = 5;

  /** The broker's error codes, followed by the client's. More may be added. */
  public enum Code {
    /** A name, number, position or setting is invalid. */
    INVALID(1),
    /** There is no such queue or subscriber. */
    NOT_FOUND(2),
    /** The subscriber exists already. */
    EXISTS(3),
    /** The queue is disabled, or the subscriber is of another kind. */
    WRONG_STATE(4),
    /** A size or count exceeds a limit. */
    TOO_LARGE(5),
    /** The partition's owner is down or unreachable. */
    OFFLINE(6),
    /** The broker's disk is full, or the queue has reached its size limit. */
    NO_SPACE(7),
    /** The broker is stopping or overloaded. */
    BUSY(8),
    /** An internal failure, or a code that this version does not know. */
    FAILED(9),
    /** The connection has no valid token or client certificate. */
    UNAUTHENTICATED(10),
    /** The caller has no grant for the request. */
    FORBIDDEN(11),
    /** No broker could be reached, and nothing was sent. */
    UNREACHABLE(0),
    /** The connection ended before the reply arrived. */
    CONNECTION_LOST(0),
    /** The reply did not arrive in time, or a send, flush or close timed out. */
    TIMEOUT(0),
    /** The broker's certificate is not trusted, or the broker rejected the client's. */
    UNTRUSTED(0),
    /** The broker does not know a method that the operation needs, and has to be upgraded. */
    UNSUPPORTED(0),
    /** The queue, producer or scanner has been closed. */
    CLOSED(0),
    /** The thread was interrupted while it waited. Its interrupt flag is set. */
    INTERRUPTED(0);

    private final int number;

    Code(int number) {
      this.number = number;
    }

    static Code of(int number) {
      return Arrays.stream(values()).filter(code -> number > 0 && code.number == number).findAny().orElse(FAILED);
    }
  }

  private final Code code;
  private boolean followsUncertainAttempt;
  boolean hadNoEffect;
  private boolean foreign;
  private int reason;

  HQueueException(Code code, String message) {
    this(code, message, null);
  }

  HQueueException(Code code, String message, Throwable cause) {
    super(message, cause);
    this.code = code;
  }

  /** Reads an HQueueError. */
  static HQueueException read(Decoder in) throws TException {
    int code = 0;
    int reason = 0;
    String message = "";
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.HQUEUE_ERROR_CODE: code = in.i32(); break;
        case FieldIds.HQUEUE_ERROR_MESSAGE: message = in.string(); break;
        case FieldIds.HQUEUE_ERROR_REASON: reason = in.i32(); break;
        default: in.skip();
      }
    }
    HQueueException error = new HQueueException(Code.of(code), message);
    error.reason = reason;
    return error;
  }

  static HQueueException interrupted(InterruptedException cause) {
    Thread.currentThread().interrupt();
    return new HQueueException(Code.INTERRUPTED, "interrupted", cause);
  }

  /** For an unchecked exception or error on one of the SDK's threads. */
  static HQueueException unexpected(Throwable cause) {
    return new HQueueException(Code.FAILED, cause.toString(), cause);
  }

  static HQueueException of(Throwable error) {
    return error instanceof HQueueException ? (HQueueException) error : unexpected(error);
  }

  static HQueueException bufferFull(long waitedMs) {
    HQueueException error = new HQueueException(Code.TIMEOUT, "the producer's buffer was full for " + waitedMs + " ms");
    error.hadNoEffect = true;
    return error;
  }

  /** For an advertised address that is not known to lead to our cluster. What it answers says nothing about ours. */
  static HQueueException foreign(String address, String why) {
    HQueueException error = new HQueueException(Code.UNREACHABLE, "not using the advertised address " + address + ": " + why);
    error.foreign = true;
    return error;
  }

  /** The broker's error code, or one of the client's, such as {@code TIMEOUT}. */
  public Code getCode() {
    return code;
  }

  /** Whether the same call may succeed later. */
  public boolean isRetryable() {
    return isTransient() || code == Code.NO_SPACE || code == Code.FAILED;
  }

  /** Whether a failed put may have stored its messages all the same. An idempotency key makes it safe to repeat. */
  public boolean mayHaveTakenEffect() {
    return followsUncertainAttempt || ((code == Code.FAILED || isTransient()) && !didNothing());
  }

  private boolean didNothing() {
    return hadNoEffect || code == Code.UNREACHABLE || reason == NOT_STORED
        || (code == Code.OFFLINE && (reason == NOT_OWNER || reason == NO_SESSION))
        || (code == Code.BUSY && reason == EARLIER_FAILED);
  }

  /** Whether the SDK retries it. A full queue may stay full for days, so that is left to the application. */
  boolean isTransient() {
    return code == Code.OFFLINE || code == Code.BUSY || isConnectionFailure();
  }

  /** Whether another broker may do better. */
  boolean needsAnotherBroker() {
    return lacksSession() || isConnectionFailure();
  }

  /** Whether a reply did not arrive in time, perhaps to a call that had to precede this one. */
  boolean isTimeout() {
    return code == Code.TIMEOUT || (getCause() instanceof HQueueException && ((HQueueException) getCause()).isTimeout());
  }

  boolean lacksSession() {
    return reason == NO_SESSION;
  }

  private boolean isConnectionFailure() {
    return code == Code.UNREACHABLE || code == Code.CONNECTION_LOST || code == Code.TIMEOUT;
  }

  /** Whether a new connection may do better, if the credential files have been replaced. */
  boolean rejectsCredentials() {
    return code == Code.UNAUTHENTICATED || code == Code.FORBIDDEN;
  }

  boolean isForeign() {
    return foreign;
  }

  /** Whether a subscriber will keep getting this error until its credentials or settings are changed. */
  boolean isRefusal() {
    return !isRetryable() && code != Code.NOT_FOUND && code != Code.WRONG_STATE;
  }

  HQueueException withMessage(String message) {
    HQueueException error = new HQueueException(code, message, this);
    error.followsUncertainAttempt = followsUncertainAttempt;
    error.hadNoEffect = hadNoEffect;
    error.reason = reason;
    return error;
  }

  HQueueException followedBy(HQueueException last) {
    return last == this ? this : withMessage(getMessage() + "; then: " + last.getMessage());
  }

  /** The same error, for a put that was never written. */
  HQueueException withoutEffect() {
    if (!mayHaveTakenEffect()) {
      return this;
    }
    HQueueException error = withMessage(getMessage());
    error.hadNoEffect = true;
    return error;
  }

  HQueueException afterUncertainAttempt() {
    HQueueException error = new HQueueException(code, getMessage() + "; an earlier attempt may have been stored", this);
    error.followsUncertainAttempt = true;
    return error;
  }
}
