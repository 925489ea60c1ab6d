"""Puts messages over TLS. Usage: tls_producer.py HOST:PORT QUEUE TOPIC VALUE...

Reads HQUEUE_TLS_CA and HQUEUE_TOKEN from the environment.
"""
import logging
import os
import ssl
import sys

from hqueue import HQueueService
from hqueue.ttypes import TMessage
from thrift.protocol.TBinaryProtocol import TBinaryProtocolAccelerated
from thrift.transport.TSSLSocket import TSSLSocket
from thrift.transport.TTransport import TBufferedTransport


def main(address: str, queue: str, topic: str, *values: str) -> None:
    host, port = address.rsplit(":", 1)
    context = ssl.create_default_context(cafile=os.environ["HQUEUE_TLS_CA"])  # verifies the host too
    transport = TBufferedTransport(TSSLSocket(host, int(port), ssl_context=context))
    transport.open()
    client = HQueueService.Client(TBinaryProtocolAccelerated(transport))
    client.authenticate(os.environ["HQUEUE_TOKEN"])  # once per connection
    client.putMessages(queue.encode(), [TMessage(topic=topic.encode(), value=value.encode()) for value in values])
    transport.close()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)  # Thrift logs why a handshake failed, but leaves it out of the exception.
    main(*sys.argv[1:])
