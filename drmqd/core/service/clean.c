/* SPDX-License-Identifier: Apache-2.0 */
/* Starts the cleaners of this node's replicas (shard/cleaner/cleaner.h), and reports their progress. */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/enforcer.h"
#include "drmqd/core/service/topic-policy.h"
#include "proto/message.h"

/* Whether a topic has been deleted, and the shard has yet to log that. */
static bool has_deleted_partition(const struct shard *s, const struct state *metadata) {
        MAP_FOREACH(&s->state->partitions, n) {
                const uint64_t id = CONTAINER_OF(n, struct partition, by_id)->id;

                if (id != PARTITION_OUTCOMES && id < metadata->next_partition_id &&
                    !state_topic_partition(metadata, id))
                        return true;
        }
        return false;
}

/* Whether a topic has become compacted, and the shard has yet to log that. */
static bool has_new_compaction(const struct shard *s, const struct state *metadata) {
        MAP_FOREACH(&metadata->topic_partitions, n) {
                const struct topic_partition *tp = CONTAINER_OF(n, struct topic_partition, by_id);
                const struct partition *p = state_partition(s->state, tp->id);

                if (p && tp->topic->policy.policy.values[POLICY_CLEANUP] == CLEANUP_COMPACT &&
                    !partition_is_compacted(p))
                        return true;
        }
        return false;
}

/* Padding, and topics that were deleted before feature level 6, may not have woken the cleaner. Returns true
 * if the shard has yet to log the entry that does. */
static bool enable_cleaner(struct shard *s, const struct state *metadata) {
        if (s->state->policies.is_enabled || !shard_is_writable(s) ||
            (metadata->topic_partitions.n_nodes + 1 >= metadata->next_partition_id &&
             !cleaner_finds_padding(s->cleaner, /* min_bytes= */ 0)))
                return false;

        cleaner_log_entry(s->cleaner);
        return true;
}

/* Returns false if it has failed the request. */
static bool start_cleaners(struct request *r) {
        struct broker *b = r->broker;
        const struct state *metadata = broker_metadata_state(b);

        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard *s = b->shards[i];

                if (s->number == SHARD_METADATA
                            ? cleaner_is_erasing(s->cleaner) && !metadata->policies.is_enabled
                            : has_deleted_partition(s, metadata) ||
                                      has_new_compaction(s, metadata) ||
                                      enable_cleaner(s, metadata)) {
                        request_fail(r,
                                     DRMQ_ERROR_BUSY,
                                     "Shard %" PRIu64 " has not logged a change to a topic yet",
                                     s->number);
                        return false;
                }
        }
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->number != SHARD_METADATA)
                        enforcer_clean(b->shards[i]->enforcer);
                else if (cleaner_is_erasing(b->shards[i]->cleaner))
                        cleaner_request(b->shards[i]->cleaner);
        return true;
}

/* ---- The leader's side of clean-call.h ---- */

struct sweep_request {
        struct sweep_waiter waiter;
        struct request *request;
};

static void on_swept(struct sweep_waiter *w, int error) {
        _cleanup_(mem_freep) struct sweep_request *x =
                CONTAINER_OF(w, struct sweep_request, waiter);
        const Drmq__Proto__CleanResponse answer = DRMQ__PROTO__CLEAN_RESPONSE__INIT;

        if (error < 0)
                request_fail(x->request,
                             error == -ETIME ? DRMQ_ERROR_BUSY : DRMQ_ERROR_NOT_LEADER,
                             "%s",
                             cleaner_error_text(error));
        else
                request_answer(x->request, &answer, nullptr, 0, nullptr, 0);
}

static void sweep_shard(struct request *r, uint64_t number) {
        struct shard *s = broker_find_shard(r->broker, number);
        struct sweep_request *x;

        if (!s || !s->enforcer) {
                request_fail(
                        r, DRMQ_ERROR_NOT_LEADER, "This node has no data shard %" PRIu64, number);
                return;
        }
        x = new(struct sweep_request, 1);
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        *x = (struct sweep_request){ .waiter.on_done = on_swept, .request = r };
        list_init(&x->waiter.link);
        enforcer_sweep(s->enforcer, &x->waiter);
}

/* ---- Status ---- */

static void
fill_status(const struct broker *b, const struct shard *s, Drmq__Proto__CleanerStatus *a) {
        struct shard_log_stats log;
        struct cleaner_status c, metadata;

        shard_log_stats(s->log, &log);
        cleaner_status(s->cleaner, &c);
        /* Shard 0 has no row of its own in the status, so its cleaner is reported with each data
         * shard. */
        cleaner_status(broker_metadata(b)->cleaner, &metadata);
        c.is_cleaning |= metadata.is_cleaning;
        if (c.error == 0 && cleaner_is_erasing(broker_metadata(b)->cleaner))
                c.error = metadata.error;
        drmq__proto__cleaner_status__init(a);
        a->shard = s->number;
        a->is_cleaning = c.is_cleaning || (c.awaits_split && !c.is_split_late);
        a->is_overdue = splitter_purge_is_overdue(b, s);
        a->failure = (char *) (c.error < 0       ? cleaner_error_text(c.error)
                               : c.is_split_late ? "a split that cannot continue holds the files"
                                                 : "");
        a->n_packs = log.n_packs;
        a->store_bytes = log.store_bytes;
        a->log_bytes = log.n_bytes - log.store_bytes;
        a->dead_bytes = c.dead_bytes;
        a->pending_bytes = c.pending_bytes;
        a->read_bytes = c.read_bytes;
        a->written_bytes = c.written_bytes;
        a->freed_bytes = c.freed_bytes;
        a->deleted_age_ms = c.deleted_age_ms;
        a->older_bytes = c.older_bytes;
}

void handle_clean(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__CleanRequest *q = NULL;
        Drmq__Proto__CleanResponse answer = DRMQ__PROTO__CLEAN_RESPONSE__INIT;
        _cleanup_(mem_freep) Drmq__Proto__CleanerStatus *shards = NULL;
        _cleanup_(mem_freep) Drmq__Proto__CleanerStatus **pointers = NULL;
        struct broker *b = r->broker;

        if (!request_unpack(r, &drmq__proto__clean_request__descriptor, (void **) &q))
                return;
        if (r->peer || r->is_local) {
                sweep_shard(r, q->shard);
                return;
        }
        if (q->start && (request_await_news(r, handle_clean) || !start_cleaners(r)))
                return;

        shards = new(Drmq__Proto__CleanerStatus, b->n_shards + 1);
        pointers = new(Drmq__Proto__CleanerStatus *, b->n_shards + 1);
        if (!shards || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->number != SHARD_METADATA) {
                        fill_status(b, b->shards[i], shards + i);
                        pointers[answer.n_shard++] = shards + i;
                }
        answer.shard = pointers;
        answer.node_id = datadir_identity(b->datadir)->node_id;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}
