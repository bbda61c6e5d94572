/* SPDX-License-Identifier: Apache-2.0 */

/* Keeps the topics of the target in step with those of the source, and decides which of them are copied. */

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "drmq-mirror/restore.h"
#include "drmq-mirror/settings.h"
#include "state/topics/mirrors.h"

#define STATE(name) DRMQ__PROTO__MIRROR_STATE__MIRROR_##name
#define ACTION(name) DRMQ__PROTO__MIRROR_ACTION__MIRROR_##name
#define CREATE_TOPICS_MAX 100u
#define REPORT_AGE_MS_MAX 30000u

static void set_phase(struct mirrored *t, enum topic_phase phase) {
        PAIRS_FOREACH(t, p)
        pair_halt(p, phase == TOPIC_ACTIVE ? PAIR_UNVERIFIED : PAIR_IDLE);
        t->phase = phase;
        t->phase_usec = now_monotonic_usec();
        t->purged_usec = 0;
        t->is_original = t->needs_adoption = t->needs_stop = false;
        t->mirror->is_due = true;
}

/* Whether the target has the topic as a mirror of this source cluster. */
static bool is_ours(const struct mirrored *t) {
        return t->is_same_cluster && t->state != STATE(NONE) && t->state < STATE(PROMOTING);
}

bool topic_is_uncopied(const struct mirrored *t) {
        return t->source && t->phase != TOPIC_PROMOTED && !is_ours(t) && !t->is_original &&
               (t->state < STATE(PROMOTING) || !t->is_same_topic || t->phase != TOPIC_NEW);
}

void topic_stop(struct mirrored *t, const char *format, ...) {
        char text[MIRROR_TEXT_MAX];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        log_error(t->mirror->is_check ? "Topic %s differs: %s" : "Topic %s stopped: %s",
                  t->name,
                  text);
        set_phase(t, TOPIC_STOPPED);
        mem_free(t->error);
        t->error = mem_strdup(text);
        t->needs_stop = is_ours(t);
        t->mirror->n_differences++;
}

void topic_diverged(struct mirrored *t, const char *format, ...) {
        char text[MIRROR_TEXT_MAX / 2];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        if (t->mirror->is_check)
                topic_stop(t, "%s", text);
        else if (is_ours(t))
                topic_stop(
                        t,
                        "%s. To copy the topic again, delete it on the target: drmqctl topics delete %s. "
                        "To keep the copy: drmqctl mirrors promote --force %s",
                        text,
                        t->name,
                        t->name);
        else
                topic_stop(
                        t,
                        "%s. To copy the topic, delete it on the target: drmqctl topics delete %s",
                        text,
                        t->name);
}

bool topic_is_readable(struct mirrored *t) {
        const char *problem = t->source ? t->source->problem : NULL;

        if (problem && !t->is_problem_logged)
                log_error("Cannot read topic %s from %s: %s", t->name, t->mirror->label, problem);
        t->is_problem_logged = problem;
        return t->source && !problem;
}

/* ---- Listing ---- */

static struct mirrored *topic_get(struct engine *m, const char *name) {
        struct mirrored *t = topic_of_node(map_find(&m->topics, name));

        if (t)
                return t;
        t = mem_alloc0(sizeof(*t) + strlen(name) + 1);
        if (!t)
                return NULL;
        memcpy(t->name, name, strlen(name));
        t->mirror = m;
        t->caught_up_usec = t->progress_usec = t->phase_usec = t->copying_usec =
                now_monotonic_usec();
        (void) map_insert(&m->topics, name, &t->by_name, /* ret_existing= */ NULL);
        return t;
}

static uint64_t target_id(const struct mirrored *t) {
        return t->target ? native_of(t->target->partitions[0])->id : 0;
}

/* Kafka before 2.8 has no topic ids. A topic that gets its first one stays the same, which M1 verifies. */
static char *id_text(const char *id) {
        return (char *) (id[0] ? id : "none");
}

