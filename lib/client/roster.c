/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Nodes, leaders and the sessions to them. Knows nothing of what the sessions are used for. C1 to
 * C4 are in the header.
 *
 *  I1  What has to happen to a session, or is to be told to who watches, because of a callback,
 *      happens from `work`: so no session is closed from within its own callback, and nobody is
 *      called from within a call (C4).
 *  I2  A link is in `links` until the roster is freed.
 *  I3  link->is_usable: its session is up, and it is a node of this cluster (C3).
 *  I4  shards ascend by their numbers.
 */

#include "client/roster.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/text/format.h"
#include "client/call.h"

#define FULL_DISK_TEXT "a node's disk is full; see drmqctl status"
/* For this long after a node has reported a full disk, that counts as the likely cause of a
 * timeout. It is longer than the pause before a rejected request is repeated. */
#define FULL_DISK_USEC (3 * USEC_PER_SEC)

#define ROSTER_ID_BYTES 16u
/* After that time without a search the next one begins with the shortest pause (C2). */
#define QUIET_USEC USEC_PER_SEC
/* Hints that are followed without a pause (C2). */
#define HOPS_MAX 4u
/* So many rounds ask the nodes that are known; later ones the given addresses too: nodes may
 * advertise what cannot be reached from here. */
#define ROUNDS_BY_NODE 8u
#define ROUNDS_SOON 30u
/* A leader that is lost is looked for as long as somebody has asked for it within this. */
#define WANTED_USEC (10 * USEC_PER_SEC)
/* Of ROSTER_SPLIT, while a shard that was split has no leader. */
#define SPLIT_INTERVAL_USEC USEC_PER_SEC

/* A session and what it is connected to. */
struct link {
        struct list in_links;
        struct roster *roster;
        struct session *session;
        struct session_watch watch;
        struct session_request question; /* metadata */
        struct address address;          /* the main one has many */
        uint64_t node_id;                /* of the present connection; 0: not known */
        bool is_usable;                  /* I3 */
        bool has_failed;                 /* the last attempt; or it takes long */
        usec_t tried_usec; /* when an attempt began, or was greeted, that does not take long yet; 0: none */
        usec_t abandoned_usec; /* see roster_on_abandoned(); 0: never */
        bool was_used;
        int refused; /* negative errno: it is of no use, and is to be told so */
};

struct node {
        uint64_t id;
        char rack[ROSTER_RACK_MAX + 1];
        struct address address;
};

enum shard_state {
        SHARD_SETTLED,
        SHARD_DOUBTED, /* its leader is silent */
        SHARD_LOST,    /* nobody is known to lead */
};

struct shard {
        uint64_t number;
        uint64_t leader; /* 0: none was ever known */
        uint64_t term;
        uint64_t origin; /* 0: it was not split off */
        enum shard_state state;
        unsigned n_hops;
        usec_t settled_usec;
        usec_t wanted_usec;
        uint64_t *replicas;
        size_t n_replicas;
};

struct roster {
        struct io *io;
        struct link *main;
        struct credentials credentials;
        struct throttle throttle;
        void (*on_notice)(const char *text, void *userdata);
        void *notice_userdata;
        int (*trust)(void *userdata, const char *ca);
        void *trust_userdata;
        usec_t notice_usec;      /* when the next notice is due */
        usec_t full_usec;        /* until then, a full disk is the likely cause of a timeout */
        usec_t full_notice_usec; /* when the next notice of a full disk is due */
        struct list links;
        size_t n_links;
        struct address *addresses; /* given */
        size_t n_addresses;
        bool has_id;
        uint32_t feature_level;
        char id_text[FORMAT_MAX];
        uint8_t id[ROSTER_ID_BYTES];
        struct node *nodes;
        size_t n_nodes, n_nodes_allocated;
        struct shard *shards; /* I4 */
        size_t n_shards, n_shards_allocated;
        struct list watches, late_leasers;
        struct io_timer work;
        bool has_news, has_loss, has_split;
        bool is_seeking;
        bool fails_without_space;
        unsigned n_rounds;
        usec_t seek_usec; /* the next round */
        usec_t seek_pause_usec;
        usec_t sought_usec; /* the end of the last search */
        usec_t split_usec;  /* the earliest time for a search to cause ROSTER_SPLIT */
        usec_t idle_usec;   /* when connections are looked at; 0: there are not two */
};

static void on_link_event(struct session_watch *w, enum session_event event, void *userdata);
static void on_question(struct session_request *q, int r, const struct frame *f, void *userdata);

static bool address_is_equal(const struct address *a, const struct address *b) {
        if (a->path || b->path)
                return a->path && b->path && streq(a->path, b->path);
        return a->port == b->port && streq(a->host, b->host);
}

/* Return: 0; -ENOMEM. */
static int address_copy(const struct address *a, struct address *ret) {
        struct address copy = { .port = a->port };

        if (a->path)
                copy.path = mem_strdup(a->path);
        else
                copy.host = mem_strdup(a->host);
        if (!copy.path && !copy.host)
                return -ENOMEM;

        *ret = copy;
        return 0;
}

