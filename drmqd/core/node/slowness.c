/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of slowness.h. */
#include "drmqd/core/node/slowness.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

#define UNKNOWN UINT32_MAX
#define MILLION 1000000u
/* I1 */
#define SECONDS 5u
#define RATIO 8u
/* The interval of the timer during a measurement. It is below the floor of the disk; see on_probe_done(). */
#define TICK_USEC (25 * USEC_PER_MSEC)
#define PROBE_USEC (400 * USEC_PER_MSEC)
#define PROBE_QUEUE (UINT64_MAX - 32)
/* A large write can take long on a good disk, so only one of this age counts as hanging. */
#define HANG_USEC (2 * USEC_PER_SEC)
/* How long a peer's figures are valid, and how long a suspicion outlasts its reason. */
#define VALID_USEC (3 * USEC_PER_SEC)
/* A loop that gets at least one part in this many of a core is busy, not stalled. A new leader would be as busy. */
#define CPU_SHARE 16u
/* A disk that writes this much per second is not compared with one that writes less than half as much. */
#define BUSY_BYTES (UINT64_C(16) << 20)
/* A link that sends this many packets per second may fill a queue by itself, which explains a moderate loss. */
#define BUSY_SEGMENTS 2000u
#define CONGESTION_LOSS (MILLION / 12)
/* A node of a large cluster judges itself by this many links. */
#define LINKS_MAX 8u
#define HOLD_USEC_MAX (16 * SLOW_HOLD_USEC)
#define RELAPSE_USEC (10 * USEC_PER_MINUTE)

static const struct {
        const char *name;
        uint32_t floor; /* a lower figure is never slow */
} causes[_SLOW_CAUSE_MAX] = {
        [SLOW_LOOP] = { "loop", 50 * USEC_PER_MSEC },
        [SLOW_DISK] = { "disk", 50 * USEC_PER_MSEC },
        [SLOW_LINKS] = { "links", MILLION / 50 },
};

/* A node to which a CONTROL lane is up. */
struct neighbor {
        uint64_t node_id;
        uint64_t n_segments, n_lost; /* that were sent to it, as of the last second */
        uint32_t loss;               /* of those in the last second */
        usec_t probed_until_usec;

        /* From its last ping. */
        usec_t valid_until_usec;
        uint32_t medians[_SLOW_CAUSE_MAX];
        uint32_t reported_loss;
        uint64_t write_rate;
        bool is_slow;
        struct slow_mark mark;
};

struct gauge {
        uint32_t figures[SECONDS]; /* the newest comes first */
        /* A figure that reaches this and the floor raises a suspicion. It follows the peers' figures, so that a
         * cluster of slow disks does not probe them all the time. */
        uint32_t threshold;
        usec_t suspected_until_usec, asked_until_usec;
};

struct slowness {
        struct broker *broker;
        struct neighbor *neighbors;
        size_t n_neighbors, n_allocated;
        struct gauge gauges[_SLOW_CAUSE_MAX];

        struct io_timer timer;
        usec_t due_usec, cpu_usec;
        bool is_ticking; /* the timer was set for a measurement */

        /* The current second. */
        usec_t begun_usec;
        usec_t longest_delay_usec;
        uint64_t delay_area; /* the integral over time of the delay that an event would have met */
        usec_t probes_usec;
        unsigned n_probes;
        uint64_t written_bytes, write_rate;

        struct io_job probe;
        struct io_file *probe_file;
        usec_t probe_begun_usec;
        usec_t probe_age_usec; /* at the last tick that found it unfinished */

        bool is_slow, has_news;
        struct slow_mark mark;
        usec_t bad_usec; /* the last time at which the mark was justified; 0: never */
        usec_t hold_usec;
};

/* ---- Marks ---- */

const char *slow_cause_name(enum slow_cause cause) {
        return causes[cause].name;
}

const char *slow_mark_format(const struct slow_mark *m, char dest[static SLOW_TEXT_MAX]) {
        const usec_t unit = m->figure >= USEC_PER_SEC ? USEC_PER_SEC : USEC_PER_MSEC;
        char time[FORMAT_MAX];

        format_duration(time, m->figure - m->figure % unit);
        if (m->cause == SLOW_LINKS)
                (void) snprintf(dest,
                                SLOW_TEXT_MAX,
                                "its links lose %" PRIu32 "%% of their packets",
                                m->figure / (MILLION / 100));
        else if (m->cause == SLOW_LOOP)
                (void) snprintf(dest, SLOW_TEXT_MAX, "its event loop runs %s late", time);
        else if (m->figure >= HANG_USEC)
                (void) snprintf(dest, SLOW_TEXT_MAX, "its disk hangs for %s or more", time);
        else
                (void) snprintf(dest, SLOW_TEXT_MAX, "its disk takes %s for a sync", time);
        return dest;
}

