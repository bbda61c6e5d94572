/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/workers.h"

#include "base/alloc.h"
#include "base/queue-config.h"
#include "drmqd/core/service/receivers.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/leases/group-receive.h"

struct key_list {
        uint64_t *keys;
        size_t n, n_allocated;
};

struct census {
        struct key_list waiting, others;
};

static void census_done(struct census *c) {
        mem_free(c->waiting.keys);
        mem_free(c->others.keys);
}

static int key_list_add(struct key_list *l, uint64_t key) {
        if (!grow(l->keys, l->n_allocated, l->n + 1))
                return -ENOMEM;
        l->keys[l->n++] = key;
        return 0;
}

static uint64_t key_of_name(const char *name, uint64_t member) {
        return strncmp(name, QUEUE_MEMBER_PREFIX, strlen(QUEUE_MEMBER_PREFIX)) == 0
                       ? receiver_holder(member)
                       : group_key_hash((const uint8_t *) name, strlen(name));
}

static uint64_t key_of_member(const struct member *m) {
        /* If @m only holds leases for a member that is still joined, it counts as that member. Such
         * leases have outlived an earlier connection. */
        const struct member *joined = group_find_member(m->group, m->id & ~receiver_holder(0));

        return joined && !joined->has_departed ? joined->id : key_of_name(m->name ?: "", m->id);
}

static int note_receiver(const struct receiver *v, void *userdata) {
        struct census *c = userdata;

        return key_list_add(v->state == RECEIVER_WAITING ? &c->waiting : &c->others,
                            key_of_name(v->name, v->member));
}

int workers_find(const struct shard *s, const struct group *g, struct worker_set *set) {
        _cleanup_(census_done) struct census c = {};
        int r = receivers_visit(s, g, note_receiver, &c);

        for (struct map_node *n = map_first(&g->members); r >= 0 && n; n = map_next(n))
                r = key_list_add(&c.others, key_of_member(CONTAINER_OF(n, struct member, by_id)));
        worker_keys_sort(c.waiting.keys, c.waiting.n);
        for (size_t i = 0, first = 0; r >= 0 && i < c.waiting.n; i++) {
                if (c.waiting.keys[i] != c.waiting.keys[first])
                        first = i;
                r = key_list_add(&c.others, c.waiting.keys[i] + (i - first));
        }
        return r < 0 ? r : worker_set_add(set, c.others.keys, c.others.n);
}
