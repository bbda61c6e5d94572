/* SPDX-License-Identifier: Apache-2.0 */
/* In a source cluster, returns groups, the marks of jobs and keys in the form in which a target takes them. */
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/enforcer.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "proto/table.h"
#include "state/groups/positions/group-progress.h"
#include "state/groups/settings/group-stored.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/positions/starts.h"
#include "state/groups/settings/reserved.h"
#include "state/groups/jobs/roles.h"

/* A response is ended after the partition with which it reaches about this size. */
#define READ_BYTES ((size_t) 1 << 20)
#define CURSOR_MARGIN_MS 1000u
/* After this size, the remaining groups of that partition have no progress. */
#define PROGRESS_BYTES ((size_t) 4 << 20)

/* Builds a response. Its parts are allocated one by one, and its strings are borrowed from the state. */
struct reading {
        struct request *request;
        const struct state *state;
        void **parts;
        size_t n_parts, n_allocated, n_bytes;
        bool has_failed, with_progress;
        Drmq__Proto__MirrorPartition *partition; /* the current one */
        size_t n_groups_allocated, n_moved_allocated;
};

static void reading_done(struct reading *x) {
        for (size_t i = 0; i < x->n_parts; i++)
                mem_free(x->parts[i]);
        mem_free(x->parts);
}

/* Takes @part, which may be NULL, until the response is sent. Returns NULL if memory has run out. */
static void *keep(struct reading *x, void *part, size_t n_bytes) {
        if (!part || !grow(x->parts, x->n_allocated, x->n_parts + 1)) {
                x->has_failed = true;
                return mem_free(part);
        }
        x->n_bytes += n_bytes;
        return x->parts[x->n_parts++] = part;
}

/* Returns up to @n_max ranges of @set from @offset on, as pairs. */
static uint64_t *
read_ranges(struct reading *x, struct offsets *set, uint64_t offset, size_t n_max, size_t *ret_n) {
        uint64_t *pairs = NULL;
        size_t n = 0, n_allocated = 0;

        while (set && n < 2 * n_max && (offset = offsets_next(set, offset)) != UINT64_MAX) {
                if (!grow(pairs, n_allocated, n + 2)) {
                        x->has_failed = true;
                        break;
                }
                pairs[n++] = offset;
                pairs[n++] = offset = offsets_next_gap(set, offset);
        }
        *ret_n = n;
        return pairs ? keep(x, pairs, n * sizeof(*pairs)) : NULL;
}

static bool may_see(const struct reading *x, const char *group) {
        return x->request->conn &&
               filter_shows_group(x->request->conn, group, x->partition->partition_id);
}

/* Returns NULL if the group is left out. */
static Drmq__Proto__MirrorGroup *add_group(struct reading *x, char *name, uint64_t offset) {
        Drmq__Proto__MirrorPartition *p = x->partition;
        const struct group_start *start = start_find(x->state, p->partition_id, name);
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(x->request->broker), p->partition_id);
        char scope[SCOPE_SIZE];
        Drmq__Proto__MirrorGroup *m;

        if (!may_see(x, name)) {
                p->has_all_groups = false;
                return NULL;
        }
        m = keep(x,
                 grow(p->group, x->n_groups_allocated, p->n_group + 1)
                         ? new (Drmq__Proto__MirrorGroup, 1)
                         : NULL,
                 sizeof(*m) + strlen(name));
        if (!m)
                return NULL;
        drmq__proto__mirror_group__init(m);
        m->name = name;
        m->start = start ? start->offset : 0;
        m->has_configs = stored_has_any(broker_metadata_state(x->request->broker), name);
        m->has_queue_settings = tp && scope_format(scope, name, tp->topic->name) &&
                                stored_has_any(broker_metadata_state(x->request->broker), scope);
        m->offset = offset;
        return p->group[p->n_group++] = m;
}

static int add_moved(uint64_t offset, const char *group, void *userdata) {
        struct reading *x = userdata;
        Drmq__Proto__MirrorPartition *p = x->partition;
        Drmq__Proto__MirrorMoved *m;

        if (!may_see(x, group))
                return 0;
        m = keep(x,
                 grow(p->moved, x->n_moved_allocated, p->n_moved + 1)
                         ? new (Drmq__Proto__MirrorMoved, 1)
                         : NULL,
                 sizeof(*m) + strlen(group));
        if (!m)
                return -ENOMEM;
        drmq__proto__mirror_moved__init(m);
        m->group = (char *) group;
        m->offset = offset;
        p->moved[p->n_moved++] = m;
        return 0;
}

static void read_progress(struct reading *x, struct group *g, Drmq__Proto__MirrorGroup *m) {
        struct byte_writer w = {};

        m->is_partial = x->n_bytes > PROGRESS_BYTES || !group_progress_encode(g, &w);
        x->has_failed |= w.failed;
        if (w.data)
                m->progress =
                        (ProtobufCBinaryData){ .data = keep(x, w.data, w.size), .len = w.size };
}

static int age_compare(const void *a, const void *b) {
        const struct group *x = *(struct group *const *) a, *y = *(struct group *const *) b;

        return CMP(group_yields(x), group_yields(y)) ?: CMP(x->id, y->id);
}