/* ---- Work (I1) ---- */

static void roster_plan(struct roster *c) {
        usec_t deadline = USEC_INFINITY;

        if (c->has_news || c->has_loss || c->has_split)
                deadline = 0;
        LIST_FOREACH(&c->links, l, struct link, in_links) {
                if (l->refused < 0)
                        deadline = 0;
                if (l->tried_usec > 0)
                        deadline =
                                MIN(deadline, usec_add(l->tried_usec, SESSION_GREETING_SOON_USEC));
        }
        if (c->is_seeking)
                deadline = MIN(deadline, c->seek_usec);
        if (c->idle_usec > 0)
                deadline = MIN(deadline, c->idle_usec);

        if (deadline == USEC_INFINITY)
                io_timer_cancel(c->io, &c->work);
        else
                /* Without memory for the timer: with the next event. */
                (void) io_timer_set(c->io, &c->work, deadline);
}

/* Watchers may come and go meanwhile; who comes is not told of what was before. */
static void roster_tell(struct roster *c, enum roster_event event) {
        struct list untold;

        list_init(&untold);
        for (struct roster_watch *w; (w = list_pop(&c->watches, struct roster_watch, link));)
                list_append(&untold, &w->link);

        for (struct roster_watch *w; (w = list_pop(&untold, struct roster_watch, link));) {
                list_append(&c->watches, &w->link);
                w->on_event(w, event, w->userdata);
        }
}

/* ---- Links ---- */

static struct link *link_new(struct roster *c, const struct address *addresses, size_t n) {
        struct link *l = new0(struct link, 1);

        if (!l)
                return NULL;
        if ((n == 1 && address_copy(addresses, &l->address) < 0) ||
            session_new(c->io, addresses, n, &l->session) < 0) {
                address_done(&l->address);
                mem_free(l);
                return NULL;
        }

        l->roster = c;
        l->watch = (struct session_watch){ .on_event = on_link_event, .userdata = l };
        l->question.on_done = on_question;
        l->question.userdata = l;
        session_set_credentials(l->session, &c->credentials);
        session_set_throttle(l->session, &c->throttle);
        session_watch_add(l->session, &l->watch);
        list_append(&c->links, &l->in_links);
        c->n_links++;
        return l;
}

static void link_free(struct link *l) {
        session_cancel(&l->question);
        session_watch_remove(&l->watch);
        session_free(l->session);
        address_done(&l->address);
        list_remove(&l->in_links);
        mem_free(l);
}

static struct link *link_of_session(const struct roster *c, const struct session *s) {
        LIST_FOREACH((struct list *) &c->links, l, struct link, in_links)
                if (l->session == s)
                        return l;
        return NULL;
}

/* NULL: no memory, or there are too many. */
static struct link *link_of_address(struct roster *c, const struct address *a) {
        struct link *l;

        LIST_FOREACH(&c->links, other, struct link, in_links)
                if (other != c->main && address_is_equal(&other->address, a))
                        return other;
        if (c->n_links >= 2 * ROSTER_NODES_MAX + c->n_addresses)
                return NULL;

        l = link_new(c, a, 1);
        if (l)
                session_set_single(l->session);
        return l;
}

static struct node *node_find(const struct roster *c, uint64_t id) {
        for (size_t i = 0; i < c->n_nodes; i++)
                if (c->nodes[i].id == id)
                        return &c->nodes[i];
        return NULL;
}

/* Nobody but the node that the main session has found is known. */
static bool roster_is_alone(const struct roster *c) {
        return c->n_nodes == 0 ||
               (c->n_nodes == 1 && (c->main->node_id == 0 || c->main->node_id == c->nodes[0].id));
}

/* The link that reaches the node, or may come to: the one that is usable, if there is one. NULL:
 * nobody knows where it is. */
static struct link *link_of_node(struct roster *c, uint64_t id) {
        const struct node *node;

        LIST_FOREACH(&c->links, l, struct link, in_links)
                if (l->is_usable && l->node_id == id)
                        return l;
        if (roster_is_alone(c))
                return c->main;
        node = node_find(c, id);
        return node ? link_of_address(c, &node->address) : NULL;
}

static void link_refuse(struct link *l, int error) {
        l->is_usable = false;
        l->refused = error;
        roster_plan(l->roster);
}

/* The main one sees to it itself that it does not wait long for one address. */
static void link_connect(struct link *l) {
        struct roster *c = l->roster;

        if (l != c->main && session_is_idle(l->session)) {
                l->tried_usec = io_now(c->io);
                roster_plan(c);
        }
        session_connect(l->session);
}

/* Asks what it knows of the cluster, where it is connected, or as soon as it is. */
static void link_ask(struct link *l) {
        if (!session_is_up(l->session)) {
                link_connect(l);
                return;
        }
        if (session_request_is_pending(&l->question))
                return;
        /* An empty request: the nodes and the leaders. */
        if (session_send(l->session, &l->question, FRAME_METADATA, 0, NULL, 0, NULL, 0, NULL, 0) <
                    0 &&
            !l->is_usable)
                link_refuse(l, -ENOMEM);
}

