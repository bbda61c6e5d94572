/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Keeps the committed offsets of a standalone consumer from expiring while its topics are quiet. The leader counts a
 * request for an offset as a use of it, so the consumer repeats that request, for one shard after the other.
 */

#include "base/alloc.h"
#include "client/consumer-internal.h"

#define RENEW_USEC (3 * USEC_PER_SEC)
/* The interval grows with the size of the requests. */
#define RENEW_USEC_PER_SOURCE (10 * USEC_PER_MSEC)
#define RENEW_PARTITIONS_MAX 65536u

static bool source_has_offset(const struct source *s) {
        return s->is_resolved && !s->is_deleted && s->group_offset != UINT64_MAX;
}

/* Asks the lowest shard above k->renewed_shard, or else waits for the next round. */
static void consumer_renew_next(struct consumer *k) {
        Drmq__Proto__PositionFetchRequest m = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        uint64_t shard = UINT64_MAX;
        size_t n = 0;

        LIST_FOREACH(&k->sources, s, struct source, link) {
                if (source_has_offset(s) && s->shard > k->renewed_shard)
                        shard = MIN(shard, s->shard);
                n++;
        }
        ids = shard != UINT64_MAX ? new (uint64_t, n) : NULL;
        if (ids) {
                LIST_FOREACH(&k->sources, s, struct source, link)
                        if (source_has_offset(s) && s->shard == shard &&
                            m.n_partition_id < RENEW_PARTITIONS_MAX)
                                ids[m.n_partition_id++] = s->id;
                m.group = k->group;
                m.partition_id = ids;
                k->renewed_shard = shard;
                if (call_start(&k->renewal,
                               k->roster,
                               shard,
                               FRAME_POSITION_FETCH,
                               &m,
                               usec_add(io_now(k->io), RENEW_USEC)) >= 0)
                        return;
        }
        k->renewed_shard = 0;
        (void) io_timer_set(k->io,
                            &k->renew_timer,
                            usec_add(io_now(k->io), RENEW_USEC + n * RENEW_USEC_PER_SOURCE));
}

/* The next round repeats a request that has failed. */
static void on_renewal(_unused_ struct call *c,
                       _unused_ int r,
                       _unused_ const char *text,
                       _unused_ const ProtobufCMessage *answer,
                       void *userdata) {
        consumer_renew_next(userdata);
}

static void on_renew_timer(_unused_ struct io_timer *t, void *userdata) {
        consumer_renew_next(userdata);
}

void consumer_renew_start(struct consumer *k) {
        call_init(&k->renewal, on_renewal, k);
        k->renew_timer = (struct io_timer){ .on_timer = on_renew_timer, .userdata = k };
        if (k->group)
                consumer_renew_next(k);
}

void consumer_renew_stop(struct consumer *k) {
        call_done(&k->renewal);
        io_timer_cancel(k->io, &k->renew_timer);
}