static void take_state(struct mirrored *t, const Drmq__Proto__Mirror *record) {
        const Drmq__Proto__MirrorState before = t->state;
        const Drmq__Proto__MirrorSource *source = record->source;

        if (record->epoch != t->epoch && t->phase != TOPIC_NEW) {
                set_phase(t, TOPIC_NEW);
                t->mirror->needs_refresh = true;
        }
        t->state = record->state;
        t->epoch = record->epoch;
        t->check = record->check;
        /* A new leader has no reports yet, so a missing one does not show that the mirror has stopped. */
        t->may_have_mirror = t->state == STATE(MIRRORING) &&
                             (!record->report || (!record->report->is_last &&
                                                  record->report_age_ms < REPORT_AGE_MS_MAX));
        t->is_same_cluster =
                source && streq(source->cluster_id, id_text(t->mirror->source->cluster_id));
        t->lacks_id = source && streq(source->topic_id, id_text(""));
        t->is_same_topic =
                t->is_same_cluster && t->source &&
                (streq(source->topic_id, t->source->id) || !t->source->id[0] || t->lacks_id);
        mem_free(t->origin);
        t->origin = source ? mem_strdup(source->label) : NULL;

        if (t->state == before || t->phase == TOPIC_NEW || t->needs_adoption)
                return;
        if (t->state >= STATE(PROMOTING) && t->is_same_cluster) {
                if (t->phase != TOPIC_PROMOTED)
                        log_info("Topic %s was promoted, and is no longer copied", t->name);
                set_phase(t, TOPIC_PROMOTED);
        } else if (t->phase == TOPIC_ACTIVE && t->state == STATE(STOPPED))
                topic_stop(t, "%s", record->error);
        else if (t->phase == TOPIC_ACTIVE && t->state == STATE(MIRRORING))
                PAIRS_FOREACH(t, p)
        if (p->state == PAIR_VERIFIED)
                copy_start(p);
}

void topics_take_states(struct engine *m, const Drmq__Proto__MirrorsResponse *response) {
        for (size_t i = 0; i < response->n_mirror; i++) {
                struct mirrored *t =
                        topic_of_node(map_find(&m->topics, response->mirror[i]->topic));

                if (t && response->mirror[i]->partition_id == target_id(t))
                        take_state(t, response->mirror[i]);
        }
}

static int list_mirrors(struct engine *m) {
        Drmq__Proto__MirrorsRequest q = DRMQ__PROTO__MIRRORS_REQUEST__INIT;
        char after[TOPIC_NAME_MAX + 1] = "";

        q.after = after;
        do {
                _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *response = NULL;
                const int r =
                        native_call(m->target, ROSTER_SHARD_METADATA, FRAME_MIRRORS, &q, &response);

                if (r < 0)
                        return r;
                topics_take_states(m, response);
                (void) snprintf(after, sizeof(after), "%s", response->after);
        } while (after[0]);
        return 0;
}

static int add_topics(struct engine *m, struct source *s) {
        const int r = s->ops->refresh_topics(s);

        MAP_FOREACH(&s->topics, n)
                if (!topic_get(m, CONTAINER_OF(n, struct source_topic, by_name)->name))
                        return -ENOMEM;
        return r;
}

static int refresh_target(struct engine *m) {
        const int r = add_topics(m, m->target);

        TOPICS_FOREACH(m, t) {
                struct source_topic *source = source_topic_find(m->source, t->name);
                struct source_topic *target = source_topic_find(m->target, t->name);

                if ((t->source && t->source != source) || (t->target && t->target != target) ||
                    (!t->source && source))
                        set_phase(t, TOPIC_NEW);
                if (t->target != target) {
                        t->state = STATE(NONE);
                        t->epoch = 0;
                        t->is_same_cluster = t->is_same_topic = false;
                }
                if (source)
                        restore_set_retention(m, source);
                t->source = source;
                t->target = target;
        }
        return r < 0 ? r : list_mirrors(m);
}

int topics_refresh(struct engine *m) {
        m->needs_refresh = false;
        return add_topics(m, m->source) ?: refresh_target(m);
}

int topic_link(struct mirrored *t) {
        for (uint32_t i = 0; i < MIN(t->source->n_partitions, t->target->n_partitions); i++) {
                struct pair *p = t->source->partitions[i]->userdata ?: new0(struct pair, 1);

                if (!p)
                        return -ENOMEM;
                if (!p->topic) {
                        list_init(&p->in_lane);
                        list_init(&p->in_queue);
                        p->topic = t;
                        p->goal = -1;
                        p->gap = NO_GAP;
                }
                if (p->target != t->target->partitions[i])
                        p->copied = -1;
                p->source = t->source->partitions[i];
                p->target = t->target->partitions[i];
                p->source->userdata = p->target->userdata = p;
                if (p->state == PAIR_IDLE)
                        p->state = PAIR_UNVERIFIED;
        }
        return 0;
}

/* ---- Creating and altering ---- */

