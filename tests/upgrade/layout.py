#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""layout.py OLD_HEADER NEW_HEADER [STRUCTURE]...

Prints what a program that was compiled with OLD_HEADER would get wrong in a library that was compiled with NEW_HEADER,
and exits with 1 if there is anything. Only the named structures may become larger.
"""

import json
import os
import re
import subprocess
import sys
import tempfile


def output_of(*command, **arguments):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **arguments).stdout


def children(node, kind):
    return [child for child in node.get("inner", []) if child["kind"] == kind]


def facts_of(header):
    """Returns the types, sizes, offsets and values that the compiler sees in a header, by their description."""
    tree = json.loads(output_of("clang-22", "-w", "-fsyntax-only", "-Xclang", "-ast-dump=json", "-x", "c", header))
    facts, numbers = {}, []
    for node in tree["inner"]:
        name = node.get("name", "")
        numbers += [constant["name"] for constant in children(node, "EnumConstantDecl")]
        if not name.startswith("drmq_"):
            continue
        if node["kind"] in ("FunctionDecl", "TypedefDecl"):
            facts[f"the type of {name}"] = node["type"]["qualType"]
        elif node.get("completeDefinition"):
            numbers.append(f"sizeof(struct {name})")
            for field in children(node, "FieldDecl"):
                facts[f"the type of {name}.{field['name']}"] = field["type"]["qualType"]
                numbers.append(f"offsetof(struct {name}, {field['name']})")
    numbers += re.findall(r"^#define (DRMQ_\w+) ", output_of("clang-22", "-w", "-E", "-dM", header), re.MULTILINE)

    prints = "".join(f'printf("%lld\\n", (long long) ({number}));\n' for number in numbers)
    with tempfile.TemporaryDirectory() as directory:
        output_of("cc", "-include", "stdio.h", "-include", header, "-o", f"{directory}/print", "-x", "c", "-",
                  input=f"int main(void) {{\n{prints}}}\n")
        facts.update(zip(numbers, map(int, output_of(f"{directory}/print").split()), strict=True))
    return facts


def main(old_header, new_header, *extensible):
    old, new = facts_of(old_header), facts_of(new_header)
    # A new group setting raises DRMQ_GROUP_KEYS, which is the size of no structure.
    may_grow = {f"sizeof(struct {name})" for name in extensible} | {"DRMQ_GROUP_KEYS"}
    grown = {fact for fact in may_grow if new.get(fact, 0) > old.get(fact, 0)}
    changed = [fact for fact in old if new.get(fact) != old[fact] and fact not in grown]
    for fact in changed:
        print(f"{fact} was {old[fact]}, and is now {new.get(fact, 'missing')}")
    return 1 if changed else 0


if __name__ == "__main__":
    os.environ["CCACHE_DISABLE"] = "1"  # it can return the syntax tree of another header
    sys.exit(main(*sys.argv[1:]))
