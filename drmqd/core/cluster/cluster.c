/* SPDX-License-Identifier: Apache-2.0 */
/*
 * This node and its cluster: how it comes to belong to one (birth.h), whom it is linked to (what the
 * metadata shard says), and how it learns that it does not belong to it any more. What the cluster
 * is to look like is decided in decide.c, and carried out in drive.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/birth.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/mesh.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "raft/membership.h"

#define TELL_USEC (3 * USEC_PER_SEC)
#define TELL_AGAIN_USEC USEC_PER_SEC
/* So long nobody leads, before others are asked whether we belong to the cluster still; then again. */
#define LOST_USEC (5 * USEC_PER_SEC)
#define LOST_AGAIN_USEC (2 * USEC_PER_SEC)

/* ---- Being born ---- */

static int be_born_alone(struct broker *b, enum anonymous_access anonymous) {
        _cleanup_(mem_freep) struct birth_record *record = new0(struct birth_record, 1);
        const struct node_identity *id = datadir_identity(b->datadir);
        struct node_identity founder;

        if (!record)
                return -ENOMEM;

        node_identity_init(&founder, b->io, id->node_id);
        memcpy(record->cluster_id, founder.cluster_id, sizeof(record->cluster_id));
        record->time_ms = io_wall_ms(b->io);
        record->feature_level = b->feature_level;
        record->anonymous = anonymous;
        record->n_members = 1;
        record->members[0].node_id = id->node_id;
        record->members[0].incarnation = identity_incarnation(id);
        record->members[0].labels = b->labels;
        (void) snprintf(
                record->members[0].address, sizeof(record->members[0].address), "%s", b->advertise);
        return birth_settle(b->datadir, record);
}

/* The peers are who founded the cluster, or let us in, until the metadata shard says who they are. */
static void link_members(struct broker *b, const struct birth_member *members, size_t n) {
        _cleanup_(mem_freep) struct peer_node *nodes = new0(struct peer_node, n + 1);

        if (!nodes)
                return; /* those of the command line are known, and lead to the others */

        for (size_t i = 0; i < n; i++)
                nodes[i] = (struct peer_node){
                        .node_id = members[i].node_id,
                        .incarnation = members[i].incarnation,
                        .address = members[i].address,
                };
        if (n > 0)
                (void) peers_set(b->peers, nodes, n);
}

static void on_born(void *userdata, const struct birth_member *members, size_t n) {
        struct broker *b = userdata;
        _cleanup_(mem_freep) char *what = NULL;
        int r;

        mesh_on_joined(b->mesh, n > 0 ? members[0].node_id : 0, n);
        peers_set_cluster(b->peers, datadir_identity(b->datadir)->cluster_id);
        link_members(b, members, n);
        if (b->n_shards > 0)
                return; /* it had only forgotten who the others are */

        b->shard_config.node_id = datadir_identity(b->datadir)->node_id; /* it may be new */
        r = broker_open_shards(b, &what);
        if (r < 0) {
                broker_fail(b, r, what ?: "cannot open the initial shards");
                return;
        }
        broker_start_shards(b);
}

static void on_refused(void *userdata, int error, const char *what) {
        struct broker *b = userdata;

        if (error == -EKEYREVOKED)
                trace(b->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_NODE_REMOVED,
                      /* fields= */ NULL,
                      "This node is no longer a member of its cluster and is stopping: %s",
                      what);
        else
                trace(b->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_BIRTH_REFUSED,
                      FIELDS(FIELD_ERROR(error)),
                      "Node %" PRIu64 " cannot bootstrap or join a cluster and is stopping: %s",
                      datadir_identity(b->datadir)->node_id,
                      what);
        broker_fail_logged(b, error, what);
}

static const struct birth_events birth_events = {
        .on_born = on_born,
        .on_refused = on_refused,
};

bool cluster_is_unborn(const struct broker *b) {
        return cluster_id_is_null(datadir_identity(b->datadir)->cluster_id);
}

