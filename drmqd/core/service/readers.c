/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/readers.h"

#include "base/alloc.h"
#include "drmqd/core/node/route.h"

#define PARTITIONS_PER_CALL_MAX 256u
#define CALL_USEC (5 * USEC_PER_SEC)

struct reader {
        struct map_node by_name;
        char name[];
};

struct readers {
        struct broker *broker;
        struct shard *shard;
        void (*on_ready)(void *userdata);
        void *userdata;

        uint64_t topic_id; /* the id of the topic's first partition; 0: none */
        struct map names;
        int error;

        /* The search goes through the topic's partitions by shard, and then by number. */
        bool is_awaited, is_searching, has_ordered;
        uint64_t at_shard;
        uint32_t at_number;
        uint64_t ids[PARTITIONS_PER_CALL_MAX];
        size_t n_ids;
        struct shard_read barrier;
        struct peer_call call;
        unsigned n_failed_calls; /* selects the replica to ask */
};

static int reader_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct reader, by_name)->name);
}

static void add_name(struct readers *r, const char *name) {
        struct reader *x;

        if (map_find(&r->names, name))
                return;
        x = mem_alloc0(sizeof(*x) + strlen(name) + 1);
        if (!x) {
                r->error = -ENOMEM;
                return;
        }
        memcpy(x->name, name, strlen(name) + 1);
        (void) map_insert(&r->names, x->name, &x->by_name, NULL);
}

static void add_local(struct readers *r, const struct state *state) {
        for (size_t i = 0; i < r->n_ids; i++) {
                const struct partition *p = state_partition(state, r->ids[i]);

                /* Shard 0 will soon name the shard that has the partition's readers now. */
                if (moved_to(state, r->ids[i]) != 0)
                        r->error = -EAGAIN;
                for (const struct group *g = p ? groups_first_of(&state->groups, p) : NULL; g;
                     g = group_next_of(g))
                        add_name(r, g->name);
                for (struct map_node *n = state_position_from(state, r->ids[i], "");
                     n && CONTAINER_OF(n, struct position, by_key)->partition_id == r->ids[i];
                     n = map_next(n))
                        add_name(r, CONTAINER_OF(n, struct position, by_key)->group);
        }
}

/* An ordered group counts while it has members, even before it commits an offset. */
static void add_ordered(struct readers *r, const struct topic *t) {
        MAP_FOREACH(&broker_metadata_state(r->broker)->ordered.by_name, n) {
                const struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                if (ordered_is_subscribed(g, t->name))
                        add_name(r, g->name);
        }
}

/* Fills r->ids with the next partitions, which are all on r->at_shard. Returns false at the end. */
static bool next_partitions(struct readers *r, const struct topic *t) {
        for (r->n_ids = 0;;) {
                uint64_t next_shard = UINT64_MAX;

                for (; r->at_number < t->n_partitions && r->n_ids < PARTITIONS_PER_CALL_MAX;
                     r->at_number++)
                        if (t->partitions[r->at_number]->shard == r->at_shard)
                                r->ids[r->n_ids++] = t->partitions[r->at_number]->id;
                if (r->n_ids > 0)
                        return true;

                for (uint32_t i = 0; i < t->n_partitions; i++)
                        if (t->partitions[i]->shard > r->at_shard)
                                next_shard = MIN(next_shard, t->partitions[i]->shard);
                if (next_shard == UINT64_MAX)
                        return false;
                r->at_shard = next_shard;
                r->at_number = 0;
        }
}

static void search(struct readers *r);

static void resume(struct readers *r) {
        r->is_awaited = false;
        if (r->is_searching) /* the barrier completed at once */
                return;
        search(r);
        if (!r->is_awaited)
                r->on_ready(r->userdata);
}

static void on_barrier(struct shard_read *read, int error) {
        struct readers *r = CONTAINER_OF(read, struct readers, barrier);
        const struct shard *s = broker_find_shard(r->broker, r->at_shard);

        if (error < 0 || !s || !shard_knows_its_end(s))
                r->error = -EAGAIN;
        else
                add_local(r, s->state);
        resume(r);
}

/* A group may have registered since this replica of shard 0 was last up to date. */
static void on_metadata_barrier(struct shard_read *read, int error) {
        struct readers *r = CONTAINER_OF(read, struct readers, barrier);
        const struct topic_partition *first =
                error < 0 ? NULL
                          : state_topic_partition(broker_metadata_state(r->broker), r->topic_id);

        if (first)
                add_ordered(r, first->topic);
        else
                r->error = -EAGAIN;
        r->has_ordered = true;
        resume(r);
}

