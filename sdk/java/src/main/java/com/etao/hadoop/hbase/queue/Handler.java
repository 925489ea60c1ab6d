package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** Passes the unconsumed messages of a push to the application, and records the outcome in the push. */
final class Handler {
  final boolean takesBatches;
  private final BiConsumer<Push, Consumer<Push>> action;

  private Handler(boolean takesBatches, BiConsumer<Push, Consumer<Push>> action) {
    this.takesBatches = takesBatches;
    this.action = action;
  }

  /** Calls {@code betweenMessages} when a message has been consumed and another follows. */
  void handle(Push push, Consumer<Push> betweenMessages) {
    action.accept(push, betweenMessages);
  }

  static Handler ofListeners(List<MessageListener> listeners) {
    return new Handler(false, (push, betweenMessages) -> {
      JobScope scope = push.runsTasks ? JobScope.ofThisThread() : null;
      while (!push.mustStop() && push.checkLease()) {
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
        if (!push.advance()) {
          return;
        }
        betweenMessages.accept(push);
      }
    });
  }

  static Handler ofBatches(BatchListener listener) {
    return new Handler(true, (push, betweenMessages) -> {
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