static unsigned roster_n_up(const struct roster *c) {
        unsigned n = 0;

        LIST_FOREACH((struct list *) &c->links, l, struct link, in_links)
                n += session_is_up(l->session);
        return n;
}

static void link_set_usable(struct link *l) {
        struct roster *c = l->roster;

        if (l->is_usable)
                return;
        l->is_usable = true;
        l->has_failed = false;
        l->tried_usec = 0;
        c->has_news = true;
        if (c->idle_usec == 0 && roster_n_up(c) > 1)
                c->idle_usec = usec_add(io_now(c->io), ROSTER_IDLE_USEC);
        roster_plan(c);
}

/* Connections that nobody wants any more are closed, all but one. */
static void roster_close_idle(struct roster *c) {
        struct link *kept = NULL;

        LIST_FOREACH(&c->links, l, struct link, in_links)
                if (l->is_usable && (l->was_used || session_is_busy(l->session)))
                        kept = l;
        if (!kept && c->main->is_usable)
                kept = c->main;

        LIST_FOREACH(&c->links, l, struct link, in_links) {
                if (!kept && l->is_usable)
                        kept = l;
                if (kept && l != kept && session_is_up(l->session) && !l->was_used &&
                    !session_is_busy(l->session)) {
                        session_close(l->session);
                        l->is_usable = false;
                        l->node_id = 0;
                }
                l->was_used = false;
        }
}

/* ---- Leaders ---- */

static struct shard *shard_find(const struct roster *c, uint64_t number) {
        size_t a = 0, b = c->n_shards;

        while (a < b) {
                size_t m = a + (b - a) / 2;

                if (c->shards[m].number == number)
                        return &c->shards[m];
                if (c->shards[m].number < number)
                        a = m + 1;
                else
                        b = m;
        }
        return NULL;
}

/* Return: the new shard, or the old one; NULL: no memory, or there are too many. */
static struct shard *shard_add(struct roster *c, uint64_t number) {
        struct shard *s = shard_find(c, number);
        size_t at = c->n_shards;

        if (s)
                return s;
        if (number >= ROSTER_ANY || c->n_shards >= ROSTER_SHARDS_MAX ||
            !grow(c->shards, c->n_shards_allocated, c->n_shards + 1))
                return NULL;

        while (at > 0 && c->shards[at - 1].number > number)
                at--; /* I4 */
        memmove(c->shards + at + 1, c->shards + at, (c->n_shards - at) * sizeof(c->shards[0]));
        c->shards[at] = (struct shard){ .number = number };
        c->n_shards++;
        return &c->shards[at];
}

static void shard_settle(struct roster *c, struct shard *s) {
        if (s->state == SHARD_LOST)
                s->settled_usec = io_now(c->io);
        s->state = SHARD_SETTLED;
        c->has_news = true;
}

static bool shard_is_sought(const struct shard *s, usec_t now) {
        return s->state != SHARD_SETTLED && now < usec_add(s->wanted_usec, WANTED_USEC);
}

/* Where all that was sought is found, the search ends. */
static void roster_end_seek(struct roster *c) {
        usec_t now = io_now(c->io);

        for (size_t i = 0; i < c->n_shards; i++)
                if (shard_is_sought(&c->shards[i], now))
                        return;
        if (c->is_seeking)
                c->sought_usec = now;
        c->is_seeking = false;
}

static void roster_begin_seek(struct roster *c) {
        usec_t now = io_now(c->io);

        if (c->is_seeking)
                return;
        c->is_seeking = true;
        if (c->seek_pause_usec == 0 || now >= usec_add(c->sought_usec, QUIET_USEC)) { /* C2 */
                c->seek_pause_usec = ROSTER_SEEK_MIN_USEC;
                c->n_rounds = 0;
                c->seek_usec = now;
        } else
                c->seek_usec =
                        usec_add(now,
                                 c->seek_pause_usec / 2 +
                                         io_random_u64(c->io) % (c->seek_pause_usec / 2 + 1));
        roster_plan(c);
}

/* Without a leader, no node relays a shard's requests or sends a notice. A mere transfer ends before this acts. */
static void roster_suspect_split(struct roster *c) {
        const usec_t now = io_now(c->io);

        if (c->n_rounds < ROUNDS_BY_NODE || now < c->split_usec)
                return;
        c->split_usec = usec_add(now, SPLIT_INTERVAL_USEC);
        for (size_t i = 0; i < c->n_shards && !c->has_split; i++)
                c->has_split = shard_is_sought(&c->shards[i], now) &&
                               roster_shard_was_split(c, c->shards[i].number);
}

