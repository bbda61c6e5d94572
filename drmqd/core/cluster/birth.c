/* SPDX-License-Identifier: Apache-2.0 */
/* Asking until we belong to a cluster; invariants are those of birth.h. */
#include "drmqd/core/cluster/birth.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <syslog.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/feature-level.h"
#include "base/messages.h"
#include "drmqd/core/cluster/admit.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"

#define ASK_USEC (250 * USEC_PER_MSEC)
#define CALL_USEC (3 * USEC_PER_SEC)
/* Who does not answer for so long is told of, and again where the reason is another one. */
#define SILENT_USEC (3 * USEC_PER_SEC)
/* I6: enough for a member to give up on a connection to our former IP address, and to make a new one. */
#define FOUND_DELAY_USEC (LINK_CONNECT_USEC + 2 * PEER_BACKOFF_MAX_USEC)

enum answer {
        ANSWER_NONE,
        ANSWER_UNBORN,
        ANSWER_BORN, /* its record does not name us, or it has none any more */
};

/* A node of --peers, or an address of --join. */
struct asked {
        struct birth *birth;
        uint64_t node_id; /* 0: known by its address */
        char *address;    /* of --join; else NULL */
        struct peer_call call;
        enum answer answer;
        bool agrees;   /* it was told of the same nodes */
        bool omits_us; /* it was not told of this node */
        struct birth_member member;
        usec_t tell_usec; /* when it may be told that it does not answer */
        char *told;       /* why, as it was told last; mem_free() */
};

struct birth {
        struct io *io;
        struct datadir *datadir;
        struct peers *peers;
        struct clock *clock;
        const struct tracer *tracer;
        const struct birth_events *events;
        void *userdata;
        char *address;
        struct io_timer timer;
        uint64_t *nodes; /* of --peers and ourselves, ascending */
        size_t n_nodes;
        struct asked *asked;
        size_t n_asked;
        size_t next_join; /* whom to ask next to be let in */
        /* who leads, by the word of who does not; 0: nobody said */
        uint64_t leader_id;
        struct asked leader; /* where it is none of them */
        uint8_t cluster_id[16];
        uint64_t cluster_of; /* by whose word */
        char waits_for[512];
        bool is_over;
        const struct node_labels *labels;
        bool auto_join;
        enum anonymous_access anonymous;
        bool has_secret;
        usec_t found_usec;       /* I6: not before this */
        struct asked member;     /* I6: a member that is not listed */
        uint64_t provisional_id; /* 0: this node has its ID */
        char name[32];           /* of this node, to begin a message with */
};

static bool is_unborn(const struct birth *b) {
        return cluster_id_is_null(datadir_identity(b->datadir)->cluster_id);
}

static uint64_t my_id(const struct birth *b) {
        return datadir_identity(b->datadir)->node_id;
}

static void set_id(struct birth *b, uint64_t node_id) {
        if (b->provisional_id != 0) {
                b->provisional_id = 0;
                datadir_set_node_id(b->datadir, node_id);
                peers_set_node_id(b->peers, node_id);
        }
        (void) snprintf(b->name, sizeof(b->name), "Node %" PRIu64, node_id);
}

/* Says once what it waits for. */
_printf_(2, 3) static void wait_for(struct birth *b, const char *format, ...) {
        char text[sizeof(b->waits_for)];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        if (streq(text, b->waits_for))
                return;

        memcpy(b->waits_for, text, sizeof(text));
        trace(b->tracer, LOG_NOTICE, DRMQ_MESSAGE_BIRTH_WAITS, /* fields= */ NULL, "%s", text);
}

static void refuse(struct birth *b, int error, const char *what) {
        if (b->is_over)
                return;

        b->is_over = true;
        io_timer_cancel(b->io, &b->timer);
        b->events->on_refused(b->userdata, error, what);
}

static void finish(struct birth *b, const struct birth_member *nodes, size_t n) {
        b->is_over = true;
        b->waits_for[0] = '\0';
        io_timer_cancel(b->io, &b->timer);
        b->events->on_born(b->userdata, nodes, n);
}

