/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/shortfalls.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/route.h"
#include "state/cluster/shortfall.h"

struct row {
        Drmq__Proto__Shortfall m; /* first, so that its address is that of the allocation */
        char text[SHORTFALL_TEXT_MAX];
};

static struct row *add_row(Drmq__Proto__ShardsResponse *answer, uint64_t shard) {
        struct row *row = new (struct row, 1);

        if (!row)
                return NULL;
        drmq__proto__shortfall__init(&row->m);
        row->m.shard = shard;
        row->m.text = row->text;
        answer->shortfall[answer->n_shortfall++] = &row->m;
        return row;
}

static int add_overdue(const struct broker *b, Drmq__Proto__ShardsResponse *answer) {
        for (size_t i = 0; i < b->n_shards; i++) {
                struct row *row;

                if (!splitter_purge_is_overdue(b, b->shards[i]))
                        continue;
                row = add_row(answer, b->shards[i]->number);
                if (!row)
                        return -ENOMEM;
                (void) snprintf(row->text,
                                sizeof(row->text),
                                "node %" PRIu64 " has kept purged messages of shard %" PRIu64
                                " for longer than log.clean_within",
                                b->shard_config.node_id,
                                row->m.shard);
        }
        return 0;
}

int shortfalls_fill(const struct broker *b,
                    uint64_t without_node_id,
                    Drmq__Proto__ShardsResponse *answer) {
        struct shortfall_search search = { .metadata = broker_metadata_state(b),
                                           .without_node_id = without_node_id };
        struct shortfall s;

        answer->shortfall = new (Drmq__Proto__Shortfall *,
                                 search.metadata->cluster.shards.n_nodes + b->n_shards + 1);
        if (!answer->shortfall)
                return -ENOMEM;
        while (shortfall_next(&search, &s)) {
                struct row *row = add_row(answer, s.shard);

                if (!row)
                        return -ENOMEM;
                shortfall_format(&s, row->text);
        }
        return without_node_id > 0 ? 0 : add_overdue(b, answer);
}

void shortfalls_free(Drmq__Proto__ShardsResponse *answer) {
        for (size_t i = 0; i < answer->n_shortfall; i++)
                mem_free(answer->shortfall[i]);
        mem_free(answer->shortfall);
}

void report_shortfalls(struct exposition *e, const struct broker *b) {
        struct shortfall_search search = { .metadata = broker_metadata_state(b) };
        uint64_t n_short_of_replicas = 0, n_short_of_racks = 0;
        struct shortfall s;

        while (shortfall_next(&search, &s)) {
                n_short_of_replicas += s.n_missing_replicas > 0;
                n_short_of_racks += s.n_missing_replicas == 0;
        }
        exposition_family(e,
                          "drmq_shards_short_of_replicas",
                          "gauge",
                          "Shards whose topics require more replicas than there are nodes for.");
        exposition_number(e, NULL, 0, n_short_of_replicas);
        exposition_family(e,
                          "drmq_shards_short_of_racks",
                          "gauge",
                          "Rack-aware shards that have all their replicas, but in too few racks.");
        exposition_number(e, NULL, 0, n_short_of_racks);
}
