/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/schedules/schedule-times.h"

#include "base/alloc.h"
#include "drmqd/core/node/core.h"

/* Zones are read again after this time, so an update of tzdata needs no restart. */
#define ZONE_CACHE_USEC USEC_PER_MINUTE
#define ZONE_CACHE_MAX 2000u
/* Missed occurrences of an expression are counted one by one, up to this many. */
#define MISSED_STEPS_MAX 100000u

struct cached_zone {
        struct map_node by_name;
        struct zone *zone;
        int error;
        char name[ZONE_NAME_MAX + 1];
};

struct zone_cache {
        struct map zones;
        usec_t made_usec;
        /* The expression that was parsed last. Schedules that are due together usually have the same one. */
        char cron_text[64];
        struct cron cron;
};

static int zone_compare(const void *name, const struct map_node *n) {
        return strcmp(name, CONTAINER_OF(n, struct cached_zone, by_name)->name);
}

struct zone_cache *zone_cache_free(struct zone_cache *c) {
        if (!c)
                return NULL;
        MAP_FOREACH(&c->zones, n) {
                struct cached_zone *z = CONTAINER_OF(n, struct cached_zone, by_name);

                map_remove(&c->zones, n);
                mem_free(z->zone);
                mem_free(z);
        }
        return mem_free(c);
}

/* Returns NULL if there is no memory. */
static struct zone_cache *zone_cache_get(struct broker *b) {
        const usec_t now = io_now(b->io);

        if (b->zones && (usec_sub(now, b->zones->made_usec) > ZONE_CACHE_USEC ||
                         b->zones->zones.n_nodes > ZONE_CACHE_MAX))
                b->zones = zone_cache_free(b->zones);
        if (!b->zones) {
                b->zones = new0(struct zone_cache, 1);
                if (!b->zones)
                        return NULL;
                map_init(&b->zones->zones, zone_compare);
                b->zones->made_usec = now;
        }
        return b->zones;
}

static int find_zone(struct broker *b, const char *name, const struct zone **ret) {
        struct cached_zone *z;
        struct map_node *n;

        if (strlen(name) > ZONE_NAME_MAX)
                return -EINVAL;
        if (!b->zones)
                return -ENOMEM;

        n = map_find(&b->zones->zones, name);
        z = n ? CONTAINER_OF(n, struct cached_zone, by_name) : new0(struct cached_zone, 1);
        if (!z)
                return -ENOMEM;
        if (!n) {
                memcpy(z->name, name, strlen(name) + 1);
                (void) map_insert(&b->zones->zones, name, &z->by_name, NULL);
        }
        if (!z->zone && z->error != -ENOENT)
                z->error = io_read_zone(b->io, name, &z->zone);
        *ret = z->zone;
        return z->error;
}

/* @c may be NULL. */
static bool parse_cached(struct zone_cache *c, const char *text, struct cron *ret) {
        char error[CRON_ERROR_MAX];

        if (c && text[0] && streq(text, c->cron_text)) {
                *ret = c->cron;
                return true;
        }
        if (!cron_parse(text, ret, error))
                return false;
        if (c && strlen(text) < sizeof(c->cron_text)) {
                memcpy(c->cron_text, text, strlen(text) + 1);
                c->cron = *ret;
        }
        return true;
}

int schedule_timing_init(struct broker *b, const struct schedule *x, struct schedule_timing *ret) {
        *ret = (struct schedule_timing){ .every_ms = x->every_ms, .anchor_ms = x->created_ms };
        if (x->every_ms > 0)
                return 0;
        if (!parse_cached(zone_cache_get(b), x->cron, &ret->cron))
                return -EBADMSG;
        return x->zone[0] && !streq(x->zone, "UTC") ? find_zone(b, x->zone, &ret->zone) : 0;
}

int64_t schedule_next_ms(const struct schedule_timing *t, int64_t after_ms) {
        int64_t next;

        after_ms = MAX(after_ms, INT64_C(0));
        if (after_ms / 1000 >= CALENDAR_SECONDS_MAX)
                return SCHEDULE_NEVER_MS;
        if (t->every_ms > 0)
                return t->anchor_ms +
                       (divide_down(after_ms - t->anchor_ms, t->every_ms) + 1) * t->every_ms;
        next = cron_next(&t->cron, t->zone, after_ms / 1000);
        return next == CRON_NEVER ? SCHEDULE_NEVER_MS : next * 1000;
}

struct schedule_status schedule_status_of(const struct state *s, const struct schedule *x) {
        const struct schedule_status *stored = schedule_status_find(s, x->id);
        struct schedule_status status = stored ? *stored : (struct schedule_status){};

        if (status.epoch != x->epoch) {
                status.epoch = x->epoch;
                status.next_ms = x->first_ms;
                status.planned_ms = x->started_ms;
                status.is_unbroken = false;
        }
        return status;
}

/* ---- Spans ---- */

