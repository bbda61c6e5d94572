#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The layout of the Node library. tests/clients/node.bats checks its types and runs eslint.
. "$(dirname "$0")/tap.bash"

prettier=build/typescript/node_modules/.bin/prettier
need "$prettier"

# A file can import from its own folder and from those of a lower level. That includes imports of types.
upward_imports() {
        # shellcheck disable=SC2016 # the variables are Perl's
        files 'clients/node/src/*.ts' | xargs perl -ne '
                BEGIN { %level = ("base/" => 1, "jobs/" => 2, "worker/" => 3, "outbox/" => 4, "testing/" => 4, "" => 5) }
                ($own) = $ARGV =~ m|src/(.*?)[^/]+$|;
                print "$ARGV is in a folder without a level\n" if $. == 1 && !$level{$own};
                while (m{(?:from|import) ?\(?"(\.\.?/)([^"]*?)[^/"]+"}g) {
                        $other = $1 eq "./" ? "$own$2" : $2;
                        print "$ARGV:$.: $_" if $other ne $own && ($level{$other} // 6) >= $level{$own};
                }
                close ARGV if eof'
}

{ "$prettier" --list-different clients/node/{src,test} 2>&1 || echo "prettier failed"; } | rule "Prettier would change nothing (make format)"
upward_imports | rule "the imports of the Node library point only downwards"
{ grep -n '"resolved"' {clients/node,tests/clients}/package-lock.json || true; } | rule "the lock files name no registry"

finish
