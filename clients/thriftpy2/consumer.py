"""Prints every message that a queue pushes. Usage: consumer.py [PORT]"""
import logging
import os
import sys
import threading

import thriftpy2
from thriftpy2.rpc import make_server

idl = os.environ.get("HQUEUE_IDL", os.path.join(os.path.dirname(__file__), "../../idl/hqueue.thrift"))
hqueue = thriftpy2.load(idl, module_name="hqueue_thrift")


class Printer:
    lock = threading.Lock()  # Calls for different partitions can arrive in parallel.

    def consumeMessages(self, messages):
        for consumed, m in enumerate(messages or []):
            try:
                self.handle(m)
            except Exception:
                logging.exception("the message will be retried")
                return consumed or -1  # Never 0 after a failure: 0 acknowledges the whole batch.
        return 0

    def handle(self, m):
        line = b"%d\t%d:%d\t%b\t%b\n" % (m.partitionID, m.id.timestamp, m.id.sequenceID, m.topic, m.value)
        with self.lock:
            sys.stdout.buffer.write(line)  # topic and value are bytes
            sys.stdout.flush()


if __name__ == "__main__":
    port = int(sys.argv[1]) if len(sys.argv) > 1 else 9500
    make_server(hqueue.HQueueSubscriberService, Printer(), "127.0.0.1", port).serve()
