"""The helper that breaks the connections of a running server."""

import os
import socket
from types import SimpleNamespace

import links


def test_a_descriptor_that_has_become_a_file_is_skipped(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as server, open(os.devnull) as file:
        host, port = server.getsockname()
        with socket.create_connection((host, port)) as client:
            monkeypatch.setattr(links, "_sockets", lambda pid: [file.fileno(), client.fileno()])

            assert links.cut(SimpleNamespace(pid=os.getpid()), [port]) == 1
            assert client.recv(1) == b""
