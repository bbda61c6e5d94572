/* SPDX-License-Identifier: Apache-2.0 */
/* The balancer's plan for clients and for the metrics. */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/cluster/balancer-internal.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/cluster/target-plan.h"
#include "drmqd/core/conn/principal.h"
#include "drmqd/core/node/route.h"

#define NOTE_TEXT_MAX (SPLIT_PROBLEM_MAX + TOPIC_NAME_MAX)

struct note {
        Drmq__Proto__BalanceNote m;
        char text[NOTE_TEXT_MAX];
};

/* A response with the memory that it points to. */
struct status {
        Drmq__Proto__BalanceResponse m;
        Drmq__Proto__BalanceNode *nodes;
        Drmq__Proto__BalanceMove *moves;
        Drmq__Proto__BalanceSplit *splits;
        struct note *notes;
};

static void status_done(struct status *s) {
        mem_free(s->nodes);
        mem_free(s->moves);
        mem_free(s->splits);
        mem_free(s->notes);
        mem_free((void *) s->m.split);
        mem_free((void *) s->m.note);
        mem_free((void *) s->m.node);
        mem_free((void *) s->m.move);
        mem_free(s->m.pinned_shard);
        mem_free(s->m.crowded_shard);
        mem_free(s->m.degraded_shard);
}

static const char *node_state(const struct balance_node *n) {
        if (n->health == BALANCE_DEAD)
                return "dead";
        if (n->health == BALANCE_DOWN)
                return "down";
        return node_state_name(n->state);
}

static void add_nodes(struct status *s, struct balancer *x) {
        const struct shard *metadata = broker_metadata(x->broker);
        const struct raft_membership *voters = raft_membership(metadata->raft);
        const struct balancer_plan *p = &x->plan;

        for (size_t i = 0; i < p->n_nodes; i++) {
                const struct balance_node *n = p->nodes + i;
                const struct cluster_node *c = cluster_node(&metadata->state->cluster, n->id);
                const struct raft_member *member = membership_find(voters, n->id, c->incarnation);
                const struct node_record *record = node_record_get(x, n->id);
                Drmq__Proto__BalanceNode *m = s->m.node[s->m.n_node++] = s->nodes + i;

                drmq__proto__balance_node__init(m);
                m->node_id = n->id;
                m->rack = (char *) c->labels.rack;
                m->roles = (char *) node_roles_name(c->labels.only_role);
                m->state = (char *) node_state(n);
                m->is_metadata_voter = member && member->flags & RAFT_VOTER;
                m->disk_bytes = n->disk_bytes;
                m->free_bytes = n->free_bytes;
                m->is_nearly_full = balance_lacks_room(n, n->free_bytes, 0);
                m->down_usec = record->is_up ? 0 : io_now(x->broker->io) - record->silent_usec;
        }
}

static bool is_degraded(const struct balancer_plan *p, const struct balance_shard *s) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (p->nodes[s->nodes[i]].health >= BALANCE_DOWN)
                        return true;
        return false;
}

/* A node's figures count the replicas that vote now, so they change as the moves finish. */
static void add_shards(struct status *s, struct balancer *x) {
        const struct balancer_plan *p = &x->plan;

        for (const struct balance_shard *k = p->shards; k < p->shards + p->n_shards; k++) {
                const uint64_t leader = k->has_leader ? shard_record_get(x, k->number)->leader : 0;
                const uint32_t *nodes = k->has_leader ? k->holders : k->nodes;

                for (unsigned i = 0; i < (k->has_leader ? k->n_holders : k->n_nodes); i++) {
                        Drmq__Proto__BalanceNode *m = s->nodes + nodes[i];

                        m->n_replicas++;
                        m->n_bytes += k->n_bytes;
                        m->n_leaders += m->node_id == leader;
                        m->load += m->node_id == leader ? k->load : 0;
                        m->n_led_partitions += m->node_id == leader
                                                       ? broker_metadata_state(x->broker)
                                                                 ->n_shard_partitions[k->number]
                                                       : 0;
                }
                if (k->is_pinned)
                        s->m.pinned_shard[s->m.n_pinned_shard++] = k->number;
                if (balance_rack_pairs(p->nodes, k) > 0)
                        s->m.crowded_shard[s->m.n_crowded_shard++] = k->number;
                if (is_degraded(p, k))
                        s->m.degraded_shard[s->m.n_degraded_shard++] = k->number;
        }
}

