/* SPDX-License-Identifier: Apache-2.0 */

/* What raft.h promises and a script cannot show: what is refused, what is asserted, what memory's end
 * leaves behind; and a change of members with a crash at every moment of it. */

#include "tests/unit/raft/test-raft-world.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

static const struct raft_membership three = {
        .index = 1,
        .n = 3,
        .members = { { 1, 1, RAFT_VOTER }, { 2, 1, RAFT_VOTER }, { 3, 1, RAFT_VOTER } },
};
static const struct raft_run runs[] = { { 1, 1 }, { 3, 2 } };
static const struct raft_config config = {
        .group = 7,
        .node_id = 1,
        .incarnation = 1,
        .election_timeout_usec = 600 * USEC_PER_MSEC,
        .heartbeat_usec = 150 * USEC_PER_MSEC,
        .window_bytes = 1000,
        .window_appends = 4,
};

/* Entries 1, 2 of term 1 and 3, 4 of term 2; 2 are committed. */
static struct raft_durable durable(void) {
        return (struct raft_durable){
                .term = 2,
                .last_index = 4,
                .last_term = 2,
                .commit_index = 2,
                .runs = runs,
                .n_runs = ELEMENTSOF(runs),
                .memberships = &three,
                .n_memberships = 1,
        };
}

static struct raft *follower(void) {
        struct raft_durable d = durable();
        struct raft *r;

        ASSERT_OK(raft_new(&config, &d, USEC_PER_SEC, &r));
        return r;
}

static struct raft_message from(uint64_t node_id, unsigned kind, uint64_t term) {
        return (struct raft_message){
                .kind = kind,
                .group = 7,
                .from = node_id,
                .from_incarnation = 1,
                .to = 1,
                .to_incarnation = 1,
                .term = term,
        };
}

/* Whether @f ends its process by an assertion. */
static bool dies(void (*f)(struct raft *r)) {
        int status;
        pid_t pid = fork();

        if (pid == 0) {
                (void) close(STDERR_FILENO);
                f(follower());
                _exit(0);
        }
        ASSERT_EQ(waitpid(pid, &status, 0), pid);
        return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

TEST(what_contradicts_itself_is_refused) {
        const struct raft_run late[] = { { 3, 2 } }, back[] = { { 1, 2 }, { 3, 1 } };
        const struct raft_membership nobody = { .index = 1 };
        struct raft_durable bad[7];
        struct raft *r = NULL;

        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                bad[i] = durable();
        bad[0].commit_index = 5;      /* behind its end */
        bad[1].term = 1;              /* a term in the log that was never in the hard state */
        bad[2].runs = late;           /* the commit index's term is not known */
        bad[2].n_runs = 1;            /**/
        bad[3].runs = back;           /* terms go back */
        bad[4].n_runs = 0;            /* none */
        bad[5].memberships = &nobody; /* no voter */
        bad[6].last_term = 1;         /* another one than the runs say */
        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                ASSERT_ERROR(raft_new(&config, bad + i, 0, &r), EINVAL);
        ASSERT_NULL(r);
}

TEST(who_is_no_member_waits) {
        struct raft_durable d = {};
        struct raft *r;

        ASSERT_OK(raft_new(&config, &d, 0, &r));
        ASSERT_EQ(raft_deadline(r), USEC_INFINITY);
        raft_tick(r, USEC_PER_HOUR);
        ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);
        ASSERT_FALSE(raft_is_voter(r));
        raft_free(r);
}

TEST(a_new_one_frees_what_it_has_when_memory_ends) {
        FAULT_SWEEP {
                struct raft_durable d = durable();
                struct raft *r = NULL;
                int k = raft_new(&config, &d, 0, &r);

                if (k == -ENOMEM) {
                        ASSERT_NULL(r);
                        continue;
                }
                ASSERT_OK(k);
                ASSERT_NULL(raft_free(r));
        }
        ASSERT_NULL(raft_free(NULL));
}

TEST(entries_without_memory_for_them_were_never_there) {
        struct raft_membership four = three;

        four.members[four.n++] = (struct raft_member){ 4, 1, RAFT_LEARNER };
        FAULT_SWEEP {
                const struct raft_entry entries[] = { { 5, 3, NULL },
                                                      { 6, 4, &four },
                                                      { 7, 5, NULL } };
                struct raft_message m = from(2, RAFT_APPEND, 5);
                struct raft *r = NULL;
                struct raft_durable d = durable();
                size_t first = 99;
                int k = raft_new(&config, &d, 0, &r);

                if (k < 0)
                        continue;
                m.index = 4;
                m.log_term = 2;
                k = raft_on_append(r, 0, &m, entries, ELEMENTSOF(entries), &first);
                if (k == -ENOMEM) {
                        ASSERT_EQ(first, 99);
                        ASSERT_EQ(raft_last_index(r), 4);
                        ASSERT_EQ(raft_membership(r)->n, 3);
                } else {
                        ASSERT_EQ(k, 1);
                        ASSERT_EQ(first, 0);
                        ASSERT_EQ(raft_last_index(r), 7);
                        ASSERT_EQ(raft_membership(r)->n, 4);
                }
                raft_free(r);
        }
}

