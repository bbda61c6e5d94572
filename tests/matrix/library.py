# SPDX-License-Identifier: Apache-2.0
"""The part of libdrmq that the matrix uses."""
import contextlib
import ctypes as c
import pathlib
import shutil

from kinds import Message

lib = c.CDLL(pathlib.Path(shutil.which("drmqd")).parent.parent / "lib/libdrmq.so.0")
for name in "drmq_consumer_message", "drmq_member_message", "drmq_message_key", "drmq_message_value":
    getattr(lib, name).restype = c.c_void_p
lib.drmq_message_timestamp_ms.restype = c.c_int64
lib.drmq_client_error.restype = c.c_char_p


class Header(c.Structure):
    _fields_ = [("name", c.c_char_p), ("value", c.c_char_p), ("value_size", c.c_size_t)]


class Outgoing(c.Structure):
    _fields_ = [("topic", c.c_char_p), ("partition", c.c_uint32), ("key", c.c_char_p), ("key_size", c.c_size_t),
                ("value", c.c_char_p), ("value_size", c.c_size_t), ("headers", c.POINTER(Header)),
                ("n_headers", c.c_size_t), ("timestamp_ms", c.c_int64), ("tag", c.c_uint64),
                ("deliver_at_ms", c.c_int64), ("expires_at_ms", c.c_int64)]


@contextlib.contextmanager
def opened(node, kind, *arguments):
    """Yields call(verb, ...), which calls drmq_KIND_VERB() on a new producer, consumer or member."""
    client, handle = c.c_void_p(), c.c_void_p()

    def call(verb, *arguments):
        result = getattr(lib, f"drmq_{kind}_{verb}")(handle, *arguments)
        assert result >= 0, lib.drmq_client_error(client)
        return result

    assert lib.drmq_client_new(node.socket.encode(), c.byref(client)) == 0
    try:
        assert getattr(lib, f"drmq_{kind}_new")(client, *arguments, c.byref(handle)) == 0
        yield call
    finally:
        getattr(lib, f"drmq_{kind}_free")(handle)
        lib.drmq_client_free(client)


def copy(pointer, size):
    return c.string_at(pointer, size.value) if pointer else None


def message(pointer):
    m, size, name_size, headers = c.c_void_p(pointer), c.c_size_t(), c.c_size_t(), []
    for i in range(lib.drmq_message_n_headers(m)):
        name, value = c.c_void_p(), c.c_void_p()
        lib.drmq_message_header(m, c.c_size_t(i), c.byref(name), c.byref(name_size), c.byref(value), c.byref(size))
        headers.append((copy(name, name_size).decode(), copy(value, size)))
    return Message(copy(lib.drmq_message_key(m, c.byref(size)), size),
                   copy(lib.drmq_message_value(m, c.byref(size)), size),
                   tuple(headers), lib.drmq_message_timestamp_ms(m))


def poll(call):
    n = call("poll", c.c_size_t(100), c.c_uint64(100_000))
    return [message(call("message", c.c_size_t(i))) for i in range(n)]
