/* SPDX-License-Identifier: Apache-2.0 */
/* The broker and its links to other nodes: what arrives goes to shards and handlers. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/feature-level.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/mesh.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/native.h"
#include "drmqd/core/front/relay.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/peer/endpoints.h"
#include "drmqd/core/peering.h"
#include "drmqd/core/repair/marks.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/report/watch.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "state/cluster/cluster.h"

static void on_rows(void *userdata, const struct raft_message *rows, size_t n) {
        struct broker *b = userdata;

        for (size_t i = 0; i < n; i++) {
                struct shard *s = broker_find_shard(b, rows[i].group);

                if (s)
                        shard_on_message(s, rows + i);
        }
}

static void on_append(void *userdata, const struct raft_message *row, struct slice body) {
        struct broker *b = userdata;
        struct shard *s = broker_find_shard(b, row->group);

        int r;

        if (!s)
                return;
        r = shard_on_append(s, row, body);
        if (r == -EBADMSG || r == -EPROTO)
                peers_end(b->peers, row->from, r, "it sent invalid log entries");
        /* else what was not taken is sent again */
}

static void on_request(void *userdata, struct link *l, struct frame *f) {
        if (request_new_of_peer(userdata, l, f) < 0)
                link_end(l, -ENOMEM, "out of memory for its request");
}

static void on_requests_gone(void *userdata, struct list *requests) {
        relay_on_link_gone(userdata, requests);
        requests_on_peer_gone(requests);
}

/* All shards lie on one disk; one of them may have noticed. */
static enum room first_room(const struct broker *b) {
        enum room room = ROOM_ORDINARY;

        for (size_t i = 0; i < b->n_shards; i++)
                while (room < _ROOM_MAX && !shard_log_has_room(b->shards[i]->log, room, 0))
                        room++;
        return room;
}

/* How many replicas are damaged here, and not about to be whole; which, where @ret is not NULL. */
static size_t list_damaged(const struct broker *b, uint64_t *ret) {
        size_t n = 0;

        for (size_t i = 0; i < b->n_shards; i++)
                if (shard_is_damaged(b->shards[i]) && !b->shards[i]->heals) {
                        if (ret)
                                ret[n] = b->shards[i]->number;
                        n++;
                }
        return n;
}

/* @rows and ping->compaction have room for all shards. */
static void fill_compactions(const struct broker *b,
                             Drmq__Proto__PeerCompaction *rows,
                             Drmq__Proto__PeerPing *ping) {
        for (size_t i = 0; i < b->n_shards; i++) {
                struct compactor_report report;

                if (!compactor_report(cleaner_compactor(b->shards[i]->cleaner), &report))
                        continue;
                drmq__proto__peer_compaction__init(rows + i);
                rows[i].shard = b->shards[i]->number;
                rows[i].compacted_index = report.compacted_index;
                rows[i].wanted_index = report.wanted_index;
                ping->compaction[ping->n_compaction++] = rows + i;
        }
}

static void on_compaction(struct broker *b,
                          uint64_t node_id,
                          uint64_t incarnation,
                          const Drmq__Proto__PeerCompaction *row) {
        const struct shard *s = broker_find_shard(b, row->shard);

        if (s)
                compactor_on_report(cleaner_compactor(s->cleaner),
                                    &(struct compactor_report){
                                            .node_id = node_id,
                                            .incarnation = incarnation,
                                            .compacted_index = row->compacted_index,
                                            .wanted_index = row->wanted_index,
                                    });
}

