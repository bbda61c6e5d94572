/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A group of rafts on a network and disks of their own, for scripts and for runs by chance. Time is
 * the world's: it goes from one event to the next. Logs are arrays of (term, value); what is not on
 * disk is lost by a crash.
 *
 * The checkers stand outside of raft and look at every step:
 *   - one leader a term (thesis, figure 3.2: election safety),
 *   - what is committed anywhere is the same everywhere (state machine safety), and on the disks of
 *     a quorum when a leader first says so,
 *   - a new leader has all of it (leader completeness),
 *   - equal (index, term) means equal logs up to there (log matching),
 *   - commit indices do not go back within a life,
 *   - a read that is confirmed sees all that was committed when it began,
 *   - who has heard nobody for a while begins no new term (pre-vote).
 */

#include <inttypes.h>
#include <stdarg.h>

#include "base/bug.h"
#include "base/logging.h"
#include "base/random.h"
#include "raft/raft.h"
#include "tests/lib/test.h"

#define NODES_MAX 7u
#define LOG_MAX 4096u
#define TERMS_MAX 4096u
#define PACKETS_MAX 8192u
#define APPEND_ITEMS_MAX 16u

struct item {
        uint64_t term;
        uint64_t value;
        const struct raft_membership *membership; /* NULL: none; the world's */
};

struct packet {
        usec_t due_usec;
        struct raft_message m;
        size_t n_items;
        struct item items[APPEND_ITEMS_MAX];
};

struct world;

/* A snapshot that is to take the log's place, once what the log was given before is written. */
struct install {
        usec_t due_usec; /* USEC_INFINITY: none is under way */
        uint64_t from, to_index, written_to;
        struct raft_membership membership;
        struct item *items; /* [1..to_index] */
        struct raft_floor floor;
        bool is_refused; /* it will turn out not to fit */
};

struct node {
        struct world *world;
        uint64_t id;
        uint64_t incarnation;
        struct tracer tracer;
        struct raft *raft; /* NULL: it is down */
        bool is_paused;

        /* On disk */
        uint64_t disk_term, disk_vote, disk_vote_incarnation;
        struct item *disk; /* [1..disk_last] */
        uint64_t disk_last, disk_commit;
        uint64_t first_index; /* of the log; what is before is in a snapshot */
        bool is_damaged, cannot_vote;
        struct raft_floor disk_floor;

        /* Under way */
        struct item *log; /* [1..last] */
        uint64_t last;
        bool is_saving;
        uint64_t save_term, save_vote, save_vote_incarnation;
        bool save_forgets_floor;
        usec_t save_due_usec;
        usec_t persist_due_usec;
        uint64_t persist_to;
        bool is_truncating;
        uint64_t truncate_to;
        usec_t truncate_due_usec;
        struct install install;
        bool is_disk_held; /* nothing comes to an end */
        usec_t disk_min_usec, disk_max_usec;

        uint64_t commit_index;
        unsigned n_elections;
        usec_t isolated_usec; /* since when nothing goes to it or comes from it */
};

struct world {
        struct random random;
        usec_t now;
        unsigned n_nodes;
        struct node nodes[NODES_MAX + 1]; /* from 1 on */

        struct packet *packets[PACKETS_MAX];
        size_t n_packets;
        bool cut[NODES_MAX + 1][NODES_MAX + 1]; /* from, to */
        usec_t delay_min_usec, delay_max_usec;
        unsigned loss_per_mille, doubled_per_mille;
        bool is_network_held; /* packets wait until they are asked for */
        uint64_t only_ticks;  /* time passes for that node alone; 0: for all */

        struct item committed[LOG_MAX + 1];
        uint64_t committed_in[LOG_MAX + 1]; /* term */
        uint64_t n_committed;
        uint64_t leader_of[TERMS_MAX];
        struct raft_membership *memberships[LOG_MAX];
        size_t n_memberships;
        uint64_t next_value;
        bool is_checking;

        struct read {
                uint64_t seen; /* committed when it began */
                bool is_done;
                int error;
                uint64_t index;
        } reads[LOG_MAX];
        uint64_t n_reads;

        /* What happened, so that a run that shows nothing is seen. */
        unsigned n_truncations, n_transfers, n_transfers_ok, n_reads_ok, n_snapshots, n_damaged,
                n_joint, n_leaders, n_refused;

        usec_t election_timeout_usec;
        usec_t slow_disk_usec;
        uint64_t append_items_max;
        bool takes_snapshots;      /* who needs one is given it … */
        usec_t installs_usec;      /* … within this time; 0: at once */
        bool refuses_installs;     /* now and then */
        bool is_probing_by_chance; /* with entries, or without */
        void (*say)(struct world *w, const char *format, ...) _printf_(2, 3);
        bool says_messages;
        void *userdata;
};

