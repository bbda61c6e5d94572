#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# fetch-peers.sh DIR — puts the newest brokers that peers.sh compares with in DIR, unless they are there already. Remove DIR
# to update them. Nothing is installed on the system, and no service starts.
#
# NATS, beanstalkd and RabbitMQ are unpacked from Debian testing. Redis is newer on conda-forge. Erlang also comes from there,
# because Debian's build needs the C library of testing.
set -euo pipefail

mkdir -p "${1:?usage: fetch-peers.sh DIR}"
dir=$(realpath "$1")
[ ! -e "$dir/complete" ] || exit 0
for program in micromamba apt-get dpkg-deb; do
        command -v "$program" >/dev/null || {
                echo "The peers are fetched with $program, which is not on the PATH." >&2
                exit 1
        }
done

work=$(mktemp -d "$dir/fetch-XXXXXX")
trap 'rm -rf "$work"' EXIT
# apt downloads as a user of its own.
chmod 755 "$work"
mkdir -p "$work/lists/partial" "$work/cache"

# The mirror that this system uses, unless $DEBIAN_MIRROR names one.
# shellcheck disable=SC2016 # apt expands it
mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)}
: "${mirror:?no Debian mirror is configured; run apt-get update, or set DEBIAN_MIRROR}"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror testing main" >"$work/sources.list"
apt=(apt-get -q -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists"
        -o "Dir::Cache=$work/cache" -o Dir::State::status=/dev/null -o Acquire::Languages=none)
"${apt[@]}" --error-on=any update >&2
(cd "$work" && "${apt[@]}" download nats-server beanstalkd rabbitmq-server >&2)

rm -rf "$dir/debian" "$dir/conda"
for package in "$work"/*.deb; do
        dpkg-deb --extract "$package" "$dir/debian"
done
erlang=$(dpkg-deb --field "$work"/rabbitmq-server_*.deb Depends | sed -E 's/.*erlang-base \(>= 1:([0-9]+).*/\1/')
micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$dir/conda" redis-server "erlang=$erlang" >&2
touch "$dir/complete"
