"""A TCP proxy on loopback that delays both directions. It neither limits nor drops anything."""

import asyncio
import contextlib
import threading
import time
from collections.abc import Iterator

HOST = "127.0.0.1"


async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    chunks: asyncio.Queue[tuple[float, bytes] | None] = asyncio.Queue()

    async def write() -> None:
        while item := await chunks.get():
            await asyncio.sleep(item[0] - time.monotonic())
            writer.write(item[1])
        writer.close()

    writing = asyncio.create_task(write())
    with contextlib.suppress(ConnectionError):
        while chunk := await reader.read(1 << 20):
            chunks.put_nowait((time.monotonic() + delay, chunk))
    chunks.put_nowait(None)
    await writing


async def start(port: int, delay: float) -> asyncio.Server:
    """Listens on a free port, and forwards to `port` with `delay` seconds each way."""

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.CancelledError, OSError), contextlib.closing(writer):
            back, onward = await asyncio.open_connection(HOST, port)
            await asyncio.gather(pump(reader, onward, delay), pump(back, writer, delay))

    return await asyncio.start_server(forward, HOST, 0, limit=1 << 20)


@contextlib.contextmanager
def proxy(port: int, delay: float) -> Iterator[int]:
    """Runs `start` in a thread, and yields its port."""
    with asyncio.Runner() as runner:
        server, is_over = runner.run(start(port, delay)), asyncio.Event()
        loop = runner.get_loop()
        thread = threading.Thread(target=loop.run_until_complete, args=[is_over.wait()])
        thread.start()
        try:
            yield server.sockets[0].getsockname()[1]
        finally:
            loop.call_soon_threadsafe(is_over.set)
            thread.join()
            server.close()