static struct neighbor *find_neighbor(const struct slowness *x, uint64_t node_id) {
        for (size_t i = 0; i < x->n_neighbors; i++)
                if (x->neighbors[i].node_id == node_id)
                        return x->neighbors + i;
        return NULL;
}

const struct slow_mark *broker_slow_mark(const struct broker *b, uint64_t node_id) {
        const struct slowness *x = b->slowness;
        const struct neighbor *n;

        if (node_id == b->shard_config.node_id)
                return x->is_slow ? &x->mark : NULL;
        n = find_neighbor(x, node_id);
        return n && n->is_slow ? &n->mark : NULL;
}

bool broker_sheds_readers(const struct broker *b, const struct shard *s) {
        return b->slowness->is_slow && s->raft && raft_leader(s->raft) != 0 &&
               !broker_slow_mark(b, raft_leader(s->raft));
}

/* Every node logs it, because the slow node's journal may be on the disk that hangs. */
static void announce(struct slowness *x, uint64_t node_id, const struct slow_mark *mark) {
        char text[SLOW_TEXT_MAX];

        x->has_news = true;
        if (mark)
                trace(x->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_NODE_SLOW,
                      /* fields= */ NULL,
                      "Node %" PRIu64 " is slow: %s. Leaders and readers move to other nodes",
                      node_id,
                      slow_mark_format(mark, text));
        else
                trace(x->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_NODE_RECOVERED,
                      /* fields= */ NULL,
                      "Node %" PRIu64 " no longer counts as slow",
                      node_id);
}

bool slowness_take_news(struct slowness *x) {
        const bool has_news = x->has_news;

        x->has_news = false;
        return has_news;
}

/* ---- Comparing ---- */

/* UNKNOWN sorts last, so there is a median only after most of the seconds have been measured. */
static uint32_t median(const struct gauge *g) {
        uint32_t result = UNKNOWN;

        for (unsigned i = 0; i < SECONDS; i++) {
                unsigned n = 0;

                for (unsigned k = 0; k < SECONDS; k++)
                        n += g->figures[k] <= g->figures[i];
                if (2 * n > SECONDS)
                        result = MIN(result, g->figures[i]);
        }
        return result;
}

static uint32_t lowest(const struct gauge *g, unsigned n_seconds) {
        uint32_t result = UNKNOWN;

        for (unsigned i = 0; i < n_seconds; i++)
                result = MIN(result, g->figures[i] == UNKNOWN ? 0 : g->figures[i]);
        return result;
}

static bool is_worse(enum slow_cause c, uint64_t figure, uint64_t other) {
        return figure != UNKNOWN && figure >= causes[c].floor && figure >= RATIO * other;
}

/* Whether the peer shows that a node can do much better than @figure. */
static bool
is_witness(const struct slowness *x, const struct neighbor *n, enum slow_cause c, uint64_t figure) {
        if (n->is_slow || io_now(x->broker->io) >= n->valid_until_usec)
                return false;
        if (c == SLOW_DISK && x->write_rate >= BUSY_BYTES && x->write_rate / 2 > n->write_rate)
                return false;
        return is_worse(c, figure, n->medians[c]);
}

/* I2 */
static bool is_suspect(const struct slowness *x, const struct neighbor *n) {
        for (enum slow_cause c = 0; c < _SLOW_CAUSE_MAX; c++)
                if (is_worse(c, n->medians[c], median(x->gauges + c)))
                        return true;
        return false;
}

/* This node and those that should be linked to it, whether they are up or not. */
static size_t count_nodes(const struct slowness *x) {
        const struct broker *b = x->broker;
        size_t n = 1;

        for (size_t i = peers_n(b->peers); i-- > 0;) {
                struct peer_status p;

                peers_status(b->peers, i, &p);
                n += !p.is_removed && (!p.is_optional || p.up_usec > 0);
        }
        return n;
}

/* I1 */
static bool has_become_slow(const struct slowness *x, enum slow_cause c) {
        const uint32_t figure = lowest(x->gauges + c, SECONDS);
        size_t n = 0;

        for (size_t i = 0; i < x->n_neighbors; i++)
                n += is_witness(x, x->neighbors + i, c, figure) && !is_suspect(x, x->neighbors + i);
        return n > 0 && 2 * n > count_nodes(x);
}

