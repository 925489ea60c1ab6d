"""The frame that sdk/protocol.md shows in bytes does what the page says."""

import re
import socket

from support import HERE, Broker


def test_the_frame_in_the_manual_puts_its_message(broker: Broker) -> None:
    page = (HERE / "../protocol.md").read_text()
    frame = bytes.fromhex("".join(re.findall(r"^(?:[0-9a-f]{2} )+ ", page, re.MULTILINE)))
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    broker.create_queue("orders", 32)
    host, port = broker.address.split(":")
    with socket.create_connection((host, int(port))) as connection, connection.makefile("rb") as reader:
        connection.sendall(frame)
        reply = reader.read(int.from_bytes(reader.read(4), "big"))
    # A reply of kind 2 repeats the method and the sequence id, and has a struct as field 0.
    assert reply.startswith(b"\x80\x01\x00\x02" + frame[8:23] + b"\x0c\x00\x00")
    [row] = broker.rows("scan", "orders")
    assert (row["topic"], row["value"], row["headers"], row["partition"]) == ("paid", "17", {"hq-key": "a"}, 12)