/* Who founded the cluster, where the log of the metadata shard still begins with it: for founders
 * that come late. */
static int note_record_one(void *userdata, const struct entry *e) {
        struct state *s = userdata;

        return e->index == s->index + 1 ? state_apply(s, e) : -EBADMSG;
}

int cluster_note_record(struct broker *b) {
        const struct node_identity *id = datadir_identity(b->datadir);
        _cleanup_(mem_freep) struct birth_record *record = NULL;
        _cleanup_(state_freep) struct state *state = NULL;
        struct shard_log *log = broker_metadata(b)->log;
        const struct cluster_setting *anonymous;
        int r;

        if (shard_log_first_index(log) != 1 || shard_log_written_index(log) < 2)
                return 0;

        record = new0(struct birth_record, 1);
        if (!record)
                return -ENOMEM;
        r = state_new(&state);
        if (r >= 0)
                r = shard_log_replay(log, 1, 2, note_record_one, state);
        if (r < 0 || state->index != 2 || state->term != 1 || state->membership_index != 1 ||
            state->cluster.nodes.n_nodes > BIRTH_MEMBERS_MAX)
                return r == -ENOMEM ? r : 0; /* it began otherwise */

        memcpy(record->cluster_id, id->cluster_id, sizeof(record->cluster_id));
        record->time_ms = state->time_ms;
        record->feature_level = state->cluster.feature_level;
        anonymous = cluster_setting(&state->cluster, ANONYMOUS_KEY);
        if (anonymous && !birth_record_parse_anonymous(record, anonymous->value))
                return 0;
        MAP_FOREACH(&state->cluster.nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                struct birth_member *m = record->members + record->n_members++;

                m->node_id = n->id;
                m->incarnation = n->incarnation;
                m->labels = n->labels;
                (void) snprintf(m->address, sizeof(m->address), "%s", n->address);
        }
        /* A log that was restored, or recovered, tells of another cluster. */
        if (!birth_record_is_valid(record) ||
            !birth_record_find(record, id->node_id, identity_incarnation(id)))
                return 0;

        b->birth_record = TAKE_PTR(record);
        return 0;
}

static void on_lost(struct io_timer *t, void *userdata);
static void on_tell_again(struct io_timer *t, void *userdata);

int cluster_open(struct broker *b, const struct broker_config *config, char **reterr_what) {
        const enum anonymous_access anonymous = (enum anonymous_access) config->initial_anonymous;
        int r;

        r = drive_new(b, &b->drive);
        if (r >= 0)
                r = splitter_new(b, &b->splitter);
        if (r >= 0)
                r = mesh_new(b, config, &b->mesh);
        if (r < 0)
                return r;
        b->lost_timer = (struct io_timer){ .on_timer = on_lost, .userdata = b };
        b->address_timer = (struct io_timer){ .on_timer = on_tell_again, .userdata = b };
        b->n_cluster_changes = b->n_setting_changes = UINT64_MAX;
        b->feature_level = config->feature_level > 0 ? config->feature_level : FEATURE_LEVEL_MAX;

        if (!b->has_peers) {
                r = cluster_is_unborn(b) ? be_born_alone(b, anonymous) : 0;
                if (r >= 0)
                        peers_set_cluster(b->peers, datadir_identity(b->datadir)->cluster_id);
                return r;
        }

        r = state_new(&b->no_state);
        if (r < 0)
                return r;
        r = birth_new(
                &(const struct birth_config){
                        .io = b->io,
                        .datadir = b->datadir,
                        .peers = b->peers,
                        .clock = &b->clock,
                        .address = b->advertise,
                        .labels = &b->labels,
                        .auto_join = config->auto_join,
                        .anonymous = anonymous,
                        .has_secret = config->secret != NULL,
                        .wants_id =
                                config->node_id == 0 && datadir_identity(b->datadir)->node_id == 1,
                        .nodes = config->nodes,
                        .n_nodes = config->n_nodes,
                        .tracer = b->tracer,
                },
                &birth_events,
                b,
                &b->birth);
        if (r == -E2BIG)
                *reterr_what = mem_asprintf("a cluster can be bootstrapped with at most %u nodes",
                                            BIRTH_MEMBERS_MAX);
        return r;
}