/* Half of what sets a mark keeps it. Two seconds are needed, so that one hiccup does not. */
static bool is_still_slow(const struct slowness *x) {
        const uint64_t figure = lowest(x->gauges + x->mark.cause, 2);
        size_t n = 0;

        for (size_t i = 0; i < x->n_neighbors; i++)
                n += is_witness(x, x->neighbors + i, x->mark.cause, 2 * figure);
        return 2 * n > x->n_neighbors;
}

/* I2 */
static bool are_too_many_slow(const struct slowness *x) {
        size_t n = 1;

        for (size_t i = 0; i < x->n_neighbors; i++)
                n += x->neighbors[i].is_slow;
        return 2 * n >= count_nodes(x);
}

static void judge(struct slowness *x, usec_t now) {
        const struct slow_mark before = x->mark;
        const bool was_slow = x->is_slow;
        enum slow_cause c = 0;

        while (c < _SLOW_CAUSE_MAX && !has_become_slow(x, c))
                c++;
        if (c < _SLOW_CAUSE_MAX) {
                if (!was_slow) /* I3 */
                        x->hold_usec = x->bad_usec > 0 && now < x->bad_usec + RELAPSE_USEC
                                               ? MIN(2 * x->hold_usec, HOLD_USEC_MAX)
                                               : SLOW_HOLD_USEC;
                x->mark = (struct slow_mark){ c, median(x->gauges + c) };
                x->is_slow = true;
                x->bad_usec = now;
        } else if (was_slow && is_still_slow(x))
                x->bad_usec = now;
        if (x->is_slow && (now >= x->bad_usec + x->hold_usec || are_too_many_slow(x)))
                x->is_slow = false;

        if (x->is_slow != was_slow || (x->is_slow && x->mark.cause != before.cause)) {
                announce(x, x->broker->shard_config.node_id, x->is_slow ? &x->mark : NULL);
                peers_ping(x->broker->peers);
        }
}

/* ---- Measuring ---- */

static bool suspects(const struct slowness *x, enum slow_cause c) {
        return io_now(x->broker->io) < x->gauges[c].suspected_until_usec ||
               (x->is_slow && x->mark.cause == c);
}

static bool measures(const struct slowness *x, enum slow_cause c) {
        return suspects(x, c) || io_now(x->broker->io) < x->gauges[c].asked_until_usec;
}

static bool measures_any(const struct slowness *x) {
        return measures(x, SLOW_LOOP) || measures(x, SLOW_DISK) || measures(x, SLOW_LINKS);
}

/* Ends a second for one cause. @symptom is what the node's ordinary work has shown. */
static void record(struct slowness *x, enum slow_cause c, uint64_t figure, uint64_t symptom) {
        const usec_t now = io_now(x->broker->io);
        const bool was_suspected = suspects(x, c);
        struct gauge *g = x->gauges + c;
        uint32_t best = UNKNOWN;

        memmove(g->figures + 1, g->figures, (SECONDS - 1) * sizeof(g->figures[0]));
        g->figures[0] =
                figure == UNKNOWN ? UNKNOWN : (uint32_t) MIN(figure, (uint64_t) UNKNOWN - 1);

        for (size_t i = 0; i < x->n_neighbors; i++)
                if (now < x->neighbors[i].valid_until_usec)
                        best = MIN(best, x->neighbors[i].medians[c]);
        g->threshold = best < UNKNOWN / RATIO ? best * RATIO / 2 : g->threshold - g->threshold / 16;
        if (MAX(symptom, (uint64_t) lowest(g, 1)) < MAX(g->threshold, causes[c].floor))
                return;
        g->suspected_until_usec = now + VALID_USEC;
        if (!was_suspected)
                peers_ping(x->broker->peers);
}

static void record_disk(struct slowness *x, usec_t span_usec) {
        const struct broker *b = x->broker;
        uint64_t figure = x->n_probes > 0 ? x->probes_usec / x->n_probes : UNKNOWN, bytes = 0;
        usec_t symptom = 0, pending = io_job_is_pending(&x->probe) ? x->probe_age_usec : 0;

        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard_log *l = b->shards[i]->log;
                const usec_t age = shard_log_write_age(l), longest = shard_log_take_longest_sync(l);

                symptom = MAX(symptom, MAX(age, longest));
                if (age >= HANG_USEC)
                        pending = MAX(pending, age);
                bytes += shard_log_bytes_since_open(l);
        }
        if (pending > (figure == UNKNOWN ? 0 : figure))
                figure = pending;
        x->write_rate = (bytes - MIN(bytes, x->written_bytes)) * USEC_PER_SEC / span_usec;
        x->written_bytes = bytes;
        record(x, SLOW_DISK, figure, symptom);
}

