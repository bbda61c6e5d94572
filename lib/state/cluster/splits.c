/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of splits.h. */
#include "state/cluster/splits.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "state/groups/settings/group-slots.h"
#include "state/operation.h"

static int split_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct split, by_parent)->parent);
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

static void split_free(struct cluster *c, struct split *x) {
        map_remove(&c->splits, &x->by_parent);
        mem_free(x);
}

void splits_init(struct cluster *c) {
        map_init(&c->splits, split_compare);
}

void splits_done(struct cluster *c) {
        MAP_FOREACH(&c->splits, n)
                split_free(c, CONTAINER_OF(n, struct split, by_parent));
}

struct split *split_of_parent(const struct cluster *c, uint64_t parent) {
        struct map_node *n = map_find(&c->splits, &parent);

        return n ? CONTAINER_OF(n, struct split, by_parent) : NULL;
}

struct split *split_of_shard(const struct cluster *c, uint64_t shard) {
        MAP_FOREACH(&c->splits, n) {
                struct split *x = CONTAINER_OF(n, struct split, by_parent);

                if (x->parent == shard || x->child == shard)
                        return x;
        }
        return NULL;
}

bool split_has_partition(const struct split *x, uint64_t partition_id) {
        return bsearch(&partition_id, x->ids, x->n_ids, sizeof(x->ids[0]), id_compare);
}

uint64_t split_next_shard_number(const struct cluster *c) {
        const struct map_node *last = map_last(&c->shards);
        uint64_t number = last ? CONTAINER_OF(last, struct cluster_shard, by_number)->number : 0;

        MAP_FOREACH(&c->splits, n)
                number = MAX(number, CONTAINER_OF(n, struct split, by_parent)->child);
        return number + 1;
}

/* ---- Operations ---- */

static void write_code(struct byte_writer *w, enum split_op op) {
        byte_writer_u8(w, ADMIN_SPLIT);
        byte_writer_u8(w, (uint8_t) op);
}

static void put_plan(struct byte_writer *w,
                     uint64_t parent,
                     uint64_t child,
                     struct shard_class class,
                     const uint64_t *ids,
                     size_t n) {
        byte_writer_uleb(w, parent);
        byte_writer_uleb(w, child);
        byte_writer_uleb(w, class.n_replicas);
        byte_writer_u8(w, class.is_rack_aware);
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++)
                byte_writer_uleb(w, ids[i]);
}

void split_write_plan(struct byte_writer *w,
                      uint64_t parent,
                      uint64_t child,
                      struct shard_class class,
                      const uint64_t *ids,
                      size_t n) {
        write_code(w, SPLIT_OP_PLAN);
        put_plan(w, parent, child, class, ids, n);
}

void split_write_step(struct byte_writer *w, enum split_op op, uint64_t parent) {
        write_code(w, op);
        byte_writer_uleb(w, parent);
}

void split_write_assign(struct byte_writer *w, uint64_t partition_id, uint64_t shard) {
        write_code(w, SPLIT_OP_ASSIGN);
        byte_writer_uleb(w, partition_id);
        byte_writer_uleb(w, shard);
}

void split_write_tie(struct byte_writer *w, const char *name, uint64_t with_id) {
        write_code(w, SPLIT_OP_TIE);
        byte_writer_string(w, name);
        byte_writer_uleb(w, with_id);
}

/* Returns NULL unless @t is tied to another topic. */
static const struct topic *tied_topic(const struct state *s, const struct topic *t) {
        const struct topic_partition *with = state_topic_partition(s, t->with_id & ~TIE_WHOLE);

        return with && with->topic != t ? with->topic : NULL;
}

/* Returns the last topic in the chain of ties from @t, and makes each tie on the way a whole one. */
static const struct topic *
tie_chain(struct byte_writer *w, const struct state *s, const struct topic *t) {
        const struct topic *next;

        for (size_t n = 0; n < s->topics.n_nodes && (next = tied_topic(s, t)); n++, t = next)
                if (!(t->with_id & TIE_WHOLE))
                        split_write_tie(w, t->name, t->with_id | TIE_WHOLE);
        return t;
}

