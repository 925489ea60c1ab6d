package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class FetcherTest {
  @RegisterExtension
  final TestBroker broker = new TestBroker();

  private static Fetched fetchOne(Fetcher fetcher, Bookmark from) throws HQueueException {
    return fetcher.fetch(List.of(Bookmark.fromBytes(from.toBytes())), Duration.ZERO).get(0);
  }

  @Test
  void aBookmarkInsideAReplyResumesThereAndNoticesRemovals() throws Exception {
    Queue queue = broker.createQueue("q", 1);
    queue.put(List.of(new Message("a", "1"), new Message("b", "2"), new Message("a", "3")));
    Fetcher fetcher = queue.createFetcher(new Scan().addTopic("a"));
    Fetched all = fetchOne(fetcher, fetcher.origins().get(0));
    Fetched rest = fetchOne(fetcher, all.getNext(1));
    assertEquals("3", rest.getMessages().get(0).getText());
    assertFalse(all.hasGap() || rest.hasGap());
    broker.run("truncate_queue", "q", "--yes");
    assertTrue(fetchOne(fetcher, all.getNext(1)).hasGap());
    assertTrue(fetchOne(fetcher, fetcher.origins().get(0)).hasGap());
    assertFalse(fetchOne(fetcher, all.getNext()).hasGap());
    assertThrows(HQueueException.class, () -> Bookmark.fromBytes(new byte[3]));
  }

  @Test
  void manyPartitionsAndLargeMessagesAreReadOnceInBoundedRounds() throws Exception {
    Queue queue = broker.createQueue("q", 100);
    Fetcher fetcher = queue.createFetcher(new Scan());
    List<Bookmark> bookmarks = fetcher.locate("latest");
    Set<Short> unread = new HashSet<>();
    for (short partition = 0; partition < 100; partition += 3) {
      queue.put(partition, new Message("t", new byte[partition < 24 ? 3 << 20 : 1]));
      unread.add(partition);
    }
    while (!unread.isEmpty()) {
      long bytes = 0;
      for (Fetched fetched : fetcher.fetch(bookmarks, Duration.ofSeconds(1))) {
        bookmarks.set(fetched.getNext().getPartition(), fetched.getNext());
        for (Message message : fetched.getMessages()) {
          assertTrue(unread.remove(message.getPartition()));
          bytes += message.getValue().length;
        }
      }
      assertTrue(bytes < 20 << 20);
    }
  }

  @Test
  void afterABusyReplyRoundsAreNarrowUntilTheBacklogIsRead() {
    List<Bookmark> both = List.of(Bookmark.origin(1, 0), Bookmark.origin(1, 1));
    RoundWidth width = new RoundWidth();
    width.record((short) 0, false, true);
    assertEquals(FetchRound.MAX_PARTITIONS, width.of(both));
    width.record((short) 0, true, false);
    width.record((short) 1, false, true);
    width.record((short) 0, false, false);
    assertEquals(1, width.of(both));
    width.record((short) 1, false, false);
    assertEquals(FetchRound.MAX_PARTITIONS, width.of(both));
    width.record((short) 1, true, false);
    assertEquals(FetchRound.MAX_PARTITIONS, width.of(both.subList(0, 1)));
  }

  @Test
  void aCommitCreatesItsSubscriberAndIgnoresTheBookmarksOfAnotherQueue() throws Exception {
    Queue queue = broker.createQueue("q", 1);
    queue.put(List.of(new Message("t", "1"), new Message("t", "2")));
    Queue other = broker.createQueue("other", 1);
    other.put(new Message("t", "3"));
    Fetcher fetcher = queue.createFetcher(new Scan());
    fetcher.commit(new Subscription("s"), List.of(fetchOne(fetcher, fetcher.origins().get(0)).getNext(1)));
    fetcher.commit(new Subscription("s"), other.createFetcher(new Scan()).locate("latest"));
    assertEquals("2", fetchOne(fetcher, fetcher.locate(new Subscription("s")).get(0)).getMessages().get(0).getText());
  }
}