static Drmq__Proto__BalanceMove *
add_move(struct status *s, const struct balancer_plan *p, const struct balance_move *move) {
        Drmq__Proto__BalanceMove *m = s->moves + s->m.n_move;

        drmq__proto__balance_move__init(m);
        m->shard = p->shards[move->shard].number;
        m->from_node_id = move->from != BALANCE_NONE ? p->nodes[move->from].id : 0;
        m->to_node_id = p->nodes[move->to].id;
        m->reason = (char *) balance_reason_name(move->reason);
        m->is_leadership = move->is_leadership;
        m->total_bytes = move->is_leadership ? 0 : p->shards[move->shard].n_bytes;
        s->m.move[s->m.n_move++] = m;
        return m;
}

static Drmq__Proto__BalanceSplit *
add_split(struct status *s, uint64_t shard, uint64_t n_partitions, enum balance_reason reason) {
        Drmq__Proto__BalanceSplit *m = s->splits + s->m.n_split;

        drmq__proto__balance_split__init(m);
        m->shard = shard;
        m->n_partitions = n_partitions;
        m->reason = (char *) balance_reason_name(reason);
        m->stage = (char *) "planned";
        return s->m.split[s->m.n_split++] = m;
}

static void add_splits(struct status *s, struct balancer *x) {
        const struct balancer_plan *p = &x->plan;

        MAP_FOREACH(&broker_metadata_state(x->broker)->cluster.splits, i) {
                const struct split *split = CONTAINER_OF(i, struct split, by_parent);
                const struct shard_record *record = shard_record_get(x, split->parent);
                Drmq__Proto__BalanceSplit *m = add_split(
                        s,
                        split->parent,
                        split->n_ids,
                        record && record->split_child == split->child ? record->split_reason
                                                                      : BALANCE_OTHER);
                struct split_progress progress;

                split_progress(x->broker, split, &progress);
                m->new_shard = split->child;
                m->stage = (char *) split_stage_name(progress.stage);
                m->total_bytes = progress.total_bytes;
                m->done_bytes =
                        progress.total_bytes - MIN(progress.left_bytes, progress.total_bytes);
        }
        if (p->has_split)
                (void) add_split(
                        s, p->shards[p->split.shard].number, p->n_leaving, p->split.reason);
}

/* Whether the shard's split, or the change that its partitions need, is held up. */
static bool find_problem(struct balancer *x,
                         const struct shard_record *record,
                         char ret[static NOTE_TEXT_MAX]) {
        const struct split *split =
                split_of_shard(&broker_metadata_state(x->broker)->cluster, record->number);
        struct split_progress progress = {};
        char node[32] = "";

        ret[0] = '\0';
        if (split)
                split_progress(x->broker, split, &progress);
        if (progress.node_id != 0)
                (void) snprintf(node, sizeof(node), " (node %" PRIu64 ")", progress.node_id);
        if (progress.obstacle != SPLIT_OBSTACLE_NONE)
                (void) snprintf(ret,
                                NOTE_TEXT_MAX,
                                "The split waits because %s%s",
                                split_obstacle_text(progress.obstacle),
                                node);
        else if (record->verifying_node != 0)
                (void) snprintf(ret,
                                NOTE_TEXT_MAX,
                                "The departing replica stays until node %" PRIu64
                                " has verified its own",
                                record->verifying_node);
        else if (!split && record->targets.unmet_id != 0)
                (void) snprintf(ret, NOTE_TEXT_MAX, "%s", record->problem);
        return ret[0] != '\0';
}