/* ---- Being born ---- */

static void be_born(struct birth *b, const struct birth_record *record, bool founds) {
        int r;

        r = birth_settle(b->datadir, record); /* I2 */
        if (r < 0) {
                refuse(b, r, "cannot create the initial shards");
                return;
        }

        trace(b->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_BORN,
              /* fields= */ NULL,
              founds ? "Node %" PRIu64 " bootstrapped a cluster of %zu nodes"
                     : "Node %" PRIu64 " joined a new cluster as one of its %zu initial nodes",
              my_id(b),
              record->n_members);
        finish(b, record->members, record->n_members);
}

/* What all founders can do: they have said so, or they would not have agreed. */
static uint64_t common_level(const struct birth *b) {
        uint32_t level = UINT32_MAX;

        for (size_t i = 0; i < b->n_nodes; i++)
                level = MIN(level, peers_feature_level(b->peers, b->nodes[i]));
        return MAX(level, FEATURE_LEVEL_FLOOR);
}

static void found(struct birth *b) {
        _cleanup_(mem_freep) struct birth_record *record = new0(struct birth_record, 1);
        const struct node_identity *id = datadir_identity(b->datadir);
        size_t k = 0;

        if (!record)
                return; /* the timer comes again */

        do
                io_random(b->io, record->cluster_id, sizeof(record->cluster_id));
        while (cluster_id_is_null(record->cluster_id));
        record->time_ms = clock_now_ms(b->clock);
        record->feature_level = common_level(b);
        record->anonymous = b->anonymous;
        for (size_t i = 0; i < b->n_nodes; i++) {
                struct birth_member *m = record->members + record->n_members++;

                if (b->nodes[i] == id->node_id) {
                        m->node_id = id->node_id;
                        m->incarnation = identity_incarnation(id);
                        m->labels = *b->labels;
                        (void) snprintf(m->address, sizeof(m->address), "%s", b->address);
                        continue;
                }
                while (b->asked[k].node_id != b->nodes[i])
                        k++;
                *m = b->asked[k].member;
        }
        be_born(b, record, /* founds= */ true);
}

/* I1 */
static void found_if_all_agree(struct birth *b) {
        for (size_t i = 0; i < b->n_asked; i++) {
                const struct asked *a = b->asked + i;

                if (a->node_id == 0)
                        return; /* --join never founds */
                if (a->answer != ANSWER_UNBORN) {
                        wait_for(b,
                                 "Node %" PRIu64
                                 " is not in a cluster yet and is waiting for node %" PRIu64,
                                 my_id(b),
                                 a->node_id);
                        return;
                }
                if (!a->agrees && a->omits_us && b->auto_join) {
                        wait_for(
                                b,
                                "%s is not in the peer list of node %" PRIu64
                                ", and will join once the listed nodes have bootstrapped the cluster",
                                b->name,
                                a->node_id);
                        return;
                }
                if (!a->agrees) {
                        wait_for(b,
                                 "Node %" PRIu64 " and node %" PRIu64
                                 " have different peer lists (--peers): the cluster cannot "
                                 "bootstrap until the lists match",
                                 my_id(b),
                                 a->node_id);
                        return;
                }
        }

        if ((b->anonymous == ANONYMOUS_DATA || b->anonymous == ANONYMOUS_NONE) && !b->has_secret &&
            b->n_nodes > 1 && my_id(b) == b->nodes[0])
                wait_for(b,
                         "Node %" PRIu64 " cannot bootstrap a cluster that requires logins "
                         "(auth.initial_anonymous) without a secret: give all nodes the same "
                         "cluster.secret_file, and restart them",
                         my_id(b));
        else if (b->anonymous == ANONYMOUS_ADMIN && b->n_nodes > 1 && my_id(b) == b->nodes[0] &&
                 common_level(b) < FEATURE_LEVEL_INITIAL_ADMIN)
                wait_for(b,
                         "Node %" PRIu64
                         " cannot bootstrap a cluster with auth.initial_anonymous=admin "
                         "below feature level %u: set auth.anonymous=admin on all nodes instead",
                         my_id(b),
                         FEATURE_LEVEL_INITIAL_ADMIN);
        else if (my_id(b) == b->nodes[0] && io_now(b->io) < b->found_usec)
                wait_for(b,
                         "All nodes are up: node %" PRIu64
                         " will bootstrap the cluster unless an existing one contacts it",
                         my_id(b));
        else if (my_id(b) == b->nodes[0])
                found(b);
        else
                wait_for(b,
                         "All nodes are up: node %" PRIu64 " is waiting for node %" PRIu64
                         " to bootstrap the cluster",
                         my_id(b),
                         b->nodes[0]);
}

