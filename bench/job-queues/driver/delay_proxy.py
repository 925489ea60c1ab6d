"""Forwards one local port to another, with a delay in each direction: delay_proxy.py PORT TARGET MILLISECONDS."""

import asyncio
import contextlib
import selectors
import sys
import time

# Far more than arrive within one delay. A full queue stops the reading.
MAX_CHUNKS = 1024
CHUNK_BYTES = 1 << 16


async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(MAX_CHUNKS)

    async def receive() -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(CHUNK_BYTES):
                await chunks.put((time.monotonic() + delay, data))
        await chunks.put((0, b""))

    receiving = asyncio.create_task(receive())
    with contextlib.suppress(ConnectionError):
        while True:
            due, data = await chunks.get()
            if not data:
                break
            await asyncio.sleep(due - time.monotonic())
            writer.write(data)
            await writer.drain()
    receiving.cancel()
    writer.close()


async def serve(port: int, target: int, delay: float) -> None:
    async def connect(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection("127.0.0.1", target)
        await asyncio.gather(forward(from_client, to_server, delay), forward(from_server, to_client, delay))

    server = await asyncio.start_server(connect, "127.0.0.1", port)
    print(f"serving on {port}", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    # With epoll, asyncio rounds every wait up to a whole millisecond.
    loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
    loop.run_until_complete(serve(port=int(sys.argv[1]), target=int(sys.argv[2]), delay=float(sys.argv[3]) / 1000))
