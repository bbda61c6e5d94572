/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Salvaging: salvage.h says what. The new logs are written by the same writer as a daemon's, on an
 * io whose jobs this runs itself.
 *
 *  I1  The offsets of a partition go on without a gap in the new log: what is missing is stood for.
 *  I2  A node that runs may drop files and write on meanwhile: neither counts as lost.
 */
#include "offline/salvage.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "batch/batch.h"
#include "io/io-posix.h"
#include "log/checkpoint.h"
#include "log/datadir.h"
#include "log/shard-log.h"
#include "batch/filler.h"
#include "offline/offline-log.h"
#include "offline/recover.h"
#include "offline/overlay.h"
#include "offline/placing.h"
#include "offline/salvage-cold.h"
#include "offline/salvage-log.h"
#include "offline/store-walk.h"
#include "offline/walk.h"
#include "state/cluster/balancing.h"
#include "state/groups/positions/group-progress.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/positions/starts.h"
#include "state/groups/settings/reserved.h"
#include "state/groups/timer-clock.h"
#include "state/state.h"
#include "state/topics/producers.h"
#include "state/topics/topic-configs.h"
#include "state/groups/jobs/replacements.h"
#include "state/old-levels.h"

#define POSITIONS_BYTES ((size_t) 1 << 20)
#define ACCESS_BYTES ((size_t) 256 << 10)
/* What a daemon is just writing is looked at again so often. */
#define LOOKS_MAX 100u

struct salvage {
        struct io *io;
        const char *from;
        const char *part; /* where it is made */
        const struct salvage_events *events;
        void *userdata;
        struct salvage_sums sums;
        struct datadir *dir;
        uint64_t feature_level;
        bool has_lost_metadata; /* entries of shard 0 are, or may be, missing */
        struct unapplied unapplied[DATADIR_SHARDS_MAX]; /* in the order of the data shards */
        uint64_t parents[DATADIR_SHARDS_MAX]; /* of those that are made from a seed; otherwise 0 */
        size_t at;                            /* the data shard that is being loaded or copied */
};

/* ---- What is missing ---- */

/* A shard's log, as far as it has been followed. */
struct course {
        struct salvage *salvage;
        char *dir;
        uint64_t number;
        struct walk *walk;
        uint64_t next_index;
        uint64_t end_index;           /* a running node may still be writing later entries (I2) */
        uint64_t copied_index;        /* the last entry whose batches have been copied */
        struct state *start;          /* of the newest checkpoint: says what was to go */
        const struct state *messages; /* at the end of the log; NULL: not known yet */
};

static void course_done(struct course *c) {
        walk_free(c->walk);
        state_free(c->start);
        mem_free(c->dir);
}

/* Return: 0; -ENOENT there is no such folder; -EPROTONOSUPPORT, -ENOMEM, … */
static int course_look_at_start(struct course *c) {
        _cleanup_(checkpoint_done) struct checkpoint found = {};
        _cleanup_(state_freep) struct state *state = NULL;
        int r;

        r = state_new(&state);
        if (r >= 0)
                r = checkpoint_load(c->salvage->io, c->dir, c->number, &found, NULL);
        if (r > 0) {
                r = state_decode(state, found.body, found.body_bytes);
                state->index = found.index;
                state->term = found.term;
                state->time_ms = found.append_time_ms;
        }
        if (r < 0)
                return r;

        state_free(c->start);
        c->start = TAKE_PTR(state);
        return 0;
}

/* @from_newest: from the newest checkpoint on, not from the first file. Return: as above. */
static int course_begin(struct course *c, struct salvage *s, uint64_t number, bool from_newest) {
        const struct overlay_shard *recovered;
        int r;

        *c = (struct course){ .salvage = s, .number = number };
        c->dir = datadir_path_of_shard(s->from, number);
        if (!c->dir)
                return -ENOMEM;
        r = overlay_recover_shard(s->io, number, &recovered);
        if (r < 0)
                return r;
        c->end_index = r > 0 ? recovered->end_index : UINT64_MAX;

        /* What has gone by the time that files are listed, a checkpoint said before. */
        if (from_newest) {
                r = course_look_at_start(c);
                if (r < 0)
                        return r;
        }
        r = walk_new(s->io, c->dir, number, from_newest ? c->start->index + 1 : 1, &c->walk);
        if (r >= 0 && !from_newest)
                r = course_look_at_start(c);
        if (r < 0)
                return r;

        if (from_newest)
                c->next_index = c->start->index + 1;
        else { /* what was to go may still be there */
                c->next_index = c->start->log_start_index + 1;
                if (walk_first_index(c->walk) > 0)
                        c->next_index = MIN(c->next_index, walk_first_index(c->walk));
        }
        return 0;
}

/* Like walk_next(), but ends at c->end_index. */
static int course_next(struct course *c, struct entry *ret) {
        const int r = c->next_index > c->end_index ? 0 : walk_next(c->walk, ret);

        return r > 0 ? ret->index <= c->end_index : r;
}

/* @index is the next that is there. */
static int course_go_to(struct course *c, uint64_t index) {
        struct salvage_sums *sums = &c->salvage->sums;

        if (index > c->next_index && walk_has_missed(c->walk)) { /* I2 */
                int r = course_look_at_start(c);

                if (r < 0)
                        return r;
                c->next_index = MAX(c->next_index, c->start->log_start_index + 1);
        }
        if (index > c->next_index) {
                sums->n_lost_entries += index - c->next_index;
                sums->n_lost_places++;
        }
        c->next_index = MAX(c->next_index, index);
        return 0;
}

/* Offsets @from..@to - 1 of a partition are not there. */
static void course_miss(const struct course *c, uint64_t partition_id, uint64_t from, uint64_t to) {
        const struct partition *p = state_partition(c->start, partition_id);
        struct partition *tiered = state_partition(c->messages, partition_id);
        struct salvage *s = c->salvage;

        from = p ? MAX(from, p->first_offset) : from; /* the others were to go */
        /* The bucket has them, so the copy treats them as evicted. */
        if (tiered && from < to && from < tiered->cold.cold_offset) {
                tiered->cold.local_offset =
                        MAX(tiered->cold.local_offset, MIN(to, tiered->cold.cold_offset));
                from = tiered->cold.cold_offset;
        }
        p = c->messages->policies.is_enabled ? state_partition(c->messages, partition_id) : NULL;

        while ((from = p ? partition_next_live(p, from) : from) < to) {
                const struct offset_range *dead = p ? partition_dead_from(p, from) : NULL;
                const uint64_t end = dead ? MIN(dead->first, to) : to;

                s->sums.n_lost_offsets += end - from;
                s->sums.has_lost_compacted |= p && partition_is_compacted(p);
                s->sums.n_lost_places++;
                if (s->events->on_lost)
                        s->events->on_lost(s->userdata, partition_id, from, end - 1);
                from = end;
        }
}

/* Whether a daemon was writing what looked damaged, and has done so (I2). */
static int course_goes_on(const struct course *c) {
        _cleanup_(offline_log_freep) struct offline_log *l = NULL;
        int r;

        r = offline_log_open(c->salvage->io, c->dir, c->number, &l);
        for (unsigned i = 0; r >= 0 && i < LOOKS_MAX; i++) {
                if (offline_log_last_index(l) >= c->next_index)
                        return 1;
                r = offline_log_refresh(l);
        }
        return r < 0 ? r : 0;
}

/* Whether the next entry is there by now: it came, and its file was closed, after that had been read
 * (I2). */
static int course_has_next(const struct course *c) {
        _cleanup_(walk_freep) struct walk *walk = NULL;
        struct entry e;
        int r;

        r = walk_new(c->salvage->io, c->dir, c->number, c->next_index, &walk);
        if (r >= 0)
                r = walk_next(walk, &e);
        return r <= 0 ? r : e.index == c->next_index;
}

