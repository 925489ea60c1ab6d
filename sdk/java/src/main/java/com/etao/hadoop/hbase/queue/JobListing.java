package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.UncheckedIOException;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Spliterators;
import java.util.function.Consumer;
import org.apache.thrift.TException;

/** The jobs in one state. It fetches a page when the previous one is used up. */
final class JobListing extends Spliterators.AbstractSpliterator<ListedJob> {
  /** A screenful takes one call, and a caller that stops early has not made the broker search for many more. */
  private static final int PAGE_JOBS = 100;

  private static final class Page {
    List<ListedJob> jobs = Collections.emptyList();
    String cursor;
    List<String> warnings = Collections.emptyList();

    static Page read(Decoder in) throws TException {
      Page page = new Page();
      while (in.nextField()) {
        switch (in.field()) {
          case FieldIds.JOB_PAGE_JOBS: page.jobs = in.list(ListedJob::read); break;
          case FieldIds.JOB_PAGE_CURSOR: page.cursor = in.string(); break;
          case FieldIds.JOB_PAGE_WARNINGS: page.warnings = in.list(Decoder::string); break;
          default: in.skip();
        }
      }
      return page;
    }
  }

  private final JobSender sender;
  private final String subscriber;
  private final String state;
  private final String task;
  private final String key;
  private Iterator<ListedJob> fetched = Collections.emptyIterator();
  /** Null after the last page. */
  private String cursor = "";

  /** A null task or key selects all. */
  JobListing(JobSender sender, String subscriber, String state, String task, String key) {
    super(Long.MAX_VALUE, ORDERED | NONNULL);
    this.sender = sender;
    this.subscriber = subscriber;
    this.state = state;
    this.task = task;
    this.key = key;
  }

  @Override
  public boolean tryAdvance(Consumer<? super ListedJob> action) {
    while (!fetched.hasNext()) {
      if (cursor == null) {
        return false;
      }
      try {
        Page page = sender.retry(this::fetch);
        fetched = page.jobs.iterator();
        cursor = page.cursor;
      } catch (HQueueException error) {
        throw new UncheckedIOException(error);
      }
    }
    action.accept(fetched.next());
    return true;
  }

  private Page fetch(int patienceMs) throws HQueueException {
    Page page = sender.queue.brokers.read(0, patienceMs, "listJobsByState",
        out -> out.string(FieldIds.LIST_JOBS_BY_STATE_ARGS_QUEUE_NAME, sender.queue.name)
            .string(FieldIds.LIST_JOBS_BY_STATE_ARGS_SUBSCRIBER, subscriber)
            .string(FieldIds.LIST_JOBS_BY_STATE_ARGS_STATE, state)
            .struct(FieldIds.LIST_JOBS_BY_STATE_ARGS_SELECTOR, this::writeSelector)
            .string(FieldIds.LIST_JOBS_BY_STATE_ARGS_CURSOR, cursor)
            .i32(FieldIds.LIST_JOBS_BY_STATE_ARGS_LIMIT, PAGE_JOBS),
        Page::read);
    if (!page.warnings.isEmpty()) {
      // Jobs may be missing from this page.
      throw new HQueueException(Code.OFFLINE, String.join("; ", page.warnings)).withoutEffect();
    }
    return page;
  }

  private void writeSelector(Encoder out) throws TException {
    if (task != null) {
      out.string(FieldIds.JOB_SELECTOR_TOPIC, task);
    }
    if (key != null) {
      out.string(FieldIds.JOB_SELECTOR_KEY, key);
    }
  }
}
