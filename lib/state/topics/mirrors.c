/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the operations of state/topics/mirrors.h. */
#include "state/topics/mirrors.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/groups/group-internal.h"
#include "state/groups/positions/group-progress.h"
#include "state/topics/mirror-codec.h"
#include "state/state.h"

/* ---- Topics ---- */

const char *mirror_state_name(uint64_t state) {
        static const char *const names[] = {
                "none", "mirroring", "stopped", "verifying", "promoting", "promoted",
        };

        return state < ELEMENTSOF(names) ? names[state] : "unknown";
}

bool topic_is_mirrored(const struct topic *t) {
        return t && t->mirror && t->mirror->state != MIRROR_PROMOTED;
}

int mirror_apply(struct state *s, struct byte_reader *b) {
        _cleanup_(mirror_change_done) struct mirror_change c = {};
        const int r = mirror_change_read(b, &c);
        struct topic *t;

        if (r < 0)
                return r;
        t = state_topic(s, c.topic);
        if (!t || t->n_partitions == 0 || t->partitions[0]->id != c.partition_id ||
            c.old_state != (t->mirror ? t->mirror->state : MIRROR_NONE) ||
            c.old_epoch != (t->mirror ? t->mirror->epoch : 0))
                return 0;

        s->n_mirrors += !t->mirror;
        mem_free(t->mirror);
        t->mirror = TAKE_PTR(c.mirror);
        t->mirror->changed_ms = s->time_ms;
        s->n_group_config_changes++; /* a promoted topic gets its declared group */
        return 0;
}

/* ---- Groups ---- */

static struct position *position_of(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct position, by_key) : NULL;
}

static struct position *find_position(const struct state *s, uint64_t id, const char *group) {
        struct position *p = position_of(state_position_from(s, id, group));

        return p && p->partition_id == id && streq(p->group, group) ? p : NULL;
}

static uint64_t end_of(const struct state *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s, partition_id);

        return p ? p->next_offset : 0;
}

/* Returns the part of a finished range that is at or after the group's first offset and before @end. */
static struct offset_range
done_range(const struct group *g, const uint64_t pair[static 2], uint64_t end) {
        return (struct offset_range){ MAX(pair[0], g->first_offset), MIN(pair[1], end) };
}

static bool has_same_done(struct group *g, const struct mirror_group *want) {
        uint64_t n = 0;

        for (size_t i = 0; i + 1 < want->n_done; i += 2) {
                const struct offset_range r =
                        done_range(g, want->done + i, g->partition->next_offset);

                if (r.first >= r.end)
                        continue;
                if (offsets_next_gap(&g->done, r.first) < r.end)
                        return false;
                n += r.end - r.first;
        }
        return n == offsets_count(&g->done, g->first_offset, g->next_offset);
}

/* Whether the group has finished a message at or after @offset that the source's group has not. */
static bool has_other_done(struct group *g, const struct mirror_group *want, uint64_t offset) {
        uint64_t n_common = 0;

        if (offset >= g->next_offset)
                return false;
        for (size_t i = 0; i + 1 < want->n_done; i += 2) {
                const uint64_t first = MAX(want->done[i], offset),
                               end = MIN(want->done[i + 1], g->next_offset);

                if (first < end)
                        n_common += offsets_count(&g->done, first, end - 1);
        }
        return n_common < offsets_count(&g->done, offset, g->next_offset - 1);
}

static enum mirror_verdict
judge_leases(struct group *g, const struct mirror_group *want, uint64_t offset) {
        offset = MAX(offset, g->partition->first_offset);
        if (g->members.n_nodes > 0)
                return MIRROR_GROUP_ACTIVE;
        if (offset == g->first_offset &&
            (want->progress_bytes > 0
                     ? (g->flags & GROUP_MIRRORED) &&
                               group_progress_equals(g, want->progress, want->progress_bytes)
                     : has_same_done(g, want)))
                return MIRROR_GROUP_SAME;
        if (g->flags & GROUP_MIRRORED)
                return MIRROR_GROUP_CHANGES;
        return offset < g->first_offset || has_other_done(g, want, offset) ? MIRROR_GROUP_AHEAD
                                                                           : MIRROR_GROUP_CHANGES;
}