/* ---- Asking to be let in ---- */

static void join_ask(struct birth *b);

static void be_let_in(struct birth *b, const Drmq__Proto__JoinResponse *m) {
        _cleanup_(mem_freep) struct birth_member *nodes = NULL;
        size_t n = 0;
        int r;

        nodes = new0(struct birth_member, m->n_node + 1);
        if (!nodes)
                return; /* it asks again */
        for (size_t i = 0; i < m->n_node; i++) {
                nodes[n].node_id = m->node[i]->node_id;
                nodes[n].incarnation = m->node[i]->incarnation;
                (void) snprintf(
                        nodes[n].address, sizeof(nodes[n].address), "%s", m->node[i]->address);
                n += nodes[n].node_id != 0;
        }

        for (size_t i = 0; i < n && b->provisional_id != 0; i++)
                if (nodes[i].incarnation == identity_incarnation(datadir_identity(b->datadir)))
                        set_id(b, nodes[i].node_id);
        if (b->provisional_id != 0)
                return; /* it asks again */

        if (is_unborn(b)) {
                /* Others have it: until they are heard it is nobody's. */
                const struct datadir_shard metadata = { .number = 0, .is_blind = true };

                r = datadir_settle(b->datadir, m->cluster_id.data, &metadata, 1); /* I4 */
                if (r < 0) {
                        refuse(b, r, "cannot create an empty shard");
                        return;
                }
                trace(b->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_JOINED,
                      /* fields= */ NULL,
                      "Node %" PRIu64 " joined an existing cluster",
                      my_id(b));
        }
        finish(b, nodes, n);
}

/* Who is asked does not lead the metadata shard, but may know who does. */
static void note_leader(struct birth *b, const Drmq__Proto__Error *e) {
        struct peer_node *nodes;
        size_t n = 0;

        b->leader_id = 0;
        for (size_t i = 0; i < b->n_asked && e->leader_node_id > 0; i++)
                if (b->asked[i].node_id == e->leader_node_id)
                        b->leader_id = e->leader_node_id;
        if (b->leader_id > 0 || e->leader[0] == '\0' || peer_call_is_pending(&b->leader.call) ||
            (b->leader.address && streq(b->leader.address, e->leader)))
                return;

        mem_free(b->leader.address);
        b->leader.address = mem_strdup(e->leader);
        nodes = new0(struct peer_node, b->n_asked + 1);
        if (nodes && b->leader.address) {
                for (size_t i = 0; i < peers_n(b->peers); i++) {
                        struct peer_status st;

                        peers_status(b->peers, i, &st);
                        for (size_t k = 0; k < b->n_asked; k++)
                                if (b->asked[k].node_id == st.node_id)
                                        nodes[n++] = (struct peer_node){
                                                .node_id = st.node_id,
                                                .address = st.address,
                                        };
                }
                for (size_t i = 0; i < b->n_asked; i++)
                        if (b->asked[i].node_id == 0)
                                nodes[n++].address = b->asked[i].address;
                nodes[n++].address = b->leader.address;
                (void) peers_set(b->peers, nodes, n); /* or the next time */
        }
        mem_free(nodes);
}