#define SAY(w, ...)                                                                                \
        do {                                                                                       \
                if ((w)->say)                                                                      \
                        (w)->say((w), __VA_ARGS__);                                                \
        } while (0)

static const char *const message_names[_RAFT_MESSAGE_KIND_MAX] = {
        [RAFT_PRE_VOTE] = "pre-vote",
        [RAFT_PRE_VOTE_ANSWER] = "pre-vote-answer",
        [RAFT_VOTE] = "vote",
        [RAFT_VOTE_ANSWER] = "vote-answer",
        [RAFT_APPEND] = "append",
        [RAFT_APPEND_ANSWER] = "append-answer",
        [RAFT_HEARTBEAT] = "heartbeat",
        [RAFT_HEARTBEAT_ANSWER] = "heartbeat-answer",
        [RAFT_TIMEOUT_NOW] = "timeout-now",
        [RAFT_READ_INDEX] = "read-index",
        [RAFT_READ_INDEX_ANSWER] = "read-index-answer",
};

static void node_act(struct node *n);

/* ---- What must hold ---- */

static bool item_is(const struct item *a, const struct item *b) {
        return a->term == b->term && a->value == b->value;
}

static void check_leader(struct node *n) {
        struct world *w = n->world;
        uint64_t term = raft_term(n->raft);

        ASSERT_LT(term, TERMS_MAX);
        if (w->leader_of[term] == 0) {
                w->leader_of[term] = n->id;
                w->n_leaders++;
                /* Leader completeness: what was committed in older terms. */
                for (uint64_t i = 1; i <= w->n_committed; i++)
                        if (w->committed_in[i] < term &&
                            (i > n->last || !item_is(n->log + i, w->committed + i)))
                                test_fail(__FILE__,
                                          __LINE__,
                                          "node %" PRIu64 " leads term %" PRIu64
                                          " without committed entry %" PRIu64,
                                          n->id,
                                          term,
                                          i);
        }
        if (w->leader_of[term] != n->id)
                test_fail(__FILE__,
                          __LINE__,
                          "two leaders in term %" PRIu64 ": %" PRIu64 " and %" PRIu64,
                          term,
                          w->leader_of[term],
                          n->id);
}

/* Whether a quorum of @m has entry @index of @n's log on disk, or had it on a disk that was emptied
 * or damaged since. */
static bool is_on_quorum(const struct node *n, const struct raft_membership *m, uint64_t index) {
        bool has[RAFT_MEMBERS_MAX];

        for (unsigned i = 0; i < m->n; i++) {
                const struct node *k = n->world->nodes + m->members[i].node_id;

                has[i] = k->incarnation > m->members[i].incarnation ||
                         ((k->disk_last >= index || k->cannot_vote || k->disk_floor.is_blind) &&
                          item_is(k->disk + index, n->log + index));
        }
        return membership_has_quorum(m, has);
}

static void check_commit(struct node *n, uint64_t commit_index) {
        struct world *w = n->world;

        ASSERT_GE(commit_index, n->commit_index);
        ASSERT_LE(commit_index, n->last);
        for (uint64_t i = n->commit_index + 1; i <= commit_index; i++) {
                if (i <= w->n_committed) {
                        if (!item_is(n->log + i, w->committed + i))
                                test_fail(__FILE__,
                                          __LINE__,
                                          "node %" PRIu64 " has another entry %" PRIu64
                                          " committed than others",
                                          n->id,
                                          i);
                        continue;
                }
                ASSERT_EQ(i, w->n_committed + 1);
                w->committed[++w->n_committed] = n->log[i];
                w->committed_in[i] = raft_term(n->raft);
        }
        if (commit_index > n->commit_index && raft_role(n->raft) == RAFT_LEADER &&
            !is_on_quorum(n, raft_membership(n->raft), commit_index) &&
            !is_on_quorum(n, raft_committed_membership(n->raft), commit_index))
                test_fail(__FILE__,
                          __LINE__,
                          "entry %" PRIu64 " is committed and on no quorum of disks",
                          commit_index);
        n->commit_index = commit_index;
}

static void check_campaign(const struct node *n) {
        const struct raft_membership *m = raft_membership(n->raft);
        bool has[RAFT_MEMBERS_MAX];

        for (unsigned i = 0; i < m->n; i++)
                has[i] = m->members[i].node_id == n->id &&
                         m->members[i].incarnation == n->incarnation;
        if (n->world->now > usec_add(n->isolated_usec, USEC_PER_SEC) &&
            !membership_has_quorum(m, has))
                test_fail(
                        __FILE__, __LINE__, "node %" PRIu64 " campaigns, and hears nobody", n->id);
}

