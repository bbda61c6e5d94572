#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# No node serves below FEATURE_LEVEL_FLOOR, so only the code that reads stored data may know a level up to that one.
. "$(dirname "$0")/tap.bash"

floor=$(sed -n 's/^#define FEATURE_LEVEL_FLOOR \([0-9]*\)u$/\1/p' lib/base/feature-level.h)

# These apply, read or repair what an older release has stored.
readers='lib/offline/[a-z-]+|lib/state/cluster/review|lib/state/topics/(deletions|policy)|drmq-snapshot/restore|drmqd/core/conn/forgers'
# These keep a node or a client away from data below the floor.
guards='lib/base/feature-level|lib/client/call|drmqd/config-load|drmqd/core/(node/level|cluster/floor|cluster/birth|peering|peer/handshake'
guards+='|front/dispatch|report/health|service/topics-metadata|kafka/apis|shard/cleaner/cleaner-grouping)'

# Prints FILE: LINE for each line of the product's C code, without comments and strings.
# shellcheck disable=SC2016 # Perl
code() {
        files 'lib/*.[ch]' 'drmq*/*.[ch]' | xargs perl -0777 -ne '
                s{/\*.*?\*/|"(?:[^"\\\n]|\\.)*"}{}gs;
                print "$ARGV: $_\n" for grep /level/i, split /\n/'
}
lines=$(code)

perl -ne "print if /#define \\w*FEATURE_LEVEL\\w* (\\d+)/ && \$1 <= $floor" <<<"$lines" |
        grep -vE '^lib/(state/old-levels|base/feature-level)\.h:' | rule "only old-levels.h names a level up to $floor"
perl -ne "print if /feature_level(?:\\(.*\\))? *(?:[<>]=?|[!=]=) *([1-9]\\d*)/ && \$1 <= $floor" <<<"$lines" |
        rule "no level is compared with a number up to $floor"
files 'lib/*.[ch]' 'drmq*/*.[ch]' | xargs grep -l '#include "state/old-levels.h"' | grep -vxE "($readers)\\.c" |
        rule "only the readers of stored data include old-levels.h"
grep -w FEATURE_LEVEL_FLOOR <<<"$lines" | grep -vE "^($guards)\\.[ch]:" | rule "only the guards of the floor test it"

finish