/* Returns the partition's lease groups, oldest first, except that those for which group_yields() is
 * true come last. The target creates them in that order, so that the same group decides results
 * there by default (state/groups/jobs/roles.h). */
static struct group **groups_by_age(struct reading *x, const struct partition *p, size_t *ret_n) {
        struct group **all = NULL;
        size_t n = 0, n_allocated = 0;

        for (struct group *g = p ? groups_first_of(&x->state->groups, p) : NULL; g;
             g = group_next_of(g))
                if (grow(all, n_allocated, n + 1))
                        all[n++] = g;
                else
                        x->has_failed = true;
        if (n > 0)
                qsort(all, n, sizeof(*all), age_compare);
        *ret_n = n;
        return all;
}

/* Whether the mirror need not copy @g. A placeholder is needed only with cleanup=acked, where it
 * keeps the target from deleting messages that the other groups have read. */
static bool can_omit(const struct group *g, bool has_others) {
        return group_is_placeholder(g) &&
               (!has_others || g->partition->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED);
}

static void read_groups(struct reading *x) {
        Drmq__Proto__MirrorPartition *p = x->partition;
        const struct partition *partition = state_partition(x->state, p->partition_id);
        const struct groups *gs = &x->state->groups;
        const struct key *newest = list_last(&x->state->keys.by_age, struct key, by_age);
        size_t n_leasing;
        _cleanup_(mem_freep) struct group **leasing = groups_by_age(x, partition, &n_leasing);
        Drmq__Proto__MirrorGroup *m;

        p->has_all_groups = true;
        p->purge_offset = partition ? partition->policy.purge_offset : 0;
        p->keys_mark = newest ? ((uint64_t) newest->time_ms << 20) + x->state->keys.n_results +
                                        x->state->keys.n_evicted
                              : 0;
        p->records_mark = job_records_mark(&gs->ids, p->partition_id);
        x->n_groups_allocated = x->n_moved_allocated = 0;
        for (struct map_node *n = state_position_from(x->state, p->partition_id, ""); n;
             n = map_next(n)) {
                const struct position *position = CONTAINER_OF(n, struct position, by_key);

                if (position->partition_id != p->partition_id)
                        break;
                m = position->extras.negative == 0 ? add_group(x, position->group, position->offset)
                                                   : NULL;
                if (m && position->metadata) {
                        m->metadata = position->metadata;
                        x->n_bytes += strlen(m->metadata);
                }
        }
        for (size_t i = 0; i < n_leasing; i++) {
                struct group *g = leasing[i];

                if (can_omit(g, /* has_others= */ n_leasing > 1 || p->n_group > 0))
                        continue;
                m = add_group(x, g->name, g->first_offset);
                if (!m)
                        continue;
                m->has_leases = true;
                m->is_share = (g->flags & GROUP_NO_BREAKER) != 0;
                m->done = read_ranges(
                        x, &g->done, g->first_offset, MIRROR_DONE_RANGES_MAX, &m->n_done);
                if (x->with_progress)
                        read_progress(x, g, m);
        }
        p->cancelled = read_ranges(
                x, jobs_cancelled(&gs->jobs, p->partition_id), 0, JOB_MARKS_MAX, &p->n_cancelled);
        (void) jobs_each_moved_of(&gs->jobs, p->partition_id, add_moved, x);
        if (p->group)
                (void) keep(x, p->group, 0);
        if (p->moved)
                (void) keep(x, p->moved, 0);
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* Returns the place of the key that @row was made from. If that has changed or gone, the listing starts over. */
/* The cursor of a relayed request may be a key of another shard, whose clock and commits can be a little ahead. */
static const struct list *find_cursor_by_time(const struct keys *ks, const struct mirror_key *row) {
        const struct list *at = ks->by_age.prev;

        while (at != &ks->by_age &&
               (uint64_t) CONTAINER_OF(at, struct key, by_age)->time_ms + CURSOR_MARGIN_MS >=
                       le64_get(row->time_ms))
                at = at->prev;
        return at;
}

static const struct list *
find_cursor(const struct keys *ks, ProtobufCBinaryData after, bool is_part) {
        const struct mirror_key *row = (const void *) after.data;
        struct key_hash hash;
        const struct key *k;

        if (after.len != sizeof(*row))
                return &ks->by_age;
        memcpy(&hash, row->hash, sizeof(hash));
        k = keys_find(ks, &hash, /* time_ms= */ 0);
        return k && (uint64_t) k->time_ms == le64_get(row->time_ms) &&
                               k->n_results == le32_get(row->n_results)
                       ? &k->by_age
               : is_part ? find_cursor_by_time(ks, row)
                         : &ks->by_age;
}

static void
answer_keys(struct request *r, const struct keys *ks, const Drmq__Proto__MirrorReadRequest *q) {
        Drmq__Proto__MirrorReadResponse response = DRMQ__PROTO__MIRROR_READ_RESPONSE__INIT;
        const struct list *at = find_cursor(ks, q->after_key, r->is_part)->next;
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        qsort(q->partition_id, q->n_partition_id, sizeof(uint64_t), id_compare);
        for (; at != &ks->by_age && w.size < READ_BYTES; at = at->next) {
                const struct key *k = CONTAINER_OF(at, struct key, by_age);

                for (const struct key_result *x = k->results; x < k->results + k->n_results; x++) {
                        struct mirror_key row = {
                                .fingerprint = le64_of(k->fingerprint),
                                .time_ms = le64_of((uint64_t) k->time_ms),
                                .partition_id = le64_of(x->partition_id),
                                .end_offset = le64_of(x->offset + 1),
                                .n_partitions = le32_of(k->n_partitions),
                                .n_results = le32_of(k->n_results),
                        };

                        if (!bsearch(&x->partition_id,
                                     q->partition_id,
                                     q->n_partition_id,
                                     sizeof(uint64_t),
                                     id_compare))
                                continue;
                        memcpy(row.hash, &k->hash, sizeof(row.hash));
                        byte_writer_bytes(&w, &row, sizeof(row));
                }
        }
        response.keys = (ProtobufCBinaryData){ .data = w.data, .len = w.size };
        response.has_more_keys = at != &ks->by_age;
        if (w.failed)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &response, NULL, 0, NULL, 0);
}