/* Names the partition at fault, if the client may see it. */
static void describe_unit(struct note *n, struct request *r, const struct spread_note *why) {
        const struct topic_partition *p =
                state_topic_partition(broker_metadata_state(r->broker), why->unit->id);
        const bool is_large = why->obstacle == SPREAD_TOO_LARGE;
        char name[TOPIC_NAME_MAX + 32] = "A partition", amount[FORMAT_MAX];

        if (p && conn_may(r->conn, RIGHT_DESCRIBE, RESOURCE_TOPIC, p->topic->name)) {
                n->m.topic = p->topic->name;
                n->m.partition = p->number;
                (void) snprintf(name,
                                sizeof(name),
                                "Partition %" PRIu32 " of %s",
                                p->number,
                                p->topic->name);
        }
        n->m.kind = (char *) (is_large ? "too-large" : "too-busy");
        (void) snprintf(n->text,
                        sizeof(n->text),
                        "%s%s is too %s to be evened out (%s%s)",
                        name,
                        why->unit->n_partitions > 1 ? ", with those that must stay with it," : "",
                        is_large ? "large" : "busy",
                        format_bytes(amount, is_large ? why->unit->live_bytes : why->unit->load),
                        is_large ? "" : "/s");
}

static void set_note(struct note *n, const char *kind, const char *text) {
        n->m.kind = (char *) kind;
        (void) snprintf(n->text, sizeof(n->text), "%s", text);
}

static void add_notes(struct status *s, struct balancer *x, struct request *r) {
        const struct balancer_plan *p = &x->plan;

        for (size_t i = 0; i < p->n_shards; i++) {
                const struct shard_record *record = shard_record_get(x, p->shards[i].number);
                const enum spread_obstacle obstacle =
                        p->has_split ? SPREAD_NO_OBSTACLE : p->notes[i].obstacle;
                const bool is_unsplit = p->lacks_split && i == p->split.shard;
                struct note *n = s->notes + s->m.n_note;

                drmq__proto__balance_note__init(&n->m);
                if (find_problem(x, record, n->text))
                        n->m.kind = (char *) "waiting";
                else if (record->targets.is_held)
                        set_note(
                                n,
                                "assigned",
                                "A client assigned its nodes. It stays there until a node is added, or until topics alter --replicas");
                else if (is_unsplit || (obstacle == SPREAD_NO_ROOM && x->spread_after_usec == 0))
                        set_note(
                                n,
                                "unsplit",
                                "It is not split, because cluster.spread_after is off; see drmq.conf(5)");
                else if (obstacle == SPREAD_NO_ROOM && !spread_fits_disks(x, p->shards + i))
                        set_note(
                                n,
                                "unsplit",
                                "It is not split, because the disks could not hold another shard of log.max_bytes");
                else if (obstacle == SPREAD_NO_ROOM)
                        set_note(
                                n,
                                "unsplit",
                                io_now(x->broker->io) < record->retry_usec && record->problem[0]
                                        ? record->problem
                                        : "It is not split, because there are already two shards per data node with its replica count");
                else if (obstacle != SPREAD_NO_OBSTACLE)
                        describe_unit(n, r, p->notes + i);
                else
                        continue;
                n->m.shard = record->number;
                n->m.text = n->text;
                s->m.note[s->m.n_note++] = &n->m;
        }
}

static void add_disk_notes(struct status *s, struct balancer *x) {
        for (uint32_t i = 0; i < x->plan.n_nodes; i++) {
                struct note *n = s->notes + s->m.n_note;
                const struct balance_shard *k = disks_explain(x, i, n->text);

                if (!k)
                        continue;
                drmq__proto__balance_note__init(&n->m);
                n->m.shard = k->number;
                n->m.kind = (char *) "full";
                n->m.text = n->text;
                n->text[0] = 'T'; /* a note is a sentence, and a problem is a clause */
                s->m.note[s->m.n_note++] = &n->m;
        }
}