static _unused_ void check_logs(struct world *w) {
        for (unsigned a = 1; a <= w->n_nodes; a++)
                for (unsigned b = a + 1; b <= w->n_nodes; b++) {
                        const struct node *x = w->nodes + a, *y = w->nodes + b;
                        bool must_match = false;

                        for (uint64_t i = MIN(x->last, y->last); i > 0; i--) {
                                must_match = must_match || x->log[i].term == y->log[i].term;
                                if (must_match && !item_is(x->log + i, y->log + i))
                                        test_fail(__FILE__,
                                                  __LINE__,
                                                  "logs of %u and %u differ at %" PRIu64,
                                                  a,
                                                  b,
                                                  i);
                        }
                }
}

/* ---- The network ---- */

static void post(struct world *w, const struct packet *p) {
        unsigned n_copies = 1;

        if (w->cut[p->m.from][p->m.to] || random_below(&w->random, 1000) < w->loss_per_mille)
                return;
        n_copies += random_below(&w->random, 1000) < w->doubled_per_mille;
        while (n_copies-- > 0) {
                struct packet *copy;

                ASSERT_LT(w->n_packets, PACKETS_MAX);
                copy = malloc(sizeof(*copy));
                *copy = *p;
                copy->due_usec =
                        w->now + random_between(&w->random, w->delay_min_usec, w->delay_max_usec);
                w->packets[w->n_packets++] = copy;
        }
}

static void say_message(struct world *w, const struct packet *p) {
        const struct raft_message *m = &p->m;
        char flags[64] = "", items[160] = "";
        size_t k = 0;

        if (!w->says_messages)
                return;
        (void) snprintf(flags,
                        sizeof(flags),
                        "%s%s%s%s%s",
                        m->flags & RAFT_REFUSED ? " refused" : "",
                        m->flags & RAFT_TRANSFER ? " transfer" : "",
                        m->flags & RAFT_WANTS_SNAPSHOT ? " wants-snapshot" : "",
                        m->flags & RAFT_NOTICE ? " notice" : "",
                        m->flags & RAFT_VOTELESS ? " voteless" : "");
        for (size_t i = 0; i < p->n_items && k + 16 < sizeof(items); i++)
                k += (size_t) snprintf(items + k,
                                       sizeof(items) - k,
                                       "%s%" PRIu64,
                                       i == 0 ? " entries=" : ",",
                                       p->items[i].term);
        SAY(w,
            "n%" PRIu64 " -> n%" PRIu64 " %s%s term=%" PRIu64 " index=%" PRIu64 ",%" PRIu64
            " commit=%" PRIu64 "%s",
            m->from,
            m->to,
            message_names[m->kind],
            flags,
            m->term,
            m->index,
            m->log_term,
            m->commit_index,
            items);
}

static void node_append(struct node *n, const struct item *item) {
        ASSERT_LT(n->last, LOG_MAX);
        ASSERT_FALSE(n->is_truncating);
        n->log[++n->last] = *item;
        if (n->persist_due_usec != USEC_INFINITY)
                return;
        n->persist_to = 0; /* whatever there is by then */
        n->persist_due_usec = n->world->now +
                              random_between(&n->world->random, n->disk_min_usec, n->disk_max_usec);
}

static void deliver(struct world *w, struct packet *p) {
        struct node *n = w->nodes + p->m.to;
        struct raft_entry entries[APPEND_ITEMS_MAX];
        size_t first = 0;
        int r;

        if (!n->raft || w->cut[p->m.from][p->m.to] || p->m.to_incarnation != n->incarnation) {
                free(p);
                return;
        }

        say_message(w, p);
        if (p->m.kind != RAFT_APPEND)
                raft_on_message(n->raft, w->now, &p->m);
        else {
                for (size_t i = 0; i < p->n_items; i++)
                        entries[i] = (struct raft_entry){
                                .index = p->m.index + 1 + i,
                                .term = p->items[i].term,
                                .membership = p->items[i].membership,
                        };
                r = ASSERT_OK(raft_on_append(n->raft, w->now, &p->m, entries, p->n_items, &first));
                if (r > 0 && first < p->n_items) {
                        ASSERT_EQ(entries[first].index, n->last + 1);
                        SAY(w,
                            "n%" PRIu64 " append %" PRIu64 "..%" PRIu64,
                            n->id,
                            n->last + 1,
                            p->m.index + p->n_items);
                        for (size_t i = first; i < p->n_items; i++)
                                node_append(n, p->items + i);
                }
        }
        free(p);
        node_act(n);
}

/* ---- A node ---- */

static void node_send(struct node *n, const struct raft_message *m) {
        post(n->world, &(struct packet){ .m = *m });
}

