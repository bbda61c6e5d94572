/* SPDX-License-Identifier: Apache-2.0 */

/* Copies the schedules of mirrored topics. They keep their ids, and cannot fire on the target before the promotion. */

#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/job-result.h"
#include "drmq-mirror/restore.h"
#include "state/topics/schedules.h"

#define ACTION(name) DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_##name
#define SCHEDULES_USEC (4 * USEC_PER_SEC)
/* In one round, so that the reports are not delayed. */
#define CHANGES_MAX 500u

struct listing {
        Drmq__Proto__Schedule **all; /* sorted by name */
        size_t n, n_allocated;
};

static void listing_done(struct listing *l) {
        while (l->n > 0)
                message_free(l->all[--l->n]);
        mem_free((void *) l->all);
}

/* Shard 0 lists definitions, and the others the status. */
static int listing_read(struct source *s, uint64_t shard, struct listing *l) {
        Drmq__Proto__SchedulesRequest q = DRMQ__PROTO__SCHEDULES_REQUEST__INIT;

        for (q.shard = shard;; q.after = l->all[l->n - 1]->name) {
                _cleanup_(message_freep) Drmq__Proto__SchedulesResponse *page = NULL;
                const int r = native_call(s, shard, FRAME_SCHEDULES, &q, &page);

                for (size_t i = 0; r >= 0 && i < page->n_schedule; i++, l->n++)
                        if (!grow(l->all, l->n_allocated, l->n + 1) ||
                            native_copy(&page->schedule[i]->base, l->all + l->n) < 0)
                                return -ENOMEM;
                if (r < 0 || page->n_schedule == 0 || !page->after[0])
                        return r;
        }
}

static int name_compare(const void *name, const void *schedule) {
        return strcmp(name, (*(Drmq__Proto__Schedule *const *) schedule)->name);
}

static Drmq__Proto__Schedule *listing_find(const struct listing *l,
                                           const Drmq__Proto__Schedule *x) {
        Drmq__Proto__Schedule **found =
                l->n > 0 ? bsearch(x->name, l->all, l->n, sizeof(void *), name_compare) : NULL;

        return found && (*found)->id == x->id ? *found : NULL;
}