/* ---- Answering who comes ---- */

static void fill_member(Drmq__Proto__BirthMember *m, const struct birth_member *of) {
        drmq__proto__birth_member__init(m);
        m->node_id = of->node_id;
        m->incarnation = of->incarnation;
        m->address = (char *) of->address;
        m->rack = (char *) of->labels.rack;
        m->only_role = of->labels.only_role;
}

void handle_birth(struct request *r) {
        struct broker *b = r->broker;
        const struct node_identity *id = datadir_identity(b->datadir);
        Drmq__Proto__BirthResponse answer = DRMQ__PROTO__BIRTH_RESPONSE__INIT;
        Drmq__Proto__BirthRecord record = DRMQ__PROTO__BIRTH_RECORD__INIT;
        Drmq__Proto__BirthMember self = DRMQ__PROTO__BIRTH_MEMBER__INIT;
        Drmq__Proto__BirthMember members[BIRTH_MEMBERS_MAX], *pointers[BIRTH_MEMBERS_MAX];

        self.node_id = id->node_id;
        self.incarnation = identity_incarnation(id);
        self.address = b->advertise;
        self.rack = b->labels.rack;
        self.only_role = b->labels.only_role;
        answer.self = &self;
        answer.time_ms = io_wall_ms(b->io);
        if (!cluster_is_unborn(b)) {
                answer.cluster_id.data = (uint8_t *) id->cluster_id;
                answer.cluster_id.len = sizeof(id->cluster_id);
        } else if (b->birth)
                answer.peer_node_id = (uint64_t *) birth_nodes(b->birth, &answer.n_peer_node_id);
        if (b->birth_record) {
                record.cluster_id = answer.cluster_id;
                record.time_ms = b->birth_record->time_ms;
                record.feature_level = (uint32_t) b->birth_record->feature_level;
                record.anonymous = (char *) birth_record_anonymous(b->birth_record);
                record.member = pointers;
                record.n_member = b->birth_record->n_members;
                for (size_t i = 0; i < record.n_member; i++) {
                        fill_member(members + i, b->birth_record->members + i);
                        pointers[i] = members + i;
                }
                answer.record = &record;
        }
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* ---- Links ---- */

/* Where it is looked for: a cluster that moved as a whole knows it by the command line alone. */
static const char *address_of(const struct broker *b, const struct cluster_node *node) {
        for (size_t i = 0; b->goes_by_names && i < b->n_named; i++)
                if (b->named[i].node_id == node->id)
                        return b->named[i].address;
        return node->address;
}

/* Who there is, by the metadata shard. */
static void link_nodes(struct broker *b) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        _cleanup_(mem_freep) struct peer_node *nodes = NULL;
        size_t n = 0;

        if (c->nodes.n_nodes == 0)
                return; /* it has not come yet: those that are named lead to it */
        nodes = new0(struct peer_node, 2 * c->nodes.n_nodes + 1);
        if (!nodes) {
                b->n_cluster_changes = UINT64_MAX; /* at the next event */
                return;
        }

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                /* Who was let in and removed before it came is no incarnation: nobody is sent away for
                 * it. It may have been let in again and have come, and we are behind. */
                nodes[n++] = (struct peer_node){
                        .node_id = node->id,
                        .incarnation = node->incarnation,
                        .address = address_of(b, node),
                        .is_removed = node->state == NODE_REMOVED && node->incarnation != 0,
                        .is_unlikely = node->state == NODE_REMOVED,
                };
                if (b->is_doubted && node->state != NODE_REMOVED &&
                    node->id != datadir_identity(b->datadir)->node_id)
                        nodes[n++] = (struct peer_node){ .address = address_of(b, node) };
        }
        if (b->is_doubted && b->lost_leader)
                nodes[n++] = (struct peer_node){ .address = b->lost_leader };
        if (peers_set(b->peers, nodes, n) == -ENOMEM) /* else the addresses were judged */
                b->n_cluster_changes = UINT64_MAX;
}