/* Returns the occurrence @ms, or the first later one that is in no span. */
static int64_t
skip_spans(const struct schedule_timing *t, const struct schedule_status *s, int64_t ms) {
        for (unsigned i = 0; i < s->n_spans; i++)
                if (ms >= s->spans[i].first_ms && ms <= s->spans[i].last_ms)
                        ms = schedule_next_ms(t, s->spans[i].last_ms);
        return ms;
}

static int64_t
next_free_ms(const struct schedule_timing *t, const struct schedule_status *s, int64_t after_ms) {
        return skip_spans(t, s, schedule_next_ms(t, after_ms));
}

static int64_t gap_after(const struct schedule_status *s, unsigned i) {
        return s->spans[i + 1].first_ms - s->spans[i].last_ms;
}

/* Spans that overlap are merged. If there are too many, so are the two closest ones. */
static void add_span(struct schedule_status *s, int64_t first_ms, int64_t last_ms) {
        unsigned at = s->n_spans++;

        for (; at > 0 && s->spans[at - 1].first_ms > first_ms; at--)
                s->spans[at] = s->spans[at - 1];
        s->spans[at] = (struct schedule_span){ first_ms, last_ms };

        while (s->n_spans > 1) {
                at = 0;
                for (unsigned i = 1; i + 1 < s->n_spans; i++)
                        if (gap_after(s, i) < gap_after(s, at))
                                at = i;
                if (gap_after(s, at) > 0 && s->n_spans <= SCHEDULE_SPANS_MAX)
                        return;
                s->spans[at].last_ms = MAX(s->spans[at].last_ms, s->spans[at + 1].last_ms);
                s->n_spans--;
                for (unsigned i = at + 1; i < s->n_spans; i++)
                        s->spans[i] = s->spans[i + 1];
        }
}

/* ---- Firing ---- */

bool schedule_is_outdated(const struct schedule_status *status, int64_t now_ms) {
        return now_ms + CLOCK_SKEW_MS_MAX < status->planned_ms;
}

bool schedule_awaits_clock(const struct schedule_timing *t,
                           const struct schedule_status *status,
                           int64_t now_ms) {
        for (unsigned i = 0; status->next_ms > now_ms && i < status->n_spans; i++)
                if (status->spans[i].last_ms > now_ms + CLOCK_SKEW_MS_MAX) {
                        const int64_t next_ms = schedule_next_ms(t, now_ms);

                        return next_ms >= status->spans[i].first_ms &&
                               next_ms <= status->spans[i].last_ms;
                }
        return false;
}

/* How many occurrences of an interval follow @due_ms without a span in between, up to @now_ms. */
static int64_t count_intervals(const struct schedule_timing *t,
                               const struct schedule_status *s,
                               int64_t due_ms,
                               int64_t now_ms) {
        for (unsigned i = 0; i < s->n_spans; i++)
                if (s->spans[i].first_ms > due_ms)
                        now_ms = MIN(now_ms, s->spans[i].first_ms - 1);
        return (now_ms - due_ms) / t->every_ms;
}

/* Returns an occurrence from @due_ms on that is shortly before @now_ms. */
static int64_t leap(const struct schedule_timing *t,
                    const struct schedule_status *s,
                    int64_t due_ms,
                    int64_t now_ms) {
        for (int64_t back_ms = 60000; now_ms - back_ms > due_ms; back_ms *= 2) {
                const int64_t ms = next_free_ms(t, s, now_ms - back_ms);

                if (ms <= now_ms)
                        return ms;
        }
        return due_ms;
}

bool schedule_advance(const struct schedule_timing *t,
                      struct schedule_status *status,
                      int64_t now_ms,
                      uint64_t *n_steps) {
        int64_t first_ms, due_ms;
        uint64_t n_missed = 0;

        now_ms = MIN(MAX(now_ms, INT64_C(0)), CALENDAR_SECONDS_MAX * 1000 - 1);
        if (schedule_is_outdated(status, now_ms)) {
                status->next_ms = schedule_next_ms(t, now_ms);
                status->is_unbroken = false;
        }
        status->planned_ms = now_ms;
        status->next_ms = first_ms = skip_spans(t, status, status->next_ms);
        if (first_ms > now_ms)
                return false;

        for (;; n_missed++, (*n_steps)++) {
                due_ms = status->next_ms;
                if (t->every_ms > 0) {
                        const int64_t n = count_intervals(t, status, due_ms, now_ms);

                        due_ms += n * t->every_ms;
                        n_missed += (uint64_t) n;
                } else if (n_missed == MISSED_STEPS_MAX)
                        due_ms = leap(t, status, due_ms, now_ms);
                status->next_ms = next_free_ms(t, status, due_ms);
                if (status->next_ms > now_ms)
                        break;
        }

        add_span(status,
                 status->is_unbroken && n_missed == 0 ? MIN(status->last_ms, due_ms) : due_ms,
                 due_ms);
        status->is_unbroken = true;
        status->last_ms = due_ms;
        status->n_fired++;
        status->n_missed += n_missed;
        if (n_missed > 0)
                status->missed_ms = first_ms;
        return true;
}