static void record_links(struct slowness *x, usec_t now) {
        uint32_t best = UNKNOWN, worst = 0;

        for (size_t i = 0; i < x->n_neighbors; i++) {
                struct neighbor *n = x->neighbors + i;
                const struct io_segments s = peers_count_segments(x->broker->peers, n->node_id);
                const uint64_t n_sent = s.n_sent - MIN(s.n_sent, n->n_segments);
                uint32_t loss;

                n->loss = (uint32_t) (MIN(s.n_lost - n->n_lost, n_sent) * MILLION / (n_sent ?: 1));
                if (n_sent >= BUSY_SEGMENTS && n->loss < CONGESTION_LOSS)
                        n->loss = 0;
                n->n_segments = s.n_sent;
                n->n_lost = s.n_lost;
                if (i >= LINKS_MAX)
                        continue;
                /* Only the sender notices a loss, so each end knows one direction. */
                loss = MAX(n->loss, now < n->valid_until_usec ? n->reported_loss : 0);
                best = MIN(best, loss);
                worst = MAX(worst, loss);
        }
        /* Without probes, a quiet link would appear to lose nothing. */
        record(x, SLOW_LINKS, measures(x, SLOW_LINKS) ? best : UNKNOWN, worst);
}

static void begin_second(struct slowness *x, usec_t now) {
        x->begun_usec = now;
        x->longest_delay_usec = x->delay_area = x->probes_usec = x->n_probes = 0;
}

/* The lock file has no contents that matter. */
static int run_probe(struct io_job *job) {
        static const uint8_t sector[IO_SECTOR_BYTES];
        struct io_file *f = CONTAINER_OF(job, struct slowness, probe)->probe_file;

        return io_pwrite(f, sector, sizeof(sector), 0) ?: io_fdatasync(f);
}

/* A busy loop hears late of the probe's end. But it hears of it before its next tick, which therefore bounds the
 * time. A failed probe says nothing about speed, and the log reports the errors of its own files. */
static void on_probe_done(struct io_job *job, int r) {
        struct slowness *x = CONTAINER_OF(job, struct slowness, probe);

        if (r < 0)
                return;
        x->probes_usec +=
                MIN(io_now(x->broker->io) - x->probe_begun_usec, x->probe_age_usec + TICK_USEC);
        x->n_probes++;
}

static void send_probes(struct slowness *x, usec_t now) {
        struct broker *b = x->broker;
        const bool suspects_links = suspects(x, SLOW_LINKS);

        if (measures(x, SLOW_DISK) && !io_job_is_pending(&x->probe) &&
            now >= x->probe_begun_usec + PROBE_USEC) {
                x->probe_file = datadir_lock_file(b->datadir);
                x->probe_begun_usec = now;
                x->probe_age_usec = 0;
                io_submit(b->io, IO_LANE_LOG, &x->probe);
        }
        /* A link between two followers carries too few packets to measure their loss. */
        for (size_t i = 0; i < x->n_neighbors; i++)
                if ((suspects_links && i < LINKS_MAX) || now < x->neighbors[i].probed_until_usec)
                        peers_send_filler(b->peers, x->neighbors[i].node_id);
}

/* An idle node wakes at whole seconds, as it does for its pings. If an allocation fails, the next ping sets the timer. */
static void set_timer(struct slowness *x, usec_t now) {
        x->is_ticking = measures_any(x);
        x->due_usec = x->is_ticking ? now + TICK_USEC : now - now % USEC_PER_SEC + USEC_PER_SEC;
        x->cpu_usec = io_cpu_usec(x->broker->io);
        (void) io_timer_set(x->broker->io, &x->timer, x->due_usec);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct slowness *x = userdata;
        struct broker *b = x->broker;
        const usec_t now = io_now(b->io), span_usec = MAX(now - x->begun_usec, (usec_t) 1);
        const usec_t delay = MIN(usec_sub(now, x->due_usec), USEC_PER_MINUTE);
        const usec_t stall = usec_sub(delay, CPU_SHARE * (io_cpu_usec(b->io) - x->cpu_usec));

        if (b->stage != BROKER_SERVING || (x->n_neighbors == 0 && !x->is_slow))
                return;

        x->longest_delay_usec = MAX(x->longest_delay_usec, delay);
        x->delay_area += stall * stall / 2;
        if (io_job_is_pending(&x->probe))
                x->probe_age_usec = usec_sub(x->due_usec, x->probe_begun_usec);
        if (!x->is_ticking || span_usec >= USEC_PER_SEC) {
                record(x,
                       SLOW_LOOP,
                       x->is_ticking ? x->delay_area / span_usec : UNKNOWN,
                       x->longest_delay_usec);
                record_disk(x, span_usec);
                record_links(x, now);
                begin_second(x, now);
                judge(x, now);
        }
        send_probes(x, now);
        set_timer(x, now);
        broker_settle(b);
}