TEST(a_leader_out_of_its_mind_is_told_apart) {
        const struct raft_entry gap[] = { { 5, 2, NULL }, { 7, 2, NULL } };
        const struct raft_entry falling[] = { { 5, 3, NULL }, { 6, 2, NULL } };
        const struct raft_entry later[] = { { 5, 9, NULL } };
        const struct raft_entry other[] = { { 2, 2, NULL },
                                            { 3, 2, NULL } }; /* 2 is committed, of term 1 */
        const struct raft_entry early[] = { { 1, 2, NULL } };
        const struct {
                uint64_t index, term;
                const struct raft_entry *entries;
                size_t n;
                int error;
        } bad[] = {
                { 4, 2, gap, 2, EPROTO },
                { 4, 2, falling, 2, EPROTO },
                { 4, 2, later, 1, EPROTO },
                { 1, 1, other, 2, ENOTRECOVERABLE },
                { 4, 9, NULL, 0, EPROTO },
                { 2, 2, NULL, 0, ENOTRECOVERABLE },
                { 0, 1, NULL, 0, EPROTO },
                { 1, 2, NULL, 0, ENOTRECOVERABLE },
                { 0, 0, early, 1, ENOTRECOVERABLE },
        };

        for (size_t i = 0; i < ELEMENTSOF(bad); i++) {
                struct raft_message m = from(2, RAFT_APPEND, 4);
                struct raft *r = follower();
                size_t first;

                m.index = bad[i].index;
                m.log_term = bad[i].term;
                ASSERT_ERROR(raft_on_append(r, USEC_PER_SEC, &m, bad[i].entries, bad[i].n, &first),
                             bad[i].error);
                ASSERT_EQ(raft_last_index(r), 4);
                raft_free(r);
        }
}

/* Cut off from the others, it may stand when their new leader's first entries come. */
TEST(who_stands_follows_a_leader_that_contradicts_what_is_committed) {
        struct raft_message m = from(2, RAFT_APPEND, 4);
        struct raft *r = follower();
        usec_t now = USEC_PER_SEC;
        size_t first;

        while (raft_role(r) != RAFT_PRE_CANDIDATE)
                raft_tick(r, now += 10 * USEC_PER_MSEC);
        m.index = m.log_term = 2; /* 2 is committed, of term 1 */
        ASSERT_ERROR(raft_on_append(r, now, &m, NULL, 0, &first), ENOTRECOVERABLE);
        ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);
        ASSERT_EQ(raft_leader(r), 2);
        raft_on_loss(r);
        raft_on_damaged(r, now);
        ASSERT_TRUE(raft_may_install(r, 1, 2));
        raft_free(r);
}

/* Such a leader goes on sending. */
TEST(what_is_contradicted_is_told_once_a_minute) {
        struct raft_message m = from(2, RAFT_APPEND, 4);
        struct raft *r = follower();
        const usec_t now = USEC_PER_SEC;
        size_t first;

        m.index = m.log_term = 2; /* 2 is committed, of term 1 */
        ASSERT_ERROR(raft_on_append(r, now, &m, NULL, 0, &first), ENOTRECOVERABLE);
        ASSERT_EQ(raft_on_append(r, now, &m, NULL, 0, &first), 0);
        ASSERT_EQ(raft_on_append(r, now + USEC_PER_MINUTE - 1, &m, NULL, 0, &first), 0);
        ASSERT_ERROR(raft_on_append(r, now + USEC_PER_MINUTE, &m, NULL, 0, &first),
                     ENOTRECOVERABLE);
        ASSERT_EQ(raft_last_index(r), 4);
        raft_free(r);
}

TEST(two_leaders_in_a_term_cannot_be) {
        struct raft *r = follower();
        struct raft_message a = from(2, RAFT_APPEND, 5), b = from(3, RAFT_APPEND, 5);
        size_t first;

        a.index = b.index = 4;
        a.log_term = b.log_term = 2;
        ASSERT_EQ(raft_on_append(r, USEC_PER_SEC, &a, NULL, 0, &first), 1);
        ASSERT_ERROR(raft_on_append(r, USEC_PER_SEC, &b, NULL, 0, &first), EPROTO);
        ASSERT_EQ(raft_leader(r), 2);
        raft_free(r);
}

TEST(what_is_not_for_us_is_dropped) {
        struct raft_message bad[6];

        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                bad[i] = from(2, RAFT_HEARTBEAT, 9);
        bad[0].group = 8;
        bad[1].to = 2;
        bad[2].to_incarnation = 2;
        bad[3].from = 1;
        bad[4].flags = 1u << 9;
        bad[5].kind = 77;
        for (size_t i = 0; i < ELEMENTSOF(bad); i++) {
                struct raft *r = follower();
                struct raft_actions a;

                raft_on_message(r, USEC_PER_SEC, bad + i);
                raft_take_actions(r, &a);
                ASSERT_EQ(raft_term(r), 2);
                ASSERT_EQ(a.n_messages, 0);
                raft_free(r);
        }
}

/* One more of them, and there would be none left. */
static void stand_after_a_term_without_end(struct raft *r) {
        const struct raft_membership one = {
                .index = 1,
                .n = 2,
                .members = { { 1, 1, RAFT_VOTER }, { 2, 1, RAFT_LEARNER } },
        };
        struct raft_durable d = durable();
        struct raft_actions a;
        struct raft_message m;

        raft_free(r);
        d.memberships = &one;
        ASSERT_OK(raft_new(&config, &d, USEC_PER_SEC, &r));
        for (unsigned kind = RAFT_PRE_VOTE; kind < _RAFT_MESSAGE_KIND_MAX; kind++) {
                m = from(2, kind, UINT64_MAX);
                if (kind == RAFT_APPEND)
                        (void) raft_on_append(r, USEC_PER_SEC, &m, NULL, 0, &(size_t){ 0 });
                else
                        raft_on_message(r, USEC_PER_SEC, &m);
                raft_take_actions(r, &a);
                if (a.save_hardstate)
                        raft_on_hardstate_saved(r, USEC_PER_SEC);
                raft_tick(r, USEC_PER_HOUR);
                raft_free(r);
                ASSERT_OK(raft_new(&config, &d, USEC_PER_SEC, &r));
        }
        raft_free(r);
}

