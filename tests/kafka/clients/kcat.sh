#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# kcat for scenario.py. -E keeps it from exiting when it has no connection, and -u turns off output buffering.
case $1 in
produce) exec kcat -b "$KAFKA" -E -P -t "$2" ${IDEMPOTENT:+-X enable.idempotence=true} ;;
consume) exec kcat -b "$KAFKA" -E -u -G "$2" "$2" ;;
esac
