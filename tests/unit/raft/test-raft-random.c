/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Thousands of short lives of a group, by chance: loss, doubled and reordered messages, cuts, slow
 * disks, crashes that lose what was not synced, changes of members, transfers, reads, snapshots,
 * emptied disks. What must hold is checked at each step (test-raft-world.h). Then the faults stop,
 * and the group must go on.
 *
 * RAFT_RUNS=N runs as many; RAFT_SEED=S begins there. A failure names its seed.
 */

#include "tests/unit/raft/test-raft-world.h"

#include <sys/wait.h>
#include <unistd.h>

#define RUNS_DEFAULT 400u
#define RUNS_WITH_A_BUG 2000u

/* RAFT_TRACE=1 tells what happens. */
static _printf_(2, 3) void say(struct world *w, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        printf("# %10" PRIu64 " ", w->now / 1000);
        (void) vprintf(format, ap);
        printf("\n");
        va_end(ap);
}

static struct raft_membership random_members(struct world *w) {
        struct raft_membership m = {};
        unsigned n_voters = 0;

        for (unsigned i = 1; i <= w->n_nodes; i++) {
                const struct node *n = w->nodes + i;
                unsigned flags = (unsigned) random_below(&w->random, 4);

                flags = flags == 0 ? 0 : flags == 1 ? RAFT_LEARNER : RAFT_VOTER;
                /* Nobody comes to be needed who does not vote: core/cluster/plan.h, I3. */
                if (flags != 0 && (n->is_damaged || n->cannot_vote || n->disk_floor.is_blind))
                        flags = RAFT_LEARNER;
                if (flags == 0)
                        continue;
                n_voters += flags == RAFT_VOTER;
                m.members[m.n++] = (struct raft_member){ i, w->nodes[i].incarnation, flags };
        }
        if (n_voters == 0)
                return random_members(w);
        return m;
}

static struct raft_membership first_members(unsigned n) {
        struct raft_membership m = {};

        for (unsigned i = 1; i <= n; i++)
                m.members[m.n++] = (struct raft_member){ i, 1, RAFT_VOTER };
        return m;
}

static struct node *any_node(struct world *w) {
        return w->nodes + random_between(&w->random, 1, w->n_nodes);
}

/* Its disk is emptied: another member from then on. */
static void wipe(struct node *n) {
        node_crash(n, 0);
        n->incarnation++;
        n->disk_term = n->disk_vote = n->disk_vote_incarnation = 0;
        n->disk_last = n->disk_commit = n->last = 0;
        n->first_index = 1;
        n->is_damaged = n->cannot_vote = false;
        n->disk_floor = (struct raft_floor){};
}

/* It was away when the group began, and has nothing of it. */
static void come_late(struct node *n) {
        n->disk_term = n->disk_last = n->disk_commit = n->last = 0;
        n->disk_floor = (struct raft_floor){ .is_blind = true, .is_new = true };
}

/* Bits flip in its log, and it meets them while it runs, or when it starts. Then either what is bad is known by the groups behind it, so it votes as if it
 * had all of it; or the end is bad, and nobody knows how long it was. */
static void damage(struct node *n) {
        struct world *w = n->world;

        n->is_damaged = true;
        if (n->raft && raft_role(n->raft) != RAFT_LEADER && random_chance(&w->random, 1, 2)) {
                SAY(w, "n%" PRIu64 " meets damage", n->id);
                raft_on_damaged(n->raft, w->now);
                node_act(n);
                return;
        }

        node_crash(n, 0);
        if (n->disk_last > n->disk_commit && random_chance(&w->random, 1, 2)) {
                n->cannot_vote = true;
                n->last = n->disk_last =
                        random_between(&w->random, MAX(n->disk_commit, UINT64_C(1)), n->disk_last);
        }
        SAY(w, "n%" PRIu64 " is damaged%s", n->id, n->cannot_vote ? ", and its end unknown" : "");
}