TEST(a_term_that_nobody_counted_to_is_dropped) {
        ASSERT_FALSE(dies(stand_after_a_term_without_end));
}

TEST(nothing_leaves_before_the_vote_is_on_disk) {
        struct raft *r = follower();
        struct raft_message m = from(2, RAFT_VOTE, 3);
        struct raft_actions a;

        m.index = 4;
        m.log_term = 2;
        raft_on_message(r, USEC_PER_SEC, &m);
        raft_take_actions(r, &a);
        ASSERT_TRUE(a.save_hardstate);
        ASSERT_EQ(a.vote, 2);
        ASSERT_EQ(a.vote_incarnation, 1);
        ASSERT_EQ(a.n_messages, 0);
        raft_on_hardstate_saved(r, USEC_PER_SEC);
        raft_take_actions(r, &a);
        ASSERT_EQ(a.n_messages, 1);
        ASSERT_EQ(a.messages[0].kind, RAFT_VOTE_ANSWER);
        ASSERT_EQ(a.messages[0].flags, 0);
        raft_free(r);
}

/* Whoever asks, with whatever term: it may have been removed and not have heard of it (thesis 4.2.3). */
TEST(no_vote_counts_while_a_leader_is_heard) {
        struct raft *r = follower();
        struct raft_message heartbeat = from(2, RAFT_HEARTBEAT, 2), m = from(3, RAFT_PRE_VOTE, 9);
        usec_t now = USEC_PER_SEC;
        struct raft_actions a;

        m.index = 4;
        m.log_term = 2;
        raft_on_message(r, now, &heartbeat);
        raft_take_actions(r, &a);

        now += config.election_timeout_usec - 1;
        raft_on_message(r, now, &m);
        raft_take_actions(r, &a);
        ASSERT_EQ(a.n_messages, 1);
        ASSERT_EQ(a.messages[0].flags, RAFT_REFUSED);
        m.kind = RAFT_VOTE;
        raft_on_message(r, now, &m);
        raft_take_actions(r, &a);
        ASSERT_FALSE(a.save_hardstate);
        ASSERT_EQ(a.n_messages, 0);
        ASSERT_EQ(raft_term(r), 2);
        ASSERT_EQ(raft_leader(r), 2);

        /* In silence it does. */
        raft_on_message(r, now + 1, &m);
        raft_take_actions(r, &a);
        ASSERT_TRUE(a.save_hardstate);
        ASSERT_EQ(a.vote, 3);
        ASSERT_EQ(raft_term(r), 9);
        raft_free(r);
}

static void persist_what_is_not_there(struct raft *r) {
        raft_on_persisted(r, USEC_PER_SEC, 5);
}

static void save_what_is_not_saved(struct raft *r) {
        raft_on_hardstate_saved(r, USEC_PER_SEC);
}

static void truncate_what_is_not_cut(struct raft *r) {
        raft_on_truncated(r, USEC_PER_SEC);
}

static void install_what_is_behind(struct raft *r) {
        raft_on_installed(r, USEC_PER_SEC, 1, 1, &three);
}

static void withdraw_as_a_follower(struct raft *r) {
        raft_withdraw(r, 4);
}

TEST(an_owner_that_lies_is_stopped) {
        ASSERT_TRUE(dies(persist_what_is_not_there));
        ASSERT_TRUE(dies(save_what_is_not_saved));
        ASSERT_TRUE(dies(truncate_what_is_not_cut));
        ASSERT_TRUE(dies(install_what_is_behind));
        ASSERT_TRUE(dies(withdraw_as_a_follower));
}

/* Or who looks at each change tries again for ever, while the log has no room. */
TEST(a_change_that_the_log_refuses_is_none) {
        struct raft_membership target = three;
        struct world *w = world_new(1, 4);
        struct raft_proposal wanted;
        struct raft_actions a;
        struct node *leader;
        uint64_t index, term;

        world_born(w, &three);
        for (unsigned i = 1; i <= 3; i++)
                node_start(w->nodes + i);
        while (!(leader = world_leader(w)))
                ASSERT_TRUE(world_step(w, USEC_INFINITY));
        world_run(w, 20 * USEC_PER_MSEC);

        target.members[target.n++] = (struct raft_member){ 4, 1, RAFT_LEARNER };
        ASSERT_OK(raft_change(leader->raft, w->now, &target));
        for (unsigned i = 0; i < 3; i++) {
                raft_take_actions(leader->raft, &a);
                ASSERT_FALSE(a.membership_changed);
                ASSERT_TRUE(raft_wants(leader->raft, &wanted));
                ASSERT_OK(raft_propose(leader->raft, &wanted, &index, &term));
                raft_withdraw(leader->raft, index);
        }
        ASSERT_TRUE(membership_is_same(raft_membership(leader->raft), &three));
        node_act(leader);
        world_run(w, USEC_PER_SEC);
        ASSERT_TRUE(membership_is_same(raft_committed_membership(leader->raft), &target));
        world_free(w);
}

/* Three vote, and a fourth, which is not there, learns. Return: who leads. */
static struct node *lead_with_learner(struct world *w, struct raft_membership *four) {
        struct node *leader;