/* Whether there is anybody whose clock could be held against ours. */
static bool has_others(const struct broker *b) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->id != datadir_identity(b->datadir)->node_id && n->state != NODE_REMOVED)
                        return true;
        }
        return c->nodes.n_nodes == 0 && b->has_peers;
}

/* We have another address than the cluster knows, or it expects another one in our place, who has not come or is gone
 * again: who decides is told, until it is known. */
static void on_told(struct peer_call *c, int error, const struct frame *answer) {
        struct broker *b = CONTAINER_OF(c, struct broker, address_call);

        (void) error;
        (void) answer; /* what is decided is seen here, too */
        /* Without memory at the next change of a leader. */
        (void) io_timer_set(b->io, &b->address_timer, usec_add(io_now(b->io), TELL_AGAIN_USEC));
}

static void tell_address(struct broker *b) {
        const struct node_identity *id = datadir_identity(b->datadir);
        const struct cluster_node *self =
                cluster_node(&broker_metadata_state(b)->cluster, id->node_id);
        struct shard *s = broker_metadata(b);
        Drmq__Proto__BirthMember m = DRMQ__PROTO__BIRTH_MEMBER__INIT;
        Drmq__Proto__JoinRequest q = DRMQ__PROTO__JOIN_REQUEST__INIT;

        if (!self ||
            (self->incarnation == identity_incarnation(id) && streq(self->address, b->advertise)) ||
            !s->raft || raft_leader(s->raft) == 0 || raft_leader(s->raft) == id->node_id ||
            peer_call_is_pending(&b->address_call))
                return; /* who leads itself decides it without being told */

        m.node_id = id->node_id;
        m.incarnation = identity_incarnation(id);
        m.address = b->advertise;
        q.self = &m;
        b->address_call.on_done = on_told;
        (void) peers_call(b->peers,
                          raft_leader(s->raft),
                          &b->address_call,
                          FRAME_JOIN,
                          &q,
                          /* table= */ NULL,
                          /* table_bytes= */ 0,
                          TELL_USEC);
}

static void on_tell_again(struct io_timer *t, void *userdata) {
        struct broker *b = userdata;

        (void) t;
        tell_address(b);
        broker_settle(b);
}

/* What all nodes could do when it was decided is used: who cannot do it any more, or never could,
 * must not read what was written since. */
static void keep_feature_level(struct broker *b) {
        const uint64_t level = broker_metadata_state(b)->cluster.feature_level;
        char what[160];

        if (level <= b->feature_level) {
                peers_set_feature_level_min(b->peers, (uint32_t) level);
                return;
        }
        (void) snprintf(what,
                        sizeof(what),
                        "the cluster uses feature level %" PRIu64
                        ", but version %s offers only level %" PRIu64 " (cluster.feature_level)",
                        level,
                        b->version,
                        b->feature_level);
        on_refused(b, -EOPNOTSUPP, what);
}

/* ---- Being removed ---- */

/* Who was removed while it was away hears of no leader, and nobody need know its incarnation any more:
 * its id may have been let in again, and removed again. So it asks. So does who was replaced: others
 * only say that they know another incarnation, which may be because they have not heard of ours yet;
 * who decides knows. */