static void roster_seek(struct roster *c) {
        usec_t pause;

        for (size_t i = 0; i < c->n_nodes; i++) {
                struct link *l = link_of_node(c, c->nodes[i].id);

                if (l)
                        link_ask(l);
        }
        link_ask(c->main);
        if (c->n_rounds >= ROUNDS_BY_NODE && !roster_is_alone(c))
                for (size_t i = 0; i < c->n_addresses; i++) {
                        struct link *l = link_of_address(c, &c->addresses[i]);

                        if (l)
                                link_ask(l);
                }

        roster_suspect_split(c);
        c->n_rounds++;
        pause = c->seek_pause_usec / 2 + io_random_u64(c->io) % (c->seek_pause_usec / 2 + 1);
        c->seek_pause_usec =
                MIN(c->seek_pause_usec * 3 / 2,
                    c->n_rounds < ROUNDS_SOON ? ROSTER_SEEK_SOON_USEC : ROSTER_SEEK_MAX_USEC);
        c->seek_usec = usec_add(io_now(c->io), pause);
}

static void shard_lose(struct roster *c, struct shard *s) {
        usec_t now = io_now(c->io);

        if (s->state != SHARD_LOST && now >= usec_add(s->settled_usec, QUIET_USEC))
                s->n_hops = 0;
        s->state = SHARD_LOST;
        if (shard_is_sought(s, now))
                roster_begin_seek(c);
}

/* The connection to a node broke, or could not be made: it leads nothing for us. */
static void roster_lose_node(struct roster *c, uint64_t id) {
        if (id == 0 || roster_is_alone(c))
                return;
        for (size_t i = 0; i < c->n_shards; i++)
                if (c->shards[i].leader == id)
                        shard_lose(c, &c->shards[i]);
}

/* C1. @from: who says so. */
static void
shard_learn(struct roster *c, struct shard *s, uint64_t leader, uint64_t term, uint64_t from) {
        if (leader == 0 || term < s->term)
                return;

        if (term > s->term || s->leader == 0) {
                s->leader = leader;
                s->term = term;
                shard_settle(c, s);
        } else if (s->state != SHARD_SETTLED && leader == s->leader && leader == from)
                shard_settle(c, s);
}

/* ---- What nodes tell ---- */

/* Whether who answers is of this cluster. Return: 0; -EREMCHG of another; -EUNATCH of none. */
static int roster_check_id(struct roster *c, const ProtobufCBinaryData *id) {
        if (id->len != ROSTER_ID_BYTES)
                return c->has_id ? -EREMCHG : 0;
        if (bytes_are_zero(id->data, ROSTER_ID_BYTES))
                return c->has_id ? -EUNATCH : 0;
        if (!c->has_id) {
                memcpy(c->id, id->data, ROSTER_ID_BYTES);
                format_id128(c->id_text, c->id);
                c->has_id = true;
        }
        return memcmp(c->id, id->data, ROSTER_ID_BYTES) == 0 ? 0 : -EREMCHG;
}

const char *roster_cluster_id(const struct roster *c) {
        return c->has_id ? c->id_text : NULL;
}

void roster_set_waits_for_space(struct roster *c, bool on) {
        c->fails_without_space = !on;
}

bool roster_may_retry(const struct roster *c, uint32_t code) {
        return drmq_error_is_retriable(code) &&
               !(code == DRMQ_ERROR_DISK_FULL && c->fails_without_space);
}

uint32_t roster_feature_level(const struct roster *c) {
        return c->feature_level;
}

void roster_note_feature_level(struct roster *c, uint32_t level) {
        c->feature_level = MAX(c->feature_level, level);
}

static void node_set(struct roster *c, uint64_t id, const char *words, const char *rack) {
        struct node *node = node_find(c, id);
        struct address address = { 0 };

        if (id == 0 || parse_address(words, /* default_port= */ 0, &address) < 0)
                return; /* without memory it is told again some time */
        if (address.host && address.port == 0) {
                address_done(&address);
                return;
        }
        if (!node && c->n_nodes < ROSTER_NODES_MAX &&
            grow(c->nodes, c->n_nodes_allocated, c->n_nodes + 1)) {
                node = &c->nodes[c->n_nodes++];
                *node = (struct node){ .id = id };
        }
        if (!node) {
                address_done(&address);
                return;
        }
        address_done(&node->address);
        node->address = address;
        if (rack)
                (void) snprintf(node->rack, sizeof(node->rack), "%s", rack);
}

static void roster_learn_nodes(struct roster *c, const Drmq__Proto__MetadataResponse *m) {
        for (size_t i = 0; i < m->n_node; i++)
                node_set(c, m->node[i]->id, m->node[i]->address, m->node[i]->rack);

        /* Who is not told of any more is gone. */
        for (size_t i = 0; m->n_node > 0 && i < c->n_nodes;) {
                bool is_there = false;

                for (size_t k = 0; k < m->n_node; k++)
                        is_there = is_there || m->node[k]->id == c->nodes[i].id;
                if (is_there)
                        i++;
                else {
                        address_done(&c->nodes[i].address);
                        c->nodes[i] = c->nodes[--c->n_nodes];
                }
        }
}

