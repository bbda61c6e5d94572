/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/group-starts.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/record-rules.h"
#include "state/groups/positions/starts.h"

#define NOTES_MAX 65536u
/* Without a note of the group's request, the connections that have fetched within this time count. */
#define RECENT_USEC (30 * USEC_PER_SEC)
#define READER_IS_GROUP (UINT64_C(1) << 63)
/* Flags in note.reader for the estimates of starts_of_uncommitted(). With READER_ESTIMATED, the
 * note's offset is final. With READER_WATCHED, fetches can still lower it. */
#define READER_ESTIMATED (UINT64_C(1) << 32)
#define READER_WATCHED (UINT64_C(1) << 33)

struct note {
        struct map_node by_key;
        struct list by_use;
        uint64_t partition_id;
        uint64_t reader; /* the serial of a connection, or READER_IS_GROUP and the hash of a name */
        uint64_t offset; /* the lowest that was fetched */
        usec_t begun_usec, used_usec;
};

struct start_notes {
        struct map by_key;
        struct list by_use;
};

static int note_compare(const void *key, const struct map_node *n) {
        const struct note *a = key, *b = CONTAINER_OF(n, struct note, by_key);

        return CMP(a->partition_id, b->partition_id) ?: CMP(a->reader, b->reader);
}

static void note_free(struct start_notes *notes, struct note *x) {
        map_remove(&notes->by_key, &x->by_key);
        list_remove(&x->by_use);
        mem_free(x);
}

void starts_free_notes(struct broker *b) {
        if (b->start_notes)
                LIST_FOREACH(&b->start_notes->by_use, x, struct note, by_use)
                        note_free(b->start_notes, x);
        b->start_notes = mem_free(b->start_notes);
}

/* Returns the partition's first note from @reader on, or NULL. */
static struct note *note_from(const struct broker *b, uint64_t partition_id, uint64_t reader) {
        const struct note key = { .partition_id = partition_id, .reader = reader };
        struct map_node *n = b->start_notes ? map_find_ge(&b->start_notes->by_key, &key) : NULL;
        struct note *x = n ? CONTAINER_OF(n, struct note, by_key) : NULL;

        return x && x->partition_id == partition_id ? x : NULL;
}

static bool is_acked(const struct broker *b, uint64_t partition_id) {
        return topic_policy_of(b, partition_id)->values[POLICY_CLEANUP] == CLEANUP_ACKED;
}

/* If an allocation fails, there is no note, as after a change of leader. */
static void note_add(struct broker *b, uint64_t partition_id, uint64_t reader, uint64_t offset) {
        struct start_notes *notes = b->start_notes;
        struct note *x = note_from(b, partition_id, reader);

        if (!notes) {
                notes = b->start_notes = new0(struct start_notes, 1);
                if (!notes)
                        return;
                map_init(&notes->by_key, note_compare);
                list_init(&notes->by_use);
        }
        if (!x || x->reader != reader) {
                x = new0(struct note, 1);
                if (!x)
                        return;
                x->partition_id = partition_id;
                x->reader = reader;
                x->offset = offset;
                x->begun_usec = io_now(b->io);
                (void) map_insert(&notes->by_key, x, &x->by_key, NULL);
        } else
                list_remove(&x->by_use);
        x->offset = MIN(x->offset, offset);
        x->used_usec = io_now(b->io);
        list_append(&notes->by_use, &x->by_use);
        if (notes->by_key.n_nodes > NOTES_MAX)
                note_free(notes, CONTAINER_OF(notes->by_use.next, struct note, by_use));
}

static uint64_t reader_of(const char *group) {
        return READER_IS_GROUP | crc32c(0, group, strlen(group));
}

/* Returns UINT64_MAX if there is no estimate yet. */
static uint64_t watch(struct broker *b, uint64_t partition_id, const char *group) {
        for (uint64_t stage = READER_ESTIMATED; stage <= READER_WATCHED; stage <<= 1) {
                const struct note *x = note_from(b, partition_id, reader_of(group) | stage);

                if (x && x->reader == (reader_of(group) | stage))
                        return x->offset;
        }
        note_add(b, partition_id, reader_of(group) | READER_WATCHED, UINT64_MAX);
        return UINT64_MAX;
}

