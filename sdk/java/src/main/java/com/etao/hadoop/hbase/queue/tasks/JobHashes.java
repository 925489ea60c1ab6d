package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** The hashes that every SDK derives from a job in the same way. sdk/protocol.md defines them. */
final class JobHashes {
  private static final int HASH_BYTES = 16;
  /** The key is hashed on its own, and the others differ between equal jobs. */
  private static final List<String> OWN_HEADERS = Arrays.asList("hq-key", Job.UNIQUE_HEADER, "hq-delayed", "hq-outbox", "django-task-id");

  private JobHashes() {}

  static String ofIdempotencyKey(String key) {
    return hex(sha256().digest(key.getBytes(UTF_8)));
  }

  /** {@code key} is the application's, or null. */
  static String ofUnique(String task, String key, byte[] json, Map<String, String> headers) {
    MessageDigest digest = sha256();
    addPart(digest, task);
    addPart(digest, key == null ? "" : key);
    addPart(digest, JsonTokens.canonical(json));
    List<String> names = new ArrayList<>(headers.keySet());
    names.removeIf(name -> OWN_HEADERS.contains(name) || Tracing.isHeader(name));
    names.sort(JsonStrings::compare);
    for (String name : names) {
      addPart(digest, name);
      addPart(digest, headers.get(name));
    }
    return hex(digest.digest());
  }

  private static void addPart(MessageDigest digest, String text) {
    byte[] part = text.getBytes(UTF_8);
    digest.update(ByteBuffer.allocate(Integer.BYTES).putInt(part.length).array());
    digest.update(part);
  }

  private static MessageDigest sha256() {
    try {
      return MessageDigest.getInstance("SHA-256");
    } catch (NoSuchAlgorithmException error) {
      throw new IllegalStateException("every JVM must have SHA-256", error);
    }
  }

  private static String hex(byte[] hash) {
    StringBuilder hex = new StringBuilder(2 * HASH_BYTES);
    for (int index = 0; index < HASH_BYTES; index++) {
      hex.append(Character.forDigit((hash[index] >> 4) & 0xf, 16));
      hex.append(Character.forDigit(hash[index] & 0xf, 16));
    }
    return hex.toString();
  }
}
