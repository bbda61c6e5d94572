/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/history.h"

#include "base/alloc.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/conn/principal.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

#define SLOT_MS INT64_C(10000)
#define SLOTS 360u
/* A slot counts this many topics separately: the busiest ones. */
#define SLOT_TOPICS 16u
#define BUCKETS (HISTOGRAM_BOUNDS + 1)
#define ALL_BUCKETS (3 * BUCKETS)

struct topic_traffic {
        uint64_t partition_id; /* of its first partition, which no later topic of that name has */
        struct traffic traffic;
};

struct counters {
        struct traffic traffic;
        uint64_t written_bytes;
        uint32_t buckets[ALL_BUCKETS]; /* as in HistorySlot; totals wrap around */
};

struct slot {
        int64_t start_ms; /* 0: unused */
        struct counters growth;
        uint64_t log_bytes;
        struct topic_traffic topics[SLOT_TOPICS];
        unsigned n_topics;
        bool lacks_topics;
};

struct history {
        struct slot slots[SLOTS];
        struct slot *open; /* NULL before the first event */
        usec_t end_usec;   /* of the open slot */
        struct counters totals;
        struct traffic rest; /* metrics.rest as last recorded */
};

int history_new(struct history **ret) {
        *ret = new0(struct history, 1);
        return *ret ? 0 : -ENOMEM;
}

struct history *history_free(struct history *h) {
        return mem_free(h);
}

/* ---- Recording ---- */

static void
add_growth(struct traffic *sum, const struct traffic *before, const struct traffic *after) {
        sum->n_produced += after->n_produced - before->n_produced;
        sum->produced_bytes += after->produced_bytes - before->produced_bytes;
        sum->n_consumed += after->n_consumed - before->n_consumed;
        sum->consumed_bytes += after->consumed_bytes - before->consumed_bytes;
}

static void add_traffic(struct traffic *sum, const struct traffic *t) {
        add_growth(sum, &(const struct traffic){}, t);
}

static uint64_t activity(const struct traffic *t) {
        return t->n_produced + t->n_consumed;
}

static void slot_add_topic(struct slot *s, const struct topic_traffic *t) {
        struct topic_traffic *least = s->topics;

        for (struct topic_traffic *known = s->topics; known < s->topics + s->n_topics; known++) {
                if (known->partition_id == t->partition_id) {
                        add_traffic(&known->traffic, &t->traffic);
                        return;
                }
                if (activity(&known->traffic) < activity(&least->traffic))
                        least = known;
        }
        if (s->n_topics < SLOT_TOPICS) {
                s->topics[s->n_topics++] = *t;
                return;
        }
        s->lacks_topics = true;
        if (activity(&least->traffic) < activity(&t->traffic))
                *least = *t;
}

static void record_topic(struct metrics *m, const struct topic *t, struct slot *s) {
        struct topic_traffic row = { .partition_id = t->partitions[0]->id };

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                struct map_node *n = map_find(&m->partitions, &t->partitions[i]->id);
                struct partition_traffic *p;

                if (!n)
                        continue;
                p = CONTAINER_OF(n, struct partition_traffic, by_id);
                add_growth(&row.traffic, &p->recorded, &p->traffic);
                p->recorded = p->traffic;
        }
        slot_add_topic(s, &row);
}

static void record_traffic(struct broker *b, struct slot *s) {
        struct history *h = b->history;
        struct metrics *m = &b->metrics;
        struct traffic total = m->rest;

        add_traffic(&total, &m->deleted);
        MAP_FOREACH(&m->partitions, n) {
                const struct partition_traffic *p =
                        CONTAINER_OF(n, struct partition_traffic, by_id);
                const struct topic_partition *tp;

                add_traffic(&total, &p->traffic);
                if (activity(&p->traffic) == activity(&p->recorded))
                        continue;
                tp = state_topic_partition(broker_metadata_state(b), p->partition_id);
                if (tp)
                        record_topic(m, tp->topic, s);
        }
        add_growth(&s->growth.traffic, &h->totals.traffic, &total);
        s->lacks_topics |= activity(&m->rest) != activity(&h->rest);
        h->totals.traffic = total;
        h->rest = m->rest;
}

/* Adds to the open slot what has been counted since the last call. */
static void record(struct broker *b) {
        struct history *h = b->history;
        struct slot *s = h->open;
        uint32_t buckets[ALL_BUCKETS] = {};
        uint64_t written_bytes = 0;

        record_traffic(b, s);
        s->log_bytes = 0;
        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard_log_stats stats;

                shard_log_stats(b->shards[i]->log, &stats);
                s->log_bytes += stats.n_bytes;
                written_bytes += stats.bytes_since_open;
                for (unsigned k = 0; k < BUCKETS; k++)
                        buckets[2 * BUCKETS + k] += (uint32_t) stats.sync_usec.counts[k];
        }
        for (unsigned k = 0; k < BUCKETS; k++) {
                buckets[k] = (uint32_t) b->metrics.produce_usec.counts[k];
                buckets[BUCKETS + k] = (uint32_t) b->metrics.fetch_usec.counts[k];
        }

        /* The totals of the logs fall when a replica leaves the node. */
        s->growth.written_bytes += written_bytes - MIN(written_bytes, h->totals.written_bytes);
        h->totals.written_bytes = written_bytes;
        for (unsigned k = 0; k < ALL_BUCKETS; k++) {
                const uint32_t growth = buckets[k] - h->totals.buckets[k];

                s->growth.buckets[k] += growth <= INT32_MAX ? growth : 0;
                h->totals.buckets[k] = buckets[k];
        }
}