static const struct raft_membership *keep(struct world *w, const struct raft_membership *m) {
        ASSERT_LT(w->n_memberships, ELEMENTSOF(w->memberships));
        w->memberships[w->n_memberships] = malloc(sizeof(*m));
        *w->memberships[w->n_memberships] = *m;
        return w->memberships[w->n_memberships++];
}

static void install_forget(struct node *n) {
        free(n->install.items);
        n->install = (struct install){ .due_usec = USEC_INFINITY };
}

/* Behind what waits for the disk, and in one step: an intent sees to that. */
static void install_complete(struct node *n) {
        const struct install x = n->install;
        struct world *w = n->world;
        struct node *from = w->nodes + x.from;
        const uint64_t written_to =
                n->is_truncating ? MIN(x.written_to, n->truncate_to) : x.written_to;

        if (w->installs_usec > 0 && (n->is_saving || n->disk_last < written_to)) {
                n->install.due_usec = w->now + 1000;
                n->persist_due_usec = MIN(n->persist_due_usec, w->now + n->disk_max_usec);
                return;
        }
        n->install.items = NULL;
        install_forget(n);
        if (x.is_refused) {
                SAY(w, "n%" PRIu64 " refuses snapshot index=%" PRIu64, n->id, x.to_index);
                raft_on_install_refused(n->raft, w->now);
                n->truncate_due_usec = n->is_truncating ? w->now : USEC_INFINITY;
                n->persist_due_usec = w->now;
        } else {
                n->save_forgets_floor = false; /* of a save under way */
                n->disk_floor = x.floor;
                memcpy(n->log + 1, x.items + 1, x.to_index * sizeof(struct item));
                memcpy(n->disk + 1, x.items + 1, x.to_index * sizeof(struct item));
                n->last = n->disk_last = n->disk_commit = x.to_index;
                n->first_index = x.to_index + 1;
                n->is_damaged = n->cannot_vote = n->is_truncating = false; /* but for the floor */
                n->persist_due_usec = n->truncate_due_usec = USEC_INFINITY;
                w->n_snapshots++;
                SAY(w, "n%" PRIu64 " installs snapshot index=%" PRIu64, n->id, x.to_index);
                raft_on_installed(
                        n->raft, w->now, x.to_index, x.items[x.to_index].term, &x.membership);
        }
        free(x.items);
        if (from->raft && !from->is_paused) {
                raft_snapshot_done(
                        from->raft, w->now, n->id, n->incarnation, !x.is_refused, x.to_index);
                if (w->installs_usec > 0)
                        node_act(from);
        }
        node_act(n);
}

/* The snapshot is the leader's log up to what it has committed, as it is. */
static void ship_snapshot(struct node *from, uint64_t to, uint64_t incarnation) {
        struct world *w = from->world;
        struct node *n = w->nodes + to;
        const struct raft_membership *m = raft_committed_membership(from->raft);
        uint64_t index = MIN(from->commit_index, from->disk_last);
        struct install *x = &n->install;

        if (!w->takes_snapshots || (n->raft && n->install.due_usec != USEC_INFINITY))
                return;
        if (n->incarnation != incarnation || !n->raft || w->cut[from->id][to] || m->index > index ||
            index == 0 || !raft_may_install(n->raft, index, from->log[index].term) ||
            n->is_truncating) {
                raft_snapshot_done(from->raft, w->now, to, incarnation, false, 0);
                return;
        }

        x->items = malloc((index + 1) * sizeof(struct item));
        memcpy(x->items, from->log, (index + 1) * sizeof(struct item));
        x->from = from->id;
        x->to_index = index;
        x->membership = *m;
        x->written_to = n->last;
        x->is_refused = w->refuses_installs && random_chance(&w->random, 1, 8);
        x->due_usec =
                w->now + (w->installs_usec > 0 ? random_below(&w->random, w->installs_usec) : 0);
        raft_begin_install(n->raft, index, from->log[index].term, &x->floor);
        if (w->installs_usec == 0)
                install_complete(n);
}

