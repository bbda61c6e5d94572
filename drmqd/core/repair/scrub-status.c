/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the scrubber's progress and findings to clients. */
#include "base/alloc.h"
#include "base/newer.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub-internal.h"

#define ROWS_MAX 256u

struct rows {
        Drmq__Proto__Corruption all[ROWS_MAX];
        Drmq__Proto__Corruption *pointers[ROWS_MAX];
        size_t n, n_omitted;
};

void scrubber_on_ping(struct scrubber *x, uint64_t node_id, bool has_corruption) {
        size_t n = 0;

        for (size_t i = 0; i < x->n_corrupt_nodes; i++)
                if (x->corrupt_nodes[i] != node_id)
                        x->corrupt_nodes[n++] = x->corrupt_nodes[i];
        /* If an allocation fails, the next ping tries again. */
        if (has_corruption && grow(x->corrupt_nodes, x->n_corrupt_nodes_allocated, n + 1))
                x->corrupt_nodes[n++] = node_id;
        x->n_corrupt_nodes = n;
}

/* Returns NULL if there is no room. */
static Drmq__Proto__Corruption *add_row(struct rows *rows, uint64_t shard, char *path) {
        Drmq__Proto__Corruption *row = rows->all + rows->n;

        if (rows->n == ROWS_MAX) {
                rows->n_omitted++;
                return NULL;
        }

        drmq__proto__corruption__init(row);
        row->shard = shard;
        if (path)
                row->file = path;
        rows->pointers[rows->n++] = row;
        return row;
}

static void add_finding(struct rows *rows, const struct broker *b, const struct finding *f) {
        bool is_named = false;

        for (size_t i = 0; f->ranges && i < f->ranges->n; i++) {
                const struct message_range *r = f->ranges->all + i;
                const struct topic_partition *p =
                        state_topic_partition(broker_metadata_state(b), r->partition_id);
                Drmq__Proto__Corruption *row = p ? add_row(rows, f->place.shard, f->path) : NULL;

                is_named = is_named || p;
                if (!row)
                        continue;
                row->topic = p->topic->name;
                row->partition = p->number;
                row->first_offset = r->first;
                row->last_offset = r->end - 1;
                row->is_lost = f->is_lost;
        }
        if (!is_named || f->ranges->has_more)
                (void) add_row(rows, f->place.shard, f->path);
}

void handle_scrub(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ScrubRequest *q = NULL;
        Drmq__Proto__ScrubResponse m = DRMQ__PROTO__SCRUB_RESPONSE__INIT;
        _cleanup_(mem_freep) struct rows *rows = NULL;
        struct broker *b = r->broker;
        struct scrubber *x = b->scrubber;
        struct cold_sampler_status cold;

        if (!request_unpack(r, &drmq__proto__scrub_request__descriptor, (void **) &q))
                return;
        if (q->start && b->stage != BROKER_SERVING) {
                request_fail(r, DRMQ_ERROR_BUSY, "The node is starting or stopping");
                return;
        }
        rows = new0(struct rows, 1);
        if (!rows) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (q->start)
                scrubber_request(x);

        LIST_FOREACH(&x->findings, f, struct finding, link)
                if (f->is_confirmed)
                        add_finding(rows, b, f);
        for (size_t i = 0; i < b->n_shards; i++)
                if (shard_is_damaged(b->shards[i]) &&
                    scrubber_n_corrupt(x, b->shards[i]->number) == 0)
                        (void) add_row(rows, b->shards[i]->number, b->shards[i]->dir);
        cold = cold_sampler_status(b->cold_sampler);
        for (size_t i = 0; i < cold.n_findings; i++)
                (void) add_row(rows, cold.findings[i].shard, (char *) cold.findings[i].key);
        for (size_t i = x->n_corrupt_nodes; i > 0; i--)
                if (!peers_is_up(b->peers, x->corrupt_nodes[i - 1]))
                        scrubber_on_ping(x, x->corrupt_nodes[i - 1], /* has_corruption= */ false);

        m.node_id = datadir_identity(b->datadir)->node_id;
        m.is_running = x->stats.is_running && (x->is_requested || x->interval_usec > 0);
        m.is_busy = scrubber_is_busy(x);
        m.done_bytes = x->done_bytes;
        m.total_bytes = MAX(x->total_bytes, x->done_bytes);
        m.finished_ms = x->stats.finished_ms;
        if (!x->stats.is_running && x->next_usec != USEC_INFINITY)
                m.next_ms = io_wall_ms(b->io) +
                            (int64_t) (usec_sub(x->next_usec, io_now(b->io)) / USEC_PER_MSEC);
        m.n_found = x->stats.n_found + cold.n_found;
        m.n_repaired = x->stats.n_repaired;
        if (x->error < 0)
                m.failure = (char *) storage_strerror(x->error);
        else if (cold.failure)
                m.failure = (char *) cold.failure;
        m.corruption = rows->pointers;
        m.n_corruption = rows->n;
        m.n_omitted = rows->n_omitted;
        m.corrupt_node = x->corrupt_nodes;
        m.n_corrupt_node = x->n_corrupt_nodes;
        request_answer(r, &m, NULL, 0, NULL, 0);
}
