/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/balancing.h"

#include "state/operation.h"

static void write_flag(struct byte_writer *w, uint64_t shard, bool is_set) {
        byte_writer_u8(w, ADMIN_BALANCING);
        byte_writer_uleb(w, shard);
        byte_writer_u8(w, is_set);
}

void balancing_write_pause(struct byte_writer *w, bool is_paused) {
        write_flag(w, /* shard= */ 0, is_paused);
}

void balancing_write_pin(struct byte_writer *w, uint64_t shard, bool is_pinned) {
        assert(shard > 0);
        write_flag(w, shard, is_pinned);
}

static int set_flag(struct cluster *c, uint64_t number, bool is_set) {
        struct cluster_shard *s = cluster_shard(c, number);

        if (number == 0)
                c->is_balancer_paused = is_set;
        else if (s)
                s->is_pinned = is_set;
        else
                return -EBADMSG;
        return 0;
}

int balancing_apply(struct state *s, struct operation *op) {
        return op->flag > 1 ? -EBADMSG : set_flag(&s->cluster, op->shard, op->flag == 1);
}

static size_t count_flags(const struct cluster *c) {
        size_t n = c->is_balancer_paused;

        MAP_FOREACH(&c->shards, i)
                n += CONTAINER_OF(i, struct cluster_shard, by_number)->is_pinned;
        return n;
}

bool balancing_is_used(const struct state *s) {
        return count_flags(&s->cluster) > 0;
}

void balancing_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_flags(&s->cluster));
        if (s->cluster.is_balancer_paused)
                byte_writer_uleb(w, 0);
        MAP_FOREACH(&s->cluster.shards, i) {
                const struct cluster_shard *x = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (x->is_pinned)
                        byte_writer_uleb(w, x->number);
        }
}

int balancing_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        uint64_t previous = 0;

        for (uint64_t i = 0; i < n; i++) {
                const uint64_t number = byte_reader_uleb(b);

                if (b->failed || (i > 0 && number <= previous) ||
                    set_flag(&s->cluster, number, true) < 0)
                        return -EBADMSG;
                previous = number;
        }
        return 0;
}