/* The newest checkpoints, of the shards that the other one has too; and what is wrong here. */
static void
write_ping(void *userdata, uint64_t node_id, uint64_t incarnation, struct byte_writer *w) {
        _cleanup_(mem_freep) Drmq__Proto__PeerCheckpoint *rows = NULL;
        _cleanup_(mem_freep) Drmq__Proto__PeerCheckpoint **pointers = NULL;
        Drmq__Proto__PeerPing ping = DRMQ__PROTO__PEER_PING__INIT;
        _cleanup_(byte_writer_done) struct byte_writer gossip = {};
        const struct broker *b = userdata;
        _cleanup_(mem_freep) uint64_t *damaged = new (uint64_t, b->n_shards + 1);
        _cleanup_(mem_freep) Drmq__Proto__PeerLag *lags = watch_lags(b, &ping.n_lag);
        _cleanup_(mem_freep) Drmq__Proto__PeerLag **lag_pointers =
                new (Drmq__Proto__PeerLag *, ping.n_lag + 1);
        _cleanup_(mem_freep) Drmq__Proto__PeerCompaction *compactions =
                new (Drmq__Proto__PeerCompaction, b->n_shards + 1);
        _cleanup_(mem_freep) Drmq__Proto__PeerCompaction **compaction_pointers =
                new (Drmq__Proto__PeerCompaction *, b->n_shards + 1);
        struct endpoint_hints hints;
        struct slow_ping speed;
        _cleanup_(ping_marks_done) struct ping_marks marks = {};

        rows = new (Drmq__Proto__PeerCheckpoint, b->n_shards + 1);
        pointers = new (Drmq__Proto__PeerCheckpoint *, b->n_shards + 1);
        if (!rows || !pointers || !damaged || !lags || !lag_pointers || !compactions ||
            !compaction_pointers)
                return;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                Drmq__Proto__PeerCheckpoint *to = rows + ping.n_checkpoint;

                drmq__proto__peer_checkpoint__init(to);
                to->shard = s->number;
                if (!shard_checkpoint_hash(s, &to->index, &to->hash) ||
                    !membership_find(raft_membership(s->raft), node_id, incarnation))
                        continue;
                pointers[ping.n_checkpoint++] = to;
        }
        ping.checkpoint = pointers;
        ping.time_ms = io_wall_ms(b->io);
        ping.first_room = first_room(b);
        ping.is_below_reserve = ping.first_room != ROOM_ORDINARY;
        ping.has_corruption = b->scrubber && scrubber_has_corruption(b->scrubber);
        ping.has_certificate_problem = auth_certificate_problem(b) != NULL;
        ping.damaged_shard = damaged;
        ping.n_damaged_shard = list_damaged(b, damaged);
        for (size_t i = 0; i < ping.n_lag; i++)
                lag_pointers[i] = lags + i;
        ping.lag = lag_pointers;
        ping.compaction = compaction_pointers;
        fill_compactions(b, compactions, &ping);
        listeners_fill_ping(b, &ping);
        endpoints_fill_ping(b->peers, node_id, &hints, &ping);
        marks_fill_ping(b, node_id, incarnation, &marks, &ping);
        slowness_fill_ping(b->slowness, node_id, &speed, &ping);
        mesh_write_ping(b->mesh, node_id, &gossip);
        if (!gossip.failed)
                ping.gossip = (ProtobufCBinaryData){ gossip.size, gossip.data };
        (void) message_pack(&ping, w); /* @w knows */
}

static bool says_damaged(const Drmq__Proto__PeerPing *ping, uint64_t shard) {
        for (size_t i = 0; i < ping->n_damaged_shard; i++)
                if (ping->damaged_shard[i] == shard)
                        return true;
        return false;
}

static int on_ping(void *userdata, uint64_t node_id, uint64_t incarnation, struct slice header) {
        _cleanup_(message_freep) Drmq__Proto__PeerPing *ping = NULL;
        struct broker *b = userdata;
        int r;

        r = message_unpack(&drmq__proto__peer_ping__descriptor, header, (void **) &ping);
        if (r < 0)
                return r == -EBADMSG ? r : 0; /* without memory: the next one */

        clock_hear(&b->clock, node_id, ping->time_ms);
        listeners_on_ping(b, node_id, ping);
        if (endpoints_on_ping(b->peers, node_id, ping))
                drive_touch(b->drive);
        marks_on_ping(b, node_id, ping);
        if (peers_life_is_up(b->peers, node_id, incarnation))
                slowness_on_ping(b->slowness, node_id, ping);
        for (size_t i = 0; i < ping->n_checkpoint; i++) {
                const Drmq__Proto__PeerCheckpoint *c = ping->checkpoint[i];
                struct shard *s = broker_find_shard(b, c->shard);

                if (s)
                        shard_on_checkpoint_hash(s,
                                                 &(struct shard_heard){
                                                         .node_id = node_id,
                                                         .incarnation = incarnation,
                                                         .index = c->index,
                                                         .hash = c->hash,
                                                 });
        }
        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard *s = b->shards[i];

                if (s->raft)
                        raft_set_reluctant(s->raft,
                                           peers_has_moved(b->peers, s->node_id) ||
                                                   broker_slow_mark(b, s->node_id));
                shard_on_damage(s, node_id, incarnation, says_damaged(ping, s->number));
                if (shard_on_space(s,
                                   node_id,
                                   incarnation,
                                   (enum room) MIN(ping->first_room, (uint32_t) _ROOM_MAX)))
                        drive_touch(b->drive);
        }
        for (size_t i = 0; i < ping->n_compaction; i++)
                on_compaction(b, node_id, incarnation, ping->compaction[i]);
        if (b->scrubber)
                scrubber_on_ping(b->scrubber, node_id, ping->has_corruption);
        auth_on_ping(b, node_id, ping->has_certificate_problem);
        watch_on_lags(b, node_id, ping->lag, ping->n_lag);
        return mesh_on_ping(b->mesh, node_id, ping->gossip.data, ping->gossip.len);
}

