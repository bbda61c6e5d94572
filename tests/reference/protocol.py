# SPDX-License-Identifier: Apache-2.0
"""The Kafka wire format, driven by the message definitions in Kafka's own client jar. A message is a dict."""
import io
import json
import re
import socket
import struct
import zipfile

NUMBERS = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d"}
NO_ID = "00" * 16
DEFINITIONS = {}


def load_definitions(jars):
    with zipfile.ZipFile(next(jars.glob("kafka-clients-*.jar"))) as jar:
        for name in jar.namelist():
            if re.fullmatch(r"common/message/\w+\.json", name):
                definition = json.loads(re.sub(r"(?m)^\s*//.*$", "", jar.read(name).decode()))
                DEFINITIONS[definition["name"]] = definition


def api_names():
    return {d["apiKey"]: name.removesuffix("Request") for name, d in DEFINITIONS.items() if d["type"] == "request"}


def includes(versions, version):
    match = re.fullmatch(r"(\d+)(\+|-(\d+))?", versions)
    return bool(match) and int(match[1]) <= version <= (version if match[2] == "+" else int(match[3] or match[1]))


def write_varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + write_varint(n >> 7)


def read_varint(f):
    byte = f.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(f) << 7


def read_number(f, layout):
    return struct.unpack(layout, f.read(struct.calcsize(layout)))[0]


class Codec:
    def __init__(self, name, version):
        self.definition, self.version = DEFINITIONS[name], version
        self.is_flexible = includes(self.definition["flexibleVersions"], version)

    def has(self, field, versions):
        return includes(field.get(versions, "none"), self.version)

    def members(self, field):
        common = {s["name"]: s for s in self.definition.get("commonStructs", [])}
        return (field if "fields" in field else common[field["type"].removeprefix("[]")])["fields"]

    def default(self, field):
        kind, value = field["type"], field.get("default")
        if value == "null":
            return None
        if kind in NUMBERS:
            return str(value).lower() == "true" if kind == "bool" else int(str(value or 0), 0)
        if kind[0].isupper():
            return {f["name"]: self.default(f) for f in self.members(field) if self.has(f, "versions")}
        return {"string": value or "", "uuid": NO_ID, "bytes": b"", "records": b""}.get(kind, [])

    def write_length(self, value, layout):
        n = -1 if value is None else len(value)
        return write_varint(n + 1) if self.is_flexible else struct.pack(layout, n)

    def read_length(self, f, layout):
        return read_varint(f) - 1 if self.is_flexible else read_number(f, layout)

    def write(self, field, kind, value):
        if kind.startswith("[]"):
            return self.write_length(value, ">i") + b"".join(self.write(field, kind[2:], v) for v in value or [])
        if kind in NUMBERS:
            return struct.pack(NUMBERS[kind], value)
        if kind == "uuid":
            return bytes.fromhex(value)
        if kind.islower():
            data = value.encode() if isinstance(value, str) else value
            return self.write_length(data, ">h" if kind == "string" else ">i") + bytes(data or b"")
        if kind == field["type"] and self.has(field, "nullableVersions"):
            return b"\xff" if value is None else b"\1" + self.write_struct(self.members(field), value)
        return self.write_struct(self.members(field), value)

    def read(self, f, field, kind):
        if kind.startswith("[]"):
            n = self.read_length(f, ">i")
            assert n >= 0 or self.has(field, "nullableVersions"), f"{field['name']} is null"
            return None if n < 0 else [self.read(f, field, kind[2:]) for _ in range(n)]
        if kind in NUMBERS:
            return read_number(f, NUMBERS[kind])
        if kind == "uuid":
            return f.read(16).hex()
        if kind.islower():
            n = self.read_length(f, ">h" if kind == "string" else ">i")
            assert n >= 0 or self.has(field, "nullableVersions"), f"{field['name']} is null"
            return None if n < 0 else f.read(n).decode() if kind == "string" else f.read(n)
        if kind == field["type"] and self.has(field, "nullableVersions") and read_number(f, ">b") < 0:
            return None
        return self.read_struct(f, self.members(field))

    def write_struct(self, fields, values):
        """Values that this version has no field for are left out. Tagged fields are never sent."""
        assert values.keys() <= {f["name"] for f in fields}, values.keys()
        return b"".join(self.write(f, f["type"], values.get(f["name"], self.default(f))) for f in fields
                        if self.has(f, "versions") and not self.has(f, "taggedVersions")) + b"\0" * self.is_flexible

    def read_struct(self, f, fields):
        fields = [field for field in fields if self.has(field, "versions")]
        tagged = {int(field["tag"]): field for field in fields if self.has(field, "taggedVersions")}
        values = {field["name"]: self.default(field) if field in tagged.values() else self.read(f, field, field["type"])
                  for field in fields}
        for _ in range(read_varint(f) if self.is_flexible else 0):
            field, data = tagged[read_varint(f)], f.read(read_varint(f))
            values[field["name"]] = self.read(io.BytesIO(data), field, field["type"])
        return values

    def encode(self, values):
        return self.write_struct(self.definition["fields"], values)

    def decode(self, f):
        values = self.read_struct(f, self.definition["fields"])
        assert not f.read(), "bytes are left over"
        return values


class Connection:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=45)
        self.input = self.socket.makefile("rb")

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, api, version, values):
        codec = Codec(api + "Request", version)
        message = struct.pack(">hhih", codec.definition["apiKey"], version, 1, 6) + b"client" + \
            b"\0" * codec.is_flexible + codec.encode(values)
        self.socket.sendall(struct.pack(">i", len(message)) + message)

    def receive(self, api, version):
        """Returns None if the broker has closed the connection."""
        try:
            size = self.input.read(4)
        except ConnectionResetError:
            return None
        if not size:
            return None
        codec, f = Codec(api + "Response", version), io.BytesIO(self.input.read(struct.unpack(">i", size)[0]))
        f.read(4 + (codec.is_flexible and api != "ApiVersions"))
        return codec.decode(f)

    def call(self, api, version, **values):
        self.send(api, version, values)
        return self.receive(api, version)
