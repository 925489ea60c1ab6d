package com.etao.hadoop.hbase.queue.tasks;

import static org.junit.jupiter.api.Assertions.assertThrows;

import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.Message;
import org.junit.jupiter.api.Test;

class HandlersTest {
  @Test
  void aJobOfAnUnknownTaskGoesBackWithoutCostingAnAttempt() {
    assertThrows(BusyException.class, () -> new Handlers().onMessage(new Message("unknown", "not JSON")));
  }
}