static void on_join_answer(struct peer_call *c, int error, const struct frame *answer) {
        struct asked *a = CONTAINER_OF(c, struct asked, call);
        struct birth *b = a->birth;
        _cleanup_(message_freep) Drmq__Proto__JoinResponse *m = NULL;

        if (b->is_over || error < 0 ||
            message_unpack(response_descriptor(FRAME_JOIN), answer->header, (void **) &m) < 0)
                return; /* the timer asks again */

        if (m->error && m->error->code == DRMQ_ERROR_REMOVED) {
                refuse(b, -EKEYREVOKED, m->error->text);
                return;
        }
        if (m->error && m->error->code == DRMQ_ERROR_NOT_LEADER)
                note_leader(b, m->error);
        else if (m->error && m->error->code == DRMQ_ERROR_BUSY)
                return; /* it is being found out whether it may */
        else if (m->error && m->error->code != DRMQ_ERROR_NONE)
                wait_for(b, "%s cannot join the cluster: %s", b->name, m->error->text);
        else if (m->cluster_id.len == sizeof(b->cluster_id) &&
                 !cluster_id_is_null(m->cluster_id.data))
                be_let_in(b, m);
}

/* ---- Asking who is there ---- */

static bool wants_to_join(const struct birth *b) {
        if (!is_unborn(b) || (b->auto_join && peers_find_member(b->peers) != 0)) /* I6 */
                return true;
        for (size_t i = 0; i < b->n_asked; i++)
                if (b->asked[i].node_id == 0 || b->asked[i].answer == ANSWER_BORN)
                        return true;
        return false;
}

static bool record_unpack(const Drmq__Proto__BirthRecord *m, struct birth_record *ret) {
        if (m->cluster_id.len != sizeof(ret->cluster_id) || m->n_member > BIRTH_MEMBERS_MAX)
                return false;

        *ret = (struct birth_record){
                .time_ms = m->time_ms,
                .feature_level = m->feature_level,
                .n_members = m->n_member,
        };
        memcpy(ret->cluster_id, m->cluster_id.data, sizeof(ret->cluster_id));
        for (size_t i = 0; i < m->n_member; i++) {
                if (strlen(m->member[i]->address) > NODE_ADDRESS_MAX ||
                    node_labels_from(m->member[i]->rack,
                                     m->member[i]->only_role,
                                     &ret->members[i].labels) < 0)
                        return false;
                ret->members[i].node_id = m->member[i]->node_id;
                ret->members[i].incarnation = m->member[i]->incarnation;
                (void) snprintf(ret->members[i].address,
                                sizeof(ret->members[i].address),
                                "%s",
                                m->member[i]->address);
        }
        return birth_record_parse_anonymous(ret, m->anonymous) && birth_record_is_valid(ret);
}

/* I5. Return: whether it is the cluster that others belong to, too. */
static bool note_cluster(struct birth *b, uint64_t node_id, const uint8_t cluster_id[static 16]) {
        _cleanup_(mem_freep) char *text = NULL;
        char mine[FORMAT_MAX], theirs[FORMAT_MAX];

        if (b->cluster_of == 0 || memcmp(b->cluster_id, cluster_id, 16) == 0) {
                memcpy(b->cluster_id, cluster_id, 16);
                b->cluster_of = node_id;
                return true;
        }

        text = mem_asprintf("node %" PRIu64 " belongs to cluster %s, but node %" PRIu64
                            " belongs to a different cluster, %s",
                            b->cluster_of,
                            format_id128(mine, b->cluster_id),
                            node_id,
                            format_id128(theirs, cluster_id));
        refuse(b, -EXDEV, text ?: "the listed nodes belong to two different clusters");
        return false;
}

static void on_born_answer(struct asked *a, const Drmq__Proto__BirthResponse *m) {
        _cleanup_(mem_freep) struct birth_record *record = new0(struct birth_record, 1);
        const struct node_identity *id = datadir_identity(a->birth->datadir);
        struct birth *b = a->birth;

        if (!record || !note_cluster(b, m->self->node_id, m->cluster_id.data))
                return;
        a->answer = ANSWER_BORN;
        if (m->record && record_unpack(m->record, record) &&
            memcmp(record->cluster_id, m->cluster_id.data, 16) == 0 &&
            birth_record_find(record, id->node_id, identity_incarnation(id)))
                be_born(b, record, /* founds= */ false); /* I3 */
        else
                join_ask(b); /* I4 */
}

