/* SPDX-License-Identifier: Apache-2.0 */
/* A message is a sequence of rows: kind u8, node id uleb, and for UP and DOWN the epoch uleb. */
#include "drmqd/core/peer/gossip.h"

#include "base/alloc.h"
#include "base/random.h"

/* The time that a needed link gets to come up, and between two checks of a node that others reach. */
#define CHECK_USEC (2 * USEC_PER_SEC)
#define EPOCH_MAX (UINT64_MAX / 2)
/* Questions and responses that wait for one node. More are dropped, and asked again. */
#define PENDING_MAX 32u

enum row_kind {
        ROW_UP = 1,
        ROW_DOWN,
        ROW_ASK,      /* do you have a link to this node? */
        ROW_LINKED,   /* yes */
        ROW_UNLINKED, /* no, although I need one */
};

struct row {
        enum row_kind kind;
        uint32_t node_id;
};

struct member {
        uint64_t id;
        uint64_t epoch; /* 0: nothing is known, and is_down is set */
        bool is_down;
        uint64_t version; /* gossip.version at its last change */

        enum gossip_need need;
        bool is_linked;
        uint64_t sent_version; /* it has been sent all changes up to this one */
        bool is_urgent;        /* it gets a ping at the next tick */
        struct row pending[PENDING_MAX];
        unsigned n_pending;

        usec_t check_usec; /* when others are asked about it next, if it is missing */
        bool is_asked;
        bool is_confirmed; /* since then, another node has said that it has no link either */
};

struct gossip {
        const struct gossip_events *events;
        void *userdata;
        struct random random;
        uint64_t node_id;
        usec_t interval_usec;
        unsigned fanout;
        struct member *members; /* ascending by id; includes this node */
        size_t n_members, n_allocated;
        uint64_t version;
        usec_t round_usec; /* changes are not pushed again before this */
        usec_t deadline_usec;
};

static size_t position(const struct gossip *g, uint64_t id) {
        size_t from = 0, to = g->n_members;

        while (from < to) {
                const size_t middle = from + (to - from) / 2;

                if (g->members[middle].id < id)
                        from = middle + 1;
                else
                        to = middle;
        }
        return from;
}

static struct member *find(const struct gossip *g, uint64_t id) {
        const size_t i = position(g, id);

        return i < g->n_members && g->members[i].id == id ? g->members + i : NULL;
}

/* Adding a member moves the others. */
static int find_or_add(struct gossip *g, uint64_t id, struct member **ret) {
        const size_t i = position(g, id);

        if (i == g->n_members || g->members[i].id != id) {
                if (g->n_members == GOSSIP_NODES_MAX || id > UINT32_MAX)
                        return -E2BIG;
                if (!grow(g->members, g->n_allocated, g->n_members + 1))
                        return -ENOMEM;
                memmove(g->members + i + 1,
                        g->members + i,
                        (g->n_members++ - i) * sizeof(struct member));
                g->members[i] = (struct member){ .id = id, .is_down = true };
        }
        *ret = g->members + i;
        return 0;
}

static void tick_by(struct gossip *g, usec_t usec) {
        g->deadline_usec = MIN(g->deadline_usec, usec);
}

static bool is_missing(const struct member *m) {
        return m->need != GOSSIP_OPTIONAL && !m->is_linked && !m->is_down;
}

static void check_at(struct gossip *g, struct member *m, usec_t usec) {
        m->check_usec = usec;
        m->is_asked = m->is_confirmed = false;
        if (is_missing(m))
                tick_by(g, usec);
}

static void hurry(struct gossip *g, struct member *m) {
        m->is_urgent = true;
        tick_by(g, 0);
}

static void queue(struct gossip *g, struct member *to, enum row_kind kind, uint64_t id) {
        if (to->n_pending < PENDING_MAX)
                to->pending[to->n_pending++] = (struct row){ kind, (uint32_t) id };
        hurry(g, to);
}

static void change(struct gossip *g, usec_t now, struct member *m, uint64_t epoch, bool is_down) {
        const bool is_news = m->epoch > 0 && m->id != g->node_id && !(is_down && m->is_down);

        m->epoch = epoch;
        m->is_down = is_down;
        m->version = ++g->version;
        check_at(g, m, usec_add(now, CHECK_USEC));
        tick_by(g, g->round_usec);
        if (is_down && m->is_linked)
                hurry(g, m); /* so that it can refute this */
        if (is_news)
                g->events->on_change(g->userdata, m->id, !is_down);
}

