#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# deps.sh [--only-check] SET... — installs the Debian packages of the sets that are missing; says nothing where all are there.
#   build   what compiles the tree        check   what `make check` runs        more   fuzzing, lint, valgrind, crash tests
#   systemd   what `make check-systemd` needs in addition to check
#   deb     tools for `make deb`        package   what `make check-package` needs in addition to check and deb
#   dashboard   what bundles the dashboard        browser   what lints it and tests it, also behind a proxy
#   kafka   the clients that `make check-kafka` runs   interop   what `make check-interop` needs besides
#   java   what fetches and runs Apache Kafka   bullmq   the peer of `make bench-jobs`
#   sqs   what installs the clients that `make check-sqs` runs        clients   what builds and tests clients/
#   containers   what `make check-containers` needs in addition to check        ci   what only .ci/run needs
set -euo pipefail

build=(gcc libc6-dev make pkg-config libsystemd-dev libprotobuf-c-dev protobuf-c-compiler libzstd-dev liblz4-dev libsnappy-dev
        zlib1g-dev libjansson-dev libssl-dev libedit-dev libmicrohttpd-dev libgnutls28-dev libwslay-dev
        libcurl4-openssl-dev libexpat1-dev)
check=(bats curl g++ iproute2 jq kcat mold openssl perl procps python3 systemd strace tzdata zstd)
dashboard=(esbuild node-react node-react-dom)
browser=(chromium nginx-light)
# Node.js from elsewhere includes npm, and conflicts with Debian's.
command -v npm >/dev/null || browser+=(npm)
kafka=(kcat python3-boto3 python3-confluent-kafka python3-kafka python3-lz4 python3-snappy python3-zstandard libestr0 libfastjson4)
command -v npm >/dev/null || kafka+=(npm)
sqs=(kcat python3-venv python3-boto3 php-cli php-xml php-symfony-amazon-sqs-messenger nginx-light)
command -v npm >/dev/null || sqs+=(npm)
clients=(git python3-venv python3-boto3)
command -v npm >/dev/null || clients+=(npm)
bullmq=(redis-server)
command -v npm >/dev/null || bullmq+=(npm)
java=(default-jdk-headless maven)
interop=(postgresql python3-venv)
deb=(build-essential debhelper "${dashboard[@]}")
package=(git lintian protobuf-compiler)
more=(git clang libclang-rt-dev clang-format clang-tidy shellcheck flake8 mandoc groff-base valgrind e2fsprogs xfsprogs zsh fish
        nftables python3 user-mode-linux btrfs-progs kmod qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross)
containers=(buildah docker-compose mmdebstrap runc umoci)
systemd=(systemd-container dbus libnss-systemd sudo nginx-light libnginx-mod-stream python3-boto3)

only_check=
packages=()
for arg in "$@"; do
        case $arg in
        --only-check) only_check=1 ;;
        build) packages+=("${build[@]}") ;;
        check) packages+=("${check[@]}") ;;
        dashboard) packages+=("${dashboard[@]}") ;;
        browser) packages+=("${browser[@]}") ;;
        kafka) packages+=("${kafka[@]}") ;;
        sqs) packages+=("${sqs[@]}") ;;
        clients) packages+=("${clients[@]}") ;;
        bullmq) packages+=("${bullmq[@]}") ;;
        java) packages+=("${java[@]}") ;;
        interop) packages+=("${interop[@]}") ;;
        deb) packages+=("${deb[@]}") ;;
        package) packages+=("${package[@]}") ;;
        more) packages+=("${more[@]}") ;;
        systemd) packages+=("${systemd[@]}") ;;
        ci) packages+=(ccache) ;;
        containers) packages+=("${containers[@]}") ;;
        *)
                echo "usage: deps.sh [--only-check] build|check|dashboard|browser|deb|package|more|kafka|sqs|clients|bullmq|java|interop|systemd|containers|ci..." >&2
                exit 2
                ;;
        esac
done

# Elsewhere than on Debian the packages have other names: the compiler says what is missing.
if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
        exit 0
fi

installed=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' "${packages[@]}" 2>/dev/null | sed -n 's/^installed //p' || true)
missing=()
for name in "${packages[@]}"; do
        [[ " ${installed//$'\n'/ } " == *" $name "* ]] || missing+=("$name")
done
[ ${#missing[@]} -gt 0 ] || exit 0

install=(apt-get install -y --no-install-recommends "${missing[@]}")
if [ -n "$only_check" ]; then
        echo "Packages are missing. Install them with: sudo ${install[*]}" >&2
        exit 1
fi

as_root=()
if [ "$(id -u)" -ne 0 ]; then
        if ! command -v sudo >/dev/null; then
                echo "Packages are missing and there is no sudo. As root: ${install[*]}" >&2
                exit 1
        fi
        as_root=(sudo)
fi

echo "Installing these Debian packages: ${missing[*]}" >&2
log=$(mktemp)
trap 'rm -f "$log"' EXIT
{
        "${as_root[@]}" apt-get update -q &&
                "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive "${install[@]}" -o DPkg::Lock::Timeout=600
} >"$log" 2>&1 </dev/null || {
        cat "$log" >&2
        exit 1
}