/* Nothing follows, and entries up to @last were there. */
static int course_end(struct course *c, uint64_t last) {
        uint64_t n_bytes;
        int r;

        if (c->next_index > c->end_index)
                return 0;
        last = MIN(last, c->end_index);
        if (last >= c->next_index) {
                r = course_has_next(c);
                return r == 0 ? course_go_to(c, last + 1) : MIN(r, 0);
        }
        if (!walk_follows_bad(c->walk, &n_bytes))
                return 0;
        r = course_goes_on(c);
        if (r == 0)
                c->salvage->sums.n_lost_places++;
        return r < 0 ? r : 0;
}

/* ---- Topics ---- */

/* The packs of a child may still have messages of the partitions that its parent has kept. */
static bool is_parents(const struct state *topics, uint64_t shard, uint64_t id) {
        const struct topic_partition *tp = state_topic_partition(topics, id);
        const struct split *x = split_of_shard(&topics->cluster, shard);

        return tp && tp->shard < shard && !(x && x->child == shard && split_has_partition(x, id));
}

/* If no checkpoint covers the store, only the store knows some of the partitions. */
static int
add_stored_partitions(const struct course *c, const struct state *topics, struct state *state) {
        _cleanup_(store_unrefp) struct store *store = NULL;
        size_t n = 0;
        int r;

        r = store_open_rescuing(c->salvage->io, c->dir, c->number, &store);
        if (r < 0 || state->index >= store->last_index)
                return MIN(r, 0);

        for (size_t i = 0; i < store->n_partitions; i++) {
                const uint64_t id = store->partitions[i].id;

                if (topics && store->is_lost && is_parents(topics, c->number, id))
                        continue;
                /* Shard 0 may still know that the topic was deleted. */
                if (!topics || id >= topics->next_partition_id || state_topic_partition(topics, id))
                        store->partitions[n++] = store->partitions[i];
        }
        store->n_partitions = n;
        return store_restore_partitions(store, state);
}

/* Notes the signs, other than a gap, that shard 0 went on after @state. */
static int check_metadata_end(const struct course *c, const struct state *state) {
        uint64_t index = 0;
        const int r = checkpoint_newest(c->salvage->io, c->dir, 0, &index);

        c->salvage->has_lost_metadata |= walk_first_index(c->walk) == 0 || state->index == 0;
        if (r < 0 || index <= state->index)
                return r;
        /* A running daemon may have written that checkpoint since (I2). */
        const int k = course_has_next(c);

        c->salvage->has_lost_metadata |= k == 0;
        return MIN(k, 0);
}

/* Replaces *@state with that of the published catalog, if that is newer. */
static int use_catalog(struct salvage *s, uint64_t number, struct state **state) {
        _cleanup_(state_freep) struct state *saved = NULL;
        const int r =
                s->events->load_catalog ? s->events->load_catalog(s->userdata, number, &saved) : 0;

        if (r <= 0 || saved->index <= (*state)->index)
                return MIN(r, 0);
        state_free(*state);
        *state = TAKE_PTR(saved);
        return 0;
}

/* What a shard's log says at its end, as far as it is good. What is lost of shard 0 is counted; of the
 * others when their messages are read. */
static int
load_state(struct salvage *s, uint64_t number, const struct state *topics, struct state **ret) {
        _cleanup_(course_done) struct course c = {};
        _cleanup_(state_freep) struct state *state = NULL;
        struct entry e;
        int r;

        r = course_begin(&c, s, number, /* from_newest= */ true);
        if (r == -ENOENT) { /* all of the shard is lost */
                s->sums.n_lost_places++;
                r = state_new(&state) ?: use_catalog(s, number, &state);
                if (r >= 0)
                        *ret = TAKE_PTR(state);
                return r;
        }
        if (r < 0)
                return r;

        state = TAKE_PTR(c.start);
        if (walk_first_index(c.walk) == 0 || walk_first_index(c.walk) > c.next_index)
                r = use_catalog(s, number, &state);
        c.next_index = state->index + 1;
        if (r >= 0)
                r = add_stored_partitions(&c, topics, state);
        if (r < 0)
                return r;
        while ((r = course_next(&c, &e)) > 0) {
                if (e.index <= state->index)
                        continue;
                r = number == 0 ? course_go_to(&c, e.index) : 0;
                if (r < 0)
                        return r;
                c.next_index = e.index + 1;
                const uint64_t gap = state->index + 1;

                r = state_apply(state, &e);
                if (number > 0 && unapplied_add(s->unapplied + s->at, gap, e.index + (r < 0)) < 0)
                        return -ENOMEM;
                if (r < 0 && r != -EBADMSG) /* it may rest on one that is lost */
                        return r;
                s->has_lost_metadata |= number == 0 && r < 0;
        }
        if (state_is_newer(state))
                return -EPROTONOSUPPORT;
        if (r >= 0 && number == 0)
                r = course_end(&c, walk_last_index(c.walk));
        if (r >= 0 && number == 0)
                r = check_metadata_end(&c, state);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(state);
        return 0;
}

static int compare_topics(const void *a, const void *b) {
        const struct topic *x = *(const struct topic *const *) a;
        const struct topic *y = *(const struct topic *const *) b;
        int r = CMP(x->created_ms, y->created_ms);

        return r != 0 ? r : strcmp(x->name, y->name);
}

/* Which shards there are: those that this node had no replica of are made anew (recover.h). */
static int append_shards(struct writer_log *l, const struct state *topics) {
        struct byte_writer w = {};

        if (topics->cluster.shards.n_nodes == 0)
                return 0;
        MAP_FOREACH(&topics->cluster.shards, n) {
                const struct cluster_shard *s = CONTAINER_OF(n, struct cluster_shard, by_number);

                cluster_write_shard(&w, s);
                if (!shard_class_is_default(s->class))
                        placement_write_class(&w, s->number, s->class);
        }
        return writer_log_append_admin(l, &w, /* time_ms= */ 0);
}

/* The new logs may have operations that need the old cluster's feature level. */
static int append_feature_level(struct writer_log *l, const struct state *topics) {
        const uint64_t level =
                MAX(topics->cluster.feature_level,
                    acls_are_used(topics)             ? (uint64_t) FEATURE_LEVEL_ACLS
                    : access_keys_are_used(topics)    ? (uint64_t) FEATURE_LEVEL_ACCESS_KEYS
                    : limited_tokens_are_used(topics) ? (uint64_t) FEATURE_LEVEL_LIMITED_TOKENS
                    : access_is_used(topics)          ? (uint64_t) FEATURE_LEVEL_ACCESS
                                                      : 0);
        struct byte_writer w = {};

        if (level < FEATURE_LEVEL_POLICIES && topics->cluster.settings.n_nodes == 0)
                return 0;
        cluster_write_feature_level(&w, MAX(level, (uint64_t) FEATURE_LEVEL_SETTINGS));
        return writer_log_append_admin(l, &w, /* time_ms= */ 0);
}

static int append_user(struct writer_log *l, const struct access_user *u) {
        struct byte_writer w = {};

        access_write_user(&w, u);
        LIST_FOREACH(&u->tokens, t, struct access_token, in_user)
                access_write_token(&w, t);
        for (enum access_resource i = 0; i < _RESOURCE_MAX; i++)
                MAP_FOREACH(u->rules + i, n) {
                        const struct access_rule *rule =
                                CONTAINER_OF(n, struct access_rule, by_pattern);
                        const int r = w.size < ACCESS_BYTES
                                              ? 0
                                              : writer_log_append_admin(l, &w, /* time_ms= */ 0);

                        if (r < 0)
                                return r;
                        access_write_rule(&w, u->name, i, rule->pattern, rule->rights);
                }
        return writer_log_append_admin(l, &w, /* time_ms= */ 0);
}