static void on_response(struct peer_call *c, int error, const struct frame *f) {
        _cleanup_(message_freep) Drmq__Proto__PartitionResponse *m = NULL;
        struct readers *r = c->userdata;

        if (error < 0 || f->type != FRAME_PARTITION ||
            message_unpack(response_descriptor(FRAME_PARTITION), f->header, (void **) &m) < 0 ||
            m->n_partition != r->n_ids)
                r->error = -EAGAIN;
        for (size_t i = 0; m && i < m->n_partition; i++) {
                if (m->partition[i]->error || !m->partition[i]->has_readers)
                        r->error = -EAGAIN;
                for (size_t k = 0; k < m->partition[i]->n_reader; k++)
                        add_name(r, m->partition[i]->reader[k]);
        }
        r->n_failed_calls += r->error < 0;
        resume(r);
}

static void ask_peer(struct readers *r) {
        const struct cluster_shard *placement =
                cluster_shard(&broker_metadata_state(r->broker)->cluster, r->at_shard);
        Drmq__Proto__PartitionRequest q = DRMQ__PROTO__PARTITION_REQUEST__INIT;

        q.partition_id = r->ids;
        q.n_partition_id = r->n_ids;
        q.readers = true;
        r->error = !placement || placement->n_nodes == 0
                           ? -EAGAIN
                           : peers_call(r->broker->peers,
                                        placement->nodes[r->n_failed_calls % placement->n_nodes],
                                        &r->call,
                                        FRAME_PARTITION,
                                        &q,
                                        /* table= */ NULL,
                                        /* table_bytes= */ 0,
                                        CALL_USEC);
        r->is_awaited = r->error >= 0;
        r->n_failed_calls += r->error < 0;
}

static void search(struct readers *r) {
        r->is_searching = true;
        while (r->error >= 0 && !r->is_awaited) {
                const struct topic_partition *first =
                        state_topic_partition(broker_metadata_state(r->broker), r->topic_id);
                struct shard *s;

                if (!first || r->broker->stage != BROKER_SERVING) {
                        r->error = -ECANCELED;
                        break;
                }
                if (!r->has_ordered) {
                        r->is_awaited = true;
                        shard_read_barrier(
                                broker_metadata(r->broker), &r->barrier, on_metadata_barrier);
                        continue;
                }
                if (!next_partitions(r, first->topic))
                        break;

                s = broker_find_shard(r->broker, r->at_shard);
                if (s == r->shard)
                        add_local(r, s->state);
                else if (s) {
                        r->is_awaited = true;
                        shard_read_barrier(s, &r->barrier, on_barrier);
                } else
                        ask_peer(r);
        }
        r->is_searching = false;
}

int readers_are_all_on(struct readers *r, const struct partition *p) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(r->broker), p->id);
        const struct state *state = r->shard->state;
        uint64_t offset;

        if (!tp)
                return -ENOENT;
        if (r->topic_id != tp->topic->partitions[0]->id) {
                readers_forget(r);
                r->topic_id = tp->topic->partitions[0]->id;
                search(r);
        }
        if (r->is_awaited)
                return -EINPROGRESS;
        if (r->error < 0)
                return r->error;

        MAP_FOREACH(&r->names, n) {
                const char *name = CONTAINER_OF(n, struct reader, by_name)->name;

                if (!groups_find(&state->groups, p->id, name) &&
                    !state_position(state, name, p->id, &offset))
                        return 0;
        }
        return 1;
}

bool readers_are_awaited(const struct readers *r) {
        return r->is_awaited;
}

void readers_forget(struct readers *r) {
        shard_read_cancel(&r->barrier);
        peers_call_cancel(&r->call);
        MAP_FOREACH(&r->names, n) {
                map_remove(&r->names, n);
                mem_free(CONTAINER_OF(n, struct reader, by_name));
        }
        r->topic_id = r->at_shard = 0;
        r->at_number = 0;
        r->error = 0;
        r->is_awaited = r->has_ordered = false;
}

int readers_new(struct broker *b,
                struct shard *s,
                void (*on_ready)(void *userdata),
                void *userdata,
                struct readers **ret) {
        struct readers *r = new0(struct readers, 1);

        if (!r)
                return -ENOMEM;

        r->broker = b;
        r->shard = s;
        r->on_ready = on_ready;
        r->userdata = userdata;
        r->call = (struct peer_call){ .on_done = on_response, .userdata = r };
        map_init(&r->names, reader_compare);
        *ret = r;
        return 0;
}

struct readers *readers_free(struct readers *r) {
        if (r)
                readers_forget(r);
        return mem_free(r);
}
