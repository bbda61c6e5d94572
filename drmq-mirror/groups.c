/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The committed offsets and lease groups of each partition. They are collected as packed MirrorPartition messages,
 * because the concatenation of such messages is one message with all their groups.
 */

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/logging.h"
#include "drmq-mirror/mirror.h"
#include "state/groups/dead-letter.h"

#define RESULT(name) DRMQ__PROTO__MIRROR_SYNC_RESULT__MIRROR_SYNC_##name
#define SYNC_BYTES_MAX ((size_t) 2 << 20)

/* Only the first few groups of a topic get a warning, and each only once. */
static bool needs_warning(struct mirrored *t, const char *group) {
        const uint32_t crc = crc32c(0, group, strlen(group));

        for (size_t i = 0; i < t->n_warned; i++)
                if (t->warned[i] == crc)
                        return false;
        if (t->n_warned == ELEMENTSOF(t->warned))
                return false;
        t->warned[t->n_warned++] = crc;
        return true;
}

static int collect(struct source_partition *p, Drmq__Proto__MirrorPartition *groups) {
        struct pair *pair = p->userdata;
        Drmq__Proto__MirrorPartition selected = *groups;
        size_t n = 0;

        if (!pair || pair->state == PAIR_IDLE)
                return 0;
        for (size_t i = 0; i < groups->n_group; i++) {
                Drmq__Proto__MirrorGroup *g = groups->group[i];

                /* The redrive group records which dead letters are left. */
                if (streq(g->name, REDRIVE_GROUP) ||
                    patterns_match(&pair->topic->mirror->groups_wanted, g->name)) {
                        groups->group[i] = groups->group[n];
                        groups->group[n++] = g;
                        if (g->is_partial && needs_warning(pair->topic, g->name))
                                log_warning(
                                        "Group %s has too many unfinished jobs in topic %s to copy the retries and errors of all",
                                        g->name,
                                        pair->topic->name);
                        if (p == pair->source && (g->has_leases || g->has_configs) &&
                            !streq(g->name, REDRIVE_GROUP) &&
                            (pair->state == PAIR_COPYING || pair->topic->mirror->is_check) &&
                            group_settings_want(pair->topic, g) < 0)
                                return -ENOMEM;
                } else if (p == pair->source &&
                           p->topic->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED &&
                           needs_warning(pair->topic, g->name))
                        log_warning(
                                "Group %s is not in --groups, so the target may delete messages of topic %s that it has not finished",
                                g->name,
                                pair->topic->name);
        }
        if (p == pair->source) {
                pair->held_start = MAX(pair->held_start, (int64_t) groups->first_offset);
                pair->keys_mark = groups->keys_mark;
                pair->records_mark = groups->records_mark;
        }
        selected.keys_mark = selected.records_mark = 0;
        if (n == 0 && groups->n_cancelled == 0 && groups->n_moved == 0 &&
            groups->purge_offset == 0 && !groups->has_all_groups)
                return 0;
        selected.n_group = n;
        return message_pack(&selected, p == pair->source ? &pair->groups : &pair->target_groups);
}

static int on_offset(const char *name,
                     bool is_share,
                     struct source_partition *p,
                     int64_t offset,
                     const char *metadata,
                     void *userdata) {
        Drmq__Proto__MirrorPartition one = DRMQ__PROTO__MIRROR_PARTITION__INIT;
        Drmq__Proto__MirrorGroup group = DRMQ__PROTO__MIRROR_GROUP__INIT, *pointer = &group;

        (void) userdata;
        group.name = (char *) name;
        group.offset = (uint64_t) offset;
        group.has_leases = group.is_share = is_share;
        group.metadata = (char *) (metadata ?: "");
        one.group = &pointer;
        one.n_group = 1;
        return offset < 0 ? 0 : collect(p, &one);
}

static void forget(struct engine *m, bool is_source) {
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        byte_writer_done(is_source ? &p->groups : &p->target_groups);
}

static int unpack(const struct byte_writer *w, Drmq__Proto__MirrorPartition **ret) {
        return message_unpack(&drmq__proto__mirror_partition__descriptor,
                              (struct slice){ .data = w->data, .size = w->size },
                              (void **) ret);
}

/* Returns 1 if the group was found in a partition of the source, 0 if not, or -ENOMEM. */
static int is_collected(const struct engine *m, const char *name) {
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                _cleanup_(message_freep) Drmq__Proto__MirrorPartition *found = NULL;

                if (unpack(&p->groups, &found) < 0)
                        return -ENOMEM;
                for (size_t i = 0; i < found->n_group; i++)
                        if (streq(found->group[i]->name, name))
                                return 1;
        }
        return 0;
}

