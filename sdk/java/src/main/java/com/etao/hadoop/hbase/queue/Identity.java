package com.etao.hadoop.hbase.queue;

import org.apache.thrift.TException;

/** The installation that a connection leads to. Behind NAT or a tunnel, an address that a broker has named may lead to another one. */
final class Identity {
  static final Identity UNKNOWN = new Identity(null, null);

  /** Null only in {@link #UNKNOWN}. */
  final String clusterId;
  /** When the queue was created, or null if that is unknown. */
  final Long createdMs;

  Identity(String clusterId, Long createdMs) {
    this.clusterId = clusterId;
    this.createdMs = createdMs;
  }

  static Identity of(Caller connection, String queue) throws HQueueException {
    return connection.call("identify", out -> out.string(FieldIds.IDENTIFY_ARGS_QUEUE_NAME, queue), Identity::read);
  }

  private static Identity read(Decoder in) throws TException {
    String clusterId = null;
    Long createdMs = null;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.IDENTITY_CLUSTER_ID: clusterId = in.string(); break;
        case FieldIds.IDENTITY_QUEUE_CREATED_MS: createdMs = in.i64(); break;
        default: in.skip();
      }
    }
    return new Identity(clusterId, createdMs);
  }

  boolean matches(Identity other) {
    return clusterId != null && clusterId.equals(other.clusterId);
  }

  /** Whether the queue has been dropped and created again since an earlier identity was read. */
  boolean hasOtherQueueThan(Identity earlier) {
    return createdMs != null && earlier.createdMs != null && !createdMs.equals(earlier.createdMs);
  }
}