static bool had_other_nodes(const struct state *topics) {
        size_t n = 0;

        MAP_FOREACH(&topics->cluster.nodes, i)
                n += CONTAINER_OF(i, struct cluster_node, by_id)->state != NODE_REMOVED;
        return n > 1;
}

/* Copies the users and the cluster's settings, and closes the copy if they may be incomplete. */
static int append_access(struct salvage *s, struct writer_log *l, const struct state *topics) {
        struct byte_writer w = {};

        MAP_FOREACH(&topics->access.users, n) {
                const int r = append_user(l, CONTAINER_OF(n, struct access_user, by_name));

                if (r < 0)
                        return r;
                s->sums.n_users++;
        }
        MAP_FOREACH(&topics->access.acls.entries, n) {
                const int r = w.size < ACCESS_BYTES
                                      ? 0
                                      : writer_log_append_admin(l, &w, /* time_ms= */ 0);

                if (r < 0)
                        return r;
                acl_write(&w, CONTAINER_OF(n, struct acl_entry, node), /* adds= */ true);
        }
        MAP_FOREACH(&topics->cluster.settings, n) {
                const struct cluster_setting *setting =
                        CONTAINER_OF(n, struct cluster_setting, by_key);

                cluster_write_setting(&w, setting->key, setting->value);
        }
        if (topics->cluster.is_balancer_paused)
                balancing_write_pause(&w, /* is_paused= */ true);
        s->feature_level = topics->cluster.feature_level;
        s->sums.had_other_nodes = had_other_nodes(topics);
        s->sums.review = s->has_lost_metadata      ? review_write_loss(&w, topics)
                         : s->sums.had_other_nodes ? review_write_stale(&w, topics)
                                                   : review_of(topics);
        return w.size > 0 ? writer_log_append_admin(l, &w, /* time_ms= */ 0)
                          : byte_writer_result(&w);
}

static int append_group_configs(struct writer_log *l, const struct state *topics) {
        struct byte_writer w = {};

        MAP_FOREACH(&topics->group_configs, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);
                int r;

                group_config_write(&w, c->group, c->key, c->value);
                if (w.size < ACCESS_BYTES && map_next(n))
                        continue;
                r = writer_log_append_admin(l, &w, /* time_ms= */ 0);
                if (r < 0)
                        return r;
        }
        return 0;
}

/* The users have new ids in the new log. A schedule whose owner was removed gets an id that none has. */
static int append_schedules(struct writer_log *l, const struct state *topics) {
        struct byte_writer w = {};

        MAP_FOREACH(&topics->schedules.by_name, n) {
                struct schedule x = *CONTAINER_OF(n, struct schedule, by_name);
                const struct access_user *u = access_find_user(&topics->access, x.owner);
                int r;

                x.owner_id = u && u->id == x.owner_id
                                     ? access_find_user(&l->state->access, x.owner)->id
                                     : 0;
                schedule_write_add(&w, /* call= */ 0, &x);
                r = w.size < ACCESS_BYTES && map_next(n)
                            ? 0
                            : writer_log_append_admin(l, &w, /* time_ms= */ 0);
                if (r < 0)
                        return r;
        }
        return 0;
}

static int append_settings(struct writer_log *l, const struct topic *t) {
        struct byte_writer w = {};
        struct topic_draft d;

        /* Only the setting itself can record that a topic has been tiered. */
        if (t->policy.was_tiered && !policy_is_tiered(&t->policy.policy)) {
                policy_write_topic(
                        &w,
                        t->name,
                        &(struct policy){ .values[POLICY_LOCAL_RETENTION_MS] = RETENTION_FOREVER });
                policy_write_topic(&w, t->name, &(struct policy){});
        }
        topic_draft_init(&d, t);
        topic_draft_write(&w, t->name, /* t= */ NULL, &d);
        if (t->with_id != 0)
                split_write_tie(&w, t->name, t->with_id);
        if (t->mirror)
                mirror_write(&w, t->name, t->partitions[0]->id, /* old= */ NULL, t->mirror);
        return w.size > 0 || w.failed ? writer_log_append_admin(l, &w, t->created_ms) : 0;
}

/* A topic is created with its first run of ids, and extended with the others. */
static int append_topic(struct salvage *s,
                        struct writer_log *l,
                        const struct cluster *c,
                        const struct topic *t) {
        for (uint32_t i = 0; i < t->n_partitions;) {
                struct byte_writer w = {};
                uint32_t first = i;
                int r;

                for (i++;
                     i < t->n_partitions && t->partitions[i]->id == t->partitions[i - 1]->id + 1;
                     i++)
                        ;
                byte_writer_u8(&w, first == 0 ? ADMIN_TOPIC_CREATE_ON : ADMIN_TOPIC_EXTEND_ON);
                byte_writer_string(&w, t->name);
                byte_writer_uleb(&w, i);
                byte_writer_uleb(&w, t->partitions[first]->id);
                byte_writer_uleb(&w, i - first);
                for (uint32_t k = first; k < i; k++)
                        byte_writer_uleb(&w, split_origin(c, t->partitions[k]->shard));
                /* The copy thereby knows which shards were one before a split. */
                for (uint32_t k = first; k < i; k++)
                        if (split_origin(c, t->partitions[k]->shard) != t->partitions[k]->shard)
                                split_write_assign(
                                        &w, t->partitions[k]->id, t->partitions[k]->shard);
                r = writer_log_append_admin(l, &w, t->created_ms);
                if (r < 0)
                        return r;
        }
        s->sums.n_topics++;
        return append_settings(l, t);
}

/* Partitions that have messages, but no topic, get one. */
static int append_nameless(struct salvage *s,
                           struct writer_log *l,
                           const struct state *topics,
                           uint64_t shard,
                           const struct state *messages) {
        MAP_FOREACH(&messages->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                struct byte_writer w = {};
                int r;

                if (state_topic_partition(topics, p->id) || p->id == PARTITION_OUTCOMES)
                        continue;
                state_write_lost(topics, p->id, shard, &w);
                r = writer_log_append_admin(l, &w, p->last_append_ms);
                if (r < 0)
                        return r;
                s->has_lost_metadata |= p->id >= topics->next_partition_id;
                s->sums.n_nameless++;
                s->sums.n_topics++;
        }
        return 0;
}

static int salvage_topics(struct salvage *s,
                          const struct state *topics,
                          const uint64_t *numbers,
                          struct state *const *messages,
                          size_t n_messages) {
        _cleanup_(writer_log_done) struct writer_log l = {};
        _cleanup_(mem_freep) const struct topic **sorted = NULL;
        size_t n = 0;
        int r;

        r = writer_log_open(s->io, s->dir, 0, &l);
        if (r < 0)
                return r;

        sorted = new0(const struct topic *, MAX(topics->topics.n_nodes, (size_t) 1));
        if (!sorted)
                return -ENOMEM;
        MAP_FOREACH(&topics->topics, node)
                sorted[n++] = CONTAINER_OF(node, struct topic, by_name);
        qsort(sorted, n, sizeof(sorted[0]), compare_topics);
        r = append_shards(&l, topics);
        if (r >= 0)
                r = append_feature_level(&l, topics);
        for (size_t i = 0; i < n && r >= 0; i++)
                r = append_topic(s, &l, &topics->cluster, sorted[i]);
        for (size_t i = 0; i < n_messages && r >= 0; i++)
                r = append_nameless(s, &l, topics, numbers[i], messages[i]);
        if (r >= 0)
                r = append_group_configs(&l, topics);
        if (r >= 0)
                r = append_access(s, &l, topics);
        if (r >= 0)
                r = append_schedules(&l, topics);
        return r < 0 ? r : writer_log_finish(&l);
}

