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

  /** Null for plaintext. */
  private final SSLContext tls;
  private final String token;
  private final int connectTimeoutMs;
  final int timeoutMs;

  Dialer(SSLContext tls, String token, int connectTimeoutMs, int timeoutMs) {
    this.tls = tls;
    this.token = token;
    this.connectTimeoutMs = connectTimeoutMs;
    this.timeoutMs = timeoutMs;
  }

  Dialer withTimeouts(int ms) {
    return new Dialer(tls, token, ms, ms);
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
    Connection connection = open(address);
    try {
      if (token != null) {
        connection.call("authenticate", out -> out.string(1, token), null);
      }
      connection.setTimeout(timeoutMs);
      return connection;
    } catch (HQueueException error) {
      connection.close();
      throw error.isTransient() ? new HQueueException(Code.UNREACHABLE, error.getMessage(), error) : error;
    }
  }

  /** Tries the addresses of a host name in random order, which spreads clients over the brokers behind it. */
  private Connection open(String address) throws HQueueException {
    InetSocketAddress target = parse(address);
    try {
      List<InetAddress> candidates = Arrays.asList(InetAddress.getAllByName(target.getHostString()));
      Collections.shuffle(candidates);
      for (Iterator<InetAddress> rest = candidates.iterator();;) {
        Socket tcp = new Socket();
        try {
          tcp.connect(new InetSocketAddress(rest.next(), target.getPort()), connectTimeoutMs);
          tcp.setTcpNoDelay(true);
          tcp.setSoTimeout(connectTimeoutMs);
          return new Connection(address, tcp, tls == null ? tcp : handshake(tcp, target), connectTimeoutMs);
        } catch (IOException error) {
          tcp.close();
          if (!rest.hasNext() || isUntrusted(error)) {
            throw error;
          }
        }
      }
    } catch (IOException | TException error) {
      if (isUntrusted(error)) {
        throw new HQueueException(Code.UNTRUSTED, "the certificate of " + address + " is not trusted: " + error.getMessage(), error);
      }
      throw new HQueueException(Code.UNREACHABLE, "cannot connect to " + address + ": " + error, error);
    }
  }

  private Socket handshake(Socket tcp, InetSocketAddress target) throws IOException {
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