static void shard_learn_replicas(struct shard *s, const Drmq__Proto__ShardLeader *l) {
        size_t n = MIN(l->n_replica_node_id, (size_t) ROSTER_REPLICAS_MAX);
        uint64_t *replicas;

        if (n == 0 || (n == s->n_replicas &&
                       memcmp(s->replicas, l->replica_node_id, n * sizeof(uint64_t)) == 0))
                return;
        replicas = mem_dup(l->replica_node_id, n * sizeof(uint64_t));
        if (!replicas)
                return;
        mem_free(s->replicas);
        s->replicas = replicas;
        s->n_replicas = n;
}

int roster_on_metadata(struct roster *c,
                       const struct session *session,
                       const Drmq__Proto__MetadataResponse *m) {
        struct link *l = link_of_session(c, session);
        const bool is_first = !c->has_id;
        int r;

        assert(l);

        r = roster_check_id(c, &m->cluster_id);
        if (r >= 0 && c->trust && session_is_local(session))
                r = c->trust(c->trust_userdata, m->tls_ca);
        if (r < 0) {
                link_refuse(l, r); /* C3 */
                return r;
        }

        l->node_id = m->node_id;
        session_set_denial(l->session, 0, "");
        roster_take_ticket(c, m);
        roster_learn_nodes(c, m);
        roster_note_feature_level(c, m->feature_level);
        for (size_t i = 0; i < m->n_shard; i++) {
                struct shard *s = shard_add(c, m->shard[i]->shard);

                if (!s)
                        continue;
                c->has_split |= !is_first && s->origin == 0 && m->shard[i]->origin != 0;
                s->origin = s->origin ?: m->shard[i]->origin;
                shard_learn_replicas(s, m->shard[i]);
                shard_learn(c, s, m->shard[i]->leader_node_id, m->shard[i]->term, m->node_id);
        }
        /* Alone, and it says nothing of leaders: then it is asked for everything. */
        if (roster_is_alone(c) && m->n_shard == 0)
                for (size_t i = 0; i < c->n_shards; i++)
                        shard_settle(c, &c->shards[i]);

        link_set_usable(l);
        roster_end_seek(c);
        roster_plan(c);
        return 0;
}

static void on_question(struct session_request *q, int r, const struct frame *f, void *userdata) {
        _cleanup_(message_freep) Drmq__Proto__MetadataResponse *m = NULL;
        struct link *l = userdata;
        char text[CALL_TEXT_MAX];
        uint32_t code = 0;

        (void) q;
        if (r < 0)
                return; /* what follows is told as an event */

        r = answer_unpack(f, FRAME_METADATA, (ProtobufCMessage **) &m, &code, text);
        if (r >= 0 && code != DRMQ_ERROR_NONE)
                r = code == DRMQ_ERROR_UNBORN ? -EUNATCH : drmq_error_to_errno(code);
        if (code == DRMQ_ERROR_NOT_PERMITTED && !l->is_usable)
                session_set_denial(l->session, r, text);
        if (r >= 0)
                (void) roster_on_metadata(l->roster, l->session, m); /* it has seen to it */
        else if (!l->is_usable || (r == -EUNATCH && l->roster->n_addresses > 1))
                link_refuse(l, r); /* who waits to be let in knows of nobody */
}

/* It cannot be used, or not soon: whoever wants something of its node looks for another. */
static void link_fail(struct link *l) {
        struct roster *c = l->roster;
        uint64_t id = l->node_id;

        l->has_failed = true;
        l->tried_usec = 0;
        l->node_id = 0;
        for (size_t i = 0; id == 0 && l != c->main && i < c->n_nodes; i++)
                if (address_is_equal(&c->nodes[i].address, &l->address))
                        id = c->nodes[i].id;
        roster_lose_node(c, id);
        c->has_loss = true;
}

static void on_link_event(struct session_watch *w, enum session_event event, void *userdata) {
        struct link *l = userdata;
        struct roster *c = l->roster;

        (void) w;
        switch (event) {
        case SESSION_UP:
                l->has_failed = false;
                l->tried_usec = io_now(c->io); /* it may hang before it says who it is */
                l->node_id = 0;
                /* The first one of all says with the first answer who it is. */
                if (l == c->main && !c->has_id)
                        link_set_usable(l);
                else
                        link_ask(l); /* C3 */
                roster_plan(c);
                break;

        case SESSION_DOWN:
        case SESSION_UNREACHABLE:
                l->is_usable = false;
                l->refused = 0;
                link_fail(l);
                if (roster_n_up(c) == 0)
                        session_connect(c->main->session);
                roster_plan(c);
                if (l == c->main && (session_is_denied(l->session) ? !roster_is_up(c)
                                                                   : event == SESSION_UNREACHABLE))
                        roster_tell(c, ROSTER_UNREACHABLE);
                break;

        case SESSION_RELAYED:
                /* A new shard can be listed before its partitions are, so each notice repeats the event. */
                link_ask(l);
                c->has_split = true;
                roster_plan(c);
                break;

        case SESSION_DRAINED:
                roster_tell(c, ROSTER_DRAINED);
                break;
        }
}

