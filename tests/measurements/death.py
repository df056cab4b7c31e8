#!/usr/bin/env python3
"""How long after SIGKILL a process's connections are closed, by how much memory it holds and in which pages.

Linux gives the memory back first. Prints a table in Markdown; needs some 6 GB of free memory.
"""

import mmap
import os
import signal
import socket
import statistics
import time

RUNS = 5
MEGABYTES = (400, 2000, 6000)
PAGES = {"4 KiB": mmap.MADV_NOHUGEPAGE, "2 MiB": mmap.MADV_HUGEPAGE}


def hold(listener, megabytes, advice):
    """Accepts one connection, touches so much memory, says so, and waits for its end."""
    connection, _ = listener.accept()
    held = mmap.mmap(-1, megabytes << 20, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    held.madvise(advice)
    for place in range(0, len(held), 4096):
        held[place] = 1
    connection.send(b"!")
    signal.pause()


def closed_after(megabytes, advice):
    """Gives the milliseconds from the kill of such a process to the end of its connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        process = os.fork()
        if process == 0:
            hold(listener, megabytes, advice)
        connection = socket.create_connection(listener.getsockname())
    with connection:
        connection.recv(1)
        killed = time.perf_counter()
        os.kill(process, signal.SIGKILL)
        connection.recv(1)
        after = time.perf_counter() - killed
    os.waitpid(process, 0)
    return after * 1000


print("| memory  | " + " | ".join(f"{pages} pages" for pages in PAGES) + " |")
print("|---------|" + "-------------|" * len(PAGES))
for size in MEGABYTES:
    middles = (statistics.median(closed_after(size, advice) for _ in range(RUNS)) for advice in PAGES.values())
    print(f"| {size:4} MB | " + " | ".join(f"{middle:8.0f} ms" for middle in middles) + " |")