static void on_lost_answer(struct peer_call *c, int error, const struct frame *answer) {
        _cleanup_(message_freep) Drmq__Proto__ErrorResponse *m = NULL;
        struct broker *b = c->userdata;

        if (error < 0 || answer->type != FRAME_ERROR ||
            message_unpack(&drmq__proto__error_response__descriptor, answer->header, (void **) &m) <
                    0 ||
            !m->error)
                return;

        if (m->error->code == DRMQ_ERROR_REMOVED)
                on_refused(b, -EKEYREVOKED, m->error->text);
        else if (m->error->code == DRMQ_ERROR_NOT_LEADER && m->error->leader[0]) {
                /* The leader may have joined or moved while this node was away, or be its replacement. */
                mem_free(b->lost_leader);
                b->lost_leader = mem_strdup(m->error->leader);
                link_nodes(b);
        } else if (m->error->code == DRMQ_ERROR_BUSY) {
                /* It decides, and may have to hear of the shards first: what it hears is soon old. */
                b->lost_next--;
                (void) io_timer_set(
                        b->io, &b->lost_timer, usec_add(io_now(b->io), TELL_AGAIN_USEC));
        }
}

static bool hears_leader(const struct broker *b) {
        const struct shard *s = b->n_shards > 0 ? broker_metadata(b) : NULL;

        return s && s->raft && raft_leader(s->raft) != 0;
}

static void set_doubted(struct broker *b, bool is_doubted) {
        if (b->is_doubted == is_doubted || b->n_shards == 0)
                return;

        b->is_doubted = is_doubted;
        b->goes_by_names = false;
        link_nodes(b);
}

static bool is_lost(const struct broker *b) {
        const struct shard *s = b->n_shards > 0 ? broker_metadata(b) : NULL;

        return s && s->raft && !s->has_failed && raft_leader(s->raft) == 0 &&
               b->stage == BROKER_SERVING;
}

static void on_lost(struct io_timer *t, void *userdata) {
        Drmq__Proto__BirthMember m = DRMQ__PROTO__BIRTH_MEMBER__INIT;
        Drmq__Proto__JoinRequest q = DRMQ__PROTO__JOIN_REQUEST__INIT;
        struct broker *b = userdata;
        const struct node_identity *id = datadir_identity(b->datadir);
        size_t n;

        if (!is_lost(b))
                return;

        (void) io_timer_set(b->io, t, usec_add(io_now(b->io), LOST_AGAIN_USEC));
        /* Those that dial us may do so where we are no more: they are asked, and so told, by address. */
        b->is_doubted = true;
        /* In turn: either may be out of date. */
        b->goes_by_names = !b->goes_by_names;
        link_nodes(b);
        n = peers_n(b->peers);
        m.node_id = id->node_id;
        m.incarnation = identity_incarnation(id);
        m.address = b->advertise;
        q.self = &m;
        q.belongs = true;
        for (size_t i = 0; i < 2 * n && !peer_call_is_pending(&b->lost_call); i++) {
                /* Every second turn is the leader's, so that a wrong address cannot block the others. */
                const size_t turn = b->lost_next++;
                struct peer_status st = { .address = b->lost_leader };

                if (turn % 2 == 0)
                        peers_status(b->peers, turn / 2 % n, &st);
                b->lost_call = (struct peer_call){ .on_done = on_lost_answer, .userdata = b };
                if (st.has_bulk)
                        (void) peers_call(b->peers,
                                          st.node_id,
                                          &b->lost_call,
                                          FRAME_JOIN,
                                          &q,
                                          /* table= */ NULL,
                                          /* table_bytes= */ 0,
                                          TELL_USEC);
                else if (b->is_doubted && st.address)
                        (void) peers_call_address(b->peers,
                                                  st.address,
                                                  &b->lost_call,
                                                  FRAME_JOIN,
                                                  &q,
                                                  /* table= */ NULL,
                                                  /* table_bytes= */ 0,
                                                  TELL_USEC);
        }
        broker_settle(b);
}

/* Else its next entries may tell who it is, and are to come. */
static bool knows_leader(const struct broker *b) {
        const uint64_t id = raft_leader(broker_metadata(b)->raft);
        const struct cluster_node *node = cluster_node(&broker_metadata_state(b)->cluster, id);

        for (size_t i = 0; i < peers_n(b->peers); i++) {
                struct peer_status st;

                peers_status(b->peers, i, &st);
                if (st.node_id == id && st.is_up)
                        return node && st.incarnation == node->incarnation;
        }
        return true;
}