/* ---- Messages ---- */

/* Stands for offsets @from..@to - 1 of a partition (I1). */
static int append_filler(struct writer_log *l,
                         uint64_t partition_id,
                         uint64_t from,
                         uint64_t to,
                         const struct entry *like) {
        while (from < to) {
                uint8_t batch[BATCH_HEADER_BYTES];
                uint64_t n = MIN(to - from, FILLER_MESSAGES_MAX);
                struct entry_slice slice = {
                        .partition_id = partition_id,
                        .base_offset = from,
                        .batch = batch,
                        .batch_bytes = sizeof(batch),
                };
                struct entry e = {
                        .term = like->term,
                        .append_time_ms = like->append_time_ms,
                        .kind = ENTRY_PRODUCE,
                        .n_slices = 1,
                        .slices = &slice,
                };
                int r;

                filler_make(batch, n);
                r = writer_log_append(l, &e);
                if (r < 0)
                        return r;
                from += n;
        }
        return 0;
}

/* Whether all offsets from @first up to @end are deleted. */
static bool is_deleted(const struct state *messages, uint64_t id, uint64_t first, uint64_t end) {
        const struct partition *p = state_partition(messages, id);

        return !p || (messages->policies.is_enabled && partition_next_live(p, first) >= end);
}

/* What is good of a produce entry. */
static int salvage_entry(struct salvage *s,
                         const struct course *c,
                         struct writer_log *l,
                         struct entry *e,
                         const struct state *messages) {
        _cleanup_(mem_freep) uint8_t *copies = NULL;
        size_t n_copied = 0;
        unsigned n = 0;
        int r;

        for (unsigned i = 0; i < e->n_slices; i++) {
                struct entry_slice *slice = e->slices + i;
                const struct partition *p = state_partition(l->state, slice->partition_id);
                uint64_t next = p ? p->next_offset : 0;
                struct batch_view v;

                if (slice->partition_id == PARTITION_OUTCOMES)
                        continue; /* groups are told anew */
                if (!state_partition(messages, slice->partition_id))
                        continue; /* deleted since */
                /* A partition can have several batches in an entry. The earlier ones are written first. */
                if (n > 0 && slice->base_offset > next) {
                        struct entry front = *e;

                        front.n_slices = n;
                        n = 0;
                        r = writer_log_append(l, &front);
                        if (r < 0)
                                return r;
                        p = state_partition(l->state, slice->partition_id);
                        next = p ? p->next_offset : 0;
                }
                if (slice->base_offset < next ||
                    batch_view_init(slice->batch, slice->batch_bytes, &v) != 0 ||
                    slice->base_offset >= OFFSET_MAX - (uint64_t) v.last_offset_delta ||
                    batch_verify(&v) < 0) {
                        s->sums.n_lost_batches++;
                        s->sums.n_lost_places++;
                        continue;
                }
                if (is_deleted(messages,
                               slice->partition_id,
                               slice->base_offset,
                               (uint64_t) batch_next_offset(&v)))
                        continue;
                if (slice->base_offset > next) {
                        course_miss(c, slice->partition_id, next, slice->base_offset);
                        r = append_filler(l, slice->partition_id, next, slice->base_offset, e);
                        if (r < 0)
                                return r;
                }
                s->sums.n_batches++;
                const enum batch_outcome outcome = offline_batch_outcome(
                        messages, s->unapplied + s->at, e->index, slice->partition_id, &v);

                if (outcome == BATCH_VISIBLE && batch_is_transactional(&v) &&
                    offline_batch_commit(e, i, &copies, &n_copied) < 0)
                        return -ENOMEM;
                s->sums.n_undecided += outcome == BATCH_UNKNOWN ? (uint64_t) v.n_records : 0;
                s->sums.n_messages += outcome == BATCH_VISIBLE ? (uint64_t) v.n_records : 0;
                s->sums.n_bytes += slice->batch_bytes;
                e->slices[n++] = *slice;
        }
        if (n == 0)
                return 0;

        e->n_slices = n;
        r = writer_log_append(l, e);
        if (r < 0)
                return r;
        if (s->events->on_progress && !s->events->on_progress(s->userdata, s->sums.n_bytes))
                return -ECANCELED;
        return 0;
}

/* ---- The store ---- */

static bool wants_row(void *userdata, const struct pack_row *row) {
        const struct state *messages = ((const struct course *) userdata)->messages;

        return !is_deleted(messages, row->partition_id, row->base_offset, row->next_offset) &&
               (row->expires_at_ms <= 0 ||
                row->expires_at_ms > messages->policies.expiry_horizon_ms);
}

static uint64_t written_offset(const struct writer_log *l, uint64_t id) {
        const struct partition *p = state_partition(l->state, id);

        return p ? p->next_offset : 0;
}

/* Fills a partition up to @offset. What the store lacks was removed, unless it is evicted or a pack is
 * unreadable. */
static int pass_to(const struct course *c,
                   struct writer_log *l,
                   const struct store *store,
                   uint64_t id,
                   uint64_t offset) {
        const uint64_t next = written_offset(l, id);
        const uint64_t evicted = MIN(store_evicted_offset(store, id), offset);
        const struct partition *p = state_partition(c->messages, id);
        struct store_loss loss;

        c->salvage->sums.misses_cold |= p && evicted > partition_upload_offset(p);
        course_miss(c, id, next, evicted);
        for (uint64_t from = MAX(next, evicted); store_find_loss(store, id, from, offset, &loss);
             from = loss.end)
                course_miss(c, id, loss.first, loss.end);
        return append_filler(l, id, next, offset, &(struct entry){});
}

static int salvage_item(struct course *c,
                        struct writer_log *l,
                        const struct store *store,
                        const struct store_item *item) {
        const struct pack_row *row = &item->row;
        struct entry_slice slice;
        struct entry e;
        uint64_t next;
        int r;

        r = pass_to(c, l, store, row->partition_id, row->base_offset);
        if (r < 0)
                return r;
        if (item->batch) {
                e = store_item_entry(item, &slice);
                return salvage_entry(c->salvage, c, l, &e, c->messages);
        }

        next = written_offset(l, row->partition_id);
        c->salvage->sums.n_lost_batches += row->n_bytes > 0;
        course_miss(c, row->partition_id, next, row->next_offset);
        return append_filler(l, row->partition_id, next, row->next_offset, &(struct entry){});
}

/* Copies what the store has after c->copied_index. */
static int salvage_store(struct course *c, struct writer_log *l) {
        _cleanup_(store_walk_freep) struct store_walk *walk = NULL;
        const struct store *store;
        struct store_item item;
        int r;

        r = store_walk_new(c->salvage->io,
                           &(struct store_walk_config){
                                   .dir = c->dir,
                                   .shard = c->number,
                                   .from_index = c->copied_index + 1,
                                   .to_index = UINT64_MAX,
                                   .is_rescuing = true,
                                   .wants = wants_row,
                                   .userdata = c,
                           },
                           &walk);
        while (r >= 0 && (r = store_walk_next(walk, &item)) > 0)
                r = salvage_item(c, l, store_walk_store(walk), &item);
        if (r < 0)
                return r;

        store = store_walk_store(walk);
        if (store->last_index > c->copied_index)
                for (size_t i = 0; i < store->n_partitions && r >= 0; i++) {
                        const struct store_partition *p = store->partitions + i;

                        if (p->id != PARTITION_OUTCOMES && state_partition(c->messages, p->id))
                                r = pass_to(c, l, store, p->id, p->next_offset);
                }

        c->copied_index = MAX(c->copied_index, store->last_index);
        c->next_index = MAX(c->next_index, store->last_index + 1);
        /* Without the manifest, only the offsets show whether something is missing before the log. */
        if (store->is_lost)
                c->next_index = MAX(c->next_index, walk_first_index(c->walk));
        return r;
}