static void on_birth_answer(struct peer_call *c, int error, const struct frame *answer) {
        struct asked *a = CONTAINER_OF(c, struct asked, call);
        struct birth *b = a->birth;
        _cleanup_(message_freep) Drmq__Proto__BirthResponse *m = NULL;

        if (b->is_over || !is_unborn(b) || error < 0 || answer->type != FRAME_BIRTH ||
            message_unpack(response_descriptor(FRAME_BIRTH), answer->header, (void **) &m) < 0)
                return; /* the timer asks again */
        if (!m->self || m->self->node_id == 0 || m->self->incarnation == 0 ||
            m->self->address[0] == '\0' || strlen(m->self->address) > NODE_ADDRESS_MAX ||
            (a->node_id > 0 && m->self->node_id != a->node_id) ||
            node_labels_from(m->self->rack, m->self->only_role, &a->member.labels) < 0)
                return; /* it is not who was asked */

        clock_hear(b->clock, m->self->node_id, m->time_ms);
        if (m->cluster_id.len == sizeof(b->cluster_id) && !cluster_id_is_null(m->cluster_id.data)) {
                on_born_answer(a, m);
                return;
        }

        a->answer = ANSWER_UNBORN;
        a->member.node_id = m->self->node_id;
        a->member.incarnation = m->self->incarnation;
        (void) snprintf(a->member.address, sizeof(a->member.address), "%s", m->self->address);
        a->agrees = m->n_peer_node_id == b->n_nodes &&
                    memcmp(m->peer_node_id, b->nodes, b->n_nodes * sizeof(b->nodes[0])) == 0;
        a->omits_us = true;
        for (size_t i = 0; i < m->n_peer_node_id; i++)
                a->omits_us = a->omits_us && m->peer_node_id[i] != my_id(b);
        if (!wants_to_join(b))
                found_if_all_agree(b);
}

static void call(struct birth *b, struct asked *a, enum frame_type type) {
        const struct node_identity *id = datadir_identity(b->datadir);
        Drmq__Proto__BirthRequest birth = DRMQ__PROTO__BIRTH_REQUEST__INIT;
        Drmq__Proto__BirthMember self = DRMQ__PROTO__BIRTH_MEMBER__INIT;
        Drmq__Proto__JoinRequest join = DRMQ__PROTO__JOIN_REQUEST__INIT;
        const void *message = type == FRAME_BIRTH ? (const void *) &birth : &join;

        if (peer_call_is_pending(&a->call))
                return;

        self.node_id = b->provisional_id ?: id->node_id;
        self.incarnation = identity_incarnation(id);
        self.address = b->address;
        join.self = &self;
        a->call.on_done = type == FRAME_BIRTH ? on_birth_answer : on_join_answer;
        /* where there is no link, or no memory: the timer comes again, and so does birth_on_link() */
        if (a->node_id > 0)
                (void) peers_call(
                        b->peers, a->node_id, &a->call, type, message, NULL, 0, CALL_USEC);
        else
                (void) peers_call_address(
                        b->peers, a->address, &a->call, type, message, NULL, 0, CALL_USEC);
}