static bool shows_group(const char *group, void *userdata) {
        const struct reading *x = userdata;

        return x->request->conn &&
               filter_shows_group(x->request->conn, group, x->partition->partition_id);
}

static void
answer_records(struct request *r, const struct state *s, const Drmq__Proto__MirrorReadRequest *q) {
        Drmq__Proto__MirrorReadResponse response = DRMQ__PROTO__MIRROR_READ_RESPONSE__INIT;
        Drmq__Proto__MirrorPartition p = DRMQ__PROTO__MIRROR_PARTITION__INIT, *pointer = &p;
        Drmq__Proto__MirrorRecords records = DRMQ__PROTO__MIRROR_RECORDS__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        _cleanup_(byte_writer_done) struct byte_writer replacements = {}, ids = {};
        struct reading x = { .request = r, .partition = &p };
        struct job_listing l = {
                .replacements = &replacements,
                .id_texts = &ids,
                .partition_id = p.partition_id = q->partition_id[0],
                .offset = q->records->offset,
                .since_ms = q->records->since_ms,
                .end = q->records->end,
                .skipped_ms = UINT64_MAX,
                .shows_group = shows_group,
                .userdata = &x,
        };

        job_records_list(&s->groups.ids, &l, &w);
        records.offset = l.offset;
        records.since_ms = MIN(l.skipped_ms, s->groups.ids.now_ms);
        records.has_skipped = l.skipped_ms != UINT64_MAX;
        records.data = (ProtobufCBinaryData){ .data = w.data, .len = w.size };
        records.replacements =
                (ProtobufCBinaryData){ .data = replacements.data, .len = replacements.size };
        records.id_texts = (ProtobufCBinaryData){ ids.size, ids.data };
        w.failed |= replacements.failed || ids.failed;
        p.records = &records;
        response.partition = &pointer;
        response.n_partition = 1;
        if (w.failed)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &response, NULL, 0, NULL, 0);
}

void handle_mirror_read(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorReadRequest *q = NULL;
        _cleanup_(reading_done) struct reading x = { .request = r };
        Drmq__Proto__MirrorReadResponse response = DRMQ__PROTO__MIRROR_READ_RESPONSE__INIT;
        Drmq__Proto__MirrorPartition *all;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__mirror_read_request__descriptor, (void **) &q))
                return;
        s = mirror_route(r, q->partition_id, q->n_partition_id, handle_mirror_read);
        if (!s)
                return;
        for (size_t i = 0; q->postpone_ms > 0 && s->enforcer && i < q->n_partition_id; i++)
                enforcer_postpone(s->enforcer, q->partition_id[i], q->postpone_ms * USEC_PER_MSEC);
        if (q->records) {
                answer_records(r, s->state, q);
                return;
        }
        if (q->keys_only) {
                answer_keys(r, &s->state->keys, q);
                return;
        }

        x.state = s->state;
        x.with_progress = q->with_progress;
        all = keep(&x, new (Drmq__Proto__MirrorPartition, q->n_partition_id), 0);
        response.partition = keep(&x, new (Drmq__Proto__MirrorPartition *, q->n_partition_id), 0);
        for (size_t i = 0; all && !x.has_failed && x.n_bytes < READ_BYTES && i < q->n_partition_id;
             i++) {
                Drmq__Proto__MirrorPartition *p = x.partition = all + i;

                drmq__proto__mirror_partition__init(p);
                p->partition_id = q->partition_id[i];
                partition_bounds(r->broker, p->partition_id, &p->first_offset, &p->end_offset);
                p->stable_offset = broker_stable_offset(r->broker, p->partition_id);
                if (!q->ends_only)
                        read_groups(&x);
                response.partition[response.n_partition++] = p;
        }
        if (x.has_failed)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &response, NULL, 0, NULL, 0);
}
