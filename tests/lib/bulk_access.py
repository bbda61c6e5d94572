# SPDX-License-Identifier: Apache-2.0
"""Creates many objects through libdrmq, because a drmqctl process for each would take minutes.

    bulk_access.py keys COUNT USER...        prints the id and the secret of COUNT new access keys of each user
    bulk_access.py hosts COUNT USER TOPIC    denies writing from COUNT networks
    bulk_access.py deny 1 PRINCIPAL TOPIC    denies reading, even if drmqctl would reject the principal"""
import ctypes
import os
import sys

lib = ctypes.CDLL(os.environ["DRMQ_BUILD"] + "/lib/libdrmq.so.0")
lib.drmq_client_error.restype = ctypes.c_char_p
client = ctypes.c_void_p()
kind, count, names = sys.argv[1], int(sys.argv[2]), [name.encode() for name in sys.argv[3:]]


def check(result: int) -> None:
    if result < 0:
        sys.exit(lib.drmq_client_error(client).decode())


check(lib.drmq_client_new(None, ctypes.byref(client)))
if kind == "keys":
    secret, key_id = ctypes.c_char_p(), ctypes.c_uint64()
    for user in names * count:
        check(lib.drmq_key_create(client, user, b"", ctypes.c_uint64(0), ctypes.byref(secret), ctypes.byref(key_id)))
        print(f"DRMQ{key_id.value:016X}\t{(secret.value or b'').decode()}")
elif kind == "deny":
    acl = (ctypes.c_char_p * 7)(names[0], b"*", b"topic", names[1], b"literal", b"read", b"deny")
    check(lib.drmq_acl_add(client, acl, ctypes.c_size_t(1)))
else:
    fields = [field for i in range(count) for field in (
        b"User:" + names[0], b"10.%d.%d.0/24" % divmod(i, 250), b"topic", names[1], b"literal", b"write", b"deny")]
    check(lib.drmq_acl_add(client, (ctypes.c_char_p * len(fields))(*fields), ctypes.c_size_t(count)))
