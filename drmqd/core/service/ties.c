/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/ties.h"

#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/node/route.h"
#include "state/groups/dead-letter.h"
#include "state/groups/settings/queues.h"

#define REPORT_INTERVAL_USEC (20 * USEC_PER_MSEC)

static void report(struct broker *b, uint64_t ids[static 2]) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;

        q.ties = true;
        q.partition_id = ids;
        q.n_partition_id = 2;
        b->tie_usec = usec_add(io_now(b->io), REPORT_INTERVAL_USEC);
        node_notify(b,
                    &(struct node_request){
                            .shard = SHARD_METADATA, .type = FRAME_SPLIT, .message = &q });
}

/* Dead letters that are sent back stay with their source anyway. */
static bool is_redrive(const struct state *metadata, uint64_t from_id, uint64_t to_id) {
        const struct topic_partition *from = state_topic_partition(metadata, from_id),
                                     *to = state_topic_partition(metadata, to_id);
        char group[TOPIC_NAME_MAX + 1];

        return from && to &&
               (streq(dead_letter_split(from->topic->name, group) ?: "", to->topic->name) ||
                queue_dead_target(metadata, to->topic) == from->topic);
}

void ties_note(struct broker *b,
               const struct produce_slice *rows,
               size_t n,
               const struct settle_row *acknowledged) {
        const struct state *metadata = broker_metadata_state(b);
        const uint64_t first =
                le64_get(acknowledged ? acknowledged->partition_id : rows->partition_id);

        if (io_now(b->io) < b->tie_usec)
                return;
        for (size_t i = 0; i < n; i++) {
                _cleanup_(byte_writer_done) struct byte_writer w = {};
                uint64_t ids[2] = { le64_get(rows[i].partition_id), first };

                split_write_ties(&w, metadata, ids[0], ids[1]);
                if (w.size > 0 && !(acknowledged && is_redrive(metadata, first, ids[0]))) {
                        report(b, ids);
                        return;
                }
        }
}