static void node_replicate(struct node *n) {
        struct world *w = n->world;

        for (unsigned i = 0; i < raft_n_members(n->raft); i++) {
                struct raft_next next;

                while (raft_next_append(n->raft, i, &next)) {
                        struct packet p = {};
                        uint64_t last_index;

                        if (w->cut[n->id][next.to])
                                break; /* the link is down, so nothing is taken */
                        if (next.prev_index + 1 < n->first_index) {
                                SAY(w, "n%" PRIu64 " needs snapshot n%" PRIu64, n->id, next.to);
                                raft_needs_snapshot(n->raft, i);
                                break;
                        }
                        last_index = MIN(next.last_index, next.prev_index + w->append_items_max);
                        if (next.is_probe && w->is_probing_by_chance &&
                            random_chance(&w->random, 1, 2))
                                last_index = next.prev_index;
                        while (next.prev_index + p.n_items < last_index) {
                                p.items[p.n_items] = n->log[next.prev_index + p.n_items + 1];
                                p.n_items++;
                        }
                        raft_append_sent(n->raft,
                                         w->now,
                                         i,
                                         next.prev_index,
                                         next.prev_index > 0 ? n->log[next.prev_index].term : 0,
                                         last_index,
                                         p.n_items * 100,
                                         &p.m);
                        post(w, &p);
                }
        }
}

static void node_propose_wanted(struct node *n) {
        struct raft_proposal wanted;

        while (!n->is_truncating && raft_wants(n->raft, &wanted)) {
                struct item item = { .value = n->world->next_value++ };
                uint64_t index;

                ASSERT_OK(raft_propose(n->raft, &wanted, &index, &item.term));
                ASSERT_EQ(index, n->last + 1);
                if (wanted.kind == RAFT_PROPOSE_MEMBERSHIP) {
                        wanted.membership.index = index;
                        item.membership = keep(n->world, &wanted.membership);
                        n->world->n_joint += membership_is_joint(item.membership);
                }
                SAY(n->world,
                    "n%" PRIu64 " append %s index=%" PRIu64 " term=%" PRIu64,
                    n->id,
                    wanted.kind == RAFT_PROPOSE_NOOP       ? "noop"
                    : membership_is_joint(item.membership) ? "joint membership"
                                                           : "membership",
                    index,
                    item.term);
                node_append(n, &item);
        }
}

static void node_take_reads(struct node *n, const struct raft_actions *a) {
        struct world *w = n->world;

        for (size_t i = 0; i < a->n_reads; i++) {
                struct read *read = w->reads + a->reads[i].token;

                ASSERT_LT(a->reads[i].token, w->n_reads);
                ASSERT_FALSE(read->is_done);
                read->is_done = true;
                read->error = a->reads[i].error;
                read->index = a->reads[i].index;
                if (read->error < 0) {
                        ASSERT_EQ(read->error, -ESTALE);
                        SAY(w, "n%" PRIu64 " read %" PRIu64 " stale", n->id, a->reads[i].token);
                        continue;
                }
                SAY(w,
                    "n%" PRIu64 " read %" PRIu64 " index=%" PRIu64,
                    n->id,
                    a->reads[i].token,
                    read->index);
                ASSERT_GE(read->index, read->seen); /* linearizable */
                w->n_reads_ok++;
        }
}

static void node_act(struct node *n) {
        struct world *w = n->world;
        struct raft_actions a;

        if (!n->raft)
                return;

        raft_take_actions(n->raft, &a);
        if (a.election_cause) {
                n->n_elections++;
                check_campaign(n);
                SAY(w, "n%" PRIu64 " campaigns: %s", n->id, a.election_cause);
        }
        if (a.role_changed) {
                SAY(w,
                    "n%" PRIu64 " %s term=%" PRIu64 " leader=%" PRIu64,
                    n->id,
                    raft_role_name(raft_role(n->raft)),
                    raft_term(n->raft),
                    raft_leader(n->raft));
                if (raft_role(n->raft) == RAFT_LEADER)
                        check_leader(n);
        }
        if (a.save_hardstate) {
                ASSERT_FALSE(n->is_saving);
                SAY(w, "n%" PRIu64 " save term=%" PRIu64 " vote=%" PRIu64, n->id, a.term, a.vote);
                n->is_saving = true;
                n->save_term = a.term;
                n->save_vote = a.vote;
                n->save_vote_incarnation = a.vote_incarnation;
                n->save_forgets_floor = a.forget_floor;
                n->save_due_usec =
                        w->now + random_between(&w->random, n->disk_min_usec, n->disk_max_usec);
        }
        if (a.truncate) {
                ASSERT_FALSE(n->is_truncating);
                SAY(w, "n%" PRIu64 " truncate to %" PRIu64, n->id, a.truncate_to);
                n->is_truncating = true;
                n->truncate_to = a.truncate_to;
                n->truncate_due_usec = n->install.due_usec != USEC_INFINITY
                                               ? USEC_INFINITY /* it waits for that */
                                               : w->now + random_between(&w->random,
                                                                         n->disk_min_usec,
                                                                         n->disk_max_usec);
                n->last = a.truncate_to;
                w->n_truncations++;
        }
        if (a.commit_index != n->commit_index)
                SAY(w, "n%" PRIu64 " commit %" PRIu64, n->id, a.commit_index);
        check_commit(n, a.commit_index);
        if (a.membership_changed && w->say) {
                const struct raft_membership *m = raft_membership(n->raft);
                char text[160] = "";
                size_t k = 0;

                for (unsigned i = 0; i < m->n; i++)
                        k += (size_t) snprintf(text + k,
                                               sizeof(text) - k,
                                               " %" PRIu64 "%s%s%s%s",
                                               m->members[i].node_id,
                                               m->members[i].incarnation > 1 ? "'" : "",
                                               m->members[i].flags & RAFT_VOTER ? "" : "-",
                                               m->members[i].flags & RAFT_VOTER_OLD ? "o" : "",
                                               m->members[i].flags & RAFT_LEARNER ? "l" : "");
                SAY(w,
                    "n%" PRIu64 " members%s%s",
                    n->id,
                    text,
                    raft_committed_membership(n->raft) == m ? "" : " (uncommitted)");
        }
        node_take_reads(n, &a);
        for (size_t i = 0; i < a.n_messages; i++)
                node_send(n, a.messages + i);
        if (a.transfer_ended) {
                w->n_transfers++;
                w->n_transfers_ok += a.transfer_result == 0;
                SAY(w,
                    "n%" PRIu64 " transfer %s",
                    n->id,
                    a.transfer_result == 0 ? "done" : "failed");
        }
        if (a.wants_snapshot)
                SAY(w, "n%" PRIu64 " wants snapshot", n->id);
        if (a.is_removed)
                SAY(w, "n%" PRIu64 " is removed", n->id);

        if (raft_role(n->raft) != RAFT_LEADER)
                return;
        node_propose_wanted(n);
        if (!n->is_truncating)
                node_replicate(n);
        for (unsigned i = 0; i < raft_n_members(n->raft); i++) {
                struct raft_member_status s;

                raft_member_status(n->raft, i, &s);
                if (s.state == RAFT_SNAPSHOT)
                        ship_snapshot(n, s.member.node_id, s.member.incarnation);
        }
}