static void look_for_leader(struct broker *b) {
        if (b->is_doubted && hears_leader(b) && knows_leader(b))
                set_doubted(b, false);
        if (!is_lost(b))
                io_timer_cancel(b->io, &b->lost_timer);
        else if (!heap_node_is_linked(&b->lost_timer.node))
                (void) io_timer_set(b->io, &b->lost_timer, usec_add(io_now(b->io), LOST_USEC));
}

/* The owner lays it under what the node was told itself. */
static void follow_settings(struct broker *b) {
        const uint64_t n = broker_metadata_state(b)->cluster.n_setting_changes;

        if (n == b->n_setting_changes)
                return;

        b->n_setting_changes = n;
        b->rights_version++;
        if (b->events->on_settings)
                b->events->on_settings(b->userdata);
}

void cluster_settle(struct broker *b) {
        if (b->n_shards == 0 || b->stage != BROKER_SERVING)
                return;

        follow_settings(b);
        if (broker_metadata(b)->state->cluster.n_changes != b->n_cluster_changes) {
                b->n_cluster_changes = broker_metadata(b)->state->cluster.n_changes;
                keep_feature_level(b);
                if (b->stage == BROKER_FAILED)
                        return;
                mesh_touch(b->mesh);
                mesh_settle(b->mesh); /* first, so that no needless link is dialed */
                link_nodes(b);
                look_for_leader(b);
                clock_set_alone(&b->clock, !has_others(b));
                tell_address(b);
                drive_touch(b->drive);
        }
        drive_settle(b->drive);
        mesh_settle(b->mesh);
}

void cluster_on_shard_changed(struct broker *b, struct shard *s, unsigned changes) {
        if (changes & (SHARD_TRANSFER_ENDED | SHARD_ROLE))
                hand_overs_go_on(b, s, /* has_ended= */ (changes & SHARD_TRANSFER_ENDED) != 0);
        if (!b->drive)
                return; /* all ends */
        mesh_touch(b->mesh);
        if (s->number == SHARD_METADATA && changes & SHARD_ROLE) {
                tell_address(b);
                look_for_leader(b);
        }
        drive_touch(b->drive);
}

void cluster_on_link(struct broker *b, uint64_t node_id, bool is_up) {
        if (b->birth)
                birth_on_link(b->birth, node_id, is_up);
        if (b->n_shards > 0) {
                tell_address(b);
                look_for_leader(b);
        }
        drive_touch(b->drive);
}

void cluster_on_refused(struct broker *b,
                        uint64_t node_id,
                        enum drmq_error code,
                        const char *text) {
        (void) node_id;
        if (code == DRMQ_ERROR_REMOVED)
                on_refused(b, -EKEYREVOKED, text);
        else if (code == DRMQ_ERROR_FENCED)
                on_refused(b, -EXDEV, text); /* this process is a clone */
        else if (code == DRMQ_ERROR_WRONG_INCARNATION && !hears_leader(b))
                set_doubted(b, true);
}

void cluster_start(struct broker *b) {
        /* Who is born, and knows the others, has nothing to ask. */
        if (b->birth &&
            (cluster_is_unborn(b) || broker_metadata(b)->state->cluster.nodes.n_nodes == 0))
                birth_start(b->birth);
}

void cluster_free(struct broker *b) {
        io_timer_cancel(b->io, &b->address_timer);
        peers_call_cancel(&b->address_call);
        peers_call_cancel(&b->lost_call);
        io_timer_cancel(b->io, &b->lost_timer);
        b->lost_leader = mem_free(b->lost_leader);
        b->drive = drive_free(b->drive);
        b->splitter = splitter_free(b->splitter);
        b->mesh = mesh_free(b->mesh);
        b->birth = birth_free(b->birth);
        b->no_state = state_free(b->no_state);
        b->birth_record = mem_free(b->birth_record);
        for (size_t i = 0; i < b->n_named; i++)
                mem_free((char *) b->named[i].address);
        b->named = mem_free(b->named);
}
