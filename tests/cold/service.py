# SPDX-License-Identifier: Apache-2.0
"""A small S3 service on loopback for faults.bats. It keeps objects in memory and does not check signatures.

Like a bucket with Object Lock, it rejects an upload without a checksum. It uses these files in its working directory:
"port" gets its port, "requests" a line for each request, and "fault" may hold a mode and a regular expression. A
request whose line matches the expression fails in that mode. A line begins with its own number in the file.
If "unconditional" exists, the service ignores If-None-Match.
"""
import base64
import hashlib
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

Response = tuple[int, bytes, dict[str, str]]

objects: dict[str, bytes] = {}
uploads: dict[str, dict[int, bytes]] = {}
lock = threading.Lock()


def xml(status: int, root: str, text: str) -> Response:
    return status, f"<{root}>{text}</{root}>".encode(), {}


def error(status: int, code: str) -> Response:
    return xml(status, "Error", f"<Code>{code}</Code>")


def listing(query: dict[str, str]) -> Response:
    return xml(200, "ListBucketResult", "<IsTruncated>false</IsTruncated>" + "".join(
        f"<Contents><Key>{key}</Key><Size>{len(data)}</Size>"
        f"<LastModified>{time.strftime('%FT%T.000Z', time.gmtime())}</LastModified></Contents>"
        for key, data in sorted(objects.items())
        if key.startswith(query["prefix"]) and key > query.get("start-after", "")))


def multipart(method: str, key: str, query: dict[str, str], body: bytes) -> Response:
    if "uploads" in query:
        uploads[key] = {}
        return xml(200, "InitiateMultipartUploadResult", "<UploadId>1</UploadId>")
    if key not in uploads:
        return error(404, "NoSuchUpload")
    if method == "PUT":
        uploads[key][int(query["partNumber"])] = body
        return 200, b"", {"ETag": "1"}
    parts = uploads.pop(key)
    if method == "POST":
        objects[key] = b"".join(parts.values())
    return xml(200, "CompleteMultipartUploadResult", "<ETag>1</ETag>")


def fault_for(request: str) -> str:
    with open("requests", "a+") as log:
        log.seek(0)
        line = f"{len(log.readlines()) + 1} {request}"
        print(line, file=log)
    mode, _, pattern = Path("fault").read_text().rstrip("\n").partition(" ")
    return mode if re.search(pattern, line) else ""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def execute(self, body: bytes) -> Response:
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        key = url.path[1:] if self.headers["Host"].startswith("bucket.") else url.path[len("/bucket/"):]
        if self.command == "PUT" and base64.b64decode(self.headers["Content-MD5"] or "") != hashlib.md5(body).digest():
            return error(400, "InvalidRequest")
        if not key:
            return listing(query)
        if query.keys() & {"uploads", "uploadId"}:
            return multipart(self.command, key, query, body)
        if self.headers["If-None-Match"] and key in objects and not Path("unconditional").exists():
            return error(412, "PreconditionFailed")
        if self.command == "PUT":
            objects[key] = body
            return 200, b"", {"ETag": "1"}
        if key not in objects:
            return error(404, "NoSuchKey")
        if self.command == "DELETE":
            del objects[key]
            return 204, b"", {}
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        if data := objects[key][first:last + 1]:
            return 206, data, {"Content-Range": f"bytes {first}-{first + len(data) - 1}/{len(objects[key])}"}
        return error(416, "InvalidRange")

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        with lock:
            mode = fault_for(f"{self.command} {self.path}")
            rejections = {"busy": error(503, "SlowDown"), "denied": error(403, "AccessDenied")}
            status, body, headers = rejections.get(mode) or self.execute(body)
        self.close_connection = True  # libcurl itself would repeat a request that fails on a reused connection
        if mode == "lost":
            return
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body)), "Connection": "close"}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = serve


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
Path("fault").touch()
Path("port").write_text(str(server.server_port))
server.serve_forever()