/* Whether a tie from the topic of @a to that of @b, by partition number, would join the two. */
static bool is_counterpart(const struct topic_partition *a, const struct topic_partition *b) {
        return a->topic != b->topic && a->number % b->topic->n_partitions == b->number;
}

void split_write_ties(struct byte_writer *w,
                      const struct state *s,
                      uint64_t id,
                      uint64_t other_id) {
        const struct topic_partition *a = state_topic_partition(s, id),
                                     *b = state_topic_partition(s, other_id);
        const struct topic *with_a, *with_b, *last, *other_last;

        if (!a || !b || a == b)
                return;
        with_a = tied_topic(s, a->topic);
        with_b = tied_topic(s, b->topic);
        if ((is_counterpart(a, b) && with_a == b->topic) ||
            (is_counterpart(b, a) && with_b == a->topic) ||
            (is_counterpart(a, b) && is_counterpart(b, a) && with_a && with_a == with_b))
                return;
        /* A pipeline that keeps the partition's number can still be spread. */
        if (is_counterpart(a, b) && a->topic->with_id == 0 && !with_b) {
                split_write_tie(w, a->topic->name, b->topic->partitions[0]->id);
                return;
        }

        last = tie_chain(w, s, a->topic);
        other_last = tie_chain(w, s, b->topic);
        if (last != other_last || (last == a->topic && last == b->topic && last->n_partitions > 1 &&
                                   last->with_id != (last->partitions[0]->id | TIE_WHOLE)))
                split_write_tie(w, last->name, other_last->partitions[0]->id | TIE_WHOLE);
}

uint64_t split_origin(const struct cluster *c, uint64_t shard) {
        return shard <= SHARD_NUMBER_MAX && c->origins[shard] != 0 ? c->origins[shard] : shard;
}

static int split_read(struct operation *op, struct split **ret) {
        _cleanup_(mem_freep) struct split *x = NULL;

        if (op->shard == 0 || op->number <= op->shard || op->number > SHARD_NUMBER_MAX ||
            op->kind > SHARD_REPLICAS_MAX || op->flag > (op->kind > 0))
                return -EBADMSG;
        x = mem_alloc0(sizeof(*x) + op->n * sizeof(x->ids[0]));
        if (!x)
                return -ENOMEM;

        x->parent = op->shard;
        x->child = op->number;
        x->class = (struct shard_class){ (unsigned) op->kind, op->flag != 0 };
        x->n_ids = op->n;
        for (size_t i = 0; i < x->n_ids; i++) {
                x->ids[i] = byte_reader_uleb(&op->items);
                if (x->ids[i] <= (i > 0 ? x->ids[i - 1] : PARTITION_OUTCOMES))
                        return -EBADMSG;
        }
        *ret = TAKE_PTR(x);
        return 0;
}

/* Takes @x. Returns false if that would break I1. */
static bool split_insert(struct cluster *c, struct split *x) {
        if (!cluster_shard(c, x->parent) || split_of_shard(c, x->parent) ||
            split_of_shard(c, x->child)) {
                mem_free(x);
                return false;
        }
        (void) map_insert(&c->splits, &x->parent, &x->by_parent, NULL);
        return true;
}

int split_apply_plan(struct state *s, struct operation *op) {
        struct split *x;
        const int r = split_read(op, &x);

        if (r < 0)
                return r;
        x->id = s->index; /* I3 */
        if (cluster_shard(&s->cluster, x->child))
                mem_free(x);
        else
                (void) split_insert(&s->cluster, x);
        return 0;
}

static void assign(struct state *s, struct topic_partition *tp, uint64_t shard) {
        if (shard > tp->shard)
                s->cluster.origins[shard] = (uint16_t) split_origin(&s->cluster, tp->shard);
        s->n_shard_partitions[tp->shard]--;
        s->n_shard_partitions[shard]++;
        tp->shard = shard;
        /* That shard's leader may have missed a change of the settings. */
        policies_on_topic(s, tp->topic, /* is_new= */ false);
}

int split_apply_assign(struct state *s, struct operation *op) {
        struct topic_partition *tp = state_topic_partition(s, op->id);

        if (op->shard == 0 || op->shard > SHARD_NUMBER_MAX)
                return -EBADMSG;
        if (tp)
                assign(s, tp, op->shard);
        return 0;
}