/* A misspelled name would leave a group without its offsets. This waits until every topic is read. */
static void report_missing(struct engine *m) {
        if (m->has_checked_groups || m->topics.n_nodes == 0)
                return;
        TOPICS_FOREACH(m, t) {
                const struct pair *p = topic_pair(t, 0);

                if (!p || p->state == PAIR_IDLE)
                        return;
        }
        m->has_checked_groups = true;
        for (size_t i = 0; i < m->groups_wanted.n; i++) {
                const char *name = m->groups_wanted.all[i];

                if (strpbrk(name, "*!") || is_collected(m, name) != 0)
                        continue;
                (void) log_full_errno(
                        m->exits_at_end || m->is_check ? LOG_ERR : LOG_WARNING,
                        0,
                        "%s has no offsets of group \"%s\" in these topics, or the user may not see them. Correct --groups, or leave the name out",
                        m->label,
                        name);
                m->n_missing++;
        }
}

int groups_read(struct engine *m) {
        int r = 0;

        forget(m, /* is_source= */ true);
        if (m->is_native)
                r = native_list_groups(m->source, /* with_progress= */ true, collect);
        else if (!patterns_are_none(&m->groups_wanted))
                r = m->source->ops->list_groups(m->source, on_offset, NULL);
        if (r >= 0)
                report_missing(m);
        return r;
}

/* ---- Copying ---- */

static void set_problem(struct mirrored *t, const char *group, const char *why) {
        if (!t->group_problem)
                t->group_problem = mem_asprintf(
                        "the offsets of group %.249s cannot be copied: %s", group, why);
}

/* RESULT(BEHIND) needs no handling: the topic lags, or the group has committed past the source's end. */
static void
take_result(struct mirrored *t, const char *group, Drmq__Proto__MirrorSyncResult result) {
        if (result == RESULT(ACTIVE) || result == RESULT(FENCED))
                group_settings_skip(t->mirror, group);
        if (result == RESULT(FENCED))
                t->is_behind = true;
        else if ((result == RESULT(AHEAD) || result == RESULT(ACTIVE)) &&
                 t->mirror->restored) /* R2 */
                set_problem(
                        t,
                        group,
                        "it has begun to read the topic; stop its consumers during the restore");
        else if ((result == RESULT(AHEAD) || result == RESULT(ACTIVE)) && needs_warning(t, group))
                log_warning(
                        "Group %s is %s on the target, so its offsets in topic %s are not copied. To follow the source again, stop it there and run: drmqctl groups delete %s %s",
                        group,
                        result == RESULT(AHEAD) ? "further" : "active",
                        t->name,
                        group,
                        t->name);
        else if (result == RESULT(OTHER_MODE))
                set_problem(t,
                            group,
                            "the target has another kind of group with that name; delete it there");
        else if (result == RESULT(INVALID))
                set_problem(t,
                            group,
                            "DRMQ cannot store its name or metadata; leave it out of --groups");
        else if (result == RESULT(FULL))
                set_problem(t, group, "the target has reached limits.positions");
}

static int send_sync(struct source *s,
                     struct native_partition **all,
                     Drmq__Proto__MirrorPartition **rows,
                     size_t n) {
        _cleanup_(message_freep) Drmq__Proto__MirrorSyncResponse *response = NULL;
        Drmq__Proto__MirrorSyncRequest q = DRMQ__PROTO__MIRROR_SYNC_REQUEST__INIT;
        size_t at = 0;
        int r;

        q.partition = rows;
        q.n_partition = n;
        q.is_dry_run = ((struct engine *) s->userdata)->is_check;
        r = native_call(s, all[0]->shard, FRAME_MIRROR_SYNC, &q, &response);
        for (size_t i = 0; r >= 0 && i < MIN(n, response->n_difference); i++)
                pair_set_difference(all[i]->base.userdata, response->difference[i]);
        for (size_t i = 0; r >= 0 && i < n; i++)
                for (size_t k = 0; k < rows[i]->n_group && at < response->n_result; k++)
                        take_result(((struct pair *) all[i]->base.userdata)->topic,
                                    rows[i]->group[k]->name,
                                    response->result[at++]);
        return r;
}

static int sync_shard(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        _cleanup_(mem_freep) Drmq__Proto__MirrorPartition **rows =
                new0(Drmq__Proto__MirrorPartition *, n);
        size_t first = 0, n_groups = 0, n_bytes = 0;
        int r = rows ? 0 : -ENOMEM;

        (void) userdata;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                const struct pair *p = all[i]->base.userdata;

                r = unpack(&p->groups, rows + i);
                if (r < 0)
                        break;
                rows[i]->partition_id = all[i]->id;
                rows[i]->epoch = p->topic->epoch;
                n_groups += rows[i]->n_group;
                n_bytes += p->groups.size;
                if (i > first && (n_groups > MIRROR_ROWS_MAX || n_bytes > SYNC_BYTES_MAX)) {
                        r = send_sync(s, all + first, rows + first, i - first);
                        first = i;
                        n_groups = rows[i]->n_group;
                        n_bytes = p->groups.size;
                }
        }
        if (r >= 0)
                r = send_sync(s, all + first, rows + first, n - first);
        for (size_t i = 0; rows && i < n; i++)
                message_free(rows[i]);
        return r;
}