enum mirror_verdict
mirror_judge_group(const struct state *s, uint64_t partition_id, const struct mirror_group *g) {
        const uint64_t offset = MIN(g->offset, end_of(s, partition_id));
        const struct position *p = find_position(s, partition_id, g->name);
        struct group *leases = groups_find(&s->groups, partition_id, g->name);

        if (g->has_leases ? p != NULL : leases && !leases->is_reserved)
                return MIRROR_GROUP_OTHER_MODE;
        if (leases && !leases->is_reserved)
                return judge_leases(leases, g, offset);
        if (!p)
                return MIRROR_GROUP_CHANGES;
        if (p->offset == offset && (!p->is_mirrored || streq(p->metadata ?: "", g->metadata)))
                return MIRROR_GROUP_SAME;
        return p->is_mirrored || p->offset < offset ? MIRROR_GROUP_CHANGES : MIRROR_GROUP_AHEAD;
}

bool mirror_owns_group(const struct state *s, uint64_t partition_id, const char *name) {
        const struct position *p = find_position(s, partition_id, name);
        const struct group *g = groups_find(&s->groups, partition_id, name);

        return (p && p->is_mirrored) || (g && (g->flags & GROUP_MIRRORED));
}

static int set_position(struct state *s, uint64_t id, struct mirror_group *g) {
        const int r = state_set_position(s, g->name, id, MIN(g->offset, end_of(s, id)));
        struct position *p = find_position(s, id, g->name);

        if (r < 0)
                return r;
        p->is_mirrored = true;
        p->committed_ms = 0;
        if (g->metadata[0]) {
                s->position_metadata_bytes += strlen(g->metadata);
                p->metadata = (char *) TAKE_PTR(g->metadata);
        }
        return 0;
}

static int note_ends(struct group *g) {
        return expiring_on_mirrored(&g->partition->policy.expiring, g->first_offset, &g->done);
}

static int set_leases(struct state *s, uint64_t id, const struct mirror_group *want) {
        struct group *g = groups_find(&s->groups, id, want->name);
        const bool has_tokens = g && !(g->flags & GROUP_MIRRORED);
        int r;

        r = group_get(s, want->name, id, want->offset, want->is_share ? GROUP_NO_BREAKER : 0, &g);
        if (r < 0)
                return r;
        group_reset(g, want->offset);
        g->flags |= GROUP_MIRRORED;
        group_touch(&s->groups, g);
        if (want->progress_bytes > 0) {
                g->n_resets -= !has_tokens; /* users see this count */
                return group_progress_apply(g, want->progress, want->progress_bytes)
                               ?: note_ends(g);
        }
        if (want->n_done > 0)
                r = group_take_new(g, delays_pending(&s->groups.delays, id));
        for (size_t i = 0; r >= 0 && i + 1 < want->n_done; i += 2) {
                const struct offset_range done = done_range(g, want->done + i, g->next_offset);

                if (done.first < done.end)
                        r = group_finish_ready(g, done.first, done.end - 1);
        }
        return r < 0 ? r : note_ends(g);
}

/* ---- Partitions ---- */

enum mirror_gate mirror_gate_of(const struct state *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s, partition_id);

        return p ? p->mirror_gate : GATE_NONE;
}

static int set_gate(struct state *s, uint64_t id, enum mirror_gate gate) {
        struct partition *p;
        const int r = state_get_partition(s, id, &p);

        if (r >= 0 && (gate != GATE_NONE || p->mirror_gate == GATE_NONE)) {
                p->mirror_gate = gate != GATE_NONE ? gate : GATE_MIRROR;
                policies_touch(s, p); /* acknowledged messages may now be deleted */
        }
        return r;
}

/* A group that was waiting at the end has only gaps before it, so it loses nothing. */
static int set_start(struct state *s, struct partition *p, uint64_t offset) {
        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                if (g->first_offset >= partition_data_end(p) && g->first_offset < offset) {
                        const unsigned flags = g->flags;

                        group_reset(g, offset);
                        g->flags = flags;
                }
        return expiring_on_mirrored(&p->policy.expiring, offset, /* done= */ nullptr)
                       ?: partition_trim(s, p, offset, /* n_bytes= */ 0);
}

