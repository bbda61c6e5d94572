#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Each header stands alone: it compiles as the only thing a file includes.
. "$(dirname "$0")/tap.bash"

eval "flags=(${LINT_CFLAGS:?is set by make lint})"

changed_files lib/base/macro.h '*.h' | while read -r header; do
        output=$(echo "#include \"$header\"" | ${CC:-cc} "${flags[@]:?}" -Werror -fsyntax-only -x c - 2>&1) ||
                echo "$header: $(grep -m 1 error <<<"$output")"
done | rule "each header compiles alone"

files 'lib/*.h' 'drmq*/*.h' 'tests/*.h' | while read -r header; do
        [ "$header" = lib/drmq.h ] || grep -q '^#pragma once$' "$header" || echo "$header: no #pragma once"
done | rule "each header says #pragma once"

# Programs that use the library choose their own compiler and standard.
for standard in c99 c11 c17 c23 c++11 c++17 c++23; do
        for compiler in "${CC:-cc}" clang-22; do
                $compiler -x "${standard%??}" -std="$standard" -Wall -Wextra -pedantic -Werror -fsyntax-only -include lib/drmq.h - \
                        <<<'int main(void) { return !drmq_version(); }' 2>&1 || echo "$compiler -std=$standard fails"
        done
done | rule "lib/drmq.h compiles as C99, as C++11, and as later versions of both"

for part in drmq-gateway/openapi/*.json; do
        grep -qF "#embed \"../openapi/${part##*/}\"" drmq-gateway/api/openapi.c || echo "$part: no #embed in drmq-gateway/api/openapi.c"
done | rule "the gateway embeds each part of its OpenAPI document"

finish