/* One of those that can say yes, or know who can: in turn, but who leads first. */
static void join_ask(struct birth *b) {
        if (b->leader_id == 0 && b->leader.address) {
                call(b, &b->leader, FRAME_JOIN);
                b->leader_id = UINT64_MAX; /* the next time another one: it may lead no more */
                return;
        }

        for (size_t i = 0; i < b->n_asked; i++) {
                struct asked *a = b->asked + (b->next_join + i) % b->n_asked;

                if (b->leader_id > 0 && b->leader_id < UINT64_MAX && a->node_id != b->leader_id)
                        continue;
                if (a->node_id > 0 && a->answer != ANSWER_BORN && is_unborn(b))
                        continue;
                call(b, a, FRAME_JOIN);
                b->next_join += i + 1;
                b->leader_id = 0;
                return;
        }
        b->leader_id = 0;

        /* I6: no listed peer belongs to a cluster. */
        if (b->auto_join && !peer_call_is_pending(&b->member.call)) {
                b->member.node_id = peers_find_member(b->peers);
                if (b->member.node_id != 0)
                        call(b, &b->member, FRAME_JOIN);
        }
}

static void set_timer(struct birth *b) {
        uint64_t jitter;

        io_random(b->io, &jitter, sizeof(jitter));
        (void) io_timer_set(
                b->io, &b->timer, usec_add(io_now(b->io), ASK_USEC + jitter % (ASK_USEC / 2)));
}

static void ask(struct birth *b) {
        for (size_t i = 0; i < b->n_asked && is_unborn(b); i++)
                if (b->asked[i].node_id > 0)
                        call(b, b->asked + i, FRAME_BIRTH);
        if (wants_to_join(b))
                join_ask(b);
        else
                found_if_all_agree(b);
}

/* A wrong address or number looks as if a node were merely late: so what is known of it is said. */
static void tell_silent(struct birth *b, struct asked *a) {
        const char *address, *why = peers_why(b->peers, a->node_id, a->address, &address);
        _cleanup_(mem_freep) char *text = NULL;

        if (why && why[0] == '\0')
                return;
        if (!why)
                text = mem_asprintf(
                        "Node %" PRIu64 " has not connected to node %" PRIu64
                        " at %s yet: check that it is running with that ID and lists this "
                        "node as a peer",
                        a->node_id,
                        my_id(b),
                        b->address);
        else if (a->node_id > 0)
                text = mem_asprintf("Node %" PRIu64 " cannot contact node %" PRIu64 " at %s: %s",
                                    my_id(b),
                                    a->node_id,
                                    address,
                                    why);
        else
                text = mem_asprintf(
                        "%s cannot contact %s to join the cluster: %s", b->name, address, why);
        if (!text || (a->told && streq(a->told, text)))
                return;

        a->tell_usec = usec_add(io_now(b->io), SILENT_USEC);
        trace(b->tracer, LOG_NOTICE, DRMQ_MESSAGE_BIRTH_WAITS, /* fields= */ NULL, "%s", text);
        mem_free(a->told);
        a->told = TAKE_PTR(text);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct birth *b = userdata;

        (void) t;
        if (b->is_over)
                return;

        for (size_t i = 0; i < b->n_asked && is_unborn(b); i++)
                if (b->asked[i].answer == ANSWER_NONE && io_now(b->io) >= b->asked[i].tell_usec)
                        tell_silent(b, b->asked + i);
        set_timer(b);
        ask(b);
        peers_settle(b->peers);
}

void birth_on_link(struct birth *b, uint64_t node_id, bool is_up) {
        assert(b);

        if (b->is_over)
                return;
        if (!is_up && b->cluster_of == node_id)
                b->cluster_of = 0; /* as below */
        for (size_t i = 0; i < b->n_asked; i++) {
                struct asked *a = b->asked + i;

                if (a->node_id != node_id || node_id == 0)
                        continue;
                if (!is_up && a->answer == ANSWER_UNBORN)
                        a->answer = ANSWER_NONE; /* it may come back as another one */
                else if (is_up && is_unborn(b))
                        call(b, a, FRAME_BIRTH);
        }
}

void birth_start(struct birth *b) {
        assert(b);

        if (is_unborn(b))
                wait_for(b,
                         "%s is not in a cluster yet and is %s",
                         b->name,
                         b->n_asked > 0 && b->asked[0].node_id == 0 ? "requesting to join one"
                                                                    : "contacting the other nodes");
        for (size_t i = 0; i < b->n_asked; i++)
                b->asked[i].tell_usec = usec_add(io_now(b->io), SILENT_USEC);
        b->found_usec = b->auto_join ? usec_add(io_now(b->io), FOUND_DELAY_USEC) : 0;
        set_timer(b);
        ask(b);
}

