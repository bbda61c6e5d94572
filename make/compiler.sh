#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# compiler.sh COMMAND...            fails, and says how to get a compiler, unless COMMAND is GCC 16, clang 22 or later
# compiler.sh --family COMMAND...   prints "gcc" or "clang"
# compiler.sh --find                prints the first usual command that is new enough, or else "cc"
set -u

# Sets $family and $version, and fails if the compiler is too old. The preprocessor answers, so a wrapper makes no difference.
identify() {
        read -r family version <<END
$(printf '#ifdef __clang__\nclang __clang_major__\n#elif defined __GNUC__\ngcc __GNUC__\n#endif\n' | env "$@" -E -P -x c - 2>/dev/null | grep .)
END
        case $family in
        gcc) [ "$version" -ge 16 ] ;;
        clang) [ "$version" -ge 22 ] ;;
        *) false ;;
        esac
}

case ${1-} in
--find)
        for command in cc gcc-16 clang-22; do
                identify "$command" && echo "$command" && exit
        done
        echo cc
        exit
        ;;
--family)
        shift
        identify "$@"
        echo "$family"
        exit
        ;;
esac

identify "$@" && exit
case $family in
gcc) found="is GCC $version" ;;
clang) found="is clang $version" ;;
*) found='is not installed, or is neither of them' ;;
esac
cat >&2 <<END
DRMQ needs GCC 16 or clang 22, but "$*" $found. Get one of them, and run make again:
  on Debian 12 or 13:   sudo apt-get install clang-22   (make finds it, unless you set CC)
  with micromamba:      make/fetch-gcc.sh ~/gcc-16 && export PATH=~/gcc-16/bin:\$PATH
END
exit 1