static void on_work(struct io_timer *t, void *userdata) {
        struct roster *c = userdata;
        usec_t now = io_now(c->io);

        (void) t;
        LIST_FOREACH(&c->links, l, struct link, in_links) {
                int error = l->refused;

                l->refused = 0;
                if (error < 0)
                        session_reject(l->session, error);
                else if (l->tried_usec > 0 &&
                         now >= usec_add(l->tried_usec, SESSION_GREETING_SOON_USEC))
                        link_fail(l);
        }
        if (c->is_seeking && now >= c->seek_usec) {
                roster_end_seek(c);
                if (c->is_seeking)
                        roster_seek(c);
        }
        if (c->idle_usec > 0 && now >= c->idle_usec) {
                roster_close_idle(c);
                c->idle_usec = roster_n_up(c) > 1 ? usec_add(now, ROSTER_IDLE_USEC) : 0;
        }

        if (c->has_loss) {
                c->has_loss = false;
                roster_tell(c, ROSTER_LOST);
        }
        if (c->has_split) {
                c->has_split = false;
                roster_tell(c, ROSTER_SPLIT);
        }
        if (c->has_news) {
                c->has_news = false;
                roster_tell(c, ROSTER_READY);
        }
        roster_plan(c);
}

/* ---- The face ---- */

int roster_new(struct io *io, const struct address *addresses, size_t n, struct roster **ret) {
        _cleanup_(roster_freep) struct roster *c = NULL;

        assert(io);
        assert(addresses);
        assert(n > 0);
        assert(ret);

        c = new0(struct roster, 1);
        if (!c)
                return -ENOMEM;
        c->io = io;
        c->work = (struct io_timer){ .on_timer = on_work, .userdata = c };
        list_init(&c->links);
        list_init(&c->watches);
        list_init(&c->late_leasers);

        c->addresses = new0(struct address, n);
        if (!c->addresses)
                return -ENOMEM;
        for (; c->n_addresses < n; c->n_addresses++)
                if (address_copy(&addresses[c->n_addresses], &c->addresses[c->n_addresses]) < 0)
                        return -ENOMEM;
        c->main = link_new(c, addresses, n);
        if (!c->main)
                return -ENOMEM;

        *ret = TAKE_PTR(c);
        return 0;
}

struct roster *roster_free(struct roster *c) {
        if (!c)
                return NULL;
        assert(list_is_empty(&c->watches));

        LIST_FOREACH(&c->links, l, struct link, in_links)
                link_free(l);
        io_timer_cancel(c->io, &c->work);
        for (size_t i = 0; i < c->n_nodes; i++)
                address_done(&c->nodes[i].address);
        mem_free(c->nodes);
        for (size_t i = 0; i < c->n_shards; i++)
                mem_free(c->shards[i].replicas);
        mem_free(c->shards);
        for (size_t i = 0; i < c->n_addresses; i++)
                address_done(&c->addresses[i]);
        credentials_done(&c->credentials);
        mem_free(c->addresses);
        return mem_free(c);
}

struct list *roster_late_leasers(struct roster *c) {
        return &c->late_leasers;
}

void roster_watch_add(struct roster *c, struct roster_watch *w) {
        assert(!w->link.next || list_is_empty(&w->link));

        list_append(&c->watches, &w->link);
}

void roster_watch_remove(struct roster_watch *w) {
        if (w->link.next)
                list_remove(&w->link);
}

struct credentials *roster_credentials(struct roster *c) {
        return &c->credentials;
}

void roster_set_notice(struct roster *c,
                       void (*on_notice)(const char *text, void *userdata),
                       void *userdata) {
        c->on_notice = c->credentials.on_notice = on_notice;
        c->notice_userdata = c->credentials.notice_userdata = userdata;
}

void roster_warn(struct roster *c, const char *text) {
        if (c->on_notice && text[0])
                c->on_notice(text, c->notice_userdata);
}

static void note_full_disk(struct roster *c, usec_t now) {
        c->full_usec = now + FULL_DISK_USEC;
        if (!c->on_notice || now < c->full_notice_usec)
                return;
        c->full_notice_usec = now + USEC_PER_MINUTE;
        c->on_notice("Waiting for room to take or acknowledge messages: " FULL_DISK_TEXT,
                     c->notice_userdata);
}

void roster_on_retry(struct roster *c, const Drmq__Proto__Error *e) {
        const usec_t now = io_now(c->io);

        if (e && e->code == DRMQ_ERROR_DISK_FULL)
                note_full_disk(c, now);
        if (!c->on_notice || now < c->notice_usec || !e ||
            e->busy_cause != DRMQ__PROTO__BUSY_CAUSE__BUSY_COLD)
                return;
        /* A single slow download is not worth a notice. */
        if (c->notice_usec == 0 || now - c->notice_usec > USEC_PER_MINUTE) {
                c->notice_usec = now + USEC_PER_SEC;
                return;
        }
        c->notice_usec = now + USEC_PER_MINUTE;
        c->on_notice("Waiting for the bucket: " COLD_UNAVAILABLE_TEXT "; see drmqctl cold status",
                     c->notice_userdata);
}

