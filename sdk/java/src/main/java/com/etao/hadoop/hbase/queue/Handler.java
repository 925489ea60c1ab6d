package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.List;
import java.util.function.Consumer;

/** Passes the unconsumed messages of a push to the application, and records the outcome in the push. */
final class Handler {
  final boolean takesBatches;
  private final Consumer<Push> action;

  private Handler(boolean takesBatches, Consumer<Push> action) {
    this.takesBatches = takesBatches;
    this.action = action;
  }

  void handle(Push push) {
    action.accept(push);
  }

  static Handler ofListeners(List<MessageListener> listeners) {
    return new Handler(false, push -> {
      JobScope scope = push.runsTasks ? JobScope.ofThisThread() : null;
      for (boolean hasMore = true; hasMore && !push.mustStop() && push.checkLease(); hasMore = push.advance()) {
        try {
          for (MessageListener listener : listeners) {
            listener.onMessage(push.messages.get(push.consumed));
          }
        } catch (Throwable error) {
          push.fail(error);
          return;
        } finally {
          if (scope != null) {
            scope.restore();
          }
        }
      }
    });
  }

  static Handler ofBatches(BatchListener listener) {
    return new Handler(true, push -> {
      if (!push.checkLease()) {
        return;
      }
      List<Message> batch = Collections.unmodifiableList(push.messages.subList(push.consumed, push.messages.size()));
      try {
        listener.onMessages(batch);
        push.consumed += batch.size();
      } catch (BatchException error) {
        boolean isValid = error.index >= 0 && error.index < batch.size();
        push.consumed += isValid ? error.index : 0;
        push.fail(isValid ? error.getCause() : error);
      } catch (RejectException error) {
        // It does not say which message is meant, and rejecting the first could dead-letter a good one.
        push.fail(batch.size() == 1 ? error : new IllegalStateException("a RejectException needs a BatchException: " + error.getMessage(), error));
      } catch (Throwable error) {
        push.fail(error);
      }
    });
  }
}