/* ---- Deletions ---- */

static int append_operations(struct writer_log *l, struct byte_writer *w) {
        int r = byte_writer_result(w);

        if (r >= 0)
                r = writer_log_append(l,
                                      &(struct entry){
                                              .kind = ENTRY_GROUP,
                                              .body = w->data,
                                              .body_bytes = (uint32_t) w->size,
                                      });
        byte_writer_done(w);
        return r;
}

/* Before the messages, each gate admits the mirror, so that its gaps and groups are applied as they were. At the end,
 * those of promoted topics get their value. */
static int append_gates(struct writer_log *l, const struct state *messages, bool is_end) {
        struct byte_writer w = {};

        MAP_FOREACH(&messages->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (is_end ? p->mirror_gate == GATE_WRITERS : p->mirror_gate != GATE_NONE)
                        mirror_write_op(
                                &w, MIRROR_OP_GATE, p->id, is_end ? GATE_WRITERS : GATE_MIRROR);
                if (is_end && p->mirror_gate != GATE_NONE && p->first_offset > 0)
                        mirror_write_op(&w, MIRROR_OP_START, p->id, p->first_offset);
                for (size_t i = 0; is_end && i < p->source_times.n; i++)
                        mirror_write_time(&w,
                                          p->id,
                                          p->source_times.marks[i].end,
                                          p->source_times.marks[i].time_ms);
        }
        return w.size > 0 || w.failed ? append_operations(l, &w) : 0;
}

static int append_index(struct writer_log *l, void (*write)(struct byte_writer *w)) {
        struct byte_writer w = {};

        write(&w);
        return append_operations(l, &w);
}

static int compare_lengths(const void *a, const void *b) {
        const struct offset_range *x = a, *y = b;

        return x->end - x->first != y->end - y->first ? CMP(x->end - x->first, y->end - y->first)
                                                      : CMP(x->first, y->first);
}

/* Only what was acknowledged can become a dead range, so a temporary committed offset acknowledges all of
 * the partition. This must precede the real groups. Short ranges go first, because the minimum length grows
 * with their number. */
static int append_dead_ranges(struct writer_log *l, const struct partition *p) {
        static const char group[] = "salvage";
        _cleanup_(mem_freep) struct offset_range *ranges =
                new (struct offset_range, p->policy.n_dead);
        enum policy_op op = POLICY_OP_ACKED;
        struct byte_writer w = {};
        int r;

        if (!ranges)
                return -ENOMEM;
        memcpy(ranges, p->policy.dead, p->policy.n_dead * sizeof(*ranges));
        qsort(ranges, p->policy.n_dead, sizeof(*ranges), compare_lengths);
        /* Only a cluster that has the newer operation can have ranges that need it. */
        for (size_t i = 0; i < p->policy.n_dead; i++)
                if (ranges[i].end - ranges[i].first < dead_length_min(POLICY_OP_ACKED, i))
                        op = POLICY_OP_FINISHED;

        byte_writer_string(&w, group);
        byte_writer_uleb(&w, p->id);
        byte_writer_uleb(&w, p->next_offset);
        r = append_operations(l, &w);
        if (r < 0)
                return r;

        policy_write_partition(
                &w, p->id, &(struct policy){ .values[POLICY_CLEANUP] = CLEANUP_ACKED });
        policy_write_acked(&w, op, p->id, ranges, p->policy.n_dead);
        r = writer_log_append_admin(l, &w, /* time_ms= */ 0);
        if (r < 0)
                return r;

        group_write_change(&w, GROUP_CHANGE_DELETE, group, p->id, 0);
        return append_operations(l, &w);
}

/* Logs the settings and the deletions again, because a batch may be only partly deleted. */
static int append_deletions(struct writer_log *l, const struct state *messages) {
        struct byte_writer w = {};

        if (!messages->policies.is_enabled)
                return 0;

        MAP_FOREACH(&messages->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                int r;

                if (p->id == PARTITION_OUTCOMES)
                        continue;
                r = p->policy.n_dead > 0 ? append_dead_ranges(l, p) : 0;
                if (r < 0)
                        return r;

                policy_write_partition(&w, p->id, &p->policy.policy);
                if (p->policy.purge_offset > 0)
                        policy_write_purge(&w, p->id, p->policy.purge_offset);
                if (p->first_offset > p->policy.purge_offset)
                        policy_write_trim(&w, p->id, p->first_offset, /* n_bytes= */ 0);
                r = writer_log_append_admin(l, &w, /* time_ms= */ 0);
                if (r < 0)
                        return r;
        }

        if (messages->policies.expiry_horizon_ms <= 0)
                return 0;
        policy_write_expire(&w, messages->policies.expiry_horizon_ms);
        return writer_log_append_admin(l, &w, /* time_ms= */ 0);
}

/* One entry is enough: a status takes less than 200 bytes. */
static int append_schedule_statuses(struct writer_log *l, const struct state *messages) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        MAP_FOREACH(&messages->schedules.progress, n) {
                const struct schedule_progress *p =
                        CONTAINER_OF(n, struct schedule_progress, by_id);

                schedule_write_status(&w, p->id, &p->status);
        }
        if (w.failed || w.size == 0)
                return byte_writer_result(&w);
        return writer_log_append(l,
                                 &(struct entry){ .kind = ENTRY_GROUP,
                                                  .body = w.data,
                                                  .body_bytes = (uint32_t) w.size });
}

/* What groups have committed, all at once. */
static int append_positions(struct writer_log *l, const struct state *messages) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        int r;

        MAP_FOREACH(&messages->positions, n) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);
                const char *metadata = position_metadata(messages, p->group, p->partition_id);

                if (p->is_mirrored)
                        mirror_write_group(&w,
                                           p->partition_id,
                                           &(struct mirror_group){ .name = p->group,
                                                                   .offset = p->offset,
                                                                   .metadata = "" });
                else {
                        byte_writer_string(&w, p->group);
                        byte_writer_uleb(&w, p->partition_id);
                        byte_writer_uleb(&w, p->offset);
                }
                if (metadata[0])
                        position_metadata_write(&w, p->group, p->partition_id, metadata);
                position_extras_write(&w,
                                      p->group,
                                      p->partition_id,
                                      position_extras(messages, p->group, p->partition_id));
                if (w.size < POSITIONS_BYTES && map_next(n))
                        continue;
                r = byte_writer_result(&w);
                if (r >= 0)
                        r = writer_log_append(l,
                                              &(struct entry){
                                                      .kind = ENTRY_GROUP,
                                                      .body = w.data,
                                                      .body_bytes = (uint32_t) w.size,
                                              });
                if (r < 0)
                        return r;
                byte_writer_done(&w);
        }
        return 0;
}

static int append_starts(struct writer_log *l, const struct state *messages) {
        struct byte_writer w = {};
        int r = 0;

        for (struct map_node *n = map_first(&messages->starts); r >= 0 && n; n = map_next(n)) {
                const struct group_start *x = CONTAINER_OF(n, struct group_start, by_key);

                start_write(
                        &w, x->partition_id, x->group, x->offset, START_IS_COPY | x->is_by_member);
                r = append_operations(l, &w);
        }
        return r;
}

/* ---- Consumer groups: their history is told anew, by a member that stands in for all ---- */

#define STAND_IN UINT64_C(1)

