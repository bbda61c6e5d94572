# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the upgrade suites. The current build is on the PATH; $DRMQ_RELEASE is a built tree of the latest release.

load state

release_level=$(highest_level "${DRMQ_RELEASE:?is set by make check-upgrade}")

# old COMMAND...: runs a program or a function with the released programs on the PATH.
old() {
        PATH=$DRMQ_RELEASE/build/bin:$PATH "$@"
}

# compare_headers OLD NEW: a program that was compiled with the first drmq.h works with a library that has the second.
# libdrmq(3) lists the structures that may grow.
compare_headers() {
        local extensible

        mapfile -t extensible < <(sed -n '/^\.Ss Versions/,/^\.Pp/s/^\.Vt struct \([a-z_]*\).*/\1/p' \
                "$BATS_TEST_DIRNAME/../../man/libdrmq.3")
        "$BATS_TEST_DIRNAME/layout.py" "$1" "$2" "${extensible[@]}"
}

# ---- For tests that compare two daemons, "old" and "new" ----

# keeps COMMAND...: every line that the command prints for the release, it also prints for the current build.
keeps() {
        use_node old
        old "$@" | sort -u >before
        use_node new
        # A JSON field that was null, because its value was not known, may have a value now.
        "$@" | sed -E 'p; s/^([^ ]+): (number|string|boolean)$/\1: null/' | sort -u >after
        [ -s before ] || { echo "The release prints nothing for: $*" >&2 && return 1; }
        ! comm -23 before after | sed "s|^|$*: missing: |" | grep . >&2
}

options() { # TOOL [VERB]...
        "$@" --help all | sed -nE 's/^ +(-.*)/\1/p' | sed -E 's/  .*//' | grep -oE -- '--?[a-zA-Z0-9][a-z0-9-]*'
}

# Prints each metric of the report on stdin, once alone and once with each of its labels.
metric_names() {
        metric_families | perl -ne 'my ($m, @l) = split /[:,] |\n/; print "$m $_\n" for "", @l'
}

json_fields() {
        jq -r 'paths as $p | "\($p | map(numbers = "*") | join(".")): \(getpath($p) | type)"'
}

fields() { "$@" --json | json_fields; }

# keeps_columns ARGUMENT...: the piped output of drmqctl begins with the columns that the released drmqctl prints.
keeps_columns() {
        old drmqctl "$@" >before
        [ -s before ]
        drmqctl "$@" | cut -f "1-$(head -n 1 before | awk -F '\t' '{ print NF }')" >after
        # Ages and log positions advance between the two calls.
        diff <(sed -E 's/[0-9]+/0/g' before) <(sed -E 's/[0-9]+/0/g' after)
}