/* Whether it is in force for a node, or may be: the last one that is committed, and all behind it. */
static bool is_known_to(const struct node *n, const struct raft_membership *m) {
        for (uint64_t i = n->last; i > 0; i--)
                if (n->log[i].membership == m)
                        return true;
                else if (n->log[i].membership && i <= n->disk_commit)
                        return false;
        return false;
}

/* Whether the others can go on by themselves, by whatever membership anybody knows of. */
static bool can_lose(const struct world *w, const struct node *lost) {
        for (size_t k = 0; k < w->n_memberships; k++) {
                const struct raft_membership *m = w->memberships[k];
                bool has[RAFT_MEMBERS_MAX], is_known = false;

                for (unsigned i = 1; i <= w->n_nodes && !is_known; i++)
                        is_known = is_known_to(w->nodes + i, m);
                for (unsigned i = 0; i < m->n; i++)
                        has[i] = w->nodes[m->members[i].node_id].incarnation ==
                                         m->members[i].incarnation &&
                                 m->members[i].node_id != lost->id;
                if (is_known && !membership_has_quorum(m, has))
                        return false;
        }
        return true;
}

static void cut_some(struct world *w) {
        for (unsigned a = 1; a <= w->n_nodes; a++)
                for (unsigned b = 1; b <= w->n_nodes; b++)
                        w->cut[a][b] = false;

        switch (random_below(&w->random, 4)) {
        case 0: /* heal */
                break;
        case 1: { /* one of them, in both directions or in one */
                unsigned one = (unsigned) random_between(&w->random, 1, w->n_nodes);
                uint64_t ways = random_between(&w->random, 1, 3);

                for (unsigned i = 1; i <= w->n_nodes; i++) {
                        w->cut[one][i] = ways & 1;
                        w->cut[i][one] = ways & 2;
                }
                break;
        }
        case 2: /* two parts */
                for (unsigned a = 1; a <= w->n_nodes; a++)
                        for (unsigned b = 1; b <= w->n_nodes; b++)
                                w->cut[a][b] = (a <= w->n_nodes / 2) != (b <= w->n_nodes / 2);
                break;
        default: /* any shape */
                for (unsigned a = 1; a <= w->n_nodes; a++)
                        for (unsigned b = 1; b <= w->n_nodes; b++)
                                w->cut[a][b] = a != b && random_chance(&w->random, 1, 4);
        }
        world_cut_changed(w);
}

/* Each life has some of the faults only (swarm testing): so that those of one kind come close to each
 * other. */
