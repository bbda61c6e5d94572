#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# deps.sh [--only-check|--list] SET... — installs the Debian packages of the sets that are missing, and is silent if none is.
# If it cannot install them, it names them and fails. --list only prints the packages of the sets.
#   build   what compiles the tree        check   what `make check` runs        more   fuzzing, lint, valgrind, crash tests
#   systemd   what `make check-systemd` needs in addition to check
#   deb     tools for `make deb`        package   what `make check-package` needs in addition to check and deb
#   dashboard   what bundles the dashboard        browser   what lints it and tests it, also behind a proxy
#   kafka   the clients that `make check-kafka` runs   interop   what `make check-interop` needs besides
#   java   what fetches and runs Apache Kafka
#   bench   what `make bench-publish` needs besides
#   sqs   what installs the clients that `make check-sqs` runs        clients   what tests clients/
#   libraries   the tools of `make clients`
#   bystanders   what `make check-bystanders` needs in addition to check and clients
#   model   what `make check-model` needs in addition to check
#   containers   what `make check-containers` needs in addition to check        ci   what only .ci/run needs
#   portable   what packs the portable archives        cross   what builds them for the other processor, and runs them
#   manual   what renders the site of `make manual`
set -euo pipefail

build=(binutils gcc libc6-dev make pkg-config libsystemd-dev libprotobuf-c-dev protobuf-c-compiler libzstd-dev liblz4-dev libsnappy-dev
        zlib1g-dev libjansson-dev libssl-dev libedit-dev libmicrohttpd-dev libgnutls28-dev libwslay-dev
        libcurl4-openssl-dev libexpat1-dev libjose-dev)
check=(bats curl g++ git gojq iproute2 jq kcat mold openssl perl procps python3 systemd strace tzdata zstd)
dashboard=(esbuild node-react node-react-dom)
browser=(chromium nginx-light)
# Node.js from elsewhere includes npm, and conflicts with Debian's.
command -v npm >/dev/null || browser+=(npm)
kafka=(kcat python3-boto3 python3-confluent-kafka python3-kafka python3-lz4 python3-snappy python3-zstandard libestr0 libfastjson4)
command -v npm >/dev/null || kafka+=(npm)
sqs=(kcat python3-boto3 php-cli php-xml php-symfony-amazon-sqs-messenger nginx-light)
command -v npm >/dev/null || sqs+=(npm)
libraries=()
command -v npm >/dev/null || libraries+=(npm)
clients=("${libraries[@]}" git pgbouncer postgresql python3-boto3 redis-server systemd)
bystanders=(haproxy)
model=(esbuild)
command -v node >/dev/null || model+=(nodejs)
bench=(iputils-ping kcat nftables parallel wrk)
java=(default-jdk-headless maven)
interop=(postgresql)
command -v npm >/dev/null || interop+=(npm)
deb=(build-essential debhelper "${dashboard[@]}")
package=(ccache clang-22 git lintian protobuf-compiler)
more=(git clang-22 libclang-rt-22-dev clang-format-22 clang-tidy-22 shellcheck mandoc groff-base valgrind e2fsprogs xfsprogs
        zsh fish nftables python3 user-mode-linux btrfs-progs kmod qemu-user
        binutils-aarch64-linux-gnu libc6-dev-arm64-cross libgcc-12-dev-arm64-cross)
manual=(mandoc)
containers=(buildah docker-compose mmdebstrap runc umoci)
systemd=(systemd-container dbus libnss-systemd libpam-systemd man-db sudo haproxy python3-boto3)
portable=(binutils patchelf python3 tzdata "${dashboard[@]}")
cross=(clang-22 mmdebstrap qemu-user binutils-aarch64-linux-gnu)
[ "$(uname -m)" != aarch64 ] || cross=(clang-22 mmdebstrap qemu-user binutils-x86-64-linux-gnu)

# What the build needs of each package: a program, a header or a pkg-config module. It may come from anywhere, so these decide
# on every system. For the packages that are not listed here, dpkg decides.
declare -A programs=([binutils]=ar [gcc]=${CC:-cc} [make]=make [pkg-config]=${PKG_CONFIG:-pkg-config}
        [protobuf-c-compiler]=protoc-gen-c)
declare -A headers=([libc6-dev]=stdio.h [libsnappy-dev]=snappy-c.h [libwslay-dev]=wslay/wslay.h)
declare -A modules=([libsystemd-dev]=libsystemd [libprotobuf-c-dev]=libprotobuf-c [libzstd-dev]=libzstd [liblz4-dev]=liblz4
        [zlib1g-dev]=zlib [libjansson-dev]=jansson [libssl-dev]=libssl [libedit-dev]=libedit [libmicrohttpd-dev]=libmicrohttpd
        [libgnutls28-dev]=gnutls [libcurl4-openssl-dev]=libcurl [libexpat1-dev]=expat [libjose-dev]=jose)