/* What the lease has, as far as @was got: done again, or for later, at @due_ms. */
static void tell_lease(struct byte_writer *w,
                       struct group *g,
                       const struct lease *l,
                       struct group *was,
                       int64_t due_ms) {
        uint64_t at = offsets_next_gap(&g->done, l->first);
        /* Messages with a priority are leased first, and must not fill the window. */
        const uint64_t limit = l->level > 0 ? UINT64_MAX : was->next_offset;

        while (at <= l->last && at < limit) {
                const bool is_done = offsets_has(&was->done, at);
                const uint64_t end =
                        is_done ? offsets_next_gap(&was->done, at) : offsets_next(&was->done, at);
                const uint64_t last = MIN(MIN(end, limit) - 1, l->last);

                group_write_settle(w,
                                   &(struct group_settle){
                                           .outcome = is_done ? OUTCOME_ACK : OUTCOME_DEFER,
                                           .group_id = g->id,
                                           .n_resets = g->n_resets,
                                           .first = at,
                                           .last = last,
                                           .delivery = l->delivery,
                                           .delay_ms = (uint64_t) due_ms,
                                   });
                at = last + 1;
        }
}

static int salvage_group(struct writer_log *l, struct group *was) {
        const uint64_t partition_id = was->partition->id;
        struct byte_writer w = {};
        struct group *g = NULL;
        int r;

        if (!state_partition(l->state, partition_id))
                return 0;
        group_write_join(&w,
                         &(struct group_join){
                                 .group = was->name,
                                 .partition_id = partition_id,
                                 .offset = was->first_offset,
                                 .member = STAND_IN,
                                 .name = "salvage",
                                 .window = GROUP_WINDOW_MAX,
                                 .settings = was->settings,
                                 .is_share = was->flags & GROUP_NO_BREAKER,
                         });
        while ((r = append_operations(l, &w)) >= 0) {
                const struct member *m;

                g = groups_find(&l->state->groups, partition_id, was->name);
                m = g ? group_find_member(g, STAND_IN) : NULL;
                if (!m)
                        return -EBADMSG;
                LIST_FOREACH(&m->leases, lease, struct lease, of_member)
                        tell_lease(&w, g, lease, was, l->time_ms + 1);
                if (w.size == 0)
                        break;
        }
        if (r < 0)
                return r;

        group_write_leave(&w, g->id, STAND_IN, LEAVE_CLEAN);
        if (was->pause != GROUP_RUNS)
                group_write_change(&w, GROUP_CHANGE_PAUSE, was->name, partition_id, 0);
        return append_operations(l, &w);
}

static int
append_job(struct writer_log *l, struct byte_writer *w, unsigned op, uint64_t id, uint64_t offset) {
        jobs_write(w, op, id, offset);
        return w->size < (size_t) 1 << 20 ? 0 : append_operations(l, w);
}

static bool was_late(const struct state *messages, const struct partition *p, uint64_t offset) {
        for (struct group *g = groups_first_of(&messages->groups, p); g; g = group_next_of(g))
                if (job_has_mark(g, MARK_LATE, offset))
                        return true;
        return false;
}

/* The cancellations that came too late for a group follow the groups, so that they are late again. */
static int salvage_cancelled(struct writer_log *l, const struct state *messages, bool are_late) {
        struct byte_writer w = {};
        int r = 0;

        MAP_FOREACH(&messages->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                struct offsets *marks = jobs_cancelled(&messages->groups.jobs, p->id);

                for (uint64_t at = 0;
                     r >= 0 && marks && (at = offsets_next(marks, at)) != UINT64_MAX;
                     at++)
                        if (was_late(messages, p, at) == are_late)
                                r = append_job(l, &w, GROUP_OP_CANCEL, p->id, at);
        }
        return r < 0 || (w.size == 0 && !w.failed) ? r : append_operations(l, &w);
}

static int salvage_early(struct writer_log *l, const struct group *was) {
        const struct group *g = groups_find(&l->state->groups, was->partition->id, was->name);
        struct offsets *marks = g ? jobs_marks(was, MARK_EARLY) : NULL;
        struct byte_writer w = {};
        int r = 0;

        for (uint64_t at = 0; r >= 0 && marks && (at = offsets_next(marks, at)) != UINT64_MAX; at++)
                r = append_job(l, &w, GROUP_OP_RUN, g->id, at);
        return r < 0 || (w.size == 0 && !w.failed) ? r : append_operations(l, &w);
}

struct moved_jobs {
        struct writer_log *log;
        struct byte_writer operations;
};

static int append_moved(uint64_t partition_id, uint64_t offset, const char *group, void *userdata) {
        struct moved_jobs *m = userdata;

        jobs_write_moved(&m->operations, partition_id, offset, group);
        return m->operations.size < (size_t) 1 << 20 ? 0
                                                     : append_operations(m->log, &m->operations);
}

static int salvage_moved(struct writer_log *l, const struct state *messages) {
        struct moved_jobs m = { .log = l };
        const int r = jobs_each_moved(&messages->groups.jobs, append_moved, &m);

        return r < 0 || (m.operations.size == 0 && !m.operations.failed)
                       ? r
                       : append_operations(l, &m.operations);
}

static int salvage_job_records(struct writer_log *l, const struct state *messages) {
        struct byte_writer rules = {};
        int r = 0;

        if (messages->groups.ids.has_rules) {
                job_write_rules(&rules, &(struct job_ids){});
                r = append_operations(l, &rules);
        }
        MAP_FOREACH(&messages->partitions, n) {
                struct job_listing listing = {
                        .partition_id = CONTAINER_OF(n, struct partition, by_id)->id,
                        .end = UINT64_MAX,
                };

                while (r >= 0 && listing.offset != UINT64_MAX) {
                        _cleanup_(byte_writer_done) struct byte_writer records = {};
                        _cleanup_(byte_writer_done) struct byte_writer replacements = {}, ids = {};
                        struct byte_writer w = {};

                        listing.replacements = &replacements;
                        listing.id_texts = &ids;
                        job_records_list(&messages->groups.ids, &listing, &records);
                        if (records.failed || replacements.failed || ids.failed)
                                return -ENOMEM;
                        if (records.size == 0)
                                continue;
                        job_write_records(&w, listing.partition_id, records.data, records.size);
                        replacements_write(
                                &w, listing.partition_id, replacements.data, replacements.size);
                        job_id_texts_write(&w, listing.partition_id, ids.data, ids.size);
                        r = append_operations(l, &w);
                }
        }
        return r;
}

/* Whether copy_group() can express all groups of the shard. If not, salvage_group() keeps what they have finished. */
static bool has_exact_groups(const struct salvage *s, const struct state *messages) {
        MAP_FOREACH(&messages->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);
                _cleanup_(byte_writer_done) struct byte_writer w = {};
                struct offsets *early = jobs_marks(g, MARK_EARLY);

                if (!group_progress_encode(g, &w) ||
                    (early && offsets_count(early, g->first_offset, g->next_offset) >
                                      GROUP_PROGRESS_EARLY_MAX)) {
                        if (s->events->on_warning)
                                s->events->on_warning(
                                        "A group is too large to copy exactly, so the groups of its shard lose their counters, failed attempts and back-offs");
                        return false;
                }
        }
        return s->feature_level >= FEATURE_LEVEL_STANDBY;
}

/* Sets the group as a mirror would. A join without a window then marks it as the cluster's own. */
static int copy_group(struct writer_log *l, struct group *was) {
        _cleanup_(byte_writer_done) struct byte_writer progress = {};
        const uint64_t id = was->partition->id;
        struct byte_writer w = {};

        (void) group_progress_encode(was, &progress);
        if (progress.failed)
                return -ENOMEM;
        mirror_write_group(&w,
                           id,
                           &(struct mirror_group){ .name = was->name,
                                                   .offset = was->first_offset,
                                                   .has_leases = true,
                                                   .progress = progress.data,
                                                   .progress_bytes = progress.size });
        if (!(was->flags & GROUP_MIRRORED)) {
                group_write_join(&w,
                                 &(struct group_join){ .group = was->name,
                                                       .partition_id = id,
                                                       .member = STAND_IN,
                                                       .name = "salvage" });
                group_write_leave(&w, l->state->groups.next_id, STAND_IN, LEAVE_CLEAN);
        }
        return append_operations(l, &w);
}