static void node_start(struct node *n) {
        struct world *w = n->world;
        struct raft_run runs[256];
        struct raft_membership *memberships;
        size_t n_runs = 0, n_memberships = 0;
        uint64_t first = MAX(n->disk_commit, UINT64_C(1));

        ASSERT_NULL(n->raft);
        SAY(w, "n%" PRIu64 " starts, log to %" PRIu64, n->id, n->disk_last);
        memberships = malloc(64 * sizeof(*memberships));
        for (uint64_t i = 1; i <= n->disk_last; i++) {
                if (i >= first && (n_runs == 0 || runs[n_runs - 1].term != n->disk[i].term)) {
                        ASSERT_LT(n_runs, ELEMENTSOF(runs));
                        runs[n_runs++] = (struct raft_run){ i, n->disk[i].term };
                }
                if (n->disk[i].membership) {
                        if (i <= n->disk_commit)
                                n_memberships = 0;
                        ASSERT_LT(n_memberships, 64);
                        memberships[n_memberships] = *n->disk[i].membership;
                        memberships[n_memberships++].index = i;
                }
        }

        n->tracer.userdata = n;
        memcpy(n->log, n->disk, (n->disk_last + 1) * sizeof(struct item));
        n->last = n->disk_last;
        n->commit_index = n->disk_commit;
        n->is_saving = n->is_truncating = false;
        n->save_due_usec = n->persist_due_usec = n->truncate_due_usec = USEC_INFINITY;
        ASSERT_OK(raft_new(
                &(struct raft_config){
                        .group = 1,
                        .node_id = n->id,
                        .incarnation = n->incarnation,
                        .election_timeout_usec = w->election_timeout_usec,
                        .heartbeat_usec = w->election_timeout_usec / 4,
                        .slow_disk_usec = w->slow_disk_usec,
                        .window_bytes = 4000,
                        .window_appends = 8,
                        .seed = random_u64(&w->random),
                },
                &(struct raft_durable){
                        .term = n->disk_term,
                        .vote = n->disk_vote,
                        .vote_incarnation = n->disk_vote_incarnation,
                        .last_index = n->disk_last,
                        .last_term = n->disk_last > 0 ? n->disk[n->disk_last].term : 0,
                        .commit_index = n->disk_commit,
                        .runs = runs,
                        .n_runs = n_runs,
                        .memberships = memberships,
                        .n_memberships = n_memberships,
                        .is_damaged = n->is_damaged,
                        .cannot_vote = n->cannot_vote,
                        .floor = n->disk_floor,
                },
                w->now,
                &n->raft));
        free(memberships);
        node_act(n);
}