        four->members[four->n++] = (struct raft_member){ 4, 1, RAFT_LEARNER };
        world_born(w, four);
        for (unsigned i = 1; i <= 3; i++)
                node_start(w->nodes + i);
        while (!(leader = world_leader(w)))
                ASSERT_TRUE(world_step(w, USEC_INFINITY));
        world_run(w, 20 * USEC_PER_MSEC);
        return leader;
}

/* Who was to be left out is a member again, and goes on from the end that the log has now. */
TEST(who_stays_as_the_log_refuses_the_change_is_sent_what_there_is) {
        struct raft_membership four = three;
        struct world *w = world_new(1, 4);
        struct raft_member_status status;
        struct raft_proposal wanted;
        struct node *leader = lead_with_learner(w, &four);
        uint64_t index, term;

        ASSERT_OK(raft_change(leader->raft, w->now, &three));
        ASSERT_TRUE(raft_wants(leader->raft, &wanted));
        ASSERT_OK(raft_propose(leader->raft, &wanted, &index, &term));
        ASSERT_EQ(raft_n_members(leader->raft), 3);
        raft_withdraw(leader->raft, index);
        ASSERT_EQ(raft_n_members(leader->raft), 4);
        raft_member_status(leader->raft, 3, &status);
        ASSERT_EQ(status.member.node_id, 4);
        ASSERT_EQ(status.next_index, index);
        world_free(w);
}

/* Tried at every event it would keep who is to leave from getting what it lacks; and by the time there is room
 * the change may be wrong. */
TEST(a_change_that_has_no_room_is_given_up_and_asked_for_anew) {
        struct raft_membership four = three;
        struct world *w = world_new(1, 4);
        struct raft_proposal wanted;
        struct node *leader = lead_with_learner(w, &four);
        uint64_t index, term;

        ASSERT_OK(raft_change(leader->raft, w->now, &three));
        ASSERT_ERROR(raft_change(leader->raft, w->now, &four), EBUSY);
        ASSERT_TRUE(raft_wants(leader->raft, &wanted));
        ASSERT_OK(raft_propose(leader->raft, &wanted, &index, &term));
        raft_withdraw(leader->raft, index);
        raft_on_full(leader->raft, w->now);
        ASSERT_EQ(raft_role(leader->raft), RAFT_LEADER);
        ASSERT_FALSE(raft_wants(leader->raft, &wanted));

        ASSERT_ERROR(raft_change(leader->raft, w->now, &three), EBUSY);
        world_run(w, 10 * USEC_PER_SEC);
        ASSERT_EQ(raft_n_members(leader->raft), 4);
        ASSERT_OK(raft_change(leader->raft, w->now, &three));
        world_run(w, USEC_PER_SEC);
        ASSERT_EQ(raft_n_members(leader->raft), 3);
        world_free(w);
}

TEST(a_snapshot_replaces_only_what_it_is_newer_than) {
        struct raft *r = follower();

        ASSERT_FALSE(raft_may_install(r, 1, 1)); /* more is committed */
        ASSERT_FALSE(raft_may_install(r, 3, 2)); /* it is here, and what is behind it too */
        ASSERT_TRUE(raft_may_install(r, 3, 3));  /* another entry */
        ASSERT_TRUE(raft_may_install(r, 9, 2));
        raft_on_installed(r, USEC_PER_SEC, 9, 2, &three);
        ASSERT_EQ(raft_last_index(r), 9);
        ASSERT_EQ(raft_commit_index(r), 9);
        raft_free(r);
}

TEST(a_snapshot_may_end_before_what_only_this_replica_has_not_lost) {
        struct raft *r = follower();
        struct raft_floor floor;

        raft_on_loss(r);
        raft_on_damaged(r, USEC_PER_SEC);
        ASSERT_TRUE(raft_may_install(r, 1, 2));
        raft_begin_install(r, 1, 2, &floor);
        raft_on_installed(r, USEC_PER_SEC, 1, 2, &three);
        ASSERT_EQ(raft_last_index(r), 1);
        ASSERT_EQ(raft_commit_index(r), 1);
        raft_on_damaged(r, USEC_PER_SEC);
        ASSERT_TRUE(raft_may_install(r, 1, 2));
        raft_on_installed(r, USEC_PER_SEC, 9, 2, &three);
        ASSERT_FALSE(raft_may_install(r, 8, 2)); /* that was then */
        raft_free(r);
}

static struct raft *restarted(const struct raft_membership *m, const struct raft_floor *floor) {
        struct raft *r;

        ASSERT_OK(raft_new(&(struct raft_config){ .group = 7,
                                                  .node_id = 1,
                                                  .incarnation = 1,
                                                  .election_timeout_usec = USEC_PER_SEC,
                                                  .heartbeat_usec = USEC_PER_SEC / 4,
                                                  .window_appends = 8,
                                                  .window_bytes = 1000 },
                           &(struct raft_durable){ .term = 2,
                                                   .last_index = 3,
                                                   .last_term = 2,
                                                   .commit_index = 1,
                                                   .runs = (struct raft_run[]){ { 1, 2 } },
                                                   .n_runs = 1,
                                                   .memberships = m,
                                                   .n_memberships = 1,
                                                   .floor = *floor },
                           0,
                           &r));
        return r;
}

/* Whether the vote is given to who has such a last entry. */
static bool votes_for(struct raft *r, uint64_t index, uint64_t log_term) {
        struct raft_message m = from(2, RAFT_VOTE, 3);
        struct raft_actions a;

        m.index = index;
        m.log_term = log_term;
        raft_on_message(r, USEC_PER_SEC, &m);
        raft_take_actions(r, &a);
        return a.save_hardstate && a.vote == 2;
}

