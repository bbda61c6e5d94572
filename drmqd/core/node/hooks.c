/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/hooks.h"

void broker_settle(struct broker *b) {
        b->hooks->settle(b);
}

int broker_open_shards(struct broker *b, char **reterr_what) {
        return b->hooks->open_shards(b, reterr_what);
}

void broker_start_shards(struct broker *b) {
        b->hooks->start_shards(b);
}

int broker_take_shard(struct broker *b, uint64_t number, struct recovered *recovered) {
        return b->hooks->take_shard(b, number, recovered);
}

void broker_drop_shard(struct broker *b, struct shard *s) {
        b->hooks->drop_shard(b, s);
}

bool broker_drain_shard(struct broker *b, struct shard *s, usec_t deadline_usec) {
        return b->hooks->drain_shard(b, s, deadline_usec);
}
