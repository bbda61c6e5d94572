#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# fetch-gcc.sh DIRECTORY — installs GCC 16 from conda-forge, as DIRECTORY/bin/cc and DIRECTORY/bin/gcc. It uses this system's
# headers and libraries, and its programs need nothing from DIRECTORY. The directory cannot be moved afterwards.
set -euo pipefail

directory=$(realpath -m "${1:?usage: fetch-gcc.sh DIRECTORY}")
command -v micromamba >/dev/null || { echo 'Fetching GCC 16 from conda-forge needs micromamba. Install it.' >&2 && exit 1; }
machine=$(uname -m)
prefix=$directory/conda
tools=$prefix/bin/$machine-conda-linux-gnu

micromamba create -y -q -p "$prefix" --override-channels -c conda-forge "gcc_impl_linux-${machine#x86_}=16"
# conda-forge's compiler would write its own directory into each program, as the first place to look for libraries.
sed -i 's/%{!static:-rpath [^}]*}//' "$prefix"/lib/gcc/*/*/specs

mkdir -p "$directory/bin"
printf '#!/usr/bin/env bash\nexec %q --sysroot=/ "$@"\n' "$tools-gcc" | install /dev/stdin "$directory/bin/gcc"
ln -sf gcc "$directory/bin/cc"
ln -sf "$tools-gcov" "$directory/bin/gcov"