/* The floor that was saved with an installation, and a start. */
TEST(what_was_lost_is_voted_for_after_a_start) {
        static const struct {
                struct raft_floor floor;
                uint64_t index, term;
                bool votes;
        } cases[] = {
                { {}, 3, 2, true },
                { { .index = 5, .term = 2 }, 3, 2, false },
                { { .index = 5, .term = 2 }, 4, 2, false },
                { { .index = 5, .term = 2 }, 5, 2, true },
                { { .index = 3, .term = 2 }, 3, 2, true }, /* it is here */
                { { .index = 9, .term = 1 }, 3, 2, true }, /* what is here came later */
                { { .is_blind = true }, 9, 2, false },
                { { .is_blind = true, .is_new = true }, 3, 2, true }, /* it never had more */
                { { .is_blind = true, .is_new = true }, 2, 2, false },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct raft *r = restarted(&three, &cases[i].floor);

                ASSERT_EQ(votes_for(r, cases[i].index, cases[i].term), cases[i].votes);
                raft_free(r);
        }
}

static unsigned heartbeat_flags(struct raft *r, uint64_t last_index) {
        struct raft_message m = from(2, RAFT_HEARTBEAT, 2);
        struct raft_actions a;

        m.log_term = last_index;
        raft_on_message(r, USEC_PER_SEC, &m);
        raft_take_actions(r, &a);
        ASSERT_EQ(a.n_messages, 1);
        ASSERT_EQ(a.messages[0].kind, RAFT_HEARTBEAT_ANSWER);
        return a.messages[0].flags;
}

/* Until it has all that the leader had when it was first heard. */
static void say_so_until_caught_up(const struct raft_floor *floor) {
        struct raft *r = restarted(&three, floor);
        struct raft_message m = from(2, RAFT_APPEND, 2);
        struct raft_actions a;
        size_t first;

        ASSERT_EQ(heartbeat_flags(r, 3), RAFT_VOTELESS);
        m.index = 3;
        m.log_term = 2;
        ASSERT_OK(raft_on_append(r, USEC_PER_SEC, &m, NULL, 0, &first)); /* it has all */
        raft_take_actions(r, &a);
        ASSERT_TRUE(a.save_hardstate);
        ASSERT_TRUE(a.forget_floor);
        m.kind = RAFT_HEARTBEAT;
        m.log_term = 3;
        raft_on_message(r, USEC_PER_SEC, &m);
        raft_on_hardstate_saved(r, USEC_PER_SEC);
        raft_take_actions(r, &a);
        ASSERT_EQ(a.messages[a.n_messages - 1].kind, RAFT_HEARTBEAT_ANSWER);
        ASSERT_EQ(a.messages[a.n_messages - 1].flags, RAFT_VOTELESS); /* the disk did not say so */
        ASSERT_EQ(heartbeat_flags(r, 3), 0);
        raft_free(r);
}

/* Else it would be given a vote, and a start would take it away for good where nobody leads. */
TEST(who_would_not_vote_after_a_start_says_so) {
        say_so_until_caught_up(&(struct raft_floor){ .is_blind = true });
}

/* Else it would be given one while it has next to nothing, and who has all would go. */
TEST(who_is_new_is_not_to_be_counted_on_before_it_has_caught_up) {
        say_so_until_caught_up(&(struct raft_floor){ .is_blind = true, .is_new = true });
}

/* It may be the only one that is left with what was committed meanwhile. */
TEST(who_is_new_stands_by_what_it_has) {
        for (unsigned is_new = 0; is_new < 2; is_new++) {
                struct raft *r = restarted(
                        &three, &(struct raft_floor){ .is_blind = true, .is_new = is_new });

                for (usec_t now = 0; now < USEC_PER_SEC; now += 10 * USEC_PER_MSEC)
                        raft_tick(r, now);
                ASSERT_EQ(raft_role(r), is_new ? RAFT_PRE_CANDIDATE : RAFT_FOLLOWER);
                raft_free(r);
        }
}

TEST(a_leader_knows_who_would_vote) {
        const struct raft_membership members = {
                .index = 1,
                .n = 2,
                .members = { { 1, 1, RAFT_VOTER }, { 2, 1, RAFT_LEARNER } },
        };
        struct raft_member_status status;
        struct raft_durable d = durable();
        struct raft_message m;
        struct raft_actions a;
        struct raft *r;

        d.memberships = &members;
        ASSERT_OK(raft_new(&config, &d, USEC_PER_SEC, &r));
        raft_tick(r, 2 * USEC_PER_SEC);
        raft_take_actions(r, &a);
        raft_on_hardstate_saved(r, 2 * USEC_PER_SEC);
        ASSERT_EQ(raft_role(r), RAFT_LEADER);
        for (unsigned i = 0; i < 4; i++) {
                raft_member_status(r, 1, &status);
                ASSERT_EQ(status.votes, i == 2);
                m = from(2, RAFT_HEARTBEAT_ANSWER, raft_term(r));
                m.flags = i == 1 ? 0 : RAFT_VOTELESS;
                raft_on_message(r, 2 * USEC_PER_SEC, &m);
        }
        raft_free(r);
}

static struct raft *elected(usec_t *now_usec) {
        struct raft *r = follower();
        struct raft_message m = from(2, RAFT_PRE_VOTE_ANSWER, 3), sent;
        struct raft_proposal wanted;
        struct raft_actions a;
        uint64_t index, term;
        usec_t now = USEC_PER_SEC;

