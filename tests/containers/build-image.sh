#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# build-image.sh DIRECTORY - builds the image without a registry, and unpacks it into DIRECTORY/bundle. The image's own
# settings go to DIRECTORY/image.json. With DRMQ_PREBUILT=1, the image gets the programs in $DRMQ_BUILD instead of compiling.
# Further arguments go to `buildah build`, such as --build-arg PGO=no.
set -euo pipefail

mkdir -p "$1"
work=$(realpath "$1")
cd "$(dirname "$0")/../.."

buildah() {
        command buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs "$@"
}

import_image() { # NAME SOURCE DESTINATION
        local container

        container=$(buildah from scratch)
        buildah add --quiet "$container" "$2" "$3" >/dev/null
        buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
        buildah commit --quiet --rm "$container" "$1" >/dev/null
}

clean_up() {
        rm -rf "${work:?}"/{storage,run,out,oci}
}

clean_up
trap clean_up EXIT
if [ ! -e "$work/base.tar" ]; then
        mmdebstrap --quiet --variant=apt bookworm "$work/new.tar"
        mv "$work/new.tar" "$work/base.tar"
fi
import_image drmq-test-base "$work/base.tar" /
import_image drmq-test-micromamba "$(realpath "$(command -v micromamba)")" /bin/micromamba

file=deploy/container/Containerfile
if [ -n "${DRMQ_PREBUILT:-}" ]; then
        install -s -D -t "$work/out/usr/local/bin" "$DRMQ_BUILD"/bin/{drmqd,drmqctl,drmq-send,drmq-recv,drmq-snapshot,drmq-bench,drmq-gateway,drmq-mirror}
        cp -r "$DRMQ_BUILD/share" "$work/out/usr/local/"
        import_image drmq-test-programs "$work/out" /out
        sed '/ AS build$/,/^$/c FROM drmq-test-programs AS build' "$file" >"$work/Containerfile"
        file=$work/Containerfile
fi

# The downloads of the build trust the same certificates as this machine.
[ ! -d /usr/local/share/ca-certificates ] || set -- "$@" --volume /usr/local/share/ca-certificates:/usr/local/share/ca-certificates:ro

# Only Docker's image format has a health check.
echo "Building the image. The log is $work/build.log."
if ! buildah build --pull-never --isolation chroot --format docker --build-arg BASE=drmq-test-base -f "$file" \
        --build-arg MICROMAMBA=drmq-test-micromamba "${@:2}" -t drmq-test . >"$work/build.log" 2>&1; then
        tail -n 30 "$work/build.log" >&2
        exit 1
fi
buildah inspect --type image drmq-test | jq .Docker.config >"$work/image.json"
buildah push --quiet --disable-compression drmq-test "oci:$work/oci:drmq"
rm -rf "$work/bundle"
umoci unpack --image "$work/oci:drmq" "$work/bundle"
