"""Prints every message that a queue pushes. Usage: consumer.py [PORT]"""
import logging
import sys
import threading

from hqueue import HQueueSubscriberService
from thrift.protocol.TBinaryProtocol import TBinaryProtocolAcceleratedFactory
from thrift.server.TServer import TThreadedServer
from thrift.transport.TSocket import TServerSocket
from thrift.transport.TTransport import TBufferedTransportFactory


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
    TThreadedServer(
        HQueueSubscriberService.Processor(Printer()),
        TServerSocket("127.0.0.1", port),
        TBufferedTransportFactory(),
        TBinaryProtocolAcceleratedFactory(),
        daemon=True,
    ).serve()