static bool has_groups(struct source_partition *target) {
        const struct pair *p = target->userdata;

        return pair_is_synced(p) && p->target == target && p->groups.size > 0;
}

int groups_send(struct engine *m) {
        const int r = native_visit(m->target, has_groups, sync_shard, /* userdata= */ NULL);

        forget(m, /* is_source= */ true);
        return r;
}

static int name_compare(const void *a, const void *b) {
        return strcmp((*(Drmq__Proto__MirrorGroup *const *) a)->name,
                      (*(Drmq__Proto__MirrorGroup *const *) b)->name);
}

/* Adds the groups and group configs that only the target has. A group that is merely hidden must stay. */
static int add_removals(struct pair *p) {
        _cleanup_(message_freep) Drmq__Proto__MirrorPartition *source = NULL, *target = NULL;
        Drmq__Proto__MirrorPartition one = DRMQ__PROTO__MIRROR_PARTITION__INIT;
        int r = 0;

        if (unpack(&p->groups, &source) < 0 || unpack(&p->target_groups, &target) < 0)
                return -ENOMEM;
        if (source->n_group > 0)
                qsort(source->group, source->n_group, sizeof(void *), name_compare);
        one.n_group = 1;
        for (size_t i = 0; r >= 0 && i < target->n_group; i++) {
                Drmq__Proto__MirrorGroup *g = target->group[i];

                one.group = target->group + i;
                g->is_deleted = source->n_group == 0 || !bsearch(one.group,
                                                                 source->group,
                                                                 source->n_group,
                                                                 sizeof(void *),
                                                                 name_compare);
                if (g->is_deleted && source->has_all_groups)
                        r = message_pack(&one, &p->groups);
                else if (!g->is_deleted && (g->has_configs || g->has_queue_settings))
                        r = group_settings_want(p->topic, g);
        }
        return r;
}

static int add_state(struct engine *m) {
        int r = schedules_sync(m);

        forget(m, /* is_source= */ false);
        r = r ?: native_list_groups(m->target, /* with_progress= */ false, collect);
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                const uint32_t crc =
                        p->groups.size > 0 ? crc32c(0, p->groups.data, p->groups.size) : 1;

                p->has_agreed |= p->state_crc != 0 && p->state_crc != crc;
                m->hold.has_news |= p->state_crc != crc;
                p->state_crc = crc;
                if (r >= 0 && pair_is_synced(p))
                        r = add_removals(p);
        }
        return r;
}

int groups_collect(struct engine *m) {
        return groups_read(m) ?: m->is_native ? add_state(m) : 0;
}

/* ---- Comparing ---- */

static uint64_t compare_group(const struct pair *p,
                              const Drmq__Proto__MirrorGroup *g,
                              const Drmq__Proto__MirrorPartition *target,
                              bool is_final) {
        const uint64_t wanted = MIN(g->offset, (uint64_t) p->source->high_watermark);
        const Drmq__Proto__MirrorGroup *copy = NULL;

        for (size_t i = 0; i < target->n_group; i++)
                if (streq(target->group[i]->name, g->name))
                        copy = target->group[i];
        if (is_final && !copy)
                log_error("Group %s differs: it is at offset %" PRIu64 " of %s/%" PRIu32
                          " in the source, and missing on the target",
                          g->name,
                          g->offset,
                          p->topic->name,
                          p->source->number);
        else if (is_final && copy->offset < wanted)
                log_error("Group %s differs: it is at offset %" PRIu64 " of %s/%" PRIu32
                          " in the source, and at %" PRIu64 " on the target",
                          g->name,
                          g->offset,
                          p->topic->name,
                          p->source->number,
                          copy->offset);
        else if (is_final && copy->offset > MAX(g->offset, (uint64_t) p->source->start_offset))
                log_notice("Group %s has moved on from offset %" PRIu64 " of %s/%" PRIu32
                           " to %" PRIu64 " on the target",
                           g->name,
                           g->offset,
                           p->topic->name,
                           p->source->number,
                           copy->offset);
        return !copy || copy->offset < wanted;
}

int groups_compare(struct engine *m, bool is_final, uint64_t *ret_n) {
        int r;

        *ret_n = 0;
        forget(m, /* is_source= */ false);
        r = native_list_groups(m->target, /* with_progress= */ false, collect);
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                _cleanup_(message_freep) Drmq__Proto__MirrorPartition *source = NULL,
                                                                      *target = NULL;

                if (r >= 0 &&
                    (unpack(&p->groups, &source) < 0 || unpack(&p->target_groups, &target) < 0))
                        r = -ENOMEM;
                for (size_t i = 0; r >= 0 && i < source->n_group; i++)
                        *ret_n += compare_group(p, source->group[i], target, is_final);
        }
        return r;
}
