"""Three nodes of `flotilla serve` whose peer connections pass through this process, which can cut any link for good.

A cut link loses all bytes, and neither end gets an error. The first bytes of a connection name the node that calls
(docs/internals/formats/frame.md). This needs no root.
"""

import socket
import socketserver
import threading
from contextlib import suppress
from functools import partial

from cluster import ThreeNodes
from stage import Stage

CALLER = slice(16, 24)
NODES = (1, 2, 3, 101, 102, 103)


class Switchboard(ThreeNodes):
    def __init__(self, stage: Stage) -> None:
        self._cuts: set[frozenset[int]] = set()
        self._servers: dict[int, socketserver.ThreadingTCPServer] = {}
        for node in NODES:
            server = socketserver.ThreadingTCPServer(("127.0.0.1", stage.port()), partial(self._serve, node))
            server.daemon_threads = True
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self._servers[node] = server
        super().__init__(stage)

    def cut(self, *links: tuple[int, int]) -> None:
        """These links are cut from now on, and no others."""
        self._cuts = set(map(frozenset, links))

    def close(self) -> None:
        for server in self._servers.values():
            server.shutdown()
            server.server_close()

    def _front(self, node: int) -> str:
        return f"127.0.0.1:{self._servers[node].server_address[1]}"

    def _common_flags(self, node: int) -> list[object]:
        managers = ",".join(f"{manager}={self._front(manager)}" for manager in self.http_port)
        return ["--id", node, "--managers", managers, "--advertise-peer", self._front(node)]

    def _serve(self, called: int, caller: socket.socket, *_: object) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.peer_port[called])) as node:
            hello = caller.recv(CALLER.stop, socket.MSG_PEEK | socket.MSG_WAITALL)
            link = frozenset((called, int.from_bytes(hello[CALLER], "little")))
            back = threading.Thread(target=self._carry, args=(link, node, caller), daemon=True)
            back.start()
            self._carry(link, caller, node)
            back.join()

    def _carry(self, link: frozenset[int], source: socket.socket, target: socket.socket) -> None:
        is_cut = False
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                is_cut = is_cut or link in self._cuts
                if not is_cut:
                    target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