only_check=
only_list=
packages=()
for arg in "$@"; do
        case $arg in
        --only-check) only_check=1 ;;
        --list) only_list=1 ;;
        build) packages+=("${build[@]}") ;;
        check) packages+=("${check[@]}") ;;
        dashboard) packages+=("${dashboard[@]}") ;;
        browser) packages+=("${browser[@]}") ;;
        kafka) packages+=("${kafka[@]}") ;;
        sqs) packages+=("${sqs[@]}") ;;
        libraries) packages+=("${libraries[@]}") ;;
        clients) packages+=("${clients[@]}") ;;
        bystanders) packages+=("${bystanders[@]}") ;;
        model) packages+=("${model[@]}") ;;
        bench) packages+=("${bench[@]}") ;;
        java) packages+=("${java[@]}") ;;
        interop) packages+=("${interop[@]}") ;;
        deb) packages+=("${deb[@]}") ;;
        package) packages+=("${package[@]}") ;;
        more) packages+=("${more[@]}") ;;
        systemd) packages+=("${systemd[@]}") ;;
        portable) packages+=("${portable[@]}") ;;
        cross) packages+=("${cross[@]}") ;;
        manual) packages+=("${manual[@]}") ;;
        ci) packages+=(ccache) ;;
        containers) packages+=("${containers[@]}") ;;
        *)
                echo "usage: deps.sh [--only-check|--list] build|check|dashboard|browser|deb|package|more|kafka|sqs|libraries|clients|model|bench|java|interop|systemd|containers|portable|cross|manual|ci..." >&2
                exit 2
                ;;
        esac
done

if [ -n "$only_list" ]; then
        printf '%s\n' "${packages[@]}"
        exit 0
fi

has_apt() {
        command -v dpkg-query >/dev/null && command -v apt-get >/dev/null
}

# Sets $missing to the packages that are missing, and $lacking to their names on any system.
# shellcheck disable=SC2086 # CC, PKG_CONFIG and the flags may have several words
find_missing() {
        local installed name what

        installed=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' "${packages[@]}" 2>/dev/null | sed -n 's/^installed //p' || true)
        missing=() lacking=()
        for name in "${packages[@]}"; do
                if what=${programs[$name]-} && [ -n "$what" ]; then
                        command -v "${what%% *}"
                elif what=${headers[$name]-} && [ -n "$what" ]; then
                        ${programs[gcc]} ${CPPFLAGS-} ${CFLAGS-} -E -include "$what" -x c /dev/null
                elif what=${modules[$name]-} && [ -n "$what" ]; then
                        ${programs[pkg-config]} --exists "$what"
                else
                        ! has_apt || [[ " ${installed//$'\n'/ } " == *" $name "* ]]
                fi >/dev/null 2>&1 || missing+=("$name") lacking+=("${what:-$name}")
        done
}

fail() { # ADVICE
        printf 'These programs or development libraries are missing: %s\n%s\n' "${lacking[*]}" "$1" >&2
        exit 1
}

find_missing
[ ${#missing[@]} -gt 0 ] || exit 0
has_apt || fail "Install them with this system's package manager, and run make again. Debian calls them: ${missing[*]}"

install=(apt-get install -y --no-install-recommends "${missing[@]}")
[ -z "$only_check" ] || fail "Install them with: sudo ${install[*]}"

as_root=()
if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || fail "There is no sudo. As root, run: ${install[*]}"
        as_root=(sudo)
fi

echo "Installing these Debian packages: ${missing[*]}" >&2
log=$(mktemp)
trap 'rm -f "$log"' EXIT
# A parallel make can run this script several times at once, and apt fails if another instance has locked its lists.
in_turn=(flock --close "$0" "${as_root[@]}")
{
        "${in_turn[@]}" apt-get update -q &&
                "${in_turn[@]}" env DEBIAN_FRONTEND=noninteractive "${install[@]}" -o DPkg::Lock::Timeout=600
} >"$log" 2>&1 </dev/null || {
        cat "$log" >&2
        fail "They could not be installed. As root, run: ${install[*]}"
}
find_missing
[ ${#missing[@]} -eq 0 ] || fail 'Their Debian packages are installed. Check CC, CFLAGS, PKG_CONFIG and PKG_CONFIG_LIBDIR.'