uint64_t starts_of_uncommitted(struct broker *b,
                               const struct partition *p,
                               const char *group,
                               bool is_kafka) {
        const uint64_t offset = is_kafka ? watch(b, p->id, group) : 0;

        return offset > p->next_offset ? p->first_offset : MAX(offset, p->first_offset);
}

static void lower_estimates(struct broker *b, uint64_t partition_id, uint64_t offset) {
        struct note *x;

        for (uint64_t reader = READER_IS_GROUP | READER_WATCHED;
             (x = note_from(b, partition_id, reader));
             reader++) {
                reader = x->reader;
                if (x->offset == UINT64_MAX || io_now(b->io) < x->begun_usec + RECENT_USEC) {
                        x->offset = MIN(x->offset, offset);
                        continue;
                }
                map_remove(&b->start_notes->by_key, &x->by_key);
                x->reader ^= READER_WATCHED | READER_ESTIMATED;
                (void) map_insert(&b->start_notes->by_key, x, &x->by_key, NULL);
        }
}

void starts_note_lookup(struct broker *b, uint64_t partition_id, const char *group) {
        (void) watch(b, partition_id, group);
        if (is_acked(b, partition_id))
                note_add(b, partition_id, reader_of(group), /* offset= */ 0);
}

void starts_note_fetch(const struct request *r, uint64_t partition_id, uint64_t offset) {
        lower_estimates(r->broker, partition_id, offset);
        if (is_acked(r->broker, partition_id))
                note_add(r->broker, partition_id, r->conn->serial, offset);
}

/* Returns the start of a group whose first commit is @p, plus 1; 0 if no connection can have been its reader. */
static uint64_t infer(const struct broker *b, const char *group, const Drmq__Proto__Position *p) {
        const struct note *asked = note_from(b, p->partition_id, reader_of(group));
        const usec_t asked_usec =
                asked && asked->reader == reader_of(group) ? asked->begun_usec : USEC_INFINITY;
        uint64_t since = 0, recent = 0;

        for (const struct note *x = note_from(b, p->partition_id, 0);
             x && x->reader < READER_IS_GROUP;
             x = note_from(b, p->partition_id, x->reader + 1)) {
                if (x->offset <= p->offset && x->begun_usec >= asked_usec)
                        since = MAX(since, x->offset + 1);
                if (x->offset <= p->offset && x->used_usec + RECENT_USEC > io_now(b->io))
                        recent = MAX(recent, x->offset + 1);
        }
        return since ?: recent;
}

bool start_is_due(const struct broker *b,
                  const struct shard *s,
                  uint64_t partition_id,
                  const char *group,
                  uint64_t offset) {
        return (is_acked(b, partition_id) || start_find(s->state, partition_id, group)) &&
               start_is_change(s->state, partition_id, group, offset, /* flags= */ 0);
}

static uint64_t start_of_commit(const struct request *r,
                                const struct state *s,
                                const Drmq__Proto__PositionCommitRequest *q,
                                const Drmq__Proto__Position *p) {
        const struct group_start *old = start_find(s, p->partition_id, q->group);
        const bool is_consumer = q->member[0] || q->transaction;
        uint64_t offset;

        if (p->start > 0)
                return p->start - 1;
        if (r->type == FRAME_POSITION_COMMIT && q->n_instead_of == 0)
                return 0; /* an unconditional commit is a reset */
        if (state_position(s, q->group, p->partition_id, &offset))
                return old && old->is_by_member && !is_consumer ? 0 : p->offset;

        offset = infer(r->broker, q->group, p);
        if (offset > 0)
                return offset - 1;
        /* Kafka consumers, which set past_end, fetch from the leader. Others may have read any replica. */
        return q->past_end && is_consumer ? p->offset : 0;
}

void start_write_for_commit(const struct request *r,
                            const struct shard *s,
                            const Drmq__Proto__PositionCommitRequest *q,
                            const Drmq__Proto__Position *p,
                            struct byte_writer *w) {
        const uint64_t start = MIN(start_of_commit(r, s->state, q, p), p->offset);

        if (start_is_due(r->broker, s, p->partition_id, q->group, start))
                start_write(
                        w, p->partition_id, q->group, start, q->member[0] ? START_BY_MEMBER : 0);
}