static void nemesis(struct world *w, unsigned kinds, bool *may_wipe) {
        struct node *n = any_node(w), *leader = world_leader(w);
        struct raft_membership m;

        unsigned kind = (unsigned) random_below(&w->random, 17);

        switch (kind < 13 && !(kinds & 1u << kind) ? 16 : kind) {
        case 0:
                n = leader && random_chance(&w->random, 1, 2) ? leader : n;
                node_crash(n, random_below(&w->random, 4));
                if (random_chance(&w->random, 1, 4))
                        break;
                /* The kernel tells the others. */
                for (unsigned i = 1; i <= w->n_nodes; i++)
                        if (w->nodes[i].raft && !w->nodes[i].is_paused) {
                                raft_on_link_down(w->nodes[i].raft, w->now, n->id);
                                node_act(w->nodes + i);
                        }
                break;
        case 1:
        case 2:
                if (!n->raft)
                        node_start(n);
                break;
        case 3:
                cut_some(w);
                break;
        case 4:
                n->is_disk_held = random_chance(&w->random, 1, 3);
                n->disk_max_usec = random_chance(&w->random, 1, 3) ? USEC_PER_SEC : 5000;
                break;
        case 5:
                n->is_paused = n->raft && random_chance(&w->random, 1, 2);
                break;
        case 6:
                if (!leader)
                        break;
                m = random_members(w);
                (void) raft_change(leader->raft, w->now, &m);
                node_act(leader);
                break;
        case 7:
                if (!leader)
                        break;
                (void) raft_transfer(leader->raft,
                                     w->now,
                                     random_chance(&w->random, 1, 3) ? 0 : any_node(w)->id);
                node_act(leader);
                break;
        case 8:
                if (n->raft)
                        n->first_index = MAX(n->first_index, MIN(n->disk_commit, n->disk_last) + 1);
                break;
        case 9:
                if (n->raft && random_chance(&w->random, 1, 2))
                        raft_on_link_down(n->raft, w->now, any_node(w)->id);
                else if (n->raft)
                        raft_on_link_up(n->raft, w->now, any_node(w)->id);
                node_act(n);
                break;
        case 10:
                if (*may_wipe && can_lose(w, n)) {
                        *may_wipe = false;
                        wipe(n);
                        node_start(n);
                }
                break;
        case 11:
                if (*may_wipe && can_lose(w, n)) {
                        *may_wipe = false;
                        w->n_damaged++;
                        damage(n);
                        if (!n->raft)
                                node_start(n);
                }
                break;
        case 12:
                w->loss_per_mille = random_chance(&w->random, 1, 2) ? 0 : 200;
                w->doubled_per_mille = random_chance(&w->random, 1, 2) ? 0 : 200;
                w->delay_max_usec = random_chance(&w->random, 1, 2) ? 5000 : 300000;
                break;
        default:
                for (unsigned i = 1; i <= w->n_nodes; i++)
                        (void) node_propose(w->nodes + i);
                if (n->raft)
                        (void) node_read(n);
        }
}

/* All that runs is well again: a leader, all entries everywhere, no change half done. */
static bool is_well(struct world *w) {
        struct node *leader = world_leader(w);
        const struct raft_membership *m;

        if (!leader)
                return false;
        m = raft_membership(leader->raft);
        if (membership_is_joint(m) || raft_committed_membership(leader->raft) != m ||
            leader->commit_index < leader->last || raft_is_transferring(leader->raft))
                return false;
        for (unsigned i = 0; i < m->n; i++) {
                const struct node *n = w->nodes + m->members[i].node_id;

                if (n->incarnation == m->members[i].incarnation &&
                    (n->commit_index < leader->last || raft_leader(n->raft) != leader->id))
                        return false;
        }
        return true;
}

static struct world *live(uint64_t seed) {
        struct random random;
        struct raft_membership m;
        struct world *w;
        unsigned n_members, n_steps, kinds;
        usec_t pause_usec;
        bool may_wipe;

        random_init(&random, seed);
        n_members = (unsigned) random_between(&random, 1, 5); /* they may grow from one */
        w = world_new(seed,
                      (unsigned) random_between(
                              &random, MAX(n_members, 3u), MIN(MAX(n_members, 3u) + 2, NODES_MAX)));
        w->takes_snapshots = true;
        w->is_probing_by_chance = true;
        if (random_chance(&random, 2, 3))
                w->installs_usec = random_chance(&random, 1, 2) ? 100000 : 2 * USEC_PER_SEC;
        w->refuses_installs = w->installs_usec > 0 && random_chance(&random, 1, 2);
        if (getenv("RAFT_TRACE")) {
                w->say = say;
                w->says_messages = true;
        }
        w->slow_disk_usec = random_chance(&random, 1, 2) ? USEC_PER_SEC : 0;
        w->delay_min_usec = 100;
        w->delay_max_usec = 5000;
        may_wipe = random_chance(&random, 1, 3);
        m = first_members(n_members);
        world_born(w, &m);
        for (unsigned i = 1; seed % 4 == 0 && i <= (n_members - 1) / 2; i++)
                come_late(w->nodes + i);
        for (unsigned i = 1; i <= w->n_nodes; i++) {
                w->nodes[i].disk_min_usec = 50;
                w->nodes[i].disk_max_usec = 5000;
                node_start(w->nodes + i);
        }