static void on_link(void *userdata, const struct peer_event *e) {
        struct broker *b = userdata;

        if (e->lane == PEER_CONTROL) {
                /* After a reboot of that node, an idle BULK lane leads nowhere, and only a write shows it. This
                 * comes before the gossip for the new link is queued, because the ping may be lost. */
                if (e->error == 0)
                        peers_ping_node(b->peers, e->node_id, PEER_BULK);
                if (b->mesh)
                        mesh_on_link(b->mesh, e->node_id, e->error == 0);
                if (!e->is_optional)
                        watch_on_link(userdata, e->node_id, e->error == 0, e->why);
                marks_on_link(b, e);
                if (e->error < 0)
                        slowness_on_link_down(b->slowness, e->node_id);
                for (size_t i = 0; i < b->n_shards; i++)
                        shard_on_link(b->shards[i], e->node_id, e->error == 0);
                if (b->drive)
                        drive_touch(b->drive);
        }
        if (e->lane == PEER_BULK)
                cluster_on_link(userdata, e->node_id, e->error == 0);
        /* The node needs our listeners for its clients, and there may be no CONTROL lane to it. */
        if (e->lane == PEER_BULK && e->error == 0 && b->listeners)
                peers_ping_node(b->peers, e->node_id, PEER_BULK);
}

/* In turn: one that is busy has enough for all the room that there is, again and again. */
static void on_room(void *userdata, uint64_t node_id, uint64_t incarnation, uint64_t group) {
        struct broker *b = userdata;
        size_t first = 0;

        (void) node_id;
        (void) incarnation;
        while (first < b->n_shards && b->shards[first]->number <= group)
                first++;
        for (size_t i = 0; i < b->n_shards; i++)
                shard_on_room(b->shards[(first + i) % b->n_shards]);
}

/* Shard 0 may say so later than the log of a shard: it may be that very node that is needed to go
 * on. */
static bool is_member(void *userdata, uint64_t node_id, uint64_t incarnation) {
        const struct broker *b = userdata;

        /* Who hears no leader may lack the very entry that tells of it. */
        if (b->is_doubted)
                return true;
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->raft &&
                    membership_find(raft_membership(b->shards[i]->raft), node_id, incarnation))
                        return true;
        return false;
}

static void on_refused(void *userdata, uint64_t node_id, enum drmq_error code, const char *text) {
        cluster_on_refused(userdata, node_id, code, text);
}

static bool needs_link(void *userdata, uint64_t node_id) {
        const struct broker *b = userdata;

        return !b->mesh || mesh_needs_link(b->mesh, node_id);
}

static bool is_reported_up(void *userdata, uint64_t node_id) {
        const struct broker *b = userdata;

        return b->mesh && mesh_reports_up(b->mesh, node_id);
}

static void on_event_done(void *userdata) {
        broker_settle(userdata);
}

static const struct peers_events peers_events = {
        .on_rows = on_rows,
        .on_append = on_append,
        .on_request = on_request,
        .on_requests_gone = on_requests_gone,
        .write_ping = write_ping,
        .on_ping = on_ping,
        .on_link = on_link,
        .on_room = on_room,
        .on_refused = on_refused,
        .is_member = is_member,
        .needs_link = needs_link,
        .is_reported_up = is_reported_up,
        .on_event_done = on_event_done,
};