/* ---- Input ---- */

int gossip_set_need(struct gossip *g, usec_t now, uint64_t node_id, enum gossip_need need) {
        struct member *m;
        bool was_optional;
        int r;

        r = find_or_add(g, node_id, &m);
        if (r < 0 || node_id == g->node_id)
                return r;

        was_optional = m->need == GOSSIP_OPTIONAL;
        m->need = need;
        if (was_optional)
                check_at(g, m, usec_add(now, CHECK_USEC));
        return 0;
}

int gossip_on_link(struct gossip *g, usec_t now, uint64_t node_id, bool is_linked) {
        struct member *m;
        int r;

        r = find_or_add(g, node_id, &m);
        if (r < 0)
                return r;

        m->is_linked = is_linked;
        m->sent_version = m->n_pending = 0;
        check_at(g, m, now);
        if (is_linked)
                hurry(g, m);
        return 0;
}

static int read_state(struct gossip *g, usec_t now, uint64_t id, uint64_t epoch, bool is_down) {
        struct member *m;
        int r;

        r = find_or_add(g, id, &m);
        if (r < 0)
                return r == -E2BIG ? 0 : r;
        if (epoch < m->epoch || (epoch == m->epoch && is_down <= m->is_down))
                return 0; /* I1 */

        if (id != g->node_id) {
                change(g, now, m, epoch, is_down);
                return 0;
        }
        change(g, now, m, MIN(epoch + 1, EPOCH_MAX), /* is_down= */ false);
        for (size_t i = 0; i < g->n_members; i++)
                if (g->members[i].is_linked && g->members[i].need == GOSSIP_HUB)
                        hurry(g, g->members + i);
        return 0;
}

static void
read_check(struct gossip *g, usec_t now, struct member *from, enum row_kind kind, uint64_t id) {
        struct member *m = find(g, id);

        if (!m || !from)
                return;
        if (kind == ROW_ASK && (m->is_linked || m->need != GOSSIP_OPTIONAL))
                queue(g, from, m->is_linked ? ROW_LINKED : ROW_UNLINKED, id);
        else if (kind == ROW_LINKED && m->is_asked)
                check_at(g, m, usec_add(now, CHECK_USEC));
        else if (kind == ROW_UNLINKED && m->is_asked)
                m->is_confirmed = true;
}

int gossip_read(struct gossip *g, usec_t now, uint64_t node_id, const void *p, size_t n) {
        struct byte_reader b;
        int r = 0;

        byte_reader_init(&b, p, n);

        while (r >= 0 && byte_reader_left(&b) > 0) {
                const unsigned kind = byte_reader_u8(&b);
                const bool is_state = kind == ROW_UP || kind == ROW_DOWN;
                const uint64_t id = byte_reader_uleb(&b);
                const uint64_t epoch = is_state ? byte_reader_uleb(&b) : 1;

                if (b.failed || kind < ROW_UP || kind > ROW_UNLINKED || id == 0 || epoch == 0 ||
                    epoch > EPOCH_MAX)
                        return -EBADMSG;
                if (is_state)
                        r = read_state(g, now, id, epoch, kind == ROW_DOWN);
                else
                        read_check(g, now, find(g, node_id), (enum row_kind) kind, id);
        }
        return r;
}

/* ---- Output ---- */

void gossip_write(struct gossip *g, uint64_t node_id, struct byte_writer *w) {
        struct member *to = find(g, node_id);

        if (!to || !to->is_linked)
                return;

        for (size_t i = 0; to->sent_version < g->version && i < g->n_members; i++) {
                const struct member *m = g->members + i;

                if (m->version <= to->sent_version)
                        continue;
                byte_writer_u8(w, m->is_down ? ROW_DOWN : ROW_UP);
                byte_writer_uleb(w, m->id);
                byte_writer_uleb(w, m->epoch);
        }
        for (unsigned i = 0; i < to->n_pending; i++) {
                byte_writer_u8(w, (uint8_t) to->pending[i].kind);
                byte_writer_uleb(w, to->pending[i].node_id);
        }
        if (!w->failed) {
                to->sent_version = g->version;
                to->n_pending = 0;
        }
}

static bool is_hub(_unused_ const struct gossip *g, const struct member *m) {
        return m->need == GOSSIP_HUB;
}

