#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# rsyslog.sh DIR — unpacks rsyslogd and its modules from Debian's packages into DIR, unless they are there already.
# The packages are not installed, because that would start a service. deps.sh installs the libraries that they need.
set -euo pipefail

dir=${1:?usage: rsyslog.sh DIR}
[ ! -d "$dir" ] || exit 0

mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir-XXXXXX")
trap 'rm -rf "$work"' EXIT
# apt downloads as a user of its own.
chmod 755 "$work"
(cd "$work" && apt-get -q download rsyslog rsyslog-kafka >&2)
for package in "$work"/*.deb; do
        dpkg-deb --extract "$package" "$work/root"
done
mkdir "$work/files"
mv "$work"/root/usr/sbin/rsyslogd "$work"/root/usr/lib/*/rsyslog/*.so "$work/files"
mv "$work/files" "$dir"