        while (raft_role(r) != RAFT_PRE_CANDIDATE)
                raft_tick(r, now += 10 * USEC_PER_MSEC);
        raft_on_message(r, now, &m);
        raft_take_actions(r, &a);
        raft_on_hardstate_saved(r, now);
        m.kind = RAFT_VOTE_ANSWER;
        raft_on_message(r, now, &m);
        ASSERT_EQ(raft_role(r), RAFT_LEADER);
        ASSERT_TRUE(raft_wants(r, &wanted));
        ASSERT_OK(raft_propose(r, &wanted, &index, &term));
        raft_on_persisted(r, now, index);
        m.kind = RAFT_APPEND_ANSWER;
        m.index = index - 1;
        raft_on_message(r, now, &m);
        raft_append_sent(r, now, 1, index - 1, 2, index, /* n_bytes= */ 1, &sent);
        m.index = index;
        raft_on_message(r, now, &m);
        ASSERT_EQ(raft_commit_index(r), index);
        raft_take_actions(r, &a);
        *now_usec = now;
        return r;
}

/* It has what a majority lost before it was synced, and refuses all that it is sent. */
TEST(what_is_committed_only_elsewhere_counts_for_nothing) {
        usec_t now;
        struct raft *r = elected(&now);
        const uint64_t committed = raft_commit_index(r);
        struct raft_message m = from(3, RAFT_HEARTBEAT_ANSWER, raft_term(r)), sent;
        uint64_t index, term;

        ASSERT_OK(raft_propose(r, NULL, &index, &term));
        raft_on_persisted(r, now, index);
        raft_append_sent(r, now, 2, committed - 1, 2, index, /* n_bytes= */ 1, &sent);
        m.index = m.log_term = m.commit_index = index + 3;
        raft_on_message(r, now, &m);
        ASSERT_EQ(raft_commit_index(r), committed);
        m.kind = RAFT_APPEND_ANSWER;
        raft_on_message(r, now, &m);
        ASSERT_EQ(raft_commit_index(r), committed);

        /* Once it is replaced, it counts again. */
        m.index = index;
        m.log_term = 0;
        m.commit_index = committed;
        raft_on_message(r, now, &m);
        ASSERT_EQ(raft_commit_index(r), index);
        raft_free(r);
}

/* Each heartbeat asks for the reads that came since the last one, too: an answer to the one before it
 * still counts. */
TEST(reads_are_answered_where_a_round_trip_takes_longer_than_heartbeats_are_apart) {
        usec_t now;
        struct raft *r = elected(&now);
        struct raft_message answers[40]; /* on their way for 20 steps each */
        unsigned n_good = 0, n_bad = 0, n_answers[ELEMENTSOF(answers)] = {};

        for (unsigned i = 0; i < 500; i++) {
                const unsigned due = i % ELEMENTSOF(answers),
                               later = (i + 20) % ELEMENTSOF(answers);
                struct raft_actions a;

                now += 10 * USEC_PER_MSEC;
                raft_tick(r, now);
                if (n_answers[due] > 0)
                        raft_on_message(r, now, answers + due);
                n_answers[due] = 0;
                ASSERT_OK(raft_read(r, now, i));
                raft_take_actions(r, &a);
                for (size_t k = 0; k < a.n_messages; k++)
                        if (a.messages[k].kind == RAFT_HEARTBEAT && a.messages[k].to == 2) {
                                answers[later] = from(2, RAFT_HEARTBEAT_ANSWER, a.messages[k].term);
                                answers[later].round = a.messages[k].round;
                                answers[later].index = answers[later].log_term = raft_last_index(r);
                                n_answers[later]++;
                        }
                for (size_t k = 0; k < a.n_reads; k++)
                        if (a.reads[k].error == 0)
                                n_good++;
                        else
                                n_bad++;
        }
        ASSERT_EQ(raft_role(r), RAFT_LEADER);
        ASSERT_EQ(n_bad, 0);
        ASSERT_GT(n_good, 400);
        raft_free(r);
}

/* A snapshot may end before others came: what was acknowledged with them would be lost. */
TEST(the_only_voter_by_a_snapshot_does_not_stand_without_what_it_had) {
        const struct raft_membership one = {
                .n = 1, .members = { { .node_id = 1, .incarnation = 1, .flags = RAFT_VOTER } }
        };
        static const struct raft_floor floors[] = {
                {},
                { .index = 5, .term = 2 },
                { .is_blind = true },
        };

        for (unsigned i = 0; i < ELEMENTSOF(floors); i++) {
                struct raft *r = restarted(&one, floors + i);

                raft_tick(r, USEC_PER_SEC / 10);
                ASSERT_EQ(raft_role(r), i == 0 ? RAFT_CANDIDATE : RAFT_FOLLOWER);
                raft_free(r);
        }
}