const struct throttle *roster_throttle(const struct roster *c) {
        return &c->throttle;
}

bool roster_is_denied(const struct roster *c) {
        return session_is_denied(c->main->session) && !roster_is_up(c);
}

bool roster_may_get_ticket(const struct roster *c) {
        return c->credentials.kind == CREDENTIALS_NONE && session_is_local(c->main->session);
}

/* Without memory, the next metadata brings another one. */
void roster_take_ticket(struct roster *c, const Drmq__Proto__MetadataResponse *m) {
        if (m->ticket_user[0])
                (void) credentials_set_ticket(&c->credentials, m->ticket_user, m->ticket_password);
}

void roster_set_trust(struct roster *c,
                      int (*trust)(void *userdata, const char *ca),
                      void *userdata) {
        c->trust = trust;
        c->trust_userdata = userdata;
}

struct io *roster_io(const struct roster *c) {
        return c->io;
}

void roster_connect(struct roster *c) {
        if (roster_n_up(c) == 0)
                session_connect(c->main->session);
}

bool roster_is_up(const struct roster *c) {
        LIST_FOREACH((struct list *) &c->links, l, struct link, in_links)
                if (l->is_usable)
                        return true;
        return false;
}

struct session *roster_main(struct roster *c) {
        return c->main->session;
}

unsigned roster_n_connections(const struct roster *c) {
        return roster_n_up(c);
}

unsigned roster_n_nodes(const struct roster *c) {
        return (unsigned) c->n_nodes;
}

/* NULL where it cannot be used yet; then it is seen to that it can. */
static struct session *link_use(struct link *l) {
        l->was_used = true;
        if (l->is_usable && session_is_up(l->session))
                return l->session;

        link_connect(l);
        return NULL;
}

void roster_on_abandoned(struct roster *c, const struct session *s) {
        struct link *l = link_of_session(c, s);

        if (l)
                l->abandoned_usec = io_now(c->io);
}

static bool link_responds(const struct link *l) {
        return l->is_usable && session_heard_usec(l->session) >= l->abandoned_usec;
}

static struct session *roster_any_session(struct roster *c) {
        if (!link_responds(c->main))
                LIST_FOREACH(&c->links, l, struct link, in_links)
                        if (link_responds(l))
                                return link_use(l);
        return link_use(c->main);
}

static struct session *roster_leader_session(struct roster *c, uint64_t number) {
        struct shard *s = shard_find(c, number);
        struct link *l;

        if (!s)
                return roster_any_session(c);

        if (s->state != SHARD_LOST && roster_is_alone(c))
                return link_use(c->main);
        if (s->state != SHARD_LOST && s->leader != 0) {
                l = link_of_node(c, s->leader);
                /* Somebody else may have its address. */
                if (l && (!l->is_usable || l->node_id == s->leader))
                        return link_use(l);
        }

        s->wanted_usec = io_now(c->io);
        shard_lose(c, s);
        return NULL;
}

struct session *roster_session(struct roster *c, uint64_t target) {
        if (target == ROSTER_HERE)
                return link_use(c->main);
        if (target == ROSTER_ANY)
                return roster_any_session(c);
        return roster_leader_session(c, target);
}

struct session *roster_node_session(struct roster *c, uint64_t node_id, bool *ret_is_failing) {
        struct link *l = link_of_node(c, node_id);
        bool is_other = l && l->is_usable && l->node_id != node_id && !roster_is_alone(c);
        bool is_failing = !l || l->has_failed || is_other;

        if (ret_is_failing)
                *ret_is_failing = is_failing;
        return l && !is_other ? link_use(l) : NULL;
}

bool roster_is_sure(const struct roster *c, uint64_t target) {
        return target == ROSTER_SHARD_METADATA || roster_is_alone(c);
}

uint64_t roster_leader(const struct roster *c, uint64_t shard) {
        const struct shard *s = shard_find(c, shard);

        return s && s->state != SHARD_LOST ? s->leader : 0;
}

size_t roster_replicas(const struct roster *c, uint64_t shard, const uint64_t **ret) {
        const struct shard *s = shard_find(c, shard);

        *ret = s ? s->replicas : NULL;
        return s ? s->n_replicas : 0;
}

static uint64_t shard_origin(const struct roster *c, uint64_t number) {
        const struct shard *s = shard_find(c, number);

        return s && s->origin != 0 ? s->origin : number;
}

bool roster_shards_are_related(const struct roster *c, uint64_t shard, uint64_t other) {
        return shard_origin(c, shard) == shard_origin(c, other);
}

bool roster_shard_was_split(const struct roster *c, uint64_t shard) {
        const uint64_t origin = shard_origin(c, shard);

        /* A child has a higher number than its parent. */
        for (size_t i = c->n_shards; origin != 0 && i > 0 && c->shards[i - 1].number > shard; i--)
                if (c->shards[i - 1].origin == origin)
                        return true;
        return false;
}

bool roster_node_is_in_rack(const struct roster *c, uint64_t node_id, const char *rack) {
        const struct node *node = node_find(c, node_id);

        return node && streq(node->rack, rack);
}

