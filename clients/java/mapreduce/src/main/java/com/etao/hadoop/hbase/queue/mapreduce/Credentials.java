package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.HQueueBuilder;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.SdkInternals;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IOUtils;

/** The TLS settings and token of a job's input or output. Secrets are read from files, because a job's settings are widely visible. */
final class Credentials {
  private final Configuration conf;
  private final String side;

  /** @param side "input" or "output" */
  Credentials(Configuration conf, String side) {
    this.conf = conf;
    this.side = side;
  }

  void applyTo(HQueueBuilder builder) throws HQueueRefusedException {
    boolean hasIdentity = isSet(HQueueConfiguration.TLS_CERT) || isSet(HQueueConfiguration.TLS_KEY);
    boolean tls = HQueueConfiguration.oneOf(conf, name(HQueueConfiguration.TLS), "false", "true").equals("true")
        || isSet(HQueueConfiguration.TLS_CA) || hasIdentity;
    if (isSet(HQueueConfiguration.TOKEN_FILE)) {
      if (!tls) {
        throw new HQueueRefusedException("a token is never sent in plaintext: set " + name(HQueueConfiguration.TLS_CA));
      }
      builder.token(read(HQueueConfiguration.TOKEN_FILE));
    }
    try {
      if (tls) {
        builder.sslContext(SdkInternals.tls(isSet(HQueueConfiguration.TLS_CA) ? read(HQueueConfiguration.TLS_CA) : null,
            hasIdentity ? read(HQueueConfiguration.TLS_CERT) : null, hasIdentity ? read(HQueueConfiguration.TLS_KEY) : null));
      }
    } catch (HQueueException error) {
      throw new HQueueRefusedException(error.getMessage(), error);
    }
  }

  private String read(String setting) throws HQueueRefusedException {
    Path path = new Path(HQueueConfiguration.required(conf, name(setting)));
    ByteArrayOutputStream bytes = new ByteArrayOutputStream();
    try {
      IOUtils.copyBytes(path.getFileSystem(conf).open(path), bytes, 4096, true);
    } catch (IOException error) {
      throw new HQueueRefusedException("cannot read " + name(setting) + ": " + error.getMessage(), error);
    }
    return new String(bytes.toByteArray(), StandardCharsets.UTF_8).replace("\uFEFF", "").trim();
  }

  private boolean isSet(String setting) {
    return !conf.getTrimmed(name(setting), "").isEmpty();
  }

  /** The setting of this side, such as hqueue.input.tls.ca, if it exists; otherwise the common one. */
  private String name(String setting) {
    String own = setting.replace("hqueue.", "hqueue." + side + ".");
    return conf.get(own) == null ? setting : own;
  }
}
