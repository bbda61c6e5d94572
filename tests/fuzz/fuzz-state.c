/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Whatever stands in the body of a checkpoint, or in the bodies of entries: the state that is made
 * of it holds what it promises and can be written, and what was written gives the same state. Who
 * went on from a checkpoint in between says the same as who applied all.
 *
 * The first byte of the input: 0 a checkpoint's body; 1 entries one after the other, each its kind
 * (1 byte, enum piece), its length (2 bytes) and its body; 2 the length of a checkpoint's body (2
 * bytes), that, and entries.
 */

#include "base/alloc.h"
#include "base/bytes.h"
#include "batch/batch-format.h"
#include "batch/builder.h"
#include "state/operation-text.h"

#define ENTRIES 1u
#define BOTH 2u
/* A few bytes can ask for 10,000 partitions; more of them show nothing new. */
#define PARTITIONS_MAX 1000u

enum piece {
        PIECE_GROUP,
        PIECE_ADMIN,
        PIECE_MEMBERSHIP,
        PIECE_MEMBERSHIP_TOO,
        PIECE_MESSAGES, /* partition id (1 byte), how many (2 bytes), and see make_messages() */
        PIECE_OUTCOMES, /* what ENTRY_GROUP may hold, in a batch */
        PIECE_LEADER,
        PIECE_TIME, /* so many ms pass (4 bytes) */
        PIECE_CHECKPOINT,
        _PIECE_MAX,
};

/* Two replicas. The second one begins anew from a checkpoint of the first now and then. */
struct replicas {
        struct state *all, *some;
        uint64_t index;
        int64_t time_ms;
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

/* I1 and I2 of state/groups/group.h. */
static void check_group(struct group *g) {
        uint64_t n_leased = 0, n_waiting = 0, n_done = 0;

        assert(g->first_offset <= g->next_offset && g->next_offset <= g->partition->next_offset);
        MAP_FOREACH(&g->leases, n) {
                const struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                assert(l->first >= g->first_offset && l->last < g->next_offset);
                assert(!group_waiting(g, l->first));
                assert(l->n_held > 0);
                assert(l->n_held ==
                       l->last - l->first + 1 - offsets_count(&g->done, l->first, l->last));
                n_leased += l->n_held;
        }
        MAP_FOREACH(&g->waiting, n) {
                const struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                assert(w->first >= g->first_offset && w->last < g->next_offset);
                assert(!group_lease(g, w->first));
                assert(w->n_held > 0);
                assert(w->n_held ==
                       w->last - w->first + 1 - offsets_count(&g->done, w->first, w->last));
                n_waiting += w->n_held;
        }
        if (g->next_offset > g->first_offset)
                n_done = offsets_count(&g->done, g->first_offset, g->next_offset - 1);
        assert(n_leased == g->n_leased);
        assert(n_waiting == g->n_waiting[WAITING_READY] + g->n_waiting[WAITING_DELAYED] +
                                    g->n_waiting[WAITING_DYING]);
        assert(n_done + n_leased + n_waiting + group_n_pending(g) + group_n_due(g) ==
               g->next_offset - g->first_offset);
        assert(group_is_complete(g));
        LIST_FOREACH(&g->turns, m, struct member, in_turns)
                assert(m->n_leased < m->window);
}

static void check_state(const struct state *s) {
        MAP_FOREACH(&s->partitions, p) {
                const struct partition *partition = CONTAINER_OF(p, struct partition, by_id);

                assert(partition->first_offset <= partition->next_offset);
                assert(partition->next_offset <= OFFSET_MAX);
                assert(partition_stable_offset(partition) <= partition->next_offset);
        }
        MAP_FOREACH(&s->groups.by_id, g)
                check_group(CONTAINER_OF(g, struct group, by_id));
}

/* What a checkpoint of it gives. */
static struct state *reload(const struct state *s) {
        struct state *again = NULL;
        struct byte_writer w;
        int r;

