#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The outbox of the Node library in the transactions of Prisma, Drizzle, Kysely, Sequelize, TypeORM, pg-promise and postgres.js.

load ../clients/clients
load postgres

limit=300
setup() { mkdir -p "$app" && cd "$app"; }
stop_all() { :; }

@test "a job exists exactly if the library's transaction commits" {
        install_node
        ln -s "$root/build/interop/orms/node_modules" ..
        cp "$BATS_TEST_DIRNAME"/orms/{schema.prisma,orms.test.mts} "$root/docs/jobs/node.md" .
        echo '{"type": "module"}' >package.json
        # This turns off Prisma's telemetry, and its download of the engine that only migrations use.
        HOME=$app CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/false timeout "$limit" ../node_modules/.bin/prisma generate --no-hints
        "$built/node/node_modules/.bin/tsc" --strict --module node16 --target es2022 --skipLibCheck --types node orms.test.mts
        start_postgres
        sed '/^INSERT INTO/,$d' "$root/tests/golden/outbox/v2.sql" | psql -Xq -v ON_ERROR_STOP=1
        sql 'CREATE TABLE orders (name text PRIMARY KEY)'
        run_node_test orms.test.mjs
}