/* Moves the timers to where they were, so that the same messages are due. */
static int append_clock(struct writer_log *l, const struct state *messages) {
        struct byte_writer w = {};

        l->time_ms = MAX(l->time_ms, messages->time_ms);
        timer_clock_write(&w, (uint64_t) messages->groups.lead_ms);
        return append_operations(l, &w);
}

static int salvage_groups(struct writer_log *l, const struct state *messages, bool is_exact) {
        int r = is_exact ? append_clock(l, messages) : 0;

        if (r >= 0)
                r = salvage_cancelled(l, messages, /* are_late= */ false);

        MAP_FOREACH(&messages->groups.by_id, n)
                if (r >= 0 && !group_is_placeholder(CONTAINER_OF(n, struct group, by_id)))
                        r = (is_exact ? copy_group
                                      : salvage_group)(l, CONTAINER_OF(n, struct group, by_id));
        if (r >= 0)
                r = salvage_cancelled(l, messages, /* are_late= */ true);
        if (r >= 0)
                r = salvage_moved(l, messages);
        if (r >= 0)
                r = salvage_job_records(l, messages);
        MAP_FOREACH(&messages->groups.by_id, n)
                if (r >= 0 && !is_exact)
                        r = salvage_early(l, CONTAINER_OF(n, struct group, by_id));
        /* The limits come last, because they would hold back the stand-in. */
        MAP_FOREACH(&messages->groups.pools.by_name, n) {
                const struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);
                struct byte_writer w = {};

                if (r < 0)
                        return r;
                group_write_limits(&w, p->name, &p->rules);
                for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++)
                        if (p->slots[k].is_on)
                                group_write_slots(
                                        &w, p->name, k, p->slots[k].version, /* n= */ 0, 0);
                r = append_operations(l, &w);
        }
        return r;
}

/* The id of a deleted partition may be given again in the copy, so its keys are left out. */
static bool has_partitions(const struct writer_log *l, const struct key *k) {
        for (uint32_t i = 0; i < k->n_results; i++)
                if (!state_partition(l->state, k->results[i].partition_id))
                        return false;
        return true;
}

/* The keys get the time of the last entry, because time never goes back in a log. */
static int append_keys(struct writer_log *l, const struct keys *keys) {
        struct byte_writer w = {};

        /* The new shard 0 has a time of its own, so any of its settings must count as newer. */
        if (keys->window.as_of_ms > 0)
                key_window_write(&w,
                                 &(struct key_window){ keys->window.n_max,
                                                       keys->window.age_ms,
                                                       /* as_of_ms= */ 1 });
        LIST_FOREACH(&keys->by_age, k, struct key, by_age) {
                if (!has_partitions(l, k))
                        continue;
                l->time_ms = MAX(l->time_ms, k->time_ms);
                key_write(&w, k);

                const int r = w.size < POSITIONS_BYTES ? 0 : append_operations(l, &w);

                if (r < 0)
                        return r;
        }
        return w.size > 0 || w.failed ? append_operations(l, &w) : 0;
}

/* The next message of a partition gets @offset, or a higher one: what was before is lost. */
static int fill_up(struct writer_log *l, const struct course *c, uint64_t id, uint64_t offset) {
        const struct partition *p = state_partition(l->state, id);
        const uint64_t next = p ? p->next_offset : 0;

        if (offset <= next)
                return 0;
        course_miss(c, id, next, offset);
        return append_filler(l, id, next, offset, &(struct entry){});
}

static int copy_messages(struct course *c, struct writer_log *l) {
        struct entry e;
        int r;

        /* A running node may have written a later checkpoint. */
        c->end_index = MAX(c->end_index, c->messages->index);
        r = salvage_store(c, l);
        while (r >= 0 && (r = course_next(c, &e)) > 0) {
                /* A running daemon may have moved the missing entries to the store (I2). */
                r = e.index > c->next_index ? salvage_store(c, l) : 0;
                if (r < 0 || e.index <= c->copied_index)
                        continue;
                r = course_go_to(c, e.index);
                c->copied_index = e.index;
                c->next_index = e.index + 1;
                if (r >= 0 && e.kind == ENTRY_PRODUCE)
                        r = salvage_entry(c->salvage, c, l, &e, c->messages);
                if (r < 0)
                        return r;
        }
        if (r >= 0 && c->next_index <= MAX(c->messages->index, walk_last_index(c->walk)))
                r = salvage_store(c, l);
        if (r >= 0)
                r = course_end(c, MAX(c->messages->index, walk_last_index(c->walk)));
        return r;
}

static int salvage_messages(struct salvage *s, uint64_t number, const struct state *messages) {
        _cleanup_(writer_log_done) struct writer_log l = {};
        _cleanup_(course_done) struct course c = {};
        const uint64_t n_lost_before = s->sums.n_lost_places;
        const bool is_exact = has_exact_groups(s, messages);
        const bool has_cold = messages->cold.objects.n_nodes > 0;
        int r;

        r = writer_log_open(s->io, s->dir, number, &l);
        if (r >= 0)
                r = course_begin(&c, s, s->parents[s->at] ?: number, /* from_newest= */ false);
        if (r == -ENOENT && messages->index == 0)
                return writer_log_finish(&l);
        if (r == -ENOENT) /* only its catalog is left */
                r = state_new(&c.start);
        if (r < 0)
                return r;

        c.messages = messages;
        r = messages->groups.has_priorities ? append_index(&l, group_write_index_priorities) : 0;
        if (r >= 0 && is_exact && messages->groups.delays.is_enabled)
                r = append_index(&l, group_write_index_delays);
        if (r >= 0)
                r = append_gates(&l, messages, /* is_end= */ false);
        if (r >= 0 && c.walk)
                r = copy_messages(&c, &l);
        if (r < 0)
                return r;

        /* What is known to have been there, and nothing follows. */
        MAP_FOREACH(&messages->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                r = p->id == PARTITION_OUTCOMES ? 0 : fill_up(&l, &c, p->id, p->next_offset);
                if (r < 0)
                        return r;
        }
        MAP_FOREACH(&messages->positions, n) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);

                r = fill_up(&l, &c, p->partition_id, p->offset);
                if (r < 0)
                        return r;
        }
        r = append_deletions(&l, messages);
        if (r >= 0 && has_cold)
                r = salvage_cold_indexes(l.state, messages);
        if (r >= 0)
                r = append_positions(&l, messages);
        if (r >= 0)
                r = append_starts(&l, messages);
        if (r >= 0)
                r = append_schedule_statuses(&l, messages);
        if (r >= 0)
                r = salvage_groups(&l, messages, is_exact);
        if (r >= 0)
                r = append_gates(&l, messages, /* is_end= */ true);
        /* The id of a lost message would keep its sender from storing it again. */
        if (s->sums.n_lost_places > n_lost_before)
                s->sums.n_forgotten_ids += messages->keys.n_keys;
        else if (r >= 0)
                r = append_keys(&l, &messages->keys);
        if (r >= 0 && has_cold)
                r = salvage_cold(&l, messages);
        if (r >= 0 && has_cold && s->sums.n_lost_places == n_lost_before)
                r = state_copy_producers(l.state, messages);
        s->sums.n_objects += messages->cold.objects.n_nodes;
        return r < 0 ? r : writer_log_finish(&l);
}

/* ---- The directory ---- */