static bool is_no_hub(const struct gossip *g, const struct member *m) {
        return !is_hub(g, m);
}

static bool is_behind(const struct gossip *g, const struct member *m) {
        return m->sent_version < g->version;
}

/* Selects up to @n linked members that match, uniformly at random, for a ping at this tick. If @about is not
 * 0, they are asked about that node. Returns how many were selected. */
static unsigned select_random(struct gossip *g,
                              bool (*matches)(const struct gossip *g, const struct member *m),
                              unsigned n,
                              uint64_t about) {
        size_t n_left = 0;
        unsigned n_selected = 0;

        for (size_t i = 0; i < g->n_members; i++)
                n_left += g->members[i].is_linked && matches(g, g->members + i);
        for (struct member *m = g->members; n_left > 0 && n_selected < n; m++) {
                if (!m->is_linked || !matches(g, m) ||
                    random_between(&g->random, 1, n_left--) > n - n_selected)
                        continue;
                n_selected++;
                m->is_urgent = true;
                if (about != 0)
                        queue(g, m, ROW_ASK, about);
        }
        return n_selected;
}

static void check(struct gossip *g, usec_t now, struct member *m) {
        unsigned n;

        if (m->is_confirmed) { /* I2 */
                change(g, now, m, m->epoch, /* is_down= */ true);
                return;
        }

        n = select_random(g, is_hub, g->fanout, m->id);
        n += select_random(g, is_no_hub, g->fanout - n, m->id);
        m->is_asked = n > 0;
        m->check_usec = usec_add(now, n > 0 ? g->interval_usec : CHECK_USEC);
}

void gossip_tick(struct gossip *g, usec_t now) {
        for (size_t i = 0; i < g->n_members; i++)
                if (is_missing(g->members + i) && now >= g->members[i].check_usec)
                        check(g, now, g->members + i);
        if (now >= g->round_usec && select_random(g, is_behind, g->fanout, /* about= */ 0) > 0)
                g->round_usec = usec_add(now, g->interval_usec);

        g->deadline_usec = USEC_INFINITY;
        for (size_t i = 0; i < g->n_members; i++) {
                struct member *m = g->members + i;

                if (m->is_urgent && m->is_linked && (is_behind(g, m) || m->n_pending > 0))
                        g->events->send(g->userdata, m->id);
                m->is_urgent = false;
                if (m->is_linked && is_behind(g, m))
                        tick_by(g, g->round_usec);
                if (is_missing(m))
                        tick_by(g, m->check_usec);
        }
}

usec_t gossip_deadline(const struct gossip *g) {
        return g->deadline_usec;
}

enum gossip_need gossip_need(const struct gossip *g, uint64_t node_id) {
        const struct member *m = find(g, node_id);

        return m ? m->need : GOSSIP_OPTIONAL;
}

bool gossip_is_up(const struct gossip *g, uint64_t node_id) {
        const struct member *m = find(g, node_id);

        return m && !m->is_down;
}

/* ---- Life ---- */

void gossip_set_node_id(struct gossip *g, uint64_t node_id) {
        if (node_id == g->node_id)
                return;

        assert(g->n_members == 1);
        g->node_id = g->members[0].id = node_id;
}

void gossip_configure(struct gossip *g, usec_t interval_usec, unsigned fanout) {
        assert(interval_usec > 0);
        assert(fanout > 0);

        g->interval_usec = interval_usec;
        g->fanout = fanout;
}

struct gossip *gossip_new(uint64_t node_id,
                          uint64_t epoch,
                          uint64_t seed,
                          const struct gossip_events *events,
                          void *userdata) {
        struct gossip *g = new0(struct gossip, 1);
        struct member *self;

        if (!g)
                return NULL;

        g->events = events;
        g->userdata = userdata;
        g->node_id = node_id;
        g->deadline_usec = USEC_INFINITY;
        random_init(&g->random, seed);
        gossip_configure(g, GOSSIP_INTERVAL_USEC_DEFAULT, GOSSIP_FANOUT_DEFAULT);
        if (find_or_add(g, node_id, &self) < 0)
                return gossip_free(g);
        change(g,
               /* now= */ 0,
               self,
               MIN(MAX(epoch, UINT64_C(1)), EPOCH_MAX),
               /* is_down= */ false);
        return g;
}

struct gossip *gossip_free(struct gossip *g) {
        if (g)
                mem_free(g->members);
        return mem_free(g);
}