/* A follower's log may be ahead of its hard state: the term of what was appended counts. */
static void disk_raise_term(struct node *n) {
        uint64_t term = n->disk_last > 0 ? n->disk[n->disk_last].term : 0;

        if (term <= n->disk_term)
                return;
        n->disk_term = term;
        n->disk_vote = n->disk_vote_incarnation = 0;
}

/* @n_more: so many of the entries that were not reported as synced are on disk all the same. */
static _unused_ void node_crash(struct node *n, uint64_t n_more) {
        if (!n->raft)
                return;

        SAY(n->world, "n%" PRIu64 " crashes", n->id);
        n->raft = raft_free(n->raft);
        install_forget(n);
        n->is_paused = false;
        if (!n->is_truncating)
                while (n_more-- > 0 && n->disk_last < n->last) {
                        n->disk_last++;
                        n->disk[n->disk_last] = n->log[n->disk_last];
                }
        disk_raise_term(n);
        memcpy(n->log, n->disk, (n->disk_last + 1) * sizeof(struct item));
        n->last = n->disk_last;
}

static usec_t disk_due(const struct node *n) {
        usec_t t = MIN(n->save_due_usec, n->persist_due_usec);

        if (!n->raft || n->is_disk_held)
                return USEC_INFINITY;
        return MIN(MIN(t, n->truncate_due_usec), n->install.due_usec);
}

static void disk_complete(struct node *n) {
        struct world *w = n->world;

        if (w->now >= n->truncate_due_usec) {
                n->truncate_due_usec = USEC_INFINITY;
                n->is_truncating = false;
                n->disk_last = MIN(n->disk_last, n->truncate_to);
                /* What was not written yet, and is not cut. */
                n->persist_due_usec = n->disk_last < n->last ? w->now : USEC_INFINITY;
                raft_on_truncated(n->raft, w->now);
                node_act(n);
                return;
        }
        if (w->now >= n->save_due_usec) {
                n->save_due_usec = USEC_INFINITY;
                n->is_saving = false;
                n->disk_term = n->save_term;
                n->disk_vote = n->save_vote;
                n->disk_vote_incarnation = n->save_vote_incarnation;
                if (n->save_forgets_floor)
                        n->disk_floor = (struct raft_floor){};
                raft_on_hardstate_saved(n->raft, w->now);
                node_act(n);
                return;
        }
        if (w->now >= n->install.due_usec) {
                install_complete(n);
                return;
        }
        if (w->now >= n->persist_due_usec) {
                uint64_t to = n->persist_to > 0 ? MIN(n->persist_to, n->last) : n->last;

                n->persist_due_usec = USEC_INFINITY;
                if (n->install.due_usec != USEC_INFINITY)
                        to = MIN(to, n->install.written_to); /* the rest waits for that */
                else if (n->is_truncating)
                        return;
                n->persist_to = 0;
                if (to <= n->disk_last)
                        return;
                if (to < n->last &&
                    n->install.due_usec == USEC_INFINITY) /* the rest is still to come */
                        n->persist_due_usec = w->now + n->disk_max_usec;
                while (n->disk_last < to) {
                        n->disk_last++;
                        n->disk[n->disk_last] = n->log[n->disk_last];
                }
                n->disk_commit = MAX(n->disk_commit, MIN(n->commit_index, n->disk_last));
                SAY(w, "n%" PRIu64 " persisted %" PRIu64, n->id, to);
                raft_on_persisted(n->raft, w->now, to);
                node_act(n);
        }
}

/* ---- The world ---- */

static _unused_ struct world *world_new(uint64_t seed, unsigned n_nodes) {
        struct world *w = calloc(1, sizeof(*w));

        ASSERT_LE(n_nodes, NODES_MAX);
        random_init(&w->random, seed);
        w->now = USEC_PER_SEC;
        w->n_nodes = n_nodes;
        w->delay_min_usec = w->delay_max_usec = USEC_PER_MSEC;
        w->election_timeout_usec = 600 * USEC_PER_MSEC;
        w->next_value = 1;
        w->append_items_max = APPEND_ITEMS_MAX;
        for (unsigned i = 1; i <= n_nodes; i++) {
                struct node *n = w->nodes + i;

                n->world = w;
                n->id = i;
                n->incarnation = 1;
                n->first_index = 1;
                n->isolated_usec = USEC_INFINITY;
                n->install.due_usec = USEC_INFINITY;
                n->disk = calloc(LOG_MAX + 1, sizeof(struct item));
                n->log = calloc(LOG_MAX + 1, sizeof(struct item));
                n->disk_min_usec = n->disk_max_usec = USEC_PER_MSEC;
        }
        return w;
}