/* Whether every shard that can have a leader has reported, and has no member left to remove. */
static bool is_quiet(struct balancer *x) {
        const struct balancer_plan *p = &x->plan;

        for (const struct balance_shard *k = p->shards; k < p->shards + p->n_shards; k++)
                if (k->has_leader ? shard_record_get(x, k->number)->n_members > k->n_nodes
                                  : !is_degraded(p, k))
                        return false;
        return p->is_complete;
}

static bool takes_replicas(const struct status *s, const struct balancer_plan *p, size_t i) {
        return p->nodes[i].state == NODE_ACTIVE && p->nodes[i].health < BALANCE_DOWN &&
               p->nodes[i].has_data_role && !s->nodes[i].is_nearly_full;
}

/* Nodes are comparable if they take replicas and have the same rack, or both have none. */
static uint32_t replica_spread(const struct status *s, const struct balancer_plan *p) {
        uint32_t spread = 0;

        for (size_t a = 0; a < p->n_nodes; a++)
                for (size_t b = 0; b < p->n_nodes; b++)
                        if (s->nodes[a].n_replicas > s->nodes[b].n_replicas + spread &&
                            takes_replicas(s, p, a) && takes_replicas(s, p, b) &&
                            streq(s->nodes[a].rack, s->nodes[b].rack))
                                spread = s->nodes[a].n_replicas - s->nodes[b].n_replicas;
        return spread;
}

static const char *state_name(const struct status *s, struct balancer *x) {
        if (s->m.is_paused)
                return "paused";
        if (x->plan.is_suspended)
                return "suspended";
        if (s->m.n_move > 0 || s->m.n_split > 0 || s->m.n_pending_partitions > 0)
                return "moving";
        if (s->m.n_degraded_shard > 0)
                return "degraded";
        return is_quiet(x) ? "balanced" : "measuring";
}

static int fill_status(struct status *s, struct balancer *x, struct request *r) {
        const size_t n_splits = broker_metadata_state(x->broker)->cluster.splits.n_nodes + 1;
        const struct balancer_plan *p = balancer_plan(x);

        if (!p)
                return -ENOMEM;
        s->nodes = new (Drmq__Proto__BalanceNode, p->n_nodes + 1);
        s->m.node = new (Drmq__Proto__BalanceNode *, p->n_nodes + 1);
        s->moves = new (Drmq__Proto__BalanceMove, p->n_running + p->n_moves + 1);
        s->m.move = new (Drmq__Proto__BalanceMove *, p->n_running + p->n_moves + 1);
        s->m.pinned_shard = new (uint64_t, p->n_shards + 1);
        s->m.crowded_shard = new (uint64_t, p->n_shards + 1);
        s->m.degraded_shard = new (uint64_t, p->n_shards + 1);
        s->splits = new (Drmq__Proto__BalanceSplit, n_splits);
        s->m.split = new (Drmq__Proto__BalanceSplit *, n_splits);
        s->notes = new (struct note, p->n_shards + p->n_nodes + 1);
        s->m.note = new (Drmq__Proto__BalanceNote *, p->n_shards + p->n_nodes + 1);
        if (!s->splits || !s->m.split || !s->notes || !s->m.note || !s->nodes || !s->m.node ||
            !s->moves || !s->m.move || !s->m.pinned_shard || !s->m.crowded_shard ||
            !s->m.degraded_shard)
                return -ENOMEM;

        add_nodes(s, x);
        add_shards(s, x);
        for (size_t i = 0; i < p->n_running; i++) {
                Drmq__Proto__BalanceMove *m = add_move(s, p, &p->running[i].move);

                m->is_running = true;
                m->done_bytes = p->running[i].done_bytes;
        }
        for (size_t i = 0; i < p->n_moves; i++)
                (void) add_move(s, p, p->moves + i);
        add_splits(s, x);
        add_notes(s, x, r);
        add_disk_notes(s, x);

        s->m.n_pending_partitions = p->n_pending;
        s->m.node_id = datadir_identity(x->broker->datadir)->node_id;
        s->m.replace_after_usec = x->replace_after_usec;
        s->m.is_paused = broker_metadata_state(x->broker)->cluster.is_balancer_paused;
        s->m.replica_spread = replica_spread(s, p);
        s->m.state = (char *) state_name(s, x);
        return 0;
}