void topic_describe_source(const struct mirrored *t, Drmq__Proto__MirrorSource *ret) {
        drmq__proto__mirror_source__init(ret);
        ret->label = (char *) t->mirror->label;
        ret->cluster_id = id_text(t->mirror->source->cluster_id);
        ret->topic_id = id_text(t->source ? t->source->id : "");
}

static void warn_of_settings(const struct mirrored *t) {
        const uint64_t n_bytes = t->source->settings[DRMQ_SETTING_MAX_MESSAGE_BYTES];
        char allowed[FORMAT_MAX], limit[FORMAT_MAX];

        if (t->source->ignored)
                log_warning("Topic %s has settings that DRMQ does not apply: %s",
                            t->name,
                            t->source->ignored);
        if (n_bytes > t->mirror->batch_bytes_max)
                log_warning(
                        "Topic %s allows batches of %s, but the target accepts only %s (limits.batch_size). "
                        "The topic will stop at a larger batch",
                        t->name,
                        format_bytes(allowed, n_bytes),
                        format_bytes(limit, t->mirror->batch_bytes_max));
}

struct creation {
        Drmq__Proto__NewTopic topic;
        Drmq__Proto__MirrorSource source;
        struct settings_change change;
        struct mirrored *mirrored;
};

/* Companions are placed on the shards of their topic. */
static const struct mirrored *placement_of(const struct mirrored *t) {
        const char *name = companion_origin(t->name);

        return name ? topic_of_node(map_find(&t->mirror->topics, name)) : NULL;
}

static bool needs_creation(struct mirrored *t) {
        const struct mirrored *with = placement_of(t);

        return t->phase == TOPIC_NEW && !t->target && topic_is_readable(t) &&
               (!with || with->target || with->phase != TOPIC_NEW || !with->source ||
                with->source->problem);
}

/* Steps need rights of their own. A restore goes on without them, and drmq-snapshot reports the work that is missing. */
static void fail_creation(struct mirrored *t, const char *why) {
        if (!t->mirror->restored || !companion_is_for_work(t->name) ||
            streq(t->name, t->mirror->source->new_name)) {
                topic_stop(t, "it cannot be created on the target: %s", why);
                return;
        }
        log_notice("Topic %s is left out, because it cannot be created: %s", t->name, why);
        set_phase(t, TOPIC_PROMOTED);
}

static int send_creations(struct engine *m, struct creation *all, size_t n) {
        _cleanup_(message_freep) Drmq__Proto__TopicCreateResponse *response = NULL;
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic *pointers[CREATE_TOPICS_MAX];
        int r;

        for (q.topic = pointers; q.n_topic < n; q.n_topic++)
                pointers[q.n_topic] = &all[q.n_topic].topic;
        r = native_call(m->target, ROSTER_SHARD_METADATA, FRAME_TOPIC_CREATE, &q, &response);
        if (r == -EPERM || r == -EINVAL) {
                /* The request fails as a whole, so each topic has to try alone. */
                for (size_t i = 0; n > 1 && i < n; i++) {
                        m->target->error[0] = '\0';
                        r = send_creations(m, all + i, 1);
                        if (r < 0)
                                return r;
                }
                if (n == 1)
                        fail_creation(all->mirrored, m->target->error);
                m->target->error[0] = '\0';
                return 0;
        }
        for (size_t i = 0; r >= 0 && i < MIN(n, response->n_topic); i++) {
                const Drmq__Proto__Error *e = response->topic[i]->error;
                struct mirrored *t = all[i].mirrored;

                t->is_created = !e || e->code == DRMQ_ERROR_NONE;
                if (!t->is_created && e->code != DRMQ_ERROR_TOPIC_EXISTS &&
                    !drmq_error_is_retriable(e->code))
                        fail_creation(t, e->text);
        }
        return r;
}

