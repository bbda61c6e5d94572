#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# make-secrets.sh DIRECTORY - writes random secrets for the compose file or the Kubernetes manifests. Existing files are kept.
set -eu

if [ $# -ne 1 ]; then
        echo "Usage: make-secrets.sh DIRECTORY" >&2
        exit 2
fi

# Compose mounts each file with its owner and mode, and the containers run as other users. So the directory keeps the
# files private, and the files themselves are readable.
mkdir -p "$1"
chmod 700 "$1"
for name in cluster-secret admin-password metrics-token grafana-password; do
        [ -s "$1/$name" ] || head -c 32 /dev/urandom | od -An -v -tx1 | tr -d ' \n' >"$1/$name"
        chmod 644 "$1/$name"
done
echo "The secrets are in $1. The password of the user admin is in $1/admin-password."