/* Found while it runs: as if a start had found it. */
TEST(who_turns_out_to_be_damaged_votes_by_what_it_had_and_asks_for_files) {
        struct raft_message m = from(2, RAFT_APPEND, 2);
        struct raft_actions a;
        struct raft *r;
        size_t first;

        for (unsigned i = 0; i < 2; i++) {
                r = follower();
                raft_on_damaged(r, USEC_PER_SEC);
                ASSERT_EQ(raft_deadline(r), USEC_INFINITY);
                raft_tick(r, USEC_PER_HOUR);
                ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);
                ASSERT_EQ(votes_for(r, 3 + i, 2), i == 1);
                raft_free(r);
        }

        /* Also where it was about to stand. */
        r = follower();
        for (unsigned i = 0; i < 2; i++) /* a late one waits for what the others may have said */
                raft_tick(r, USEC_PER_HOUR + i * 100 * USEC_PER_MSEC);
        ASSERT_EQ(raft_role(r), RAFT_PRE_CANDIDATE);
        raft_on_damaged(r, USEC_PER_HOUR);
        ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);
        raft_take_actions(r, &a);
        m.index = 4;
        m.log_term = 2;
        ASSERT_EQ(raft_on_append(r, USEC_PER_HOUR, &m, NULL, 0, &first), 0);
        raft_take_actions(r, &a);
        ASSERT_TRUE(a.wants_snapshot);
        ASSERT_EQ(a.n_messages, 1);
        ASSERT_EQ(a.messages[0].flags, (unsigned) (RAFT_REFUSED | RAFT_WANTS_SNAPSHOT));
        ASSERT_TRUE(raft_may_install(r, 2, 1)); /* less than it has, and not than is committed */
        ASSERT_FALSE(raft_may_install(r, 1, 1));
        raft_free(r);
}

/* Its last committed entry could not be read, and was put back: all behind it may go now. */
TEST(who_is_sound_again_can_be_cut_back_to_what_is_committed) {
        for (uint64_t commit_term = 1; commit_term <= 2; commit_term++) {
                const struct raft_entry entry = { 3, 3, NULL };
                struct raft_message m = from(2, RAFT_APPEND, 3);
                struct raft_durable d = durable();
                struct raft *r;
                uint64_t term;
                size_t first;

                d.is_damaged = true;
                d.runs = runs + 1;
                d.n_runs = 1;
                ASSERT_OK(raft_new(&config, &d, USEC_PER_SEC, &r));
                ASSERT_OK(raft_on_sound(r, USEC_PER_SEC, &three, commit_term));
                m.index = 2;
                m.log_term = commit_term;
                ASSERT_EQ(raft_on_append(r, USEC_PER_SEC, &m, &entry, 1, &first), 0);
                ASSERT_EQ(raft_last_index(r), 2);
                ASSERT_OK(raft_term_of(r, 2, &term));
                ASSERT_EQ(term, commit_term);
                raft_free(r);
        }
}

TEST(a_floor_is_named_before_an_installation_where_there_is_one) {
        struct raft *r = restarted(&three, &(struct raft_floor){ .index = 5, .term = 2 });
        struct raft_floor floor;

        raft_begin_install(r, 4, 2, &floor);
        ASSERT_EQ(floor.index, 5);
        ASSERT_EQ(floor.term, 2);
        ASSERT_FALSE(floor.is_blind);
        raft_begin_install(r, 5, 2, &floor);
        ASSERT_EQ(floor.index, 0);
        raft_free(r);
}

/* What is asked for and not on disk yet was told to nobody: it is not waited for. */
TEST(what_was_never_on_disk_is_not_voted_for_behind_a_snapshot) {
        const struct raft_entry entries[] = { { 5, 2, NULL }, { 6, 2, NULL }, { 7, 2, NULL } };
        struct raft_message m = from(2, RAFT_APPEND, 2);
        struct raft *r = follower();
        struct raft_floor floor;
        size_t first;

        raft_begin_install(r, 6, 2, &floor);
        ASSERT_EQ(floor.index, 0);
        m.index = 4;
        m.log_term = 2;
        ASSERT_EQ(raft_on_append(r, USEC_PER_SEC, &m, entries, ELEMENTSOF(entries), &first), 1);
        raft_on_persisted(r, USEC_PER_SEC, 5);
        raft_on_installed(r, USEC_PER_SEC, 6, 2, &three);
        raft_on_link_down(r, USEC_PER_SEC, 2);
        ASSERT_TRUE(votes_for(r, 6, 2));
        raft_free(r);
}

/* What is on its way to the disk when an installation begins goes behind the snapshot: it is not acknowledged
 * any more, nor, where others have it and it is committed, applied, before it is here again. */
TEST(nothing_behind_a_snapshot_is_committed_while_it_is_installed) {
        const struct raft_entry entries[] = { { 5, 2, NULL }, { 6, 2, NULL }, { 7, 2, NULL } };

        for (unsigned i = 0; i < 4; i++) {
                const bool is_damaged = i & 1, is_refused = i & 2;
                struct raft_message m = from(2, RAFT_APPEND, 2);
                struct raft *r = follower();
                struct raft_floor floor;
                struct raft_actions a;
                size_t first;

                m.index = 4;
                m.log_term = 2;
                m.commit_index = 7;
                ASSERT_EQ(raft_on_append(r, USEC_PER_SEC, &m, entries, ELEMENTSOF(entries), &first),
                          1);
                ASSERT_EQ(raft_commit_index(r), 4);
                if (is_damaged)
                        raft_on_damaged(r, USEC_PER_SEC);

                raft_begin_install(r, 6, 2, &floor);
                ASSERT_EQ(floor.index, is_damaged ? 7 : 0);
                raft_take_actions(r, &a);
                raft_on_persisted(r, USEC_PER_SEC, 7);
                raft_take_actions(r, &a);
                ASSERT_EQ(a.n_messages, 0);
                ASSERT_EQ(raft_commit_index(r), 4);
                if (is_refused) {
                        raft_on_install_refused(r, USEC_PER_SEC);
                        ASSERT_EQ(raft_commit_index(r), 7);
                        raft_take_actions(r, &a);
                        ASSERT_EQ(a.n_messages, is_damaged ? 0 : 1);
                } else {
                        raft_on_installed(r, USEC_PER_SEC, 6, 2, &three);
                        ASSERT_EQ(raft_commit_index(r), 6);
                        raft_on_link_down(r, USEC_PER_SEC, 2);
                        ASSERT_EQ(votes_for(r, 6, 2), !is_damaged);
                }
                raft_free(r);
        }
}

