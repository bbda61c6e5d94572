#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# archive.sh VERSION OUTPUT ARCHITECTURE ROOT BUILD PROGRAM... - writes the portable archive of the programs to the directory
# OUTPUT. Their libraries come from ROOT, which is / or a sysroot, and the dashboard from the build directory BUILD.
# CC must compile for ARCHITECTURE. PACK_LEVEL is the level of compression, here and in wrap.py.
set -euo pipefail
umask 022

version=$1 arch=$3 root=${4%/} build=$5
name=drmq-$version-linux-$arch
source_dir=$(dirname "$0")/..
mkdir -p "$2"
work=$(mktemp -d "$2/work.XXXXXX")
trap 'rm -rf "$work"' EXIT
top=$work/$name
libraries=$top/lib/drmq-portable
licenses=$top/share/doc/drmq/licenses
triplet=x86_64-linux-gnu
[ "$arch" != arm64 ] || triplet=aarch64-linux-gnu

die() {
        echo "Cannot pack $name: $*" >&2
        exit 1
}

# credit ROOT PACKAGE...: copies the packages' licenses, and records where their source code is.
credit() {
        local package

        for package in "${@:2}"; do install -D -m 644 "$1/usr/share/doc/$package/copyright" "$licenses/$package.txt"; done
        # shellcheck disable=SC2016 # dpkg-query expands these
        dpkg-query --admindir="$1/var/lib/dpkg" -W -f '${Package}: apt-get source ${source:Package}=${source:Version}\n' "${@:2}" >>"$work/sources"
}

# The path and the package of each library, by its name.
declare -A paths owners seen used
while read -r package file; do
        paths[${file#*/lib/"$triplet"/}]=$root$file
        owners[${file#*/lib/"$triplet"/}]=${package%%:*}
done < <(dpkg-query --admindir="$root/var/lib/dpkg" -S "*/lib/$triplet/*.so*" | grep -v diversion)

# packaged_file NAME: prints the package's own file. If a later version was installed beside it, ldconfig has changed the link.
packaged_file() {
        local target name

        target=$(readlink "${paths[$1]}" || echo "$1")
        [ -z "${owners[$target]-}" ] || { echo "${paths[$1]}" && return; }
        for name in "${!owners[@]}"; do
                [[ $name != "$1".* || ${owners[$name]} != "${owners[$1]}" ]] || { echo "${paths[$name]}" && return; }
        done
        die "$1 is a link to $target, which is not in the package ${owners[$1]}."
}

# bundle NAME: copies a library and those that it needs, unless it is a part of glibc.
bundle() {
        local file needed

        [ -n "${paths[$1]-}" ] || die "no Debian package has the library $1. The archives are built on Debian 12."
        [ -z "${seen[$1]-}" ] && [ "${owners[$1]}" != libc6 ] || return 0
        seen[$1]=1
        used[${owners[$1]}]=1
        file=$(packaged_file "$1")
        install -D -m 644 "$file" "$libraries/${1##*/}"
        for needed in $(patchelf --print-needed "$file"); do bundle "$needed"; done
}

mkdir -p "$top/bin"
for program in "${@:6}"; do
        copy=$top/bin/${program##*/}
        "$triplet-strip" -o "$copy" "$program"
        # The names in a program are those that it is linked with, and those that it passes to dlopen().
        names=$(strings "$copy" | grep -xE 'lib[A-Za-z0-9_+.-]+\.so(\.[0-9]+)+')
        for library in $names; do bundle "$library"; done
        # Unlike RUNPATH, RPATH also applies to the libraries' own needs, and LD_LIBRARY_PATH does not override it.
        # shellcheck disable=SC2016 # the loader expands it
        patchelf --force-rpath --set-rpath '$ORIGIN/../lib/drmq-portable' "$copy"
done
# lib/io/portable.c recognizes the archive by this file.
bundle ossl-modules/legacy.so

compat=$libraries/libdrmq-glibc-compat.so
${CC:-cc} -std=gnu23 -D_GNU_SOURCE -O2 -fstack-protector-strong -fPIC -shared -s -Wl,-z,relro,-z,now -o "$compat" "$source_dir/packaging/glibc-compat.c"
"$source_dir/packaging/lower-glibc.py" "$compat" "$top"/bin/* "$libraries"/* || die "it would not run on glibc 2.34. The archives are built on Debian 12."

# Wheels and npm packages cannot hold links, so the archive has none.
install -D -m 644 -t "$top/share/drmq/dashboard" "$build"/share/drmq/dashboard/*
mkdir "$top/share/drmq/zoneinfo"
tar -C /usr/share/zoneinfo --dereference --hard-dereference --exclude={./posix,./right,./localtime} -c . |
        tar -C "$top/share/drmq/zoneinfo" -x
credit "$root" "${!used[@]}"
credit '' tzdata node-react node-react-dom node-scheduler
for section in 1 5 7 8; do install -D -m 644 -t "$top/share/man/man$section" "$source_dir"/man/*."$section"; done
install -m 644 "$build/man/drmq-protocol.7" "$top/share/man/man7"
install -m 644 "$source_dir/LICENSE" "$licenses/.."
cp -rL /usr/share/common-licenses "$licenses/"
{
        echo "This archive contains parts of these Debian 12 packages. Each command fetches the source code of one."
        echo "In libraries that need a glibc newer than 2.34, the list of imports was changed to use DRMQ's ${compat##*/}."
        sort -u "$work/sources"
} >"$licenses/README"

tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go=u,go-w \
        --mtime="$(sed -n '/^ -- /{s/.*>  //p;q}' "$source_dir/debian/changelog")" -I "gzip -n -${PACK_LEVEL:-9}" -cf "$work/archive" "$name"
mv "$work/archive" "$2/$name.tar.gz"
echo "Wrote $2/$name.tar.gz."
