# SPDX-License-Identifier: Apache-2.0
import http.server
import threading

import pytest

from test_workers import server, w  # noqa: F401


@pytest.fixture
def log(capfd):
    """Returns what the workers have logged so far."""
    parts = []
    return lambda: parts.append(capfd.readouterr().err) or "".join(parts)


@pytest.fixture
def serve(request):
    """Starts an HTTP server, and returns its address. `respond(request, body)` returns a status and a body."""
    def start(respond):
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                while "Transfer-Encoding" in self.headers:
                    body += (chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2])
                    if not chunk:
                        break
                status, content = respond(self, body)
                self.wfile.write(b"HTTP/1.0 %d -\r\nContent-Length: %d\r\n\r\n%b" % (status, len(content), content))

        mock = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=mock.serve_forever, args=[0.02], daemon=True).start()
        request.addfinalizer(mock.shutdown)
        return f"127.0.0.1:{mock.server_port}"
    return start