/* Return: 1 if it has tried to create any; 0; a negative errno. */
static int create_missing(struct engine *m) {
        _cleanup_(mem_freep) struct creation *all = new0(struct creation, CREATE_TOPICS_MAX);
        bool has_tried = false;
        size_t n = 0;
        int r = all ? 0 : -ENOMEM;

        TOPICS_FOREACH(m, t) {
                if (r >= 0 && needs_creation(t)) {
                        const struct mirrored *with = placement_of(t);
                        struct creation *c = all + n++;

                        r = settings_change_init(
                                &c->change, t->source, /* target= */ NULL, m->restored);
                        c->mirrored = t;
                        topic_describe_source(t, &c->source);
                        drmq__proto__new_topic__init(&c->topic);
                        c->topic.name = t->name;
                        c->topic.partitions = t->source->n_partitions;
                        c->topic.with = (char *) (with && with->target ? with->name : "");
                        c->topic.setting = c->change.pointers;
                        c->topic.n_setting = c->change.n;
                        c->topic.mirror = &c->source;
                        if (r >= 0 && m->restored && !c->topic.with[0])
                                r = restore_placement(t, &c->topic);
                }
                if (n == CREATE_TOPICS_MAX || (n > 0 && !map_next(&t->by_name))) {
                        r = r < 0 ? r : send_creations(m, all, n);
                        has_tried = true;
                        while (n > 0)
                                settings_change_done(&all[--n].change);
                }
        }
        return r < 0 ? r : has_tried;
}

/* Return: 1 if the topic has changed and must be read again; 0; a negative errno. */
static int alter(struct mirrored *t) {
        _cleanup_(settings_change_done) struct settings_change change = {};
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        struct source *target = t->mirror->target;
        const uint32_t crc = settings_crc(t->source);
        int r;

        if (crc != t->settings_crc &&
            settings_change_init(&change, t->source, t->target, /* with_all= */ false) < 0)
                return -ENOMEM;
        q.name = t->name;
        q.mirror_epoch = t->epoch;
        q.version = t->target->version;
        q.partitions =
                t->source->n_partitions > t->target->n_partitions ? t->source->n_partitions : 0;
        q.setting = change.pointers;
        q.n_setting = change.n;
        if (q.partitions == 0 && q.n_setting == 0) {
                t->settings_crc = crc;
                return 0;
        }

        r = native_call(target, ROSTER_SHARD_METADATA, FRAME_TOPIC_ALTER, &q, NULL);
        if (r == -EREMCHG) {
                target->error[0] = '\0';
                return 1;
        }
        if (r == -EPERM || r == -ENOBUFS || (r == -EINVAL && q.partitions == 0)) {
                topic_stop(
                        t, "the target rejects its new partitions or settings: %s", target->error);
                target->error[0] = '\0';
                return 0;
        }
        if (r < 0)
                return r;
        log_info("Topic %s now has the source's %s",
                 t->name,
                 q.partitions > 0 ? "new partitions" : "settings");
        t->settings_crc = crc;
        return 1;
}

/* ---- Purged dead letters ---- */

/* Whether @t is a dead-letter topic that was purged in the source, or a topic that is deleted
 * together with one. A purge deletes the dead-letter topic, and the next letter creates it again.
 * If the queue is gone as well, that is no purge, and the copy is kept like that of any other
 * deleted topic. */
static bool is_purged(const struct mirrored *t) {
        const struct companion *c =
                companion_of(t->name, /* ret_origin= */ NULL, /* group= */ NULL);
        const struct mirrored *queue = placement_of(t);

        if (!t->mirror->is_native || t->mirror->restored || !queue || !is_ours(t) ||
            t->is_same_topic)
                return false;
        if (c->on_delete != COMPANION_KEPT)
                return queue->phase == TOPIC_NEW && is_purged(queue);
        return is_ours(queue) && queue->is_same_topic && queue->phase != TOPIC_STOPPED;
}

/* The copy is deleted only when the queue has caught up since the purge. Letters may have been
 * retried before the purge, and their jobs would otherwise be missing from the target. */
bool topic_is_purge_due(const struct mirrored *t) {
        return t->purged_usec > 0 && !(t->source && t->source->problem) &&
               placement_of(t)->caught_up_usec > t->purged_usec;
}

/* Return: 1 if the source hides the topic from the user; 0; a negative errno. */
static int is_hidden(struct mirrored *t) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        struct source *source = t->mirror->source;
        char *name = t->name;
        int r;

        q.topic = &name;
        q.n_topic = 1;
        r = t->source
                    ? 0
                    : native_call(source, ROSTER_ANY, FRAME_METADATA, &q, /* ret_response= */ NULL);
        if (r != -EPERM && r != -ENOENT)
                return r;
        source->error[0] = '\0';
        return r == -EPERM;
}

