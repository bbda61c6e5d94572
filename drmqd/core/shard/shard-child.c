/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/shard-child.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "log/store/child.h"

struct shard_child {
        struct io *io;
        struct seed *seed;
        struct store *store;
        struct log_scan *scan; /* NULL: the store has all entries */
        /* The parent's. It differs from the seed's only after a recovery or a restore. */
        uint8_t *membership;
        size_t membership_bytes;
        bool may_lose, has_slots;
};

bool shard_may_create_child(const struct shard *parent) {
        const struct state *s = parent->state;
        struct raft_membership m;

        if (!s->moved.seed || parent->has_failed || parent->install || shard_is_pruned(parent))
                return false;
        /* The previous process may have applied the release, and erased the child's messages. */
        if (s->index < MIN(parent->report.last_index, shard_log_last_index(parent->log)))
                return false;
        /* The same holds for a restarted leader that has sent its store. Such a release precedes that leader's term. */
        if (shard_has_others(parent) && s->term < raft_term(parent->raft))
                return false;
        return !s->membership || (membership_decode(s->membership, s->membership_bytes, &m) >= 0 &&
                                  membership_find(&m, parent->node_id, parent->incarnation));
}

struct shard_child *shard_child_free(struct shard_child *c) {
        if (!c)
                return NULL;

        seed_free(c->seed);
        store_unref(c->store);
        log_scan_free(c->scan);
        mem_free(c->membership);
        return mem_free(c);
}
DEFINE_CLEANUP(struct shard_child *, shard_child_free)

int shard_child_new(struct shard *parent, struct shard_child **ret) {
        _cleanup_(shard_child_freep) struct shard_child *c = new0(struct shard_child, 1);
        const struct state *s = parent->state;
        uint64_t from_index;

        if (!c)
                return -ENOMEM;
        c->io = parent->io;
        c->may_lose = !shard_has_others(parent);
        c->has_slots = cleaner_grouping(parent->cleaner);
        c->store = store_ref(shard_log_store(parent->log));
        c->seed = seed_copy(s->moved.seed);
        c->membership = s->membership ? mem_dup(s->membership, s->membership_bytes) : NULL;
        c->membership_bytes = s->membership_bytes;
        if (!c->seed || (s->membership && !c->membership))
                return -ENOMEM;

        from_index = MAX(c->store->last_index + 1, shard_log_first_index(parent->log));
        if (from_index <= c->seed->index &&
            shard_log_scan(parent->log, from_index, c->seed->index, ENTRY_VERIFY_HEADER, &c->scan) <
                    0)
                return -ENOMEM;
        *ret = TAKE_PTR(c);
        return 0;
}

static int next_entry(void *userdata, struct entry *ret) {
        struct shard_child *c = userdata;

        return c->scan ? log_scan_next(c->scan, ret) : 0;
}

static int write_files(struct shard_child *c, const char *dir, const struct state *s) {
        _cleanup_(mem_freep) struct child_partition *partitions =
                new (struct child_partition, s->partitions.n_nodes + 1);
        _cleanup_(byte_writer_done) struct byte_writer body = {};
        size_t n = 0;

        if (!partitions || state_encode(s, &body) < 0)
                return -ENOMEM;
        MAP_FOREACH(&s->partitions, i) {
                const struct partition *p = CONTAINER_OF(i, struct partition, by_id);

                if (p->id != PARTITION_OUTCOMES)
                        partitions[n++] =
                                (struct child_partition){ p->id, p->first_offset, p->next_offset };
        }

        return child_write(c->io,
                           dir,
                           &(struct child_order){
                                   .shard = c->seed->child,
                                   .term = s->term + (BUG(SPLIT_OLD_TERM) ? 0 : SPLIT_TERM_GAP),
                                   .checkpoint = &(struct checkpoint){ .index = s->index,
                                                                       .term = s->term,
                                                                       .append_time_ms = s->time_ms,
                                                                       .body = body.data,
                                                                       .body_bytes = body.size,
                                                                       .may_have_store = true },
                                   .partitions = partitions,
                                   .n_partitions = n,
                                   .store = c->store,
                                   .next_entry = next_entry,
                                   .userdata = c,
                                   .may_lose = c->may_lose,
                                   .has_slots = c->has_slots,
                           });
}

int shard_child_fill(const char *dir, void *child) {
        _cleanup_(state_freep) struct state *s = NULL;
        struct shard_child *c = child;
        const int r = seed_grow(c->seed, &s);

        if (r < 0)
                return r;
        if (c->membership) {
                mem_free(s->membership);
                s->membership = TAKE_PTR(c->membership);
                s->membership_bytes = c->membership_bytes;
                s->membership_index = s->membership_index ?: s->index;
        }
        return write_files(c, dir, s);
}
