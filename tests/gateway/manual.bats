#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The site of `make manual`. It is tested in this suite because the dashboard's tests provide the browser.

bats_require_minimum_version 1.5.0

root=$BATS_TEST_DIRNAME/../..
python=$root/build/venv/manual/bin/python

# Changes to a tree with an index, one guide and one man page.
small_tree() {
        cd "$BATS_TEST_TMPDIR" || return
        mkdir docs man deploy
        cp -r "$root/make" .
        printf '%s\n' '.Dd May 1, 2026' '.Dt DRMQ 7' .Os '.Sh NAME' '.Nm drmq' '.Nd a queue' >man/drmq.7
        printf '%s\n' '# Index' '## First part' '| Page |' '| --- |' '| [A guide](guide.md) |' >docs/README.md
        printf '%s\n' '# Guide' '## Use `--it`, twice' '## Use `--it`, twice' >docs/guide.md
        echo '<b>text</b>' >'deploy/a file'
}

@test "the manual has no broken link, and can be read and searched from file://" {
        env -u MAKEFLAGS make -s -C "$root" manual B="$BATS_TEST_TMPDIR"
        node "$BATS_TEST_DIRNAME/manual-search.mjs" "$BATS_TEST_TMPDIR/manual"
        url=file://$BATS_TEST_TMPDIR/manual node "$root/drmq-gateway/web/tests/manual.js" 3>&-
}

@test "links lead to pages, headings, directories and files, and the navigation follows the index" {
        small_tree
        echo '[a](#use---it-twice-1) [b](../man/drmq.7) [c](../deploy/) drmq(7), NAME, and *in* drmq(7) or drmq(7).' >>docs/guide.md
        "$python" make/manual.py build/manual man/drmq.7
        [ "$(sed -n '/^<p>/s/<[^>]*>//gp' build/manual/docs/guide.html)" = 'a b c drmq(7), NAME, and in drmq(7) or drmq(7).' ]
        [ "$(grep '^<p>' build/manual/docs/guide.html | grep -oP 'href="\K[^"]*' | xargs)" = \
                "guide.html#use---it-twice-1 $(echo ../{man/drmq.7.html,deploy.html,man/drmq.7.html{'#NAME',,}})" ]
        grep -qF 'href="deploy/a%20file.html"' build/manual/deploy.html
        grep -qF '&lt;b&gt;text' 'build/manual/deploy/a file.html'
        grep -qF '<b>First part</b><a href="../docs/guide.html">A guide</a>' build/manual/man/drmq.7.html
}

@test "the reference reports each kind of public name that has no description" {
        small_tree
        mkdir -p build clients/python clients/node/src
        ln -s "$root/build/typescript" build/
        cp -r "$root/clients/python/drmq" clients/python
        cp "$root"/clients/node/*.json clients/node
        cat >clients/python/drmq/planted.py <<'END'
"""A module."""
def function(): ...
class Class:
    """A class.

    Attributes:
        described: A field.
    """
    described: int
    field: int
    def __init__(self): self._private, self.attribute = 1, 2
    async def method(self): ...
    def hidden(self): ":meta private:"
END
        sed -i 's/, help="log each finished job[^"]*"//' clients/python/drmq/_command.py
        sed 's/ *log each finished job.*//' "$root/clients/node/src/command.ts" >clients/node/src/command.ts
        echo 'export { Class } from "./testing.js";' >clients/node/src/index.ts
        cat >clients/node/src/testing.ts <<'END'
type Options = { field: number };
/** A class. */
export class Class {
  method(options: Options) {}
  private secret = 1;
  /** @internal */
  hidden = 1;
}
END
        run -0 make/reference.py python node commands
        diff <(echo "$output") <(printf '%s has no description\n' 'python: '{function,Class.{field,attribute,method}} \
                'node: '{Class.method,Options{,.field}} 'commands: drmq-tasks'{,-node}' --log-jobs')
}

@test "a changed docstring makes the reference out of date until it is regenerated" {
        small_tree
        mkdir -p build clients/python clients/node
        ln -s "$root/build/typescript" build/
        cp -r "$root/clients/python/drmq" clients/python
        cp -r "$root"/clients/node/{src,*.json} clients/node
        cp -r "$root/docs/reference" docs
        make/reference.py --write
        cat >clients/python/drmq/planted.py <<'END'
"""A module."""
def planted(): "Its anchor is that of the class, too."
class Planted: "A class."
def take(what: Planted): "It links to the class."
END
        run -0 make/reference.py --check
        [ "$output" = 'docs/reference/python.md is out of date. Run: make library-reference' ]
        make/reference.py --write
        run -0 make/reference.py --check
        [ -z "$output" ]
        [ "$(head -n 1 docs/reference/python.md)" = '# Python reference' ]
        grep -qx 'See also: ..Planted..(#planted-1)' docs/reference/python.md
}

@test "a broken link, anchor or mention, or an image from the network, fails the build" {
        small_tree
        while IFS='|' read -r text error; do
                printf '# Planted\n\n%s\n' "$text" >docs/planted.md
                run -1 "$python" make/manual.py build/manual man/drmq.7
                [ "$output" = "docs/planted.md: $error" ]
                [ ! -e build/manual ]
        done <<'END'
[a](missing.md)|missing.md does not exist
[a](../../docs/guide.md)|../../docs/guide.md does not exist
[a](guide.md#missing)|docs/guide.md has no heading #missing
[a](../man/drmq.7#MISSING)|man/drmq.7 has no heading #MISSING
See drmq-missing(1).|man/drmq-missing.1 does not exist
![a](missing.png)|missing.png does not exist
![a](https://example.org/a.png)|https://example.org/a.png would be loaded from the network
END
}