/* Return: 1 if the purge is being followed; 0 if the topic was not purged; a negative errno. */
static int follow_purge(struct mirrored *t) {
        Drmq__Proto__TopicDeleteRequest q = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        struct engine *m = t->mirror;
        char *name = t->name;
        int r = is_purged(t) ? is_hidden(t) : 1;

        if (r != 0)
                return MIN(r, 0);
        if (is_purged(placement_of(t)))
                return 1;
        t->purged_usec = t->purged_usec ?: now_monotonic_usec();
        if (!topic_is_purge_due(t))
                return 1;

        q.name = &name;
        q.version = &t->target->version;
        q.n_name = q.n_version = 1;
        r = native_call(
                m->target, ROSTER_SHARD_METADATA, FRAME_TOPIC_DELETE, &q, /* ret_response= */ NULL);
        if (r == -EPERM)
                topic_stop(t,
                           "it was purged in the source, but cannot be deleted on the target: %s",
                           m->target->error);
        else if (r < 0 && r != -EREMCHG)
                return r;
        else if (r >= 0)
                log_info("Topic %s was purged in the source, and now also on the target", t->name);
        m->target->error[0] = '\0';
        m->needs_refresh = true;
        t->purged_usec = 0;
        return 1;
}

/* ---- Starting ---- */

static int fence_shard(struct source *s, struct native_partition **all, size_t n, void *topic) {
        Drmq__Proto__MirrorFenceRequest q = DRMQ__PROTO__MIRROR_FENCE_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n);

        if (!ids)
                return -ENOMEM;
        q.partition_id = ids;
        for (size_t i = 0; i < n; i++)
                if (all[i]->base.topic == topic)
                        ids[q.n_partition_id++] = all[i]->id;
        return q.n_partition_id > 0 ? native_call(s, all[0]->shard, FRAME_MIRROR_FENCE, &q, NULL)
                                    : 0;
}

/* Excludes the writers that an adopted topic had. */
static int fence(struct mirrored *t) {
        return native_visit(t->mirror->target, /* selects= */ NULL, fence_shard, t->target);
}

/* Return: 1 if the source's topic is itself a mirror of the target's; 0; a negative errno. */
static int is_reverse_mirror(struct mirrored *t) {
        _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *response = NULL;
        Drmq__Proto__MirrorsRequest q = DRMQ__PROTO__MIRRORS_REQUEST__INIT;
        struct engine *m = t->mirror;
        const Drmq__Proto__Mirror *record;
        char *name = t->name;
        int r;

        if (!m->is_native)
                return 0;
        q.topic = &name;
        q.n_topic = 1;
        r = native_call(m->source, ROSTER_SHARD_METADATA, FRAME_MIRRORS, &q, &response);
        if (r < 0 || response->n_mirror == 0)
                return r;
        record = response->mirror[0];
        return record->source && record->state != STATE(PROMOTED) &&
               streq(record->source->cluster_id, m->target->cluster_id);
}

static int start(struct mirrored *t) {
        const bool is_promoted = t->state >= STATE(PROMOTING);
        const bool needs_adoption = t->state == STATE(NONE) || is_promoted;
        int r = follow_purge(t);

        if (r != 0)
                return MIN(r, 0);
        t->purged_usec = 0;
        if (!t->source) {
                if (is_ours(t))
                        topic_stop(
                                t,
                                "the source has deleted it, or the user may no longer see it. To keep the copy: "
                                "drmqctl mirrors promote --force %s",
                                t->name);
        } else if (t->mirror->restored && !t->is_same_cluster) { /* R1 */
                if (streq(t->name, t->mirror->source->new_name))
                        topic_stop(t, "the target already has a topic of that name");
                else {
                        log_notice("Topic %s exists, and stays as it is", t->name);
                        set_phase(t, TOPIC_PROMOTED);
                }
        } else if (is_promoted && t->is_same_topic &&
                   (!t->mirror->adopts || t->state == STATE(PROMOTING))) {
                log_info("Topic %s was promoted, and is no longer copied", t->name);
                set_phase(t, TOPIC_PROMOTED);
        } else if (!needs_adoption && !t->is_same_cluster)
                topic_diverged(
                        t,
                        "the target's topic is a mirror of another cluster (%.200s). If the source was restored from a backup of that one, promote the topic with --force, and run drmq-mirror with --adopt",
                        t->origin ?: "");
        else if (!needs_adoption && !t->is_same_topic)
                topic_diverged(t, "the source's topic was deleted and created again");
        else if (t->target->n_partitions > t->source->n_partitions)
                topic_diverged(t,
                               "the target's topic has %" PRIu32
                               " partitions, but the source's has %" PRIu32,
                               t->target->n_partitions,
                               t->source->n_partitions);
        else {
                r = needs_adoption                 ? is_reverse_mirror(t)
                    : t->state == STATE(VERIFYING) ? fence(t)
                                                   : 0;
                if (r > 0)
                        topic_stop(
                                t,
                                "the source's topic is a mirror of the target's. Promote it in the source first");
                t->is_original = r > 0;
                if (r != 0)
                        return MIN(r, 0);
                warn_of_settings(t);
                log_info("%s topic %s (%" PRIu32 " %s)",
                         needs_adoption || t->state == STATE(STOPPED) ? "Verifying" : "Mirroring",
                         t->name,
                         t->source->n_partitions,
                         plural(t->source->n_partitions, "partition", "partitions"));
                set_phase(t, TOPIC_ACTIVE);
                t->needs_adoption = needs_adoption;
                t->settings_crc = 0;
        }
        return r;
}