static bool bytes_equal(bool has_a, ProtobufCBinaryData a, bool has_b, ProtobufCBinaryData b) {
        return has_a == has_b && a.len == b.len &&
               (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

static bool was_altered(const Drmq__Proto__Schedule *a, const Drmq__Proto__Schedule *b) {
        if (a->is_message_hidden || b->is_message_hidden)
                return false;
        if (!streq(a->cron, b->cron) ||
            !streq(a->zone[0] ? a->zone : "UTC", b->zone[0] ? b->zone : "UTC") ||
            a->every_ms != b->every_ms || a->priority != b->priority ||
            a->no_overlap != b->no_overlap || a->n_header != b->n_header)
                return true;
        for (size_t i = 0; i < a->n_header; i++) {
                const Drmq__Proto__ScheduleHeader *x = a->header[i], *y = b->header[i];

                if (!streq(x->name, y->name) ||
                    !bytes_equal(x->has_value, x->value, y->has_value, y->value))
                        return true;
        }
        return !bytes_equal(a->has_key, a->key, b->has_key, b->key) ||
               !bytes_equal(a->has_value, a->value, b->has_value, b->value);
}

/* Returns NULL unless the schedule's partition is being copied. */
static struct pair *pair_of(const struct source *s, const Drmq__Proto__Schedule *x) {
        const struct native_partition *p = x ? native_partition_find(s, x->partition_id) : NULL;

        return p && pair_is_synced(p->base.userdata) ? p->base.userdata : NULL;
}

static int
add_statuses(struct source *s, struct native_partition **all, _unused_ size_t n, void *userdata) {
        Drmq__Proto__MirrorPartition one = DRMQ__PROTO__MIRROR_PARTITION__INIT;
        _cleanup_(listing_done) struct listing statuses = {};
        const struct listing *definitions = userdata;
        bool has_any = false;
        int r;

        for (size_t i = 0; i < definitions->n; i++)
                has_any |= definitions->all[i]->shard == all[0]->shard;
        r = has_any ? listing_read(s, all[0]->shard, &statuses) : 0;
        one.n_schedule = 1;
        for (size_t i = 0; r >= 0 && i < statuses.n; i++) {
                Drmq__Proto__Schedule *x = listing_find(definitions, statuses.all[i]);
                struct pair *p = pair_of(s, x);

                if (!p)
                        continue;
                /* Its owner has lost the right to write, and the copy may get another owner. */
                x->is_paused |= statuses.all[i]->is_suspended;
                if (s->old_name)
                        statuses.all[i]->id = restore_schedule_id(p, x->id);
                one.schedule = statuses.all + i;
                r = message_pack(&one, &p->groups);
        }
        return r;
}

static int change(struct pair *p,
                  Drmq__Proto__ScheduleAction action,
                  Drmq__Proto__Schedule *x,
                  unsigned *n_changes) {
        _cleanup_(message_freep) Drmq__Proto__ScheduleChangeResponse *response = NULL;
        Drmq__Proto__ScheduleChangeRequest q = DRMQ__PROTO__SCHEDULE_CHANGE_REQUEST__INIT;
        Drmq__Proto__ScheduleHeader flag = DRMQ__PROTO__SCHEDULE_HEADER__INIT;
        Drmq__Proto__ScheduleHeader *headers[SCHEDULE_HEADERS_MAX + 1] = { &flag };
        Drmq__Proto__Schedule copy = *x;
        struct mirrored *t = p->topic;
        struct source *target = t->mirror->target;
        int r;

        if (t->mirror->is_check)
                pair_set_difference(p, x->name);
        /* A restore must see the owner of each copy before the topic is promoted. */
        t->is_behind |= ++*n_changes > CHANGES_MAX || t->mirror->restored;
        if (t->mirror->is_check || *n_changes > CHANGES_MAX)
                return 0;
        q.action = action;
        q.call = io_random_u64(io_loop_io(target->loop)) | 1;
        q.schedule = &copy;
        copy.allows_overlap = !x->no_overlap;
        if (x->no_overlap && x->n_header <= SCHEDULE_HEADERS_MAX) {
                flag.name = (char *) SCHEDULE_HEADER_NO_OVERLAP;
                flag.value = (ProtobufCBinaryData){ strlen("yes"), (uint8_t *) "yes" };
                for (size_t i = 0; i < x->n_header; i++)
                        headers[i + 1] = x->header[i];
                copy.header = headers;
                copy.n_header++;
        }
        q.mirror_epoch = t->epoch;
        r = native_call(target, ROSTER_SHARD_METADATA, FRAME_SCHEDULE_CHANGE, &q, &response);
        if (r >= 0 && action == ACTION(REMOVE))
                log_notice("Removed schedule %s of topic %s, which the source does not have",
                           x->name,
                           t->name);
        if (r >= 0 && response->is_taken)
                r = source_set_error(target,
                                     -EINVAL,
                                     "the target has another one of that name; remove it there");
        if (r != -EPERM && r != -EINVAL && r != -ENOBUFS && r != -ESTALE)
                return r;
        if (r == -ESTALE) /* the topic was promoted or stopped */
                t->is_behind = true;
        else if (!t->group_problem)
                t->group_problem =
                        mem_asprintf("schedule %s cannot be copied: %s", x->name, target->error);
        target->error[0] = '\0';
        return 0;
}

static int order_compare(const void *a, const void *b) {
        return name_compare((*(Drmq__Proto__Schedule *const *) a)->name, b);
}

/* The schedule of a user who was removed after the backup must not fire with the rights of the restoring user. */
static bool has_lost_its_user(const Drmq__Proto__Schedule *x, const Drmq__Proto__Schedule *copy) {
        return copy && !streq(x->owner, copy->owner) && !streq(x->owner, "anonymous") &&
               strncmp(x->owner, "uid:", strlen("uid:")) != 0;
}

/* R1: gives the source's schedules their ids and topics on the target. A name that another topic uses there gets the
 * suffix ".TOPIC". */
static int
translate(const struct engine *m, struct listing *wanted, const struct listing *present) {
        for (size_t i = 0; i < wanted->n; i++) {
                Drmq__Proto__Schedule x = *wanted->all[i], *copy, **other;
                const struct pair *p = pair_of(m->source, &x);
                const Drmq__Proto__Schedule *stored;
                _cleanup_(mem_freep) char *name = NULL;

                if (!p)
                        continue;
                other = present->n > 0 ? bsearch(x.name,
                                                 present->all,
                                                 present->n,
                                                 sizeof(void *),
                                                 name_compare)
                                       : NULL;
                x.id = restore_schedule_id(p, x.id);
                x.topic = p->topic->name;
                if (other && (*other)->id != x.id) {
                        name = mem_asprintf("%s.%s", x.name, x.topic);
                        x.name = name;
                }
                if (!x.name)
                        return -ENOMEM;
                stored = listing_find(present, &x);
                if (!x.is_paused && has_lost_its_user(&x, stored)) {
                        x.is_paused = true;
                        if (!stored->is_paused)
                                log_warning(
                                        "Schedule %s is paused, because it now belongs to %s instead of %s. To let it fire, run: drmqctl schedules resume %s",
                                        x.name,
                                        stored->owner,
                                        x.owner,
                                        x.name);
                }
                if (native_copy(&x.base, &copy) < 0)
                        return -ENOMEM;
                message_free(wanted->all[i]);
                wanted->all[i] = copy;
        }
        if (wanted->n > 0)
                qsort((void *) wanted->all, wanted->n, sizeof(void *), order_compare);
        return 0;
}

int schedules_sync(struct engine *m) {
        _cleanup_(listing_done) struct listing wanted = {}, present = {};
        unsigned n_changes = 0;
        int r;

        if (m->skips_schedules || (!m->is_check && now_monotonic_usec() < m->schedules_usec))
                return 0;
        r = listing_read(m->target, ROSTER_SHARD_METADATA, &present)
                    ?: listing_read(m->source, ROSTER_SHARD_METADATA, &wanted);
        r = r ?: native_visit(m->source, /* selects= */ NULL, add_statuses, &wanted);
        if (r >= 0 && m->restored)
                r = translate(m, &wanted, &present);
        for (size_t i = 0; r >= 0 && i < present.n; i++) {
                Drmq__Proto__Schedule *x = present.all[i];
                Drmq__Proto__Schedule *original = listing_find(&wanted, x);
                struct pair *p = pair_of(m->target, x);

                if (p && !original)
                        r = change(p, ACTION(REMOVE), x, &n_changes);
                else if (p && original->is_paused != x->is_paused)
                        r = change(p, x->is_paused ? ACTION(RESUME) : ACTION(PAUSE), x, &n_changes);
                if (r >= 0 && p && original && was_altered(original, x))
                        r = change(p, ACTION(ALTER), original, &n_changes);
        }
        for (size_t i = 0; r >= 0 && i < wanted.n; i++) {
                struct pair *p = pair_of(m->source, wanted.all[i]);

                if (p && !wanted.all[i]->is_message_hidden &&
                    !listing_find(&present, wanted.all[i]))
                        r = change(p, ACTION(ADD), wanted.all[i], &n_changes);
        }
        if (r >= 0 && n_changes == 0)
                m->schedules_usec = now_monotonic_usec() + SCHEDULES_USEC;
        return r;
}