        byte_writer_init(&w, 0);
        r = state_encode(s, &w);
        assert(r >= 0);
        r = state_new(&again);
        assert(r >= 0);
        r = state_decode(again, w.data, w.size);
        assert(r == 0);
        byte_writer_done(&w);
        again->index = s->index; /* these stand in the file's header */
        again->term = s->term;
        again->time_ms = s->time_ms;
        return again;
}

static void check_same(const struct state *a, const struct state *b) {
        struct byte_writer w, v;
        int r;

        byte_writer_init(&w, 0);
        byte_writer_init(&v, 0);
        r = state_encode(a, &w);
        assert(r >= 0);
        r = state_encode(b, &v);
        assert(r >= 0);
        assert(w.size == v.size && memcmp(w.data, v.data, w.size) == 0);
        byte_writer_done(&w);
        byte_writer_done(&v);
}

static void check(const struct state *s) {
        _cleanup_(state_freep) struct state *again = reload(s);

        check_state(s);
        check_same(s, again);
}

/* A batch that says of itself that it has so many messages: nobody looks at them.
 * @transaction: NULL, or a producer id (1 byte) and whether the batch is a marker (1 byte). */
static struct slice make_messages(uint16_t n, const uint8_t *transaction) {
        static const uint8_t value[1];
        struct batch_seal seal = SEAL_INIT;
        struct slice batch;
        struct builder b;
        int r;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(&b, NULL, 0, value, sizeof(value), NULL, 0, 1);
        assert(r >= 0);
        if (transaction)
                seal = (struct batch_seal){ .producer_id = transaction[0],
                                            .is_transactional = true };
        r = builder_seal(&b, &seal, &batch);
        assert(r >= 0);
        if (transaction && transaction[1] != 0)
                ((uint8_t *) batch.data)[22] |= BATCH_CONTROL;
        be32_store((uint8_t *) batch.data + 23, n);
        be32_store((uint8_t *) batch.data + 57, n + 1u);
        return batch;
}

static struct slice make_outcomes(const uint8_t *p, size_t n) {
        struct slice batch;
        struct builder b;
        int r;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(&b, NULL, 0, p, n, NULL, 0, 1);
        assert(r >= 0);
        r = builder_seal(&b, &SEAL_INIT, &batch);
        assert(r >= 0);
        return batch;
}

static int
apply_batch(struct replicas *r, struct entry *e, uint64_t partition_id, struct slice batch) {
        const struct partition *p = state_partition(r->all, partition_id);
        struct entry_slice slice = {
                .partition_id = partition_id,
                .base_offset = p ? p->next_offset : 0,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };
        int a, b;

        e->kind = ENTRY_PRODUCE;
        e->slices = &slice;
        e->n_slices = 1;
        a = state_apply(r->all, e);
        b = state_apply(r->some, e);
        assert(a == b);
        slice_done(&batch);
        return a;
}

/* The dump must survive any entry, and read all of one that replay accepts. */
static void check_text(const struct state *s, const struct entry *e, bool is_applied) {
        struct operation_text t = { .topics = s };
        struct byte_reader b;
        int r = 0;

        byte_reader_init(&b, e->body, e->body_bytes);
        while (r >= 0 && byte_reader_left(&b) > 0)
                r = operation_describe(&t, e->kind, &b);
        assert(r >= 0 || !is_applied);
}

/* Return: 0; negative: it is not of its form, and the state is not used any more. */
static int apply_piece(struct replicas *r, enum piece piece, const uint8_t *p, size_t n) {
        static const enum entry_kind kinds[] = {
                [PIECE_GROUP] = ENTRY_GROUP,           [PIECE_ADMIN] = ENTRY_ADMIN,
                [PIECE_MEMBERSHIP] = ENTRY_MEMBERSHIP, [PIECE_MEMBERSHIP_TOO] = ENTRY_MEMBERSHIP,
                [PIECE_LEADER] = ENTRY_NOOP,
        };
        struct entry e = {
                .index = ++r->index,
                .term = 1,
                .append_time_ms = ++r->time_ms,
        };
        int a, b;

        switch (piece) {
        case PIECE_MESSAGES:
                return n < 3 ? 0
                             : apply_batch(r,
                                           &e,
                                           p[0] + 1u,
                                           make_messages(le16_load(p + 1), n == 5 ? p + 3 : NULL));
        case PIECE_OUTCOMES:
                return apply_batch(r, &e, PARTITION_OUTCOMES, make_outcomes(p, n));
        case PIECE_TIME:
                r->time_ms += n < 4 ? 0 : le32_load(p);
                return 0;
        case PIECE_CHECKPOINT:
                state_free(r->some);
                r->some = reload(r->all);
                return 0;
        default:
                e.kind = kinds[piece];
                e.body = p;
                e.body_bytes = (uint32_t) n;
                a = state_apply(r->all, &e);
                b = state_apply(r->some, &e);
                assert(a == b);
                if (piece == PIECE_GROUP || piece == PIECE_ADMIN)
                        check_text(r->all, &e, a >= 0);
                return a;
        }
}

static void apply(struct state *s, const uint8_t *p, size_t n) {
        struct replicas replicas = { .all = s, .some = reload(s) };
        int r = 0;

        while (r >= 0 && n >= 3 && s->topic_partitions.n_nodes < PARTITIONS_MAX) {
                size_t n_body = MIN((size_t) le16_load(p + 1), n - 3);

                r = apply_piece(&replicas, p[0] % _PIECE_MAX, p + 3, n_body);
                p += 3 + n_body;
                n -= 3 + n_body;
        }
        if (r >= 0) {
                check(s);
                check_same(s, replicas.some);
        }
        state_free(replicas.some);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(state_freep) struct state *s = NULL;
        size_t n_body;
        int r;

        if (n < 1 || state_new(&s) < 0)
                return 0;
        if (data[0] & ENTRIES) {
                apply(s, data + 1, n - 1);
                return 0;
        }

        n_body = n - 1;
        if (data[0] & BOTH) {
                if (n < 3)
                        return 0;
                n_body = MIN((size_t) le16_load(data + 1), n - 3);
                data += 2;
                n -= 2;
        }
        r = state_decode(s, data + 1, n_body);
        assert(r == 0 || r == -EBADMSG || r == -EPROTONOSUPPORT);
        if (r < 0)
                return 0;
        check(s);
        apply(s, data + 1 + n_body, n - 1 - n_body);
        return 0;
}
