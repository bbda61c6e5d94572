/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The requests of mirrors (state/topics/mirrors.h). mirrors.c runs on the leader of shard 0, and keeps the last report of
 * each topic in memory. The files mirror-*.c run on the leaders of the other shards.
 */

#include "drmqd/core/conn/request.h"

#define MIRROR_PROBLEM_MAX (MIRROR_ERROR_MAX + 64u)
/* A mirror that has not reported for this long is not healthy. */
#define MIRROR_SILENCE_USEC (30 * USEC_PER_SEC)

struct mirror_status {
        bool has_report;
        uint64_t lag;
        usec_t lag_usec;                            /* grows while no report arrives */
        usec_t progress_lag_usec;                   /* likewise; 0: not reported */
        usec_t stalled_usec, progress_stalled_usec; /* as in MirrorReport */
        char problem[MIRROR_PROBLEM_MAX];           /* empty: it is healthy */
};

int mirror_reports_new(struct mirror_reports **ret);
struct mirror_reports *mirror_reports_free(struct mirror_reports *rs);
/* Call it after every event. It notes when this node begins to lead shard 0. */
void mirror_reports_settle(struct broker *b);
/* Iterates over the mirrors that are not promoted, if this node leads shard 0. @after: NULL for the first. */
const struct topic *
mirror_next_status(const struct broker *b, const struct topic *after, struct mirror_status *ret);

/* Fails the request and returns false unless @source can be stored. */
bool mirror_source_is_valid(struct request *r, const Drmq__Proto__MirrorSource *source);
/* Writes the operation that makes a new topic a mirror. */
void mirror_write_new(struct byte_writer *w,
                      const char *topic,
                      uint64_t partition_id,
                      const Drmq__Proto__MirrorSource *source);

/* Returns the shard of the partitions, once it and shard 0 are up to date here. Otherwise the request has ended, or
 * @handler is called again. */
struct shard *
mirror_route(struct request *r, const uint64_t *ids, size_t n, void (*handler)(struct request *r));
/* Fails @r with the outcome of a proposal to @s. */
void mirror_fail(struct request *r, const struct shard *s, int error);
/* Proposes what @w holds as one entry of @kind, and empties it. If @w is empty, @waiter only waits for the proposals
 * in flight. It is notified in any case, and may be NULL. */
void mirror_propose(struct shard *s,
                    enum entry_kind kind,
                    struct byte_writer *w,
                    struct waiter *waiter,
                    void (*on_done)(struct waiter *w, int error));