        kinds = (unsigned) random_u64(&random) | 1u << 2; /* who is down is started again */
        switch (random_below(&random, 4)) {
        case 0: /* leaders die young (figure 8 of the paper wants several of them) */
                kinds = 1u << 0 | 1u << 2;
                pause_usec = 10 * USEC_PER_MSEC;
                n_steps = (unsigned) random_between(&random, 500, 2000);
                break;
        case 1:
                pause_usec = 20 * USEC_PER_MSEC;
                n_steps = (unsigned) random_between(&random, 100, 1000);
                break;
        default:
                pause_usec = 400 * USEC_PER_MSEC;
                n_steps = (unsigned) random_between(&random, 20, 120);
        }
        w->append_items_max = random_between(&random, 1, APPEND_ITEMS_MAX);
        if (random_chance(&random, 1, 2))
                w->append_items_max = 1;
        for (unsigned i = 0; i < n_steps; i++) {
                world_run(w, random_below(&w->random, pause_usec));
                nemesis(w, kinds, &may_wipe);
                check_logs(w);
        }

        /* The faults stop. */
        SAY(w, "the faults stop");
        w->loss_per_mille = w->doubled_per_mille = 0;
        w->delay_max_usec = 5000;
        memset(w->cut, 0, sizeof(w->cut));
        world_cut_changed(w);
        for (unsigned i = 1; i <= w->n_nodes; i++) {
                struct node *n = w->nodes + i;

                n->is_disk_held = n->is_paused = false;
                n->disk_max_usec = 5000;
                if (!n->raft)
                        node_start(n);
        }
        world_run(w, 2 * USEC_PER_SEC);
        for (unsigned i = 0; i < 60 && !is_well(w); i++)
                world_run(w, 500 * USEC_PER_MSEC);
        return w;
}

static void one_run(uint64_t seed, struct world *sum) {
        struct world *w;

        printf("# seed %" PRIu64 "\n", seed);
        w = live(seed);
        if (!is_well(w))
                test_fail(__FILE__, __LINE__, "it does not go on, seed %" PRIu64, seed);
        ASSERT_OK(node_propose(world_leader(w)));
        world_run(w, USEC_PER_SEC);
        ASSERT_TRUE(is_well(w));
        check_logs(w);
        sum->n_committed += w->n_committed;
        sum->n_truncations += w->n_truncations;
        sum->n_transfers_ok += w->n_transfers_ok;
        sum->n_reads_ok += w->n_reads_ok;
        sum->n_snapshots += w->n_snapshots;
        sum->n_damaged += w->n_damaged;
        sum->n_joint += w->n_joint;
        sum->n_leaders += w->n_leaders;
        world_free(w);
}

TEST(what_must_hold_holds_whatever_happens, .timeout_sec = 3600) {
        const char *runs = getenv("RAFT_RUNS"), *first = getenv("RAFT_SEED");
        uint64_t n = runs ? strtoull(runs, NULL, 10) : RUNS_DEFAULT;
        uint64_t seed = first ? strtoull(first, NULL, 10) : 1;
        struct world *sum = calloc(1, sizeof(*sum));

        for (uint64_t i = 0; i < n; i++, seed++)
                one_run(seed, sum);

        printf("# %" PRIu64 " committed, %u leaders, %u truncations, %u transfers, %u reads, %u "
               "snapshots, %u damaged, %u joint\n",
               sum->n_committed,
               sum->n_leaders,
               sum->n_truncations,
               sum->n_transfers_ok,
               sum->n_reads_ok,
               sum->n_snapshots,
               sum->n_damaged,
               sum->n_joint);
        if (n >= 100) {
                ASSERT_GT(sum->n_committed, n * 10);
                ASSERT_GT(sum->n_truncations, n / 10);
                ASSERT_GT(sum->n_transfers_ok, n / 10);
                ASSERT_GT(sum->n_reads_ok, n);
                ASSERT_GT(sum->n_snapshots, n / 10);
                ASSERT_GT(sum->n_damaged, n / 20);
                ASSERT_GT(sum->n_joint, n / 10);
        }
        free(sum);
}