/* Fails the request unless this node runs the balancer. */
static bool is_running(struct request *r) {
        struct broker *b = r->broker;
        struct balancer *x = b->balancer;
        enum drmq_error code = broker_refusal(b, broker_metadata(b));

        if (code != DRMQ_ERROR_NONE) {
                request_fail_of(r, SHARD_METADATA, code, "%s", drmq_error_text(code));
                return false;
        }
        balancer_look(x);

        if (x->nodes.n_nodes < 2)
                balancer_poll(x);
        return true;
}

void handle_balance(struct request *r) {
        _cleanup_(status_done) struct status s = { .m = DRMQ__PROTO__BALANCE_RESPONSE__INIT };

        if (!is_running(r))
                return;
        /* The plan must know of a topic that has just been created, or it would call the cluster balanced. */
        r->broker->balancer->is_stale |= r->broker->balancer->n_summed_partitions !=
                                         broker_metadata_state(r->broker)->topic_partitions.n_nodes;
        if (fill_status(&s, r->broker->balancer, r) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &s.m, NULL, 0, NULL, 0);
}

/* The part of @n_bytes that the shard's new replicas have on average. */
static uint64_t
copied_part(const struct cluster_shard *s, const struct shard_record *record, uint64_t n_bytes) {
        uint64_t done = 0;
        unsigned n = 0;

        for (unsigned i = 0; i < s->n_nodes; i++) {
                const struct member_record *m = shard_record_member(record, s->nodes[i]);

                n += !m || !m->is_voter;
                done += m && !m->is_voter ? MIN(m->done_bytes, record->n_bytes) : 0;
        }
        return n > 0 ? (uint64_t) ((unsigned __int128) n_bytes * done / (n * record->n_bytes ?: 1))
                     : n_bytes;
}

static void
add_partition(struct balancer *x, const struct topic_partition *p, Drmq__Proto__TopicReplicas *m) {
        const struct state *metadata = broker_metadata_state(x->broker);
        const struct cluster_shard *s = cluster_shard(&metadata->cluster, p->shard);
        const struct shard_record *record = s ? shard_record_get(x, p->shard) : NULL;
        const struct partition_record *measured = partition_record_find(x, p->id);
        const struct target *t = target_pending(metadata, p->id);
        const uint64_t n_bytes = measured ? measured->peak_bytes : 0;
        char problem[NOTE_TEXT_MAX];
        unsigned n_voters = 0, n_asked;

        if (!record)
                return;
        for (unsigned i = 0; i < record->n_members; i++)
                n_voters += record->members[i].is_voter;
        n_voters = n_voters ?: s->n_nodes;
        m->min_replicas = MIN(m->min_replicas ?: n_voters, n_voters);
        m->max_replicas = MAX(m->max_replicas, s->n_replicas);
        /* A shard has fewer than its class if nodes are missing, as after a restore. */
        n_asked = t ? replica_wish_count(&t->wish) : s->class.n_replicas;
        m->asked_replicas = MAX(m->asked_replicas, n_asked);
        m->replicas = MAX(m->replicas, n_asked ?: s->n_replicas);
        m->is_rack_aware |= (t ? t->wish.class : s->class).is_rack_aware;
        m->total_bytes += n_bytes;
        if (!t) {
                m->done_bytes += n_bytes;
                return;
        }

        if (m->n_pending++ == 0)
                m->step = (char *) "waiting";
        if (split_of_shard(&metadata->cluster, p->shard))
                m->step = (char *) "splitting";
        else if (target_is_met(&metadata->cluster, s, &t->wish)) {
                m->step = (char *) "copying";
                m->done_bytes += copied_part(s, record, n_bytes);
        }
        if (!m->problem && find_problem(x, record, problem))
                m->problem = mem_strdup(problem);
}