static int load_metadata(struct salvage *s, struct state **ret) {
        const uint64_t n_before = s->sums.n_lost_places;
        const int r = load_state(s, 0, /* topics= */ NULL, ret);

        s->has_lost_metadata |= s->sums.n_lost_places > n_before;
        return r;
}

/* Adds the shards that only the bucket has to the @n in @numbers. */
static int load_absent(struct salvage *s,
                       const struct state *topics,
                       uint64_t *numbers,
                       struct state **messages,
                       size_t *n) {
        MAP_FOREACH(&topics->cluster.shards, node) {
                const uint64_t number = CONTAINER_OF(node, struct cluster_shard, by_number)->number;
                size_t i = 0;
                int r;

                while (i < *n && numbers[i] != number)
                        i++;
                if (number == 0 || i < *n || !topics->cold.is_used)
                        continue;
                r = s->events->load_catalog && i + 1 < DATADIR_SHARDS_MAX
                            ? s->events->load_catalog(s->userdata, number, messages + i)
                            : 0;
                if (r < 0)
                        return r;
                if (r > 0)
                        numbers[(*n)++] = number;
                s->sums.misses_cold |= r == 0;
        }
        return 0;
}

/* Makes the missing children from the seeds, with the files of their parents, and then ends all splits. */
static int settle_splits(struct salvage *s,
                         struct state *topics,
                         uint64_t *numbers,
                         struct state **messages,
                         size_t *n) {
        struct placing p = { .states = { topics }, .warn = s->events->on_warning };
        int r = 0;

        for (size_t i = 0; i < *n; i++)
                if (numbers[i] <= SHARD_NUMBER_MAX)
                        p.states[numbers[i]] = messages[i];
        for (size_t i = 0; r >= 0 && i < *n; i++) {
                const struct seed *seed =
                        numbers[i] <= SHARD_NUMBER_MAX ? placing_needed_seed(&p, numbers[i]) : NULL;
                size_t at = 0;

                if (!seed)
                        continue;
                while (at < *n && numbers[at] != seed->child)
                        at++;
                if (at + 1 >= DATADIR_SHARDS_MAX)
                        return -EMFILE;
                *n += at == *n;
                numbers[at] = seed->child;
                s->parents[at] = numbers[i];
                messages[at] = state_free(messages[at]);
                r = seed_grow(seed, messages + at);
                p.states[seed->child] = messages[at];
                for (size_t k = 0; r >= 0 && k < s->unapplied[i].n; k++)
                        r = unapplied_add(s->unapplied + at,
                                          s->unapplied[i].ranges[k].first,
                                          s->unapplied[i].ranges[k].end);
                if (cluster_shard(&topics->cluster, seed->child) && s->events->on_warning)
                        s->events->on_warning(
                                "A shard is missing, and was made from its parent as it was at their split. It lacks any later messages");
                s->sums.n_lost_places += cluster_shard(&topics->cluster, seed->child) != NULL;
        }
        if (r >= 0)
                r = placing_settle(&p);
        s->sums.n_lost_places += p.n_stale > 0;
        return r;
}

static int salvage_shards(struct salvage *s, const struct datadir_info *info) {
        _cleanup_(state_freep) struct state *topics = NULL;
        struct state *messages[DATADIR_SHARDS_MAX] = {};
        uint64_t numbers[DATADIR_SHARDS_MAX];
        size_t n = 0;
        int r = 0;

        for (size_t i = 0; i < info->n_shards && r >= 0; i++)
                if (info->shards[i] == 0)
                        r = load_metadata(s, &topics);
                else {
                        numbers[n] = info->shards[i];
                        s->at = n;
                        r = load_state(s, info->shards[i], topics, &messages[n]);
                        n += r >= 0;
                }
        if (r >= 0 && !topics) {
                s->sums.n_lost_places++;
                s->has_lost_metadata = true;
                r = state_new(&topics);
        }
        if (r >= 0)
                r = load_absent(s, topics, numbers, messages, &n);
        if (r >= 0)
                r = settle_splits(s, topics, numbers, messages, &n);
        if (r >= 0)
                r = offline_transactions_end_states(
                        topics, numbers, messages, n, s->events->on_warning, &s->sums.transactions);
        if (r >= 0)
                r = salvage_topics(s, topics, numbers, messages, n);
        for (size_t i = 0; i < n; i++) {
                s->at = i;
                s->sums.misses_cold |=
                        topics && topics->cold.is_used && messages[i] && messages[i]->index == 0;
                if (r >= 0)
                        r = salvage_messages(s, numbers[i], messages[i]);
                state_free(messages[i]);
        }
        for (size_t i = 0; i < DATADIR_SHARDS_MAX; i++)
                mem_free(s->unapplied[i].ranges);
        return r;
}

/* Each shard is this node's alone, as shard 0 says then. */
static int salvage_cluster(struct salvage *s) {
        const uint64_t *shards;
        size_t n;

        shards = datadir_shards(s->dir, &n);
        return recover_make_own(s->io,
                                s->part,
                                datadir_identity(s->dir),
                                /* address= */ NULL,
                                shards,
                                n,
                                &s->sums.n_anew);
}

/* Renames a file in the new directory. */
static int rename_in_part(struct salvage *s, const char *from_name, const char *to_name) {
        _cleanup_(mem_freep) char *from = mem_asprintf("%s/%s", s->part, from_name);
        _cleanup_(mem_freep) char *to = mem_asprintf("%s/%s", s->part, to_name);
        int r;

        r = from && to ? io_rename(s->io, from, to) : -ENOMEM;
        return r < 0 ? r : io_sync_dir(s->io, s->part);
}

int salvage_run(struct io *io,
                const char *from,
                struct staging *to,
                const struct salvage_events *events,
                void *userdata,
                struct salvage_sums *ret) {
        struct salvage s = { .io = io, .from = from, .events = events, .userdata = userdata };
        _cleanup_(overlay_freep) struct overlay *overlay = NULL;
        _cleanup_(mem_freep) struct datadir_info *info = NULL;
        bool is_lost;
        int r;

        assert(io);
        assert(from);
        assert(to);
        assert(events);
        assert(ret);

        s.part = staging_path(to);
        info = new0(struct datadir_info, 1);
        r = info ? datadir_read(io, from, info) : -ENOMEM;
        if (r < 0)
                return r;
        s.sums.n_lost_places += info->is_guessed;
        r = overlay_new(io, from, &overlay);
        for (size_t i = 0; r >= 0 && i < info->n_shards; i++)
                r = overlay_recover_shard(io, info->shards[i], /* ret= */ NULL);
        if (r < 0)
                return r;
        if (overlay_journal_damage(io, &is_lost) && is_lost) {
                s.sums.n_lost_places++;
                if (events->on_warning)
                        events->on_warning(
                                "The commit journal is corrupt or missing. The copy may lack the newest messages, and then uses their offsets again");
        }

        /* Until the copy is complete, `node` has another name, so that drmqd rejects the directory.
         * The open datadir keeps writing to the same file. */
        r = datadir_open(io, s.part, info->identity.node_id, NULL, &s.dir, NULL);
        if (r >= 0)
                r = rename_in_part(&s, "node", "node.new");
        if (r >= 0) {
                struct node_identity identity;

                node_identity_init(&identity, io, info->identity.node_id);
                r = datadir_settle(s.dir, identity.cluster_id, NULL, 0);
        }
        if (r >= 0)
                r = salvage_shards(&s, info);
        if (r >= 0)
                r = salvage_cluster(&s);
        s.dir = datadir_free(s.dir);
        if (r >= 0)
                r = rename_in_part(&s, "node.new", "node");
        if (r >= 0)
                r = staging_publish(to);
        if (r < 0)
                return r;

        *ret = s.sums;
        return 0;
}