static void put(struct node *n, uint64_t term) {
        n->disk[2] = (struct item){ .term = term, .value = 1000 + term };
        n->disk_last = 2;
        n->disk_term = term;
}

static void elect(struct world *w, struct node *n) {
        w->only_ticks = n->id;
        while (raft_role(n->raft) != RAFT_LEADER)
                ASSERT_TRUE(world_step(w, w->now + 10 * USEC_PER_SEC));
        w->only_ticks = 0;
}

/* Figure 8 of the paper, (b) to (d): chance seldom makes so many leaders die at the right moment. */
static void figure_8(uint64_t seed, struct world *sum) {
        struct world *w = world_new(seed, 5);
        struct raft_membership m = first_members(5);
        struct node *n = w->nodes;

        (void) sum;
        world_born(w, &m);
        put(n + 1, 2);
        put(n + 2, 2);
        put(n + 5, 3);
        n[1].disk_term = 3;
        for (unsigned i = 1; i <= 4; i++)
                node_start(n + i);
        elect(w, n + 1);

        /* (c) Its entry of term 2 gets onto a third disk, its no-op only onto its own. */
        w->cut[1][4] = w->cut[4][1] = true;
        n[2].is_disk_held = n[3].is_disk_held = true;
        world_run(w, 10 * USEC_PER_MSEC);
        n[3].persist_to = 2;
        n[3].persist_due_usec = w->now;
        disk_complete(n + 3);
        world_run(w, 200 * USEC_PER_MSEC); /* and the next heartbeats tell */

        /* (d) It dies, and n5 replaces that entry. */
        node_crash(n + 1, 0);
        node_crash(n + 3, 0);
        n[2].is_disk_held = n[3].is_disk_held = false;
        w->cut[1][4] = w->cut[4][1] = false;
        node_start(n + 3);
        node_start(n + 5);
        elect(w, n + 5);
        world_run(w, USEC_PER_SEC);
        ASSERT_EQ(w->committed[2].term, 3);
        world_free(w);
}

TEST(an_entry_of_an_older_term_is_not_committed_by_counting) {
        figure_8(1, NULL);
}

/* Whether one of so many runs fails, with the bug that is planted. */
static bool is_found(void (*run)(uint64_t seed, struct world *sum), uint64_t n) {
        int status;
        pid_t pid = fork();

        if (pid == 0) {
                struct world *sum = calloc(1, sizeof(*sum));

                (void) freopen("/dev/null", "we", stdout);
                (void) freopen("/dev/null", "we", stderr);
                for (uint64_t seed = 1; seed <= n; seed++)
                        run(seed, sum);
                _exit(0);
        }
        ASSERT_GT(pid, 0);
        ASSERT_EQ(waitpid(pid, &status, 0), pid);
        return status != 0;
}

TEST(each_planted_bug_is_found, .timeout_sec = 300) {
        static const struct {
                const char *bug;
                void (*run)(uint64_t seed, struct world *sum);
                uint64_t n;
        } bugs[] = {
                { "forget-vote", one_run, RUNS_WITH_A_BUG },
                { "count-old-term", figure_8, 1 },
                { "commit-early", one_run, RUNS_WITH_A_BUG },
                { "truncate-committed", one_run, RUNS_WITH_A_BUG },
                { "skip-pre-vote", one_run, RUNS_WITH_A_BUG },
        };

        /* It is the bugs that are found: without one the same runs go well. */
        ASSERT_FALSE(is_found(one_run, RUNS_WITH_A_BUG));
        ASSERT_FALSE(is_found(figure_8, 1));

        for (size_t i = 0; i < ELEMENTSOF(bugs); i++) {
                ASSERT_OK(bug_plant(bugs[i].bug));
                if (!is_found(bugs[i].run, bugs[i].n))
                        test_fail(__FILE__, __LINE__, "%s is not found", bugs[i].bug);
        }
}