uint64_t roster_session_node(const struct roster *c, const struct session *session) {
        const struct link *l = link_of_session(c, session);

        return l ? l->node_id : 0;
}

bool roster_error_is_leadership(uint32_t code) {
        return code == DRMQ_ERROR_NOT_LEADER || code == DRMQ_ERROR_NO_QUORUM ||
               code == DRMQ_ERROR_STOPPING || code == DRMQ_ERROR_UNBORN ||
               code == DRMQ_ERROR_REMOVED;
}

void roster_on_refused(struct roster *c,
                       uint64_t shard,
                       const struct session *session,
                       const Drmq__Proto__Error *error) {
        struct link *l = link_of_session(c, session);
        struct shard *s = shard_add(c, shard);

        assert(l);

        if (l->node_id == 0 && error)
                l->node_id = error->node_id;
        if (!s)
                return; /* whoever waits looks again by himself, within his time */
        s->wanted_usec = io_now(c->io);
        /* A node that has just joined can name the leader before it lists any node. The request
         * would then return to the same node, so the metadata must be fetched again. */
        if (s->state != SHARD_LOST && s->leader != 0 && l->node_id != 0 &&
            s->leader != l->node_id && !roster_is_alone(c)) {
                c->has_news = true; /* it is another one meanwhile */
                roster_plan(c);
                return;
        }

        shard_lose(c, s);
        /* A client on a Unix socket first asks for metadata, which brings the ticket and the CAs for the leader. */
        if (error && (c->has_id || !session_is_local(c->main->session)) && error->shard == shard &&
            error->leader_node_id != 0 && error->leader_node_id != l->node_id &&
            s->n_hops < HOPS_MAX && (error->leader_term > s->term || error->leader_term == 0)) {
                s->n_hops++; /* C2 */
                if (!node_find(c, error->leader_node_id) && error->leader && error->leader[0])
                        node_set(c, error->leader_node_id, error->leader, /* rack= */ NULL);
                s->leader = error->leader_node_id;
                s->term = MAX(s->term, error->leader_term);
                shard_settle(c, s);
                roster_end_seek(c);
        }
        roster_plan(c);
}

bool roster_has_others(const struct roster *c) {
        return c->n_nodes > 1 || (c->n_nodes == 0 && c->n_addresses > 1);
}

void roster_on_silence(struct roster *c, uint64_t shard) {
        struct shard *s = shard_find(c, shard);

        /* The first node that was come to has not said a word: the others know who there is. */
        for (size_t i = 0; c->n_nodes == 0 && c->n_addresses > 1 && i < c->n_addresses; i++) {
                struct link *l = link_of_address(c, &c->addresses[i]);

                if (l)
                        link_ask(l);
        }
        if (!s || roster_is_alone(c))
                return;
        s->wanted_usec = io_now(c->io);
        if (s->state == SHARD_SETTLED) {
                s->state = SHARD_DOUBTED;
                roster_begin_seek(c);
        }
}

void roster_probe(struct roster *c, uint64_t shard) {
        const struct session *s = roster_session(c, shard);
        struct link *l = s ? link_of_session(c, s) : NULL;

        if (!l)
                return; /* it is looked for */
        if (session_request_is_pending(&l->question))
                roster_on_silence(c, shard);
        else
                link_ask(l);
}

int roster_describe(struct roster *c, uint64_t target, char *dest, size_t n_dest) {
        const struct shard *s = target < ROSTER_ANY ? shard_find(c, target) : NULL;

        for (size_t i = 0; target == ROSTER_ANY && !s && i < c->n_shards; i++)
                if (c->shards[i].state == SHARD_LOST &&
                    shard_is_sought(&c->shards[i], io_now(c->io)))
                        s = &c->shards[i];
        if (!roster_is_up(c))
                return session_describe(c->main->session, dest, n_dest);
        LIST_FOREACH(&c->links, l, struct link, in_links)
                if (s && session_is_denied(l->session))
                        return session_describe(l->session, dest, n_dest);
        if (s && (s->state == SHARD_LOST || !roster_is_alone(c))) {
                struct link *l = link_of_node(c, s->leader);

                /* A client of the Unix socket has no other way to learn that TLS fails. */
                if (l && l->has_failed && session_is_local(c->main->session) &&
                    session_describe(l->session, dest, n_dest) == -EPERM)
                        return -EAGAIN;
                if (s->state == SHARD_LOST || !l || !l->is_usable) {
                        (void) snprintf(
                                dest,
                                n_dest,
                                "shard %" PRIu64 " has no leader that can be reached%s",
                                s->number,
                                c->n_nodes == 0
                                        ? ": the node does not belong to a cluster yet, or waits for an upgrade (see drmqctl status)"
                                        : "");
                        return -EAGAIN;
                }
        }
        (void) snprintf(dest,
                        n_dest,
                        "timed out waiting for %s",
                        io_now(c->io) < c->full_usec ? "room: " FULL_DISK_TEXT : "a response");
        return -ETIMEDOUT;
}