/* Who is elected goes on with all of its log: that must not change under it. */
TEST(who_replaces_its_log_does_not_stand_meanwhile) {
        const struct raft_message now = from(2, RAFT_TIMEOUT_NOW, 2);
        struct raft *r = follower();
        struct raft_floor floor;

        raft_begin_install(r, 9, 2, &floor);
        ASSERT_EQ(raft_deadline(r), USEC_INFINITY);
        raft_tick(r, 10 * USEC_PER_SEC);
        ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);
        raft_on_message(r, 10 * USEC_PER_SEC, &now);
        ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);

        raft_on_install_refused(r, 10 * USEC_PER_SEC);
        for (unsigned i = 0; i < 2; i++) /* the first comes late, and is forgiven */
                raft_tick(r, 11 * USEC_PER_SEC + i * USEC_PER_SEC / 10);
        ASSERT_EQ(raft_role(r), RAFT_PRE_CANDIDATE);
        ASSERT_FALSE(raft_may_install(r, 9, 2)); /* it may be elected any moment */
        raft_free(r);

        r = follower();
        raft_begin_install(r, 9, 2, &floor);
        raft_on_installed(r, USEC_PER_SEC, 9, 2, &three);
        for (unsigned i = 0; i < 2; i++)
                raft_tick(r, 11 * USEC_PER_SEC + i * USEC_PER_SEC / 10);
        ASSERT_EQ(raft_role(r), RAFT_PRE_CANDIDATE);
        raft_free(r);
}

/* What was on disk may have been told, whoever leads now. */
TEST(what_was_on_disk_is_voted_for_behind_a_snapshot) {
        struct raft *r = follower();

        raft_on_installed(r, USEC_PER_SEC, 3, 1, &three);
        ASSERT_FALSE(votes_for(r, 3, 2));
        raft_free(r);
        r = follower();
        raft_on_installed(r, USEC_PER_SEC, 3, 1, &three);
        ASSERT_TRUE(votes_for(r, 4, 2));
        raft_free(r);
}

TEST(roles_and_states_have_names) {
        ASSERT_STREQ(raft_role_name(RAFT_FOLLOWER), "follower");
        ASSERT_STREQ(raft_role_name(RAFT_PRE_CANDIDATE), "pre-candidate");
        ASSERT_STREQ(raft_role_name(RAFT_CANDIDATE), "candidate");
        ASSERT_STREQ(raft_role_name(RAFT_LEADER), "leader");
        ASSERT_STREQ(raft_progress_state_name(RAFT_PROBE), "probe");
        ASSERT_STREQ(raft_progress_state_name(RAFT_REPLICATE), "replicate");
        ASSERT_STREQ(raft_progress_state_name(RAFT_SNAPSHOT), "snapshot");
}

/* n1, n2, n3 become n3, n4, n5; after so many events @victim dies, and perhaps another one a few later.
 * Then all come back. */
static bool change_with_crashes(unsigned n_events, unsigned victim, unsigned other) {
        const struct raft_membership target = {
                .n = 3,
                .members = { { 3, 1, RAFT_VOTER }, { 4, 1, RAFT_VOTER }, { 5, 1, RAFT_VOTER } },
        };
        struct world *w = world_new(n_events + 1, 5);
        struct node *leader;
        bool is_over = false;

        world_born(w, &three);
        for (unsigned i = 1; i <= 5; i++)
                node_start(w->nodes + i);
        while (!(leader = world_leader(w)))
                ASSERT_TRUE(world_step(w, USEC_INFINITY));
        world_run(w, 20 * USEC_PER_MSEC);
        ASSERT_OK(raft_change(leader->raft, w->now, &target));
        node_act(leader);

        for (unsigned i = 0; i < n_events; i++)
                ASSERT_TRUE(world_step(w, USEC_INFINITY));
        leader = world_leader(w);
        is_over = leader && membership_is_same(raft_committed_membership(leader->raft), &target);
        node_crash(w->nodes + victim, 0);
        for (unsigned i = 0; i < 5; i++)
                (void) world_step(w, USEC_INFINITY);
        node_crash(w->nodes + other, 0);
        world_run(w, 3 * USEC_PER_SEC);
        for (unsigned i = 1; i <= 5; i++)
                if (!w->nodes[i].raft)
                        node_start(w->nodes + i);
        world_run(w, 10 * USEC_PER_SEC);

        /* One or the other, and nothing in between; and it works. */
        leader = world_leader(w);
        ASSERT_NOT_NULL(leader);
        ASSERT_FALSE(membership_is_joint(raft_membership(leader->raft)));
        ASSERT_TRUE(membership_is_same(raft_membership(leader->raft), &target) ||
                    membership_is_same(raft_membership(leader->raft), &three));
        ASSERT_OK(node_propose(leader));
        world_run(w, USEC_PER_SEC);
        ASSERT_EQ(leader->commit_index, leader->last);
        check_logs(w);
        world_free(w);
        return is_over;
}

TEST(a_change_survives_a_crash_at_every_moment, .timeout_sec = 120) {
        unsigned n = 0;

        for (bool is_over = false; !is_over; n++) {
                is_over = true;
                for (unsigned victim = 1; victim <= 5; victim++)
                        for (unsigned other = 1; other <= 5; other++)
                                is_over = change_with_crashes(n, victim, other) && is_over;
        }
        ASSERT_GT(n, 20);
}