/* Returns what is wrong with the replicas of a topic that has no pending change, in new memory, or NULL. */
static char *find_defect(struct balancer *x, const struct topic *t) {
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct shard_record *record = shard_record_get(x, t->partitions[i]->shard);

                if (record && record->is_unrepairable)
                        return mem_asprintf(
                                "Shard %" PRIu64
                                " has corrupt data that no reachable replica can repair; see drmqctl scrub status",
                                record->number);
                if (record && record->unverified_node != 0)
                        return mem_asprintf("The replica of shard %" PRIu64 " on node %" PRIu64
                                            " could not be verified; see drmqctl status",
                                            record->number,
                                            record->unverified_node);
        }
        return NULL;
}

void handle_replicas(struct request *r) {
        Drmq__Proto__ReplicasResponse m = DRMQ__PROTO__REPLICAS_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__ReplicasRequest *q = NULL;
        _cleanup_(mem_freep) Drmq__Proto__TopicReplicas *topics = NULL, **pointers = NULL;
        struct balancer *x = r->broker->balancer;
        size_t n_partitions = 0;

        if (request_await_lead(r, handle_replicas) ||
            !request_unpack(r, &drmq__proto__replicas_request__descriptor, (void **) &q) ||
            !is_running(r))
                return;
        for (size_t i = 0; i < q->n_topic; i++) {
                const struct topic *t = state_topic(broker_metadata_state(r->broker), q->topic[i]);

                if (!t) {
                        request_fail(r,
                                     DRMQ_ERROR_UNKNOWN_TOPIC,
                                     "Topic \"%.249s\" does not exist",
                                     q->topic[i]);
                        return;
                }
                n_partitions += t->n_partitions;
        }
        if (n_partitions > TARGET_PARTITIONS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "One request can name at most %u partitions",
                             TARGET_PARTITIONS_MAX);
                return;
        }
        topics = new (Drmq__Proto__TopicReplicas, q->n_topic + 1);
        m.topic = pointers = new (Drmq__Proto__TopicReplicas *, q->n_topic + 1);
        if (!topics || !pointers || !balancer_plan(x)) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        for (; m.n_topic < q->n_topic; m.n_topic++) {
                const struct topic *t =
                        state_topic(broker_metadata_state(r->broker), q->topic[m.n_topic]);
                Drmq__Proto__TopicReplicas *to = pointers[m.n_topic] = topics + m.n_topic;

                drmq__proto__topic_replicas__init(to);
                to->n_partitions = t->n_partitions;
                to->step = (char *) "done";
                to->problem = NULL;
                for (uint32_t i = 0; i < t->n_partitions; i++)
                        add_partition(x, t->partitions[i], to);
                if (to->n_pending == 0)
                        to->problem = find_defect(x, t);
        }
        request_answer(r, &m, NULL, 0, NULL, 0);
        for (size_t i = 0; i < m.n_topic; i++)
                mem_free(topics[i].problem);
}

/* Reports the last plan and makes no new one, because a probe must be cheap. */
void balancer_stats(const struct balancer *x, struct balancer_stats *ret) {
        const struct balancer_plan *p = &x->plan;

        *ret = (struct balancer_stats){ .n_planned = p->n_moves + p->has_split,
                                        .n_running = p->n_running + p->is_splitting };
        memcpy(ret->n_started, x->n_started, sizeof(ret->n_started));
        for (size_t i = 0; i < p->n_nodes; i++)
                ret->n_dead_nodes += p->nodes[i].health == BALANCE_DEAD;
        for (size_t i = 0; i < p->n_shards; i++)
                ret->n_crowded_shards += balance_rack_pairs(p->nodes, p->shards + i) > 0;
}
