package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.security.cert.CertificateException;
import java.util.Arrays;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import org.apache.thrift.TException;

/** Opens secured and authenticated connections. */
final class Dialer {
  private static final Pattern ADDRESS = Pattern.compile("(?:\\[([0-9a-fA-F:.]+)]|([^:/@\\s]+)):(\\d{1,5})");

  private final CredentialSource credentials;
  private final int connectTimeoutMs;
  final int timeoutMs;
  /** Both are null for addresses that the application has given. */
  private final String queue;
  private final Identity expected;

  Dialer(CredentialSource credentials, int connectTimeoutMs, int timeoutMs) {
    this(credentials, connectTimeoutMs, timeoutMs, null, null);
  }

  private Dialer(CredentialSource credentials, int connectTimeoutMs, int timeoutMs, String queue, Identity expected) {
    this.credentials = credentials;
    this.connectTimeoutMs = connectTimeoutMs;
    this.timeoutMs = timeoutMs;
    this.queue = queue;
    this.expected = expected;
  }

  Dialer withTimeouts(int ms) {
    return new Dialer(credentials, ms, ms, queue, expected);
  }

  /** A dialer for addresses that a broker has named. It checks the identity of every connection, and fails only with UNREACHABLE. */
  Dialer expecting(String queueName, Identity identity) {
    return new Dialer(credentials, connectTimeoutMs, timeoutMs, queueName, identity);
  }

  /** Splits HOST:PORT without resolving the host. */
  static InetSocketAddress parse(String address) throws HQueueException {
    Matcher parts = ADDRESS.matcher(address);
    if (!parts.matches() || Integer.parseInt(parts.group(3)) > 65535) {
      throw new HQueueException(Code.INVALID, "\"" + address + "\" is not a broker's HOST:PORT");
    }
    return InetSocketAddress.createUnresolved(parts.group(parts.group(1) == null ? 2 : 1), Integer.parseInt(parts.group(3)));
  }

  Connection dial(String address) throws HQueueException {
    Connection connection = null;
    try {
      connection = open(address, credentials.tls());
      String token = credentials.token();
      if (token != null) {
        connection.call("authenticate", out -> out.string(FieldIds.AUTHENTICATE_ARGS_TOKEN, token), null);
      }
      connection.verified = expected == null ? null : Identity.of(connection, queue);
      if (expected != null && !expected.matches(connection.verified)) {
        throw HQueueException.foreign(address, "it leads to another cluster, or to a standalone broker that has restarted");
      }
      connection.setTimeout(timeoutMs);
      return connection;
    } catch (HQueueException error) {
      if (connection != null) {
        connection.close();
      }
      if (error.isTransient()) {
        throw error.getCode() == Code.UNREACHABLE ? error : new HQueueException(Code.UNREACHABLE, error.getMessage(), error);
      }
      throw expected == null ? error : HQueueException.foreign(address, error.getMessage());
    }
  }

  /** Tries the addresses of a host name in random order, which spreads clients over the brokers behind it. */
  private Connection open(String address, SSLContext tls) throws HQueueException {
    InetSocketAddress target = parse(address);
    try {
      List<InetAddress> candidates = Arrays.asList(InetAddress.getAllByName(target.getHostString()));
      if (expected != null && candidates.stream().anyMatch(InetAddress::isAnyLocalAddress)) {
        throw HQueueException.foreign(address, "it is a wildcard, so the broker needs --advertise");
      }
      Collections.shuffle(candidates);
      for (Iterator<InetAddress> rest = candidates.iterator();;) {
        Socket tcp = new Socket();
        try {
          tcp.connect(new InetSocketAddress(rest.next(), target.getPort()), connectTimeoutMs);
          tcp.setTcpNoDelay(true);
          tcp.setSoTimeout(connectTimeoutMs);
          return new Connection(address, tcp, tls == null ? tcp : handshake(tls, tcp, target), connectTimeoutMs);
        } catch (IOException error) {
          tcp.close();
          if (!rest.hasNext() || isUntrusted(error)) {
            throw error;
          }
        }
      }
    } catch (HQueueException error) {
      throw error;
    } catch (IOException | TException | RuntimeException error) {
      if (isUntrusted(error)) {
        throw new HQueueException(Code.UNTRUSTED, "the certificate of " + address + " is not trusted: " + error.getMessage(), error);
      }
      throw new HQueueException(Code.UNREACHABLE, "cannot connect to " + address + ": " + error, error);
    }
  }

  private static Socket handshake(SSLContext tls, Socket tcp, InetSocketAddress target) throws IOException {
    SSLSocket socket = (SSLSocket) tls.getSocketFactory().createSocket(tcp, target.getHostString(), target.getPort(), true);
    SSLParameters parameters = socket.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    socket.setSSLParameters(parameters);
    socket.startHandshake();
    return socket;
  }

  private static boolean isUntrusted(Exception error) {
    return error.getCause() instanceof CertificateException;
  }
}