static _unused_ void world_free(struct world *w) {
        for (unsigned i = 1; i <= w->n_nodes; i++) {
                w->nodes[i].raft = raft_free(w->nodes[i].raft);
                free(w->nodes[i].install.items);
                free(w->nodes[i].disk);
                free(w->nodes[i].log);
        }
        for (size_t i = 0; i < w->n_packets; i++)
                free(w->packets[i]);
        for (size_t i = 0; i < w->n_memberships; i++)
                free(w->memberships[i]);
        free(w);
}

/* After each change of what is cut. */
static _unused_ void world_cut_changed(struct world *w) {
        for (unsigned a = 1; a <= w->n_nodes; a++) {
                bool is_isolated = true;

                for (unsigned b = 1; b <= w->n_nodes; b++)
                        is_isolated = is_isolated && (a == b || (w->cut[a][b] && w->cut[b][a]));
                if (!is_isolated)
                        w->nodes[a].isolated_usec = USEC_INFINITY;
                else if (w->nodes[a].isolated_usec == USEC_INFINITY)
                        w->nodes[a].isolated_usec = w->now;
        }
}

/* Entry 1 of everybody: its first members, as at a birth. */
static _unused_ void world_born(struct world *w, const struct raft_membership *m) {
        const struct raft_membership *kept = keep(w, m);
        struct item item = { .term = 1, .value = w->next_value++, .membership = kept };

        w->committed[1] = item;
        w->n_committed = 1;
        for (unsigned i = 1; i <= w->n_nodes; i++) {
                struct node *n = w->nodes + i;

                if (!membership_find(m, n->id, n->incarnation))
                        continue;
                n->disk[1] = item;
                n->disk_last = n->disk_commit = 1;
                n->disk_term = 1;
        }
}

/* One event. False: there is none up to @until. */
static bool world_step(struct world *w, usec_t until) {
        usec_t t = USEC_INFINITY;
        struct node *node = NULL;
        bool is_disk = false;
        size_t packet = w->n_packets;

        for (size_t i = 0; i < w->n_packets && !w->is_network_held; i++)
                if (w->packets[i]->due_usec < t && !w->nodes[w->packets[i]->m.to].is_paused) {
                        t = w->packets[i]->due_usec;
                        packet = i;
                }
        for (unsigned i = 1; i <= w->n_nodes; i++) {
                struct node *n = w->nodes + i;

                if (!n->raft || n->is_paused)
                        continue;
                if (disk_due(n) < t) {
                        t = disk_due(n);
                        node = n;
                        is_disk = true;
                }
                if ((w->only_ticks == 0 || w->only_ticks == n->id) && raft_deadline(n->raft) < t) {
                        t = raft_deadline(n->raft);
                        node = n;
                        is_disk = false;
                }
        }
        if (t > until)
                return false;

        w->now = MAX(w->now, t);
        if (node && is_disk)
                disk_complete(node);
        else if (node) {
                raft_tick(node->raft, w->now);
                node_act(node);
        } else {
                struct packet *p = w->packets[packet];

                memmove(w->packets + packet,
                        w->packets + packet + 1,
                        (w->n_packets - packet - 1) * sizeof(p));
                w->n_packets--;
                deliver(w, p);
        }
        return true;
}

static _unused_ void world_run(struct world *w, usec_t usec) {
        usec_t until = w->now + usec;

        while (world_step(w, until))
                ;
        w->now = until;
}

static _unused_ struct node *world_leader(struct world *w) {
        struct node *leader = NULL;

        for (unsigned i = 1; i <= w->n_nodes; i++) {
                struct node *n = w->nodes + i;

                if (n->raft && raft_role(n->raft) == RAFT_LEADER &&
                    (!leader || raft_term(n->raft) > raft_term(leader->raft)))
                        leader = n;
        }
        return leader;
}

/* Return: what raft_propose() said. */
static _unused_ int node_propose(struct node *n) {
        struct item item = { .value = n->world->next_value };
        uint64_t index;
        int r;

        if (!n->raft || n->is_truncating)
                return -EAGAIN;
        r = raft_propose(n->raft, NULL, &index, &item.term);
        if (r < 0)
                return r;
        ASSERT_EQ(index, n->last + 1);
        n->world->next_value++;
        node_append(n, &item);
        SAY(n->world,
            "n%" PRIu64 " append index=%" PRIu64 " term=%" PRIu64,
            n->id,
            index,
            item.term);
        node_act(n);
        return 0;
}

static _unused_ int node_read(struct node *n) {
        struct world *w = n->world;
        int r;

        ASSERT_LT(w->n_reads, ELEMENTSOF(w->reads));
        w->reads[w->n_reads] = (struct read){ .seen = w->n_committed };
        r = raft_read(n->raft, w->now, w->n_reads++);
        if (r < 0)
                w->n_reads--;
        node_act(n);
        return r;
}
