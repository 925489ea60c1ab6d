"""Prints what brokers push over TLS, and rejects other callers. Usage: tls_consumer.py PORT CERT KEY

Reads HQUEUE_TLS_CA from the environment.
"""
import logging
import os
import ssl
import sys
from typing import Any

from hqueue import HQueueSubscriberService
from thrift.protocol.TBinaryProtocol import TBinaryProtocolAcceleratedFactory
from thrift.server.TServer import TThreadedServer
from thrift.transport.TSSLSocket import TSSLServerSocket
from thrift.transport.TTransport import TBufferedTransportFactory


class Printer:
    def consumeMessages(self, messages: list[Any]) -> int:
        for consumed, m in enumerate(messages):
            try:
                sys.stdout.buffer.write(b"%d\t%d:%d\t%b\t%b\n" % (m.partitionID, m.id.timestamp, m.id.sequenceID, m.topic, m.value))
                sys.stdout.flush()
            except Exception:
                logging.getLogger(__name__).exception("the message will be retried")
                return consumed or -1  # Never 0 after a failure: 0 acknowledges the whole batch.
        return 0


def require_broker(certificate: dict[str, Any], _ip: str) -> None:
    """Replaces Thrift's default check, which looks for the caller's IP address in its certificate."""
    if not any(("organizationalUnitName", "hqueue-broker") in part for part in certificate["subject"]):
        raise ssl.CertificateError("the caller is not a broker")


def main(port: str, certificate: str, key: str) -> None:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=os.environ["HQUEUE_TLS_CA"])
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(certificate, key)
    TThreadedServer(
        HQueueSubscriberService.Processor(Printer()),
        TSSLServerSocket("127.0.0.1", int(port), ssl_context=context, validate_callback=require_broker),
        TBufferedTransportFactory(),
        TBinaryProtocolAcceleratedFactory(),
        daemon=True,
    ).serve()


if __name__ == "__main__":
    main(*sys.argv[1:])