/* ---- Pings ---- */

void slowness_fill_ping(const struct slowness *x,
                        uint64_t node_id,
                        struct slow_ping *room,
                        Drmq__Proto__PeerPing *ping) {
        const struct neighbor *n = find_neighbor(x, node_id);
        Drmq__Proto__PeerSpeed *m = &room->message;

        if (!measures_any(x))
                return; /* I4 */

        drmq__proto__peer_speed__init(m);
        for (enum slow_cause c = 0; c < _SLOW_CAUSE_MAX; c++) {
                room->medians[c] = median(x->gauges + c);
                m->suspected |= (uint32_t) suspects(x, c) << c;
        }
        m->median = room->medians;
        m->n_median = _SLOW_CAUSE_MAX;
        m->loss = n ? n->loss : 0;
        m->write_rate = x->write_rate;
        m->is_slow = x->is_slow;
        m->cause = x->mark.cause;
        m->figure = x->mark.figure;
        ping->speed = m;
}

static struct neighbor *add_neighbor(struct slowness *x, uint64_t node_id) {
        const struct io_segments s = peers_count_segments(x->broker->peers, node_id);

        if (!grow(x->neighbors, x->n_allocated, x->n_neighbors + 1))
                return NULL; /* the next ping tries again */
        x->neighbors[x->n_neighbors] =
                (struct neighbor){ .node_id = node_id, .n_segments = s.n_sent, .n_lost = s.n_lost };
        return x->neighbors + x->n_neighbors++;
}

void slowness_on_ping(struct slowness *x, uint64_t node_id, const Drmq__Proto__PeerPing *ping) {
        static const Drmq__Proto__PeerSpeed nothing = DRMQ__PROTO__PEER_SPEED__INIT;
        const Drmq__Proto__PeerSpeed *m = ping->speed ?: &nothing;
        struct neighbor *n = find_neighbor(x, node_id) ?: add_neighbor(x, node_id);
        const bool is_slow = m->is_slow && m->cause < _SLOW_CAUSE_MAX;
        const usec_t now = io_now(x->broker->io);
        bool is_news;

        if (!n)
                return;
        n->valid_until_usec = now + VALID_USEC;
        n->reported_loss = MIN(m->loss, MILLION);
        n->write_rate = m->write_rate;
        for (enum slow_cause c = 0; c < _SLOW_CAUSE_MAX; c++) {
                n->medians[c] = c < m->n_median ? m->median[c] : UNKNOWN;
                if (m->suspected & 1u << c)
                        x->gauges[c].asked_until_usec = now + VALID_USEC;
        }
        if (m->suspected & 1u << SLOW_LINKS)
                n->probed_until_usec = now + VALID_USEC;

        is_news = is_slow != n->is_slow || (is_slow && m->cause != n->mark.cause);
        n->is_slow = is_slow;
        if (is_slow)
                n->mark = (struct slow_mark){ (enum slow_cause) m->cause, m->figure };
        if (is_news)
                announce(x, node_id, is_slow ? &n->mark : NULL);

        if (!heap_node_is_linked(&x->timer.node) || (!x->is_ticking && measures_any(x))) {
                begin_second(x, now);
                set_timer(x, now);
        }
}

void slowness_on_link_down(struct slowness *x, uint64_t node_id) {
        struct neighbor *n = find_neighbor(x, node_id);

        if (n)
                *n = x->neighbors[--x->n_neighbors];
}

int slowness_new(struct broker *b, struct slowness **ret) {
        struct slowness *x = new0(struct slowness, 1);

        if (!x)
                return -ENOMEM;
        x->broker = b;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        x->probe = (struct io_job){
                .run = run_probe,
                .done = on_probe_done,
                .queue = PROBE_QUEUE,
                .off_loop = true,
        };
        for (enum slow_cause c = 0; c < _SLOW_CAUSE_MAX; c++)
                for (unsigned i = 0; i < SECONDS; i++)
                        x->gauges[c].figures[i] = UNKNOWN;
        *ret = x;
        return 0;
}

struct slowness *slowness_free(struct slowness *x) {
        if (!x)
                return NULL;
        io_timer_cancel(x->broker->io, &x->timer);
        io_cancel(x->broker->io, &x->probe);
        mem_free(x->neighbors);
        return mem_free(x);
}
