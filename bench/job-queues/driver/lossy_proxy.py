"""Forwards one local port to another: lossy_proxy.py PORT TARGET.

On SIGUSR1, it discards the data of both directions for a while, and then resets every connection.
"""

import asyncio
import contextlib
import signal
import socket
import struct
import sys

# Many jobs finish in this time, but no heartbeat times out.
LOSS_SECONDS = 1
# Closing a socket that lingers for 0 s sends a reset.
NO_LINGER = struct.pack("ii", 1, 0)


class Proxy:
    def __init__(self, target: int) -> None:
        self._target = target
        self._is_losing = False
        self._writers: set[asyncio.StreamWriter] = set()

    async def serve(self, port: int) -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, self._lose)
        server = await asyncio.start_server(self._connect, "127.0.0.1", port)
        print(f"serving on {port}", flush=True)
        await server.serve_forever()

    async def _connect(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection("127.0.0.1", self._target)
        await asyncio.gather(self._forward(from_client, to_server), self._forward(from_server, to_client))

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(sys.maxsize):
                if not self._is_losing:
                    writer.write(data)
                    await writer.drain()
        self._writers.remove(writer)
        writer.close()

    def _lose(self) -> None:
        self._is_losing = True
        asyncio.get_running_loop().call_later(LOSS_SECONDS, self._reset)

    def _reset(self) -> None:
        for writer in self._writers:
            if not writer.is_closing():
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
                writer.transport.abort()
        self._is_losing = False


if __name__ == "__main__":
    asyncio.run(Proxy(target=int(sys.argv[2])).serve(port=int(sys.argv[1])))