static int place(struct state *s, struct split *x) {
        x->phase = SPLIT_PLACED;
        for (size_t i = 0; i < x->n_ids; i++) {
                struct topic_partition *tp = state_topic_partition(s, x->ids[i]);

                if (tp && tp->shard == x->parent)
                        assign(s, tp, x->child);
        }
        return slots_on_split(s, x->parent, x->child);
}

int split_apply_step(struct state *s, struct operation *op) {
        struct split *x = split_of_parent(&s->cluster, op->shard);

        if (!x)
                return 0;
        if (op->code == SPLIT_OP_END)
                split_free(&s->cluster, x);
        else if (op->code == SPLIT_OP_CANCEL && x->phase == SPLIT_PLANNED)
                x->phase = SPLIT_CANCELLING;
        else if (op->code == SPLIT_OP_PLACE && cluster_shard(&s->cluster, x->child)) /* I2 */
                return place(s, x);
        return 0;
}

int split_apply_tie(struct state *s, struct operation *op) {
        struct topic *t = state_topic(s, op->name);

        if (t)
                t->with_id = op->id;
        return 0;
}

/* ---- Checkpoints ---- */

bool splits_are_used(const struct state *s) {
        return s->cluster.splits.n_nodes > 0;
}

void splits_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->cluster.splits.n_nodes);
        MAP_FOREACH(&s->cluster.splits, n) {
                const struct split *x = CONTAINER_OF(n, struct split, by_parent);

                byte_writer_uleb(w, x->id);
                byte_writer_u8(w, (uint8_t) x->phase);
                put_plan(w, x->parent, x->child, x->class, x->ids, x->n_ids);
        }
}

int splits_decode(struct state *s, struct byte_reader *b) {
        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                const uint64_t id = byte_reader_uleb(b);
                const uint8_t phase = byte_reader_u8(b);
                struct operation op = {};
                struct split *x;
                int r;

                if (operation_read(split_operations.rows + SPLIT_OP_PLAN, b, &op) < 0 ||
                    phase > SPLIT_PLACED ||
                    (phase == SPLIT_PLACED && !cluster_shard(&s->cluster, op.number)))
                        return -EBADMSG;
                r = split_read(&op, &x);
                if (r < 0)
                        return r;
                x->id = id;
                x->phase = (enum split_phase) phase;
                if (!split_insert(&s->cluster, x))
                        return -EBADMSG;
        }
        return 0;
}

static size_t count_ties(const struct state *s) {
        size_t n = 0;

        MAP_FOREACH(&s->topics, i)
                n += CONTAINER_OF(i, struct topic, by_name)->with_id != 0;
        return n;
}

bool ties_are_used(const struct state *s) {
        return count_ties(s) > 0;
}

void ties_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_ties(s));
        MAP_FOREACH(&s->topics, i) {
                const struct topic *t = CONTAINER_OF(i, struct topic, by_name);

                if (t->with_id == 0)
                        continue;
                byte_writer_string(w, t->name);
                byte_writer_uleb(w, t->with_id);
        }
}

int ties_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        int r = 0;

        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = operation_restore(s, split_operations.rows + SPLIT_OP_TIE, b);
        return r < 0 || count_ties(s) == n ? r : -EBADMSG;
}

bool origins_are_used(const struct state *s) {
        return !bytes_are_zero(s->cluster.origins, sizeof(s->cluster.origins));
}

void origins_encode(const struct state *s, struct byte_writer *w) {
        size_t n = SHARD_NUMBER_MAX + 1;

        while (n > 0 && s->cluster.origins[n - 1] == 0)
                n--;
        byte_writer_uleb(w, n);
        for (size_t i = 0; i < n; i++)
                byte_writer_uleb(w, s->cluster.origins[i]);
}

int origins_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);

        if (n == 0 || n > SHARD_NUMBER_MAX + 1)
                return -EBADMSG;
        for (uint64_t i = 0; i < n; i++) {
                const uint64_t origin = byte_reader_uleb(b);

                if (origin != 0 && origin >= i)
                        return -EBADMSG;
                s->cluster.origins[i] = (uint16_t) origin;
        }
        return b->failed || s->cluster.origins[n - 1] == 0 ? -EBADMSG : 0;
}
