# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# The build flags and the tools that CI, the release check and the soak share. Source it at the top of the tree.

cores=$(nproc)
export MAKEFLAGS=-j$cores DEVELOPER=1 CRASH_LOG=1
# All tests must run, unless the processor lacks an instruction or only root can reach this directory.
export DRMQ_MAY_SKIP='no SSE4\.2|nobody may not run the tools'

# The tests and all package builds use the same flags, so the product is compiled once. Line numbers are enough for a
# report, and full debug information takes a fifth of a build.
export DEB_CFLAGS_APPEND=-g1
export PATH=/usr/lib/ccache:$PATH CCACHE_DIR=$PWD/build/ccache CCACHE_DEPEND=1 CCACHE_NOHASHDIR=1 CCACHE_IGNOREOPTIONS=-Werror
export CCACHE_SLOPPINESS=include_file_ctime,include_file_mtime,locale CCACHE_NOINODECACHE=1
CFLAGS=$(debian/rules -s print-CFLAGS)
CPPFLAGS=$(debian/rules -s print-CPPFLAGS)
export CFLAGS CPPFLAGS
# shellcheck disable=SC2034 # used by the callers
sanitize=('SANITIZE=address,undefined' 'CFLAGS=-Og -g1' CPPFLAGS= UNIT_CFLAGS=-O0)

# The shim of a version manager takes ten times as long to start as Python does.
python_directory=$(python3 -c 'import os, sys; print(os.path.dirname(sys.executable))')
[ "$python_directory" = /usr/bin ] || PATH=$python_directory:$PATH
