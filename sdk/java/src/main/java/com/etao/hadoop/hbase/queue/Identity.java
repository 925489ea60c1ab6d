package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import org.apache.thrift.TException;

/** The installation that a connection leads to. Behind NAT or a tunnel, an address that a broker has named may lead to another one. */
final class Identity {
  static final Identity UNKNOWN = new Identity(null, null);

  /** Null if the broker is too old to say. */
  final String clusterId;
  /** When the queue was created, or null if that is unknown. */
  final Long createdMs;

  Identity(String clusterId, Long createdMs) {
    this.clusterId = clusterId;
    this.createdMs = createdMs;
  }

  static Identity of(Caller connection, String queue) throws HQueueException {
    try {
      return connection.call("identify", out -> out.string(FieldIds.IDENTIFY_ARGS_QUEUE_NAME, queue), Identity::read);
    } catch (HQueueException error) {
      if (error.getCode() != Code.UNSUPPORTED) {
        throw error;
      }
      return new Identity(null, connection.call("describeQueue",
          out -> out.string(FieldIds.DESCRIBE_QUEUE_ARGS_QUEUE_NAME, queue),
          in -> in.only(FieldIds.QUEUE_DESCRIPTION_CREATED_MS, Decoder::i64)));
    }
  }

  private static Identity read(Decoder in) throws TException {
    String clusterId = "";
    Long createdMs = null;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.IDENTITY_CLUSTER_ID: clusterId = in.string(); break;
        case FieldIds.IDENTITY_QUEUE_CREATED_MS: createdMs = in.i64(); break;
        default: in.skip();
      }
    }
    return new Identity(clusterId.isEmpty() ? null : clusterId, createdMs);
  }

  boolean matches(Identity other) {
    return clusterId != null && other.clusterId != null ? clusterId.equals(other.clusterId) : createdMs != null && createdMs.equals(other.createdMs);
  }

  /** Whether the queue has been dropped and created again since an earlier identity was read. */
  boolean hasOtherQueueThan(Identity earlier) {
    return createdMs != null && earlier.createdMs != null && !createdMs.equals(earlier.createdMs);
  }
}
