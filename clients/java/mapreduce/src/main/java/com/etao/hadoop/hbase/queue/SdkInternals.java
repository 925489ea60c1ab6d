package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.thrift.generated.TClusterStatus;
import com.etao.hadoop.hbase.queue.thrift.generated.TQueueDescription;
import com.etao.hadoop.hbase.queue.thrift.generated.TQueueStatus;
import java.util.List;
import javax.net.ssl.SSLContext;
import org.apache.thrift.TBase;

/** What the formats need beyond the SDK's API: status calls, identities, and PEM text that comes from HDFS. It is shaded along with the SDK. */
public final class SdkInternals {
  private SdkInternals() {}

  public static SSLContext tls(String ca, String certificate, String key) throws HQueueException {
    return Pem.context(ca, certificate, key);
  }

  public static TQueueStatus status(HQueue queue) throws HQueueException {
    return queue.brokers.call("queueStatus", out -> out.string(1, queue.name), into(new TQueueStatus()));
  }

  public static TQueueDescription describe(HQueue queue) throws HQueueException {
    return queue.brokers.call("describeQueue", out -> out.string(1, queue.name), into(new TQueueDescription()));
  }

  public static TClusterStatus cluster(HQueue queue) throws HQueueException {
    return queue.brokers.call("clusterStatus", out -> { }, into(new TClusterStatus()));
  }

  public static List<String> dataLocations(HQueue queue) throws HQueueException {
    return queue.brokers.call("getDataLocations", out -> out.string(1, queue.name), in -> in.list(Decoder::string));
  }

  /** The id of the client's cluster, for {@link #expect}. */
  public static String identity(HQueue queue) throws HQueueException {
    return queue.brokers.askAny(connection -> Identity.of(connection, queue.name)).clusterId;
  }

  /** Makes every connection check that it leads to the cluster with this identity. Null turns the check off. */
  public static HQueueBuilder expect(HQueueBuilder builder, String identity) {
    builder.namedBy = identity == null ? null : new Identity(identity, null);
    return builder;
  }

  public static HQueueException offline(String message) {
    return new HQueueException(HQueueException.Code.OFFLINE, message);
  }

  /** The copy detaches binary fields from the connection's buffer. */
  private static <T extends TBase<T, ?>> Decoder.Value<T> into(T struct) {
    return in -> {
      struct.read(in.protocol());
      return struct.deepCopy();
    };
  }
}