static struct slot *slot_at(struct history *h, int64_t start_ms) {
        return h->slots + (uint64_t) (start_ms / SLOT_MS) % SLOTS;
}

void history_settle(struct broker *b) {
        struct history *h = b->history;
        int64_t now_ms, start_ms, from_ms;
        uint64_t log_bytes = 0;

        if (!h || b->stage != BROKER_SERVING || io_now(b->io) < h->end_usec)
                return;
        now_ms = io_wall_ms(b->io);
        from_ms = start_ms = now_ms - now_ms % SLOT_MS;
        h->end_usec =
                usec_add(io_now(b->io), (usec_t) (start_ms + SLOT_MS - now_ms) * USEC_PER_MSEC);
        if (h->open) {
                if (h->open->start_ms == start_ms)
                        return;
                record(b);
                log_bytes = h->open->log_bytes;
                /* If the clock was set back, only the current slot is replaced. */
                from_ms = MIN(h->open->start_ms + SLOT_MS, start_ms);
                from_ms = MAX(from_ms, start_ms - (SLOTS - 1) * SLOT_MS);
        }
        for (; from_ms <= start_ms; from_ms += SLOT_MS) {
                h->open = slot_at(h, from_ms);
                *h->open = (struct slot){ .start_ms = from_ms, .log_bytes = log_bytes };
        }
}

/* ---- Responding ---- */

struct row {
        Drmq__Proto__HistorySlot m;
        uint64_t traffic[4];
};

/* Returns false if the traffic that the client asks for, and may see, is not known (I3). */
static bool visible_traffic(const struct broker *b,
                            const struct slot *s,
                            const struct grants *g,
                            const char *topic,
                            struct traffic *ret) {
        *ret = (struct traffic){};
        if (!topic[0] && g->rights & RIGHT_DESCRIBE) {
                *ret = s->growth.traffic;
                return true;
        }
        for (const struct topic_traffic *t = s->topics; t < s->topics + s->n_topics; t++) {
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(b), t->partition_id);

                if (tp && (topic[0] ? streq(tp->topic->name, topic)
                                    : (grants_rights(g, RESOURCE_TOPIC, tp->topic->name) &
                                       RIGHT_DESCRIBE) != 0))
                        add_traffic(ret, &t->traffic);
        }
        return !s->lacks_topics || (topic[0] && activity(ret) > 0);
}

static void fill_row(struct row *row, struct slot *s, int64_t now_ms, const struct traffic *t) {
        *row = (struct row){ .m = DRMQ__PROTO__HISTORY_SLOT__INIT };
        row->m.start_ms = s->start_ms;
        row->m.length_ms = (uint32_t) MIN(SLOT_MS, MAX(now_ms - s->start_ms, INT64_C(1)));
        row->m.written_bytes = s->growth.written_bytes;
        row->m.log_bytes = s->log_bytes;
        if (!bytes_are_zero(s->growth.buckets, sizeof(s->growth.buckets))) {
                row->m.bucket = s->growth.buckets;
                row->m.n_bucket = ELEMENTSOF(s->growth.buckets);
        }
        if (!t)
                return;
        row->traffic[0] = t->n_produced;
        row->traffic[1] = t->produced_bytes;
        row->traffic[2] = t->n_consumed;
        row->traffic[3] = t->consumed_bytes;
        row->m.traffic = row->traffic;
        row->m.n_traffic = ELEMENTSOF(row->traffic);
}

void history_respond(struct request *r, const char *topic) {
        Drmq__Proto__MetricsResponse response = DRMQ__PROTO__METRICS_RESPONSE__INIT;
        _cleanup_(mem_freep) struct row *rows = new (struct row, SLOTS);
        const struct grants grants = conn_grants(r->conn);
        Drmq__Proto__HistorySlot *pointers[SLOTS];
        struct broker *b = r->broker;
        struct history *h = b->history;

        if (!rows) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (topic[0] && !(grants_rights(&grants, RESOURCE_TOPIC, topic) & RIGHT_DESCRIBE)) {
                request_fail(r,
                             DRMQ_ERROR_NOT_PERMITTED,
                             "User %s may not describe topic \"%.249s\"",
                             r->conn->principal.name,
                             topic);
                return;
        }
        history_settle(b);
        if (h->open)
                record(b);
        for (int64_t age = SLOTS - 1; h->open && age >= 0; age--) {
                const int64_t start_ms = h->open->start_ms - age * SLOT_MS;
                struct row *row = rows + response.n_slot;
                struct slot *s = slot_at(h, start_ms);
                struct traffic t;

                if (start_ms <= 0 || s->start_ms != start_ms)
                        continue;
                fill_row(row,
                         s,
                         io_wall_ms(b->io),
                         visible_traffic(b, s, &grants, topic, &t) ? &t : NULL);
                pointers[response.n_slot++] = &row->m;
        }
        response.slot = pointers;
        request_answer(r, &response, NULL, 0, NULL, 0);
}
