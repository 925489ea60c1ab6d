package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** Builds an SSLContext from PEM text. */
final class Pem {
  private static final Pattern PKCS8 = Pattern.compile("-----BEGIN PRIVATE KEY-----([^-]+)-----END");
  private static final char[] NO_PASSWORD = {};

  private Pem() {}

  /** A null {@code ca} selects the JVM's CAs, and a null {@code certificate} presents none. */
  static SSLContext context(String ca, String certificate, String key) throws HQueueException {
    try {
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(certificate == null ? null : identity(certificate, key), ca == null ? null : trust(ca), null);
      return context;
    } catch (GeneralSecurityException | IOException | IllegalArgumentException error) {
      throw new HQueueException(Code.INVALID, "cannot set up TLS: " + error.getMessage(), error);
    }
  }

  private static TrustManager[] trust(String pem) throws GeneralSecurityException, IOException {
    KeyStore store = emptyStore();
    for (Certificate ca : certificates("the CA file", pem)) {
      store.setCertificateEntry("ca" + store.size(), ca);
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private static KeyManager[] identity(String certificate, String key) throws GeneralSecurityException, IOException {
    Certificate[] chain = certificates("the certificate file", certificate);
    Matcher pem = PKCS8.matcher(key);
    if (!pem.find()) {
      throw new IOException("the key file has no unencrypted PKCS#8 key: convert it with `openssl pkcs8 -topk8 -nocrypt`");
    }
    PKCS8EncodedKeySpec encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1)));
    PrivateKey privateKey = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(encoded);
    checkPair(privateKey, chain[0].getPublicKey());
    KeyStore store = emptyStore();
    store.setKeyEntry("key", privateKey, NO_PASSWORD, chain);
    KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, NO_PASSWORD);
    return factory.getKeyManagers();
  }

  /** The two files of a renewed certificate are replaced one after the other. */
  private static void checkPair(PrivateKey key, PublicKey certified) throws GeneralSecurityException, IOException {
    Signature signature;
    switch (key.getAlgorithm()) {
      case "RSA": signature = Signature.getInstance("SHA256withRSA"); break;
      case "EC": signature = Signature.getInstance("SHA256withECDSA"); break;
      case "EdDSA": signature = Signature.getInstance("EdDSA"); break;
      default: return;
    }
    signature.initSign(key);
    signature.update((byte) 0);
    byte[] signed = signature.sign();
    signature.initVerify(certified);
    signature.update((byte) 0);
    if (!signature.verify(signed)) {
      throw new IOException("the key does not belong to the certificate");
    }
  }

  private static Certificate[] certificates(String source, String pem) throws GeneralSecurityException, IOException {
    if (!pem.contains("-----BEGIN CERTIFICATE-----")) {
      throw new IOException(source + " contains no PEM certificate");
    }
    InputStream in = new ByteArrayInputStream(pem.getBytes(UTF_8));
    return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new Certificate[0]);
  }

  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    return store;
  }
}
