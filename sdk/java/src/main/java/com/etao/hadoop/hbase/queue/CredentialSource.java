package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import javax.net.ssl.SSLContext;

/** The current token and TLS context. While a file is missing or half written, its last good content stays in use. Thread-safe. */
final class CredentialSource {
  private static final Log LOG = new Log(CredentialSource.class);
  private static final long WARN_MS = 30_000;

  private final Path tokenFile;
  private final Path ca;
  private final Path certificate;
  private final Path key;
  private final boolean buildsContext;
  private String token;
  private SSLContext context;
  /** The texts from which the context was built. */
  private List<String> pems;
  private long nextWarningMs = Threads.nowMs();

  CredentialSource(HQueueBuilder settings) throws HQueueException {
    tokenFile = settings.tokenFile;
    ca = settings.ca;
    certificate = settings.certificate;
    key = settings.key;
    context = settings.context;
    buildsContext = context == null && (settings.tls || ca != null || certificate != null);
    if (context == null && (certificate == null) != (key == null)) {
      throw new HQueueException(Code.INVALID, "HQUEUE_TLS_CERT and HQUEUE_TLS_KEY must be set together");
    }
    token = parseToken(tokenFile == null ? settings.token : read("token", tokenFile));
    loadContext();
    if (token != null && context == null) {
      throw new HQueueException(Code.INVALID, "a token is never sent in plaintext: turn on TLS, for example with HQUEUE_TLS_CA");
    }
  }

  /** Null if there is none. */
  synchronized String token() {
    try {
      token = tokenFile == null ? token : parseToken(read("token", tokenFile));
    } catch (HQueueException error) {
      warn(error);
    }
    return token;
  }

  /** Null for plaintext. */
  synchronized SSLContext tls() {
    try {
      loadContext();
    } catch (HQueueException error) {
      warn(error);
    }
    return context;
  }

  private void loadContext() throws HQueueException {
    if (buildsContext) {
      List<String> current = Arrays.asList(read("CA", ca), read("certificate", certificate), read("key", key));
      if (!current.equals(pems)) {
        context = Pem.context(current.get(0), current.get(1), current.get(2));
        pems = current;
      }
    }
  }

  private void warn(HQueueException error) {
    if (Threads.nowMs() >= nextWarningMs) {
      nextWarningMs = Threads.nowMs() + WARN_MS;
      LOG.warn("keeping the previous credentials: {}", error.getMessage());
    }
  }

  private static String parseToken(String text) throws HQueueException {
    if (text != null && !text.trim().matches("\\p{Graph}{1,4095}")) {
      throw new HQueueException(Code.INVALID, "expected one token and nothing else");
    }
    return text == null ? null : text.trim();
  }

  /** Accepts UTF-8, and the UTF-16 that a redirection in Windows PowerShell writes. */
  private static String read(String what, Path file) throws HQueueException {
    if (file == null) {
      return null;
    }
    try {
      byte[] bytes = Files.readAllBytes(file);
      boolean isUtf16 = bytes.length > 0 && (bytes[0] & 0xfe) == 0xfe;
      return new String(bytes, isUtf16 ? StandardCharsets.UTF_16 : UTF_8).replace("\uFEFF", "");
    } catch (IOException error) {
      // The file name is left out, because it may be the secret itself by mistake.
      throw new HQueueException(Code.INVALID, "cannot read the " + what + " file: " + error.getClass().getSimpleName());
    }
  }
}
