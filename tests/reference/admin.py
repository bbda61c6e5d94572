#!/usr/bin/python3 -B
# SPDX-License-Identifier: Apache-2.0
"""admin.py ADDRESS API VERSION FIELDS: sends one request, and prints its response. Both are JSON.

The field Password of an upsertion is replaced by a salt and the salted password."""
import hashlib
import json
import sys

import protocol
from differential import JARS

address, api, version, fields = sys.argv[1:]
fields = json.loads(fields)
for u in fields.get("Upsertions", []):
    u.update(Iterations=4096, Salt=b"a salt that is longer than the one that DRMQ makes")
    u["SaltedPassword"] = hashlib.pbkdf2_hmac(["sha256", "sha512"][u["Mechanism"] - 1], u.pop("Password").encode(),
                                              u["Salt"], u["Iterations"])
protocol.load_definitions(JARS)
print(json.dumps(protocol.Connection(int(address.split(":")[1])).call(api, int(version), **fields)))