void peering_settle(struct broker *b) {
        const enum room room = first_room(b);
        const size_t n_damaged = list_damaged(b, /* ret= */ NULL);

        /* Who leads goes on taking messages, and who is damaged waits for us, until they know. */
        if (room != b->told_room || n_damaged != b->n_damaged_told) {
                b->told_room = room;
                b->n_damaged_told = n_damaged;
                peers_ping(b->peers);
                drive_touch(b->drive);
        }
        peers_settle(b->peers);
}

/* ---- What shards send ---- */

static void transport_send(void *userdata, const struct raft_message *m) {
        struct broker *b = userdata;

        peers_send(b->peers, m);
}

static bool transport_has_room(void *userdata, uint64_t node_id, uint64_t incarnation) {
        const struct broker *b = userdata;

        return peers_has_room(b->peers, node_id, incarnation);
}

static usec_t transport_round_trip_usec(void *userdata, uint64_t node_id) {
        const struct broker *b = userdata;

        return peers_round_trip_usec(b->peers, node_id);
}

static usec_t transport_full_since(void *userdata, uint64_t node_id, uint64_t incarnation) {
        const struct broker *b = userdata;

        return peers_full_since(b->peers, node_id, incarnation);
}

static int transport_send_append(void *userdata,
                                 const struct raft_message *m,
                                 const struct slice *entries,
                                 size_t n) {
        struct broker *b = userdata;

        return peers_send_append(b->peers, m, entries, n);
}

/* The nodes that the command line names: until the cluster's own list is known. */
static int peering_name(struct broker *b, const struct broker_config *config, char **reterr_what) {
        _cleanup_(mem_freep) struct peer_node *nodes = NULL;
        const uint64_t node_id = datadir_identity(b->datadir)->node_id;
        size_t n = 0;
        int r;

        if (config->n_nodes == 0)
                return 0;

        nodes = new0(struct peer_node, config->n_nodes);
        if (!nodes)
                return -ENOMEM;
        for (size_t i = 0; i < config->n_nodes; i++) {
                if (config->nodes[i].node_id == node_id)
                        continue; /* all nodes may be given the same list */
                nodes[n].node_id = config->nodes[i].node_id;
                nodes[n++].address = config->nodes[i].address;
        }
        b->has_peers = n > 0;
        r = peers_set(b->peers, nodes, n);
        if (r == -EINVAL)
                *reterr_what = mem_strdup("the address of a peer is malformed");
        for (size_t i = 0; r >= 0 && i < n; i++) {
                nodes[i].address = mem_strdup(nodes[i].address);
                if (!nodes[i].address)
                        r = -ENOMEM;
                else
                        b->n_named++;
        }
        b->named = TAKE_PTR(nodes);
        return r;
}

int peering_open(struct broker *b, const struct broker_config *config, char **reterr_what) {
        const struct node_identity *id = datadir_identity(b->datadir);
        struct peers_config c = {
                .io = b->io,
                .node_id = id->node_id,
                .incarnation = identity_incarnation(id),
                .address = b->advertise,
                .listen_ip = config->listen_ip,
                .version = b->version,
                .labels = b->labels,
                .secret = config->secret,
                .secret_bytes = config->secret_bytes,
                .must_have_secret = config->must_have_secret,
                .whole_bytes = config->peer_whole_bytes,
                .feature_level_min = FEATURE_LEVEL_FLOOR,
                .feature_level_max = config->feature_level > 0 ? (uint32_t) config->feature_level
                                                               : FEATURE_LEVEL_MAX,
                .tracer = b->tracer,
        };
        int r;

        memcpy(c.cluster_id, id->cluster_id, sizeof(c.cluster_id));
        r = peers_new(&c, &peers_events, b, &b->peers);
        if (r < 0)
                return r;

        b->transport = (struct shard_transport){
                .userdata = b,
                .send = transport_send,
                .has_room = transport_has_room,
                .round_trip_usec = transport_round_trip_usec,
                .full_since = transport_full_since,
                .send_append = transport_send_append,
        };
        return peering_name(b, config, reterr_what);
}