int mirror_apply_group_op(struct state *s, struct byte_reader *b) {
        _cleanup_(mirror_operation_done) struct mirror_operation o = {};
        const int r = mirror_operation_read(b, &o);
        struct partition *p = state_partition(s, o.partition_id);

        if (r < 0)
                return r;
        if (o.op == MIRROR_OP_GATE)
                return set_gate(s, o.partition_id, (enum mirror_gate) o.value);
        if (o.op == MIRROR_OP_START)
                return p ? set_start(s, p, o.value) : 0;
        if (o.op == MIRROR_OP_TIME)
                return p ? source_times_add(p, o.value, o.time_ms) : 0;
        if (o.op == MIRROR_OP_KEY)
                return keys_merge(&s->keys, o.partition_id, &o.key);
        if (mirror_gate_of(s, o.partition_id) == GATE_WRITERS ||
            mirror_judge_group(s, o.partition_id, &o.group) != MIRROR_GROUP_CHANGES)
                return 0;
        return o.group.has_leases ? set_leases(s, o.partition_id, &o.group)
                                  : set_position(s, o.partition_id, &o.group);
}

/* ---- Checkpoint ---- */

bool mirrors_are_used(const struct state *s) {
        return s->n_mirrors > 0;
}

void mirrors_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->n_mirrors);
        MAP_FOREACH(&s->topics, n) {
                const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                if (!t->mirror)
                        continue;
                byte_writer_string(w, t->name);
                byte_writer_le64(w, (uint64_t) t->mirror->changed_ms);
                mirror_record_write(w, t->mirror);
        }
}

int mirrors_decode(struct state *s, struct byte_reader *b) {
        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
                const int64_t changed_ms = (int64_t) byte_reader_le64(b);
                struct topic *t;
                int r;

                if (b->failed)
                        return byte_reader_result(b);
                t = state_topic(s, name);
                if (!t || t->mirror || t->n_partitions == 0)
                        return -EBADMSG;
                r = mirror_record_read(b, &t->mirror);
                if (r < 0)
                        return r;
                t->mirror->changed_ms = changed_ms;
                s->n_mirrors++;
        }
        return 0;
}

/* These two return a count, and write the items unless @w is NULL. */
static uint64_t walk_gates(const struct state *s, struct byte_writer *w) {
        uint64_t n_gates = 0;

        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                n_gates += p->mirror_gate != GATE_NONE;
                if (w && p->mirror_gate != GATE_NONE) {
                        byte_writer_uleb(w, p->id);
                        byte_writer_uleb(w, p->mirror_gate);
                }
        }
        return n_gates;
}

static uint64_t walk_positions(const struct state *s, struct byte_writer *w) {
        uint64_t n_mirrored = 0;

        MAP_FOREACH(&s->positions, n) {
                const struct position *p = position_of(n);

                n_mirrored += p->is_mirrored;
                if (w && p->is_mirrored) {
                        byte_writer_uleb(w, p->partition_id);
                        byte_writer_string(w, p->group);
                }
        }
        return n_mirrored;
}

bool mirror_gates_are_used(const struct state *s) {
        return walk_gates(s, /* w= */ NULL) > 0 || walk_positions(s, /* w= */ NULL) > 0;
}

void mirror_gates_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, walk_gates(s, /* w= */ NULL));
        (void) walk_gates(s, w);
        byte_writer_uleb(w, walk_positions(s, /* w= */ NULL));
        (void) walk_positions(s, w);
}

int mirror_gates_decode(struct state *s, struct byte_reader *b) {
        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                struct partition *p = state_partition(s, byte_reader_uleb(b));
                const uint64_t gate = byte_reader_uleb(b);

                if (!p || p->mirror_gate != GATE_NONE || gate == GATE_NONE || gate > GATE_WRITERS)
                        return -EBADMSG;
                p->mirror_gate = (enum mirror_gate) gate;
        }
        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                const uint64_t id = byte_reader_uleb(b);
                _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
                struct position *p;

                if (b->failed)
                        return byte_reader_result(b);
                p = find_position(s, id, group);
                if (!p || p->is_mirrored)
                        return -EBADMSG;
                p->is_mirrored = true;
        }
        return 0;
}
