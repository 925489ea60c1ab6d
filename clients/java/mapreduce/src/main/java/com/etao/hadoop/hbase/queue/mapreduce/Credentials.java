package com.etao.hadoop.hbase.queue.mapreduce;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IOUtils;
import org.apache.thrift.TException;
import org.apache.thrift.transport.TSocket;

/** The TLS settings and token of a job's input or output. Secrets are read from files, because a job's settings are widely visible. */
final class Credentials {
  private static final Pattern PKCS8 = Pattern.compile("-----BEGIN PRIVATE KEY-----([^-]+)-----END");

  private final Configuration conf;
  private final String side;
  /** Null for plaintext. */
  private final SSLContext context;
  private final String token;

  /** @param side "input" or "output" */
  Credentials(Configuration conf, String side) throws HQueueRefusedException {
    this.conf = conf;
    this.side = side;
    boolean tls = HQueueConfiguration.oneOf(conf, name(HQueueConfiguration.TLS), "false", "true").equals("true")
        || isSet(HQueueConfiguration.TLS_CA) || isSet(HQueueConfiguration.TLS_CERT) || isSet(HQueueConfiguration.TLS_KEY);
    token = isSet(HQueueConfiguration.TOKEN_FILE) ? read(HQueueConfiguration.TOKEN_FILE) : null;
    if (token != null && !tls) {
      throw new HQueueRefusedException("a token is never sent in plaintext: set " + name(HQueueConfiguration.TLS_CA));
    }
    try {
      context = tls ? SSLContext.getInstance("TLS") : null;
      if (tls) {
        context.init(identity(), trust(), null);
      }
    } catch (GeneralSecurityException | IOException | IllegalArgumentException error) {
      throw new HQueueRefusedException("cannot set up TLS: " + error.getMessage(), error);
    }
  }

  /** Null if there is none. */
  String token() {
    return token;
  }

  /** Performs the TLS handshake, if TLS is on, and verifies that the certificate is valid for {@code host}. */
  TSocket secure(TSocket plain, String host) throws TException {
    if (context == null) {
      return plain;
    }
    try {
      Socket tcp = plain.getSocket();
      SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket(tcp, host, tcp.getPort(), true);
      SSLParameters parameters = socket.getSSLParameters();
      parameters.setEndpointIdentificationAlgorithm("HTTPS");
      socket.setSSLParameters(parameters);
      socket.startHandshake();
      return new TSocket(socket);
    } catch (IOException error) {
      plain.close();
      throw new TException("TLS handshake failed: " + error.getMessage(), error);
    }
  }

  /** Whether {@link #secure} failed because of the broker's certificate, which a retry does not fix. */
  static boolean isUntrusted(Exception error) {
    return error.getCause() != null && error.getCause().getCause() instanceof CertificateException;
  }

  /** Null selects the JVM's CAs. */
  private TrustManager[] trust() throws GeneralSecurityException, IOException {
    if (!isSet(HQueueConfiguration.TLS_CA)) {
      return null;
    }
    KeyStore store = emptyStore();
    for (Certificate ca : certificates(HQueueConfiguration.TLS_CA)) {
      store.setCertificateEntry("ca" + store.size(), ca);
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private KeyManager[] identity() throws GeneralSecurityException, IOException {
    if (!isSet(HQueueConfiguration.TLS_CERT) && !isSet(HQueueConfiguration.TLS_KEY)) {
      return null;
    }
    Certificate[] chain = certificates(HQueueConfiguration.TLS_CERT);
    Matcher pem = PKCS8.matcher(read(HQueueConfiguration.TLS_KEY));
    if (!pem.find()) {
      throw new IOException(name(HQueueConfiguration.TLS_KEY) + " is not an unencrypted PKCS#8 key in PEM format");
    }
    PKCS8EncodedKeySpec key = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1)));
    KeyStore store = emptyStore();
    store.setKeyEntry("key", KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(key), new char[0], chain);
    KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, new char[0]);
    return factory.getKeyManagers();
  }

  private Certificate[] certificates(String setting) throws GeneralSecurityException, IOException {
    String pem = read(setting);
    if (!pem.contains("-----BEGIN CERTIFICATE-----")) {
      throw new IOException(name(setting) + " contains no PEM certificate");
    }
    ByteArrayInputStream in = new ByteArrayInputStream(pem.getBytes(StandardCharsets.UTF_8));
    return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new Certificate[0]);
  }

  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    return store;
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
