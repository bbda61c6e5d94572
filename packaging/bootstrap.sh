#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# bootstrap.sh ARGUMENT... - runs mmdebstrap with this machine's apt settings for proxies and for the age of package lists.
set -euo pipefail

settings=$(apt-config dump | grep -E '^Acquire::(Check-|https?::Proxy)' || echo 'Acquire::Retries "3";')
exec mmdebstrap --quiet --aptopt="$settings" "$@"