const char *birth_waits_for(const struct birth *b) {
        return b->waits_for;
}

const uint64_t *birth_nodes(const struct birth *b, size_t *ret_n) {
        *ret_n = b->n_nodes;
        return b->nodes;
}

/* ---- Life ---- */

/* Keeps them ascending, each once. */
static void add_node(struct birth *b, uint64_t id) {
        size_t at = b->n_nodes;

        for (size_t i = 0; i < b->n_nodes; i++)
                if (b->nodes[i] == id)
                        return;
        for (; at > 0 && b->nodes[at - 1] > id; at--)
                b->nodes[at] = b->nodes[at - 1];
        b->nodes[at] = id;
        b->n_nodes++;
}

int birth_new(const struct birth_config *config,
              const struct birth_events *events,
              void *userdata,
              struct birth **ret) {
        _cleanup_(birth_freep) struct birth *b = NULL;

        assert(config);
        assert(events);
        assert(ret);

        b = new0(struct birth, 1);
        if (!b)
                return -ENOMEM;

        b->io = config->io;
        b->datadir = config->datadir;
        b->peers = config->peers;
        b->clock = config->clock;
        b->tracer = config->tracer;
        b->events = events;
        b->userdata = userdata;
        b->timer = (struct io_timer){ .on_timer = on_timer, .userdata = b };
        b->leader.birth = b->member.birth = b;
        b->labels = config->labels;
        b->auto_join = config->auto_join;
        b->anonymous = config->anonymous;
        b->has_secret = config->has_secret;
        b->address = mem_strdup(config->address);
        b->nodes = new0(uint64_t, config->n_nodes + 1);
        b->asked = new0(struct asked, config->n_nodes + 1);
        if (!b->address || !b->nodes || !b->asked)
                return -ENOMEM;

        add_node(b, my_id(b));
        for (size_t i = 0; i < config->n_nodes; i++)
                if (config->nodes[i].node_id > 0)
                        add_node(b, config->nodes[i].node_id);
        if (is_unborn(b) && b->n_nodes > BIRTH_MEMBERS_MAX)
                return -E2BIG;
        for (size_t i = 0; i < b->n_nodes; i++) {
                if (b->nodes[i] == my_id(b))
                        continue;
                b->asked[b->n_asked].birth = b;
                b->asked[b->n_asked++].node_id = b->nodes[i];
        }
        for (size_t i = 0; i < config->n_nodes; i++) {
                struct asked *a = b->asked + b->n_asked;

                if (config->nodes[i].node_id > 0)
                        continue;
                a->birth = b;
                a->address = mem_strdup(config->nodes[i].address);
                if (!a->address)
                        return -ENOMEM;
                b->n_asked++;
        }

        set_id(b, my_id(b));
        if (config->wants_id && is_unborn(b) && b->n_nodes == 1) {
                b->provisional_id =
                        admit_provisional_id(identity_incarnation(datadir_identity(b->datadir)));
                (void) snprintf(b->name, sizeof(b->name), "This node");
                peers_set_node_id(b->peers, b->provisional_id);
        }

        *ret = TAKE_PTR(b);
        return 0;
}

struct birth *birth_free(struct birth *b) {
        if (!b)
                return NULL;

        b->is_over = true;
        io_timer_cancel(b->io, &b->timer);
        for (size_t i = 0; b->asked && i < b->n_asked; i++) {
                peers_call_cancel(&b->asked[i].call);
                mem_free(b->asked[i].address);
                mem_free(b->asked[i].told);
        }
        peers_call_cancel(&b->leader.call);
        peers_call_cancel(&b->member.call);
        mem_free(b->leader.address);
        mem_free(b->asked);
        mem_free(b->nodes);
        mem_free(b->address);
        return mem_free(b);
}
