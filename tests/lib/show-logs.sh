#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# show-logs.sh DIRECTORY...: prints the ends of the twelve logs in these directories that were written last.

find "$@" -xdev -maxdepth 5 -type f -size +0 \( -name log -o -name '*.log' \) -printf '%T@ %p\n' 2>/dev/null |
        sort -rn | uniq | cut -d ' ' -f 2- | xargs -rd '\n' grep -Il '' | head -n 12 | sort |
        xargs -rd '\n' tail -v -n 25 | cut -c 1-400