int topics_reconcile(struct engine *m) {
        bool has_changed = false;
        int r = 1;

        /* The later passes are for companions, and for theirs. */
        for (unsigned i = 0; i < 3 && r > 0; i++) {
                r = create_missing(m);
                if (r > 0)
                        r = refresh_target(m) ?: 1;
        }
        TOPICS_FOREACH(m, t) {
                if (r >= 0 && t->phase == TOPIC_NEW && t->target &&
                    (!t->source || topic_is_readable(t)))
                        r = start(t);
                if (r >= 0 && t->phase == TOPIC_ACTIVE && t->state == STATE(MIRRORING) &&
                    topic_is_readable(t)) {
                        r = alter(t);
                        has_changed = has_changed || r > 0;
                }
                if (t->phase == TOPIC_ACTIVE && topic_link(t) < 0)
                        r = -ENOMEM;
        }
        m->needs_refresh = m->needs_refresh || has_changed;
        return MIN(r, 0);
}

/* ---- States on the target ---- */

/* With the id on record, a later recreation is recognized. */
static bool needs_id(const struct mirrored *t) {
        PAIRS_FOREACH(t, p)
        if (p->state != PAIR_COPYING)
                return false;
        return t->phase == TOPIC_ACTIVE && t->lacks_id && t->source->id[0];
}

static Drmq__Proto__MirrorAction next_action(const struct mirrored *t) {
        if (t->needs_stop)
                return ACTION(STOP);
        if (needs_id(t))
                return ACTION(IDENTIFY);
        if (t->phase != TOPIC_ACTIVE || t->state == STATE(MIRRORING))
                return ACTION(ACTION_NONE);
        PAIRS_FOREACH(t, p)
        if (p->state != PAIR_VERIFIED)
                return ACTION(ACTION_NONE);
        return t->needs_adoption ? ACTION(ADOPT) : ACTION(RESUME);
}

static int publish(struct mirrored *t, Drmq__Proto__MirrorAction action) {
        _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *response = NULL;
        Drmq__Proto__MirrorChangeRequest q = DRMQ__PROTO__MIRROR_CHANGE_REQUEST__INIT;
        Drmq__Proto__MirrorChange change = DRMQ__PROTO__MIRROR_CHANGE__INIT, *pointer = &change;
        Drmq__Proto__MirrorSource source;
        struct engine *m = t->mirror;
        int r;

        q.action = action;
        q.change = &pointer;
        q.n_change = 1;
        change.topic = t->name;
        change.partition_id = target_id(t);
        change.epoch = t->epoch;
        if (action == ACTION(STOP))
                change.error = t->error ?: (char *) "out of memory";
        if (action == ACTION(ADOPT) || action == ACTION(IDENTIFY)) {
                topic_describe_source(t, &source);
                change.source = &source;
        }
        r = native_call(m->target, ROSTER_SHARD_METADATA, FRAME_MIRROR_CHANGE, &q, &response);
        if (r == -EPERM && action != ACTION(STOP))
                topic_stop(t, "%s", m->target->error);
        if (r < 0 && r != -EPERM)
                return r;
        m->target->error[0] = '\0';
        if (action == ACTION(STOP))
                t->needs_stop = false;
        else
                m->needs_refresh = true;
        if (r >= 0)
                topics_take_states(m, response);
        return 0;
}

int topics_publish(struct engine *m) {
        int r = 0;

        TOPICS_FOREACH(m, t) {
                const Drmq__Proto__MirrorAction action = next_action(t);

                if (r >= 0 && action != ACTION(ACTION_NONE))
                        r = publish(t, action);
        }
        return r;
}
