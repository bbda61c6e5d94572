# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# A temporary PostgreSQL server. Load it after interop.

teardown() {
        stop_all
        [ -n "${database:-}" ] || return 0
        postgres_tool pg_ctl stop -D "$database/data" -m immediate >/dev/null || true
        rm -rf "$database"
}

# PostgreSQL does not run as root.
postgres_tool() {
        local versions=(/usr/lib/postgresql/*/bin) user=()

        [ "$EUID" != 0 ] || user=(setpriv --reuid nobody --regid nogroup --clear-groups)
        env -C "$database" "${user[@]}" "${versions[-1]}/$1" "${@:2}" 3>&-
}

start_postgres() {
        database=$(mktemp -d)
        PGPORT=$(cluster_ports 1) PGPASSWORD=$(openssl rand -hex 16)
        export PGHOST=127.0.0.1 PGPORT PGUSER=shop PGPASSWORD PGDATABASE=postgres
        echo "$PGPASSWORD" >"$database/password"
        [ "$EUID" != 0 ] || chown -R nobody "$database"
        postgres_tool initdb -D data -U shop -A scram-sha-256 --pwfile password --no-sync --no-locale -E UTF8 >/dev/null
        postgres_tool pg_ctl start -D data -l log -t "$limit" \
                -o "-c listen_addresses=127.0.0.1 -c unix_socket_directories= -c wal_level=logical -c fsync=off"
}
sql() { psql -X -q -A -t -v ON_ERROR_STOP=1 -c "$1"; }
