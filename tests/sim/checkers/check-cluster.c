/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Checkers leaders, complete, committed, early, logs, applied, states, calm, bounded and damage.
 *
 * I1: terms[] of a shard has, for each index that some replica stood at when it was looked at, the
 * term of the entry there. Two entries of one index and term are one (Raft's log matching), which is
 * what the disks are asked about in the end.
 *
 * I2: durable[] of a server and a shard has what its disk held when it was looked at last, also while
 * it is down; a disk that is wiped may still count where nobody knows yet.
 */

#include "tests/sim/checkers/check-cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "offline/walk.h"
#include "tests/sim/world/image.h"

/* A queue that has no bound is so for longer than this many events. */
#define QUEUES_ONE_IN 16u
#define SHARDS_MAX 64u
/* Beside what limits name: what a broker holds for its topics, connections, files; and its clients. */
#define BYTES_BESIDE (UINT64_C(96) << 20)
#define STATE_BYTES_MAX ((size_t) 64 << 20)
/* What was on its way to a node that is cut off has come by then. */
#define ALONE_USEC (5 * USEC_PER_SEC)
/* What is in a queue already when it is full is there still: one request, one frame of appends. */
#define QUEUE_BYTES_BESIDE (UINT64_C(2) << 20)
#define TOPICS_MAX 8u
#define PARTITIONS_MAX 16u

struct leader {
        uint64_t term;
        unsigned server;
};

struct checkpoint_seen {
        uint64_t index, hash;
        unsigned server;
};

/* Up to where somebody has applied a partition. */
struct end {
        uint64_t partition_id, offset;
};

struct history_shard {
        uint64_t *terms; /* I1; 0: not known */
        uint64_t *led;   /* beside: the highest term that had a leader when that was seen */
        uint64_t n_terms, n_terms_allocated;
        struct leader *leaders; /* in the order in which they were seen */
        size_t n_leaders, n_leaders_allocated;
        uint64_t led_term; /* the highest of them */
        struct checkpoint_seen *checkpoints;
        size_t n_checkpoints;
        struct end *ends; /* by partition_id */
        size_t n_ends;
};

/* What was seen of a replica when it was looked at last. */
struct seen {
        bool is_there, is_leader, is_damaged, is_installing;
        uint64_t term, applied_index, checkpoint_index, n_truncations, commit_index;
        uint64_t membership_index; /* of the last one that is committed */
        uint64_t latest_index;     /* and of the last one there is */
};

struct sim_cluster_check {
        struct sim_verdict *verdict;
        const struct sim_server *servers;
        unsigned n_servers;
        struct history_shard shards[SHARDS_MAX];
        struct seen seen[SIM_SERVERS_MAX][SHARDS_MAX];
        unsigned n_there[SIM_SERVERS_MAX];             /* of these */
        unsigned n_starts[SIM_SERVERS_MAX];            /* of the life that was seen last */
        usec_t met_usec[SIM_SERVERS_MAX];              /* when it could reach another one last */
        unsigned n_wipes[SIM_SERVERS_MAX];             /* that were noted */
        uint64_t durable[SIM_SERVERS_MAX][SHARDS_MAX]; /* I2 */
        uint64_t durable_wiped[SIM_SERVERS_MAX]
                              [SHARDS_MAX];       /* likewise, of disks that were wiped */
        uint64_t ids[TOPICS_MAX][PARTITIONS_MAX]; /* of partitions; 0: not known */
        uint64_t bytes_max;
        uint64_t n_looks;
};

int sim_cluster_check_new(struct sim_verdict *verdict,
                          const struct sim_server *servers,
                          unsigned n_servers,
                          struct sim_cluster_check **ret) {
        struct sim_cluster_check *c = must(calloc(1, sizeof(*c)));

        c->verdict = verdict;
        c->servers = servers;
        c->n_servers = n_servers;
        for (unsigned i = 0; i < n_servers; i++) {
                const struct broker_config *config = &servers[i].config;

                c->bytes_max += BYTES_BESIDE + config->request_budget_bytes +
                                config->fetch_budget_bytes + config->answer_budget_bytes +
                                config->poll_budget_bytes;
        }
        c->bytes_max += mem_bytes();

        *ret = c;
        return 0;
}

struct sim_cluster_check *sim_cluster_check_free(struct sim_cluster_check *c) {
        if (!c)
                return NULL;

        for (unsigned i = 0; i < SHARDS_MAX; i++) {
                free(c->shards[i].terms);
                free(c->shards[i].led);
                free(c->shards[i].leaders);
                free(c->shards[i].checkpoints);
                free(c->shards[i].ends);
        }
        free(c);
        return NULL;
}

static void count(struct sim_cluster_check *c, enum sim_count what) {
        sim_count(c->verdict->trace, what);
}

static const struct shard *find_shard(const struct sim_server *s, uint64_t number) {
        return s->broker ? broker_find_shard(s->broker, number) : NULL;
}

/* ---- After each event ---- */

/* I1 */
static void note_term(struct sim_cluster_check *c,
                      unsigned server,
                      uint64_t shard,
                      uint64_t index,
                      uint64_t term) {
        struct history_shard *h = c->shards + shard;

        if (index >= h->n_terms_allocated) {
                uint64_t n = MAX(index + 1, h->n_terms_allocated * 2);

                h->terms = must(realloc(h->terms, n * sizeof(*h->terms)));
                memset(h->terms + h->n_terms_allocated,
                       0,
                       (n - h->n_terms_allocated) * sizeof(*h->terms));
                h->led = must(realloc(h->led, n * sizeof(*h->led)));
                h->n_terms_allocated = n;
        }
        h->n_terms = MAX(h->n_terms, index + 1);

        if (h->terms[index] != 0)
                sim_checked(c->verdict, "logs");
        if (h->terms[index] != 0 && h->terms[index] != term)
                sim_violation(c->verdict,
                              "logs",
                              "node %u applied entry %" PRIu64 " of shard %" PRIu64
                              " in term %" PRIu64 ", and another one did in term %" PRIu64,
                              server + 1,
                              index,
                              shard,
                              term,
                              h->terms[index]);
        if (h->terms[index] == 0)
                h->led[index] = h->led_term;
        h->terms[index] = term;
}

/* What was applied while no later term had a leader was committed in an earlier one: so it is here. */
static void check_complete(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        const struct history_shard *h = c->shards + s->number;
        uint64_t index = h->n_terms, term;

        while (index > 0 && (h->terms[index - 1] == 0 || h->led[index - 1] >= raft_term(s->raft)))
                index--;
        if (index == 0)
                return;

        index--;
        sim_checked(c->verdict, "complete");
        if (raft_last_index(s->raft) < index ||
            (raft_term_of(s->raft, index, &term) >= 0 && term != h->terms[index]))
                sim_violation(c->verdict,
                              "complete",
                              "node %u leads shard %" PRIu64 " in term %" PRIu64
                              " without entry %" PRIu64 " of term %" PRIu64
                              ", which was applied before; its log ends at %" PRIu64,
                              server + 1,
                              s->number,
                              raft_term(s->raft),
                              index,
                              h->terms[index],
                              raft_last_index(s->raft));
}

static void note_leader(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        struct history_shard *h = c->shards + s->number;
        const uint64_t term = raft_term(s->raft);

        sim_checked(c->verdict, "leaders");
        for (size_t i = h->n_leaders; i-- > 0;)
                if (h->leaders[i].term == term)
                        sim_violation(c->verdict,
                                      "leaders",
                                      "node %u leads shard %" PRIu64 " in term %" PRIu64
                                      ", which node %u has led%s",
                                      server + 1,
                                      s->number,
                                      term,
                                      h->leaders[i].server + 1,
                                      h->leaders[i].server == server ? " before it started anew"
                                                                     : "");

        if (h->n_leaders == h->n_leaders_allocated) {
                h->n_leaders_allocated = MAX(h->n_leaders_allocated * 2, (size_t) 16);
                h->leaders =
                        must(realloc(h->leaders, h->n_leaders_allocated * sizeof(*h->leaders)));
        }
        h->leaders[h->n_leaders++] = (struct leader){ .term = term, .server = server };
        count(c, SIM_COUNT_ELECTIONS);
        check_complete(c, server, s);
        h->led_term = MAX(h->led_term, term);
}

static uint64_t hash_file(const struct sim_server *s, const char *path) {
        uint64_t size, hash = SIM_HASH_INIT;
        uint8_t *p;

        if (sim_disk_peek_size(s->disk, path, &size) < 0)
                return 0;

        p = must(malloc(size + 1));
        if (sim_disk_peek(s->disk, path, p, size, 0) == (ssize_t) size)
                hash = sim_hash(hash, p, size);
        free(p);
        return hash;
}

/* Checkpoints are to be byte-identical, but where a bit was flipped. */
static void note_checkpoint(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        struct history_shard *h = c->shards + s->number;
        char path[128];
        uint64_t hash;

        count(c, SIM_COUNT_CHECKPOINTS);
        (void) snprintf(path,
                        sizeof(path),
                        SIM_SERVER_DATA_DIR "/shard-%" PRIu64 "/checkpoint-%020" PRIu64,
                        s->number,
                        s->checkpoint_index);
        for (unsigned i = 0; i < ELEMENTSOF(c->servers[server].bad_checkpoints); i++)
                if (streq(strrchr(path, '/') + 1, c->servers[server].bad_checkpoints[i])) {
                        sim_skipped(c->verdict, "states");
                        return;
                }
        hash = hash_file(c->servers + server, path);
        if (hash == 0)
                return;
        /* The test of the scrubber can corrupt a checkpoint before its node reports it. */
        if (sim_disk_name_has_flipped(c->servers[server].disk, path)) {
                sim_skipped(c->verdict, "states");
                return;
        }

        for (size_t i = h->n_checkpoints; i-- > 0;)
                if (h->checkpoints[i].index == s->checkpoint_index) {
                        sim_checked(c->verdict, "states");
                        if (h->checkpoints[i].hash != hash)
                                sim_violation(c->verdict,
                                              "states",
                                              "the checkpoint of shard %" PRIu64 " at %" PRIu64
                                              " is another one on node %u than on node %u",
                                              s->number,
                                              s->checkpoint_index,
                                              server + 1,
                                              h->checkpoints[i].server + 1);
                        return;
                }

        h->checkpoints =
                must(realloc(h->checkpoints, (h->n_checkpoints + 1) * sizeof(*h->checkpoints)));
        h->checkpoints[h->n_checkpoints++] = (struct checkpoint_seen){ .index = s->checkpoint_index,
                                                                       .hash = hash,
                                                                       .server = server };
}

/* Whether a majority of the voters of one half has all up to @index on disk (I2). */
static bool is_on_majority(const struct sim_cluster_check *c,
                           const struct raft_membership *m,
                           unsigned flag,
                           uint64_t shard,
                           uint64_t index) {
        unsigned n = 0, n_have = 0;

        for (unsigned i = 0; i < m->n; i++) {
                const uint64_t server = m->members[i].node_id - 1;

                if (!(m->members[i].flags & flag) || server >= SIM_SERVERS_MAX)
                        continue;
                n++;
                n_have += MAX(c->durable[server][shard], c->durable_wiped[server][shard]) >= index;
        }
        return n == 0 || n_have > n / 2;
}

/* A leader has committed more, with the members that it has had all the while. */
static void check_committed(struct sim_cluster_check *c,
                            unsigned server,
                            uint64_t shard,
                            const struct raft *r) {
        const struct raft_membership *m = raft_membership(r);
        const uint64_t index = raft_commit_index(r);
        uint64_t term;

        if (raft_term_of(r, index, &term) >= 0 && term != raft_term(r))
                sim_violation(c->verdict,
                              "committed",
                              "node %u, which leads shard %" PRIu64 " in term %" PRIu64
                              ", has committed up to entry %" PRIu64 " of term %" PRIu64,
                              server + 1,
                              shard,
                              raft_term(r),
                              index,
                              term);
        if (!is_on_majority(c, m, RAFT_VOTER, shard, index) ||
            !is_on_majority(c, m, RAFT_VOTER_OLD, shard, index))
                sim_violation(c->verdict,
                              "committed",
                              "node %u, which leads shard %" PRIu64 " in term %" PRIu64
                              ", has committed entry %" PRIu64 ", and no majority has that on disk",
                              server + 1,
                              shard,
                              raft_term(r),
                              index);
}

/* How far the disk of a server is (I2). Bits that flipped take back what it answered for. */
static void look_at_log(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        /* Where machines never lose their power what is written is there. */
        const uint64_t index = c->servers[server].keeps_power ? shard_log_written_index(s->log)
                                                              : shard_log_durable_index(s->log);
        uint64_t *durable = &c->durable[server][s->number];

        *durable = c->servers[server].may_find_damage ? MAX(*durable, index) : index;
}

static void look_at_raft(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        struct seen *seen = &c->seen[server][s->number];
        const struct raft *r = s->raft;
        const struct raft_membership *m = raft_committed_membership(r);

        if (seen->is_leader && raft_role(r) == RAFT_LEADER && seen->term == raft_term(r) &&
            raft_commit_index(r) > seen->commit_index &&
            sim_checked_if(
                    c->verdict, "committed", seen->latest_index == raft_membership(r)->index))
                check_committed(c, server, s->number, r);
        seen->commit_index = raft_commit_index(r);
        seen->latest_index = raft_membership(r)->index;

        if (m && m->index > seen->membership_index) {
                if (seen->membership_index > 0) {
                        count(c, SIM_COUNT_MEMBERSHIPS);
                        if (membership_is_joint(m))
                                count(c, SIM_COUNT_JOINT_MEMBERSHIPS);
                }
                seen->membership_index = m->index;
        }
}

static unsigned n_voters(const struct raft *r) {
        const struct raft_membership *m = raft_membership(r);
        unsigned n = 0;

        for (unsigned i = 0; i < m->n; i++)
                n += (m->members[i].flags & RAFT_VOTER) > 0;
        return n;
}

/* Those that run, as bits. */
static uint32_t running(const struct sim_cluster_check *c) {
        uint32_t bits = 0;

        for (unsigned k = 0; k < c->n_servers; k++)
                if (c->servers[k].process)
                        bits |= 1u << c->servers[k].number;
        return bits;
}

static void look_at_term(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        const struct seen *seen = &c->seen[server][s->number];

        if (sim_world_now(c->servers[server].world) > c->met_usec[server] + ALONE_USEC &&
            n_voters(s->raft) > 1)
                sim_checked(c->verdict, "calm");
        if (seen->term > 0 && raft_term(s->raft) > seen->term && n_voters(s->raft) > 1 &&
            sim_world_now(c->servers[server].world) > c->met_usec[server] + ALONE_USEC)
                sim_violation(c->verdict,
                              "calm",
                              "node %u could reach nobody since %" PRIu64
                              " us, and went from term %" PRIu64 " to %" PRIu64
                              " of shard %" PRIu64,
                              server + 1,
                              c->met_usec[server],
                              seen->term,
                              raft_term(s->raft),
                              s->number);
}

/* What befell the log beside what it was given. */
static void look_at_life(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        struct seen *seen = &c->seen[server][s->number];
        const bool is_damaged = shard_is_damaged(s);

        for (; seen->n_truncations < s->n_truncations; seen->n_truncations++)
                count(c, SIM_COUNT_TRUNCATIONS);
        if (seen->is_installing && !s->install && s->install_result == 0)
                count(c, SIM_COUNT_CATCH_UPS);
        seen->is_installing = s->install != NULL;
        if (is_damaged != seen->is_damaged)
                count(c, is_damaged ? SIM_COUNT_DAMAGED_REPLICAS : SIM_COUNT_REPAIRS);
        seen->is_damaged = is_damaged;
        sim_checked_if(c->verdict, "damage", !c->servers[server].may_find_damage);
        if (is_damaged && !c->servers[server].may_find_damage)
                sim_violation(c->verdict,
                              "damage",
                              "nothing was damaged, and node %u finds shard %" PRIu64 " to be so",
                              server + 1,
                              s->number);
}

/* Both are in the order of ids. */
static void note_ends(struct sim_cluster_check *c, const struct shard *s) {
        struct history_shard *h = c->shards + s->number;
        size_t i = 0;

        MAP_FOREACH(&s->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                while (i < h->n_ends && h->ends[i].partition_id < p->id)
                        i++;
                if (i == h->n_ends || h->ends[i].partition_id != p->id) {
                        h->ends = must(realloc(h->ends, (h->n_ends + 1) * sizeof(*h->ends)));
                        memmove(h->ends + i + 1, h->ends + i, (h->n_ends - i) * sizeof(*h->ends));
                        h->ends[i] = (struct end){ .partition_id = p->id };
                        h->n_ends++;
                }
                h->ends[i].offset = MAX(h->ends[i].offset, p->next_offset);
        }
}

static void look_at_shard(struct sim_cluster_check *c, unsigned server, const struct shard *s) {
        struct seen *seen = &c->seen[server][s->number];
        const bool is_leader = s->raft && raft_role(s->raft) == RAFT_LEADER;

        c->n_there[server] += !seen->is_there;
        seen->is_there = true;
        look_at_log(c, server, s);
        look_at_life(c, server, s);
        if (is_leader && (!seen->is_leader || seen->term != raft_term(s->raft)))
                note_leader(c, server, s);
        if (s->raft) {
                look_at_term(c, server, s);
                look_at_raft(c, server, s);
        }
        seen->is_leader = is_leader;
        seen->term = s->raft ? raft_term(s->raft) : 0;

        if (s->state->index != seen->applied_index) {
                sim_checked(c->verdict, "applied");
                if (s->state->index < seen->applied_index)
                        sim_violation(c->verdict,
                                      "applied",
                                      "node %u had applied shard %" PRIu64 " up to %" PRIu64
                                      " and is at %" PRIu64,
                                      server + 1,
                                      s->number,
                                      seen->applied_index,
                                      s->state->index);
                seen->applied_index = s->state->index;
                note_term(c, server, s->number, s->state->index, s->state->term);
                note_ends(c, s);
        }
        if (s->checkpoint_index != seen->checkpoint_index) {
                seen->checkpoint_index = s->checkpoint_index;
                note_checkpoint(c, server, s);
        }
}

/* I2: its disk has nothing of that shard any more. */
static void note_gone(struct sim_cluster_check *c, unsigned server, uint64_t shard) {
        uint64_t *wiped = &c->durable_wiped[server][shard];

        *wiped = MAX(*wiped, c->durable[server][shard]);
        c->durable[server][shard] = 0;
}

/* A replica that has moved to other nodes is gone, and what comes after it begins anew. */
static void look_at_gone(struct sim_cluster_check *c, unsigned server) {
        for (uint64_t i = 0; i < SHARDS_MAX; i++) {
                struct seen *seen = &c->seen[server][i];

                if (!seen->is_there || find_shard(c->servers + server, i))
                        continue;
                *seen = (struct seen){};
                c->n_there[server]--;
                note_gone(c, server, i);
                sim_disk_check_on_dropped(c->servers[server].check, i);
                count(c, SIM_COUNT_REPLICAS_DROPPED);
        }
}

static void look_at_start(struct sim_cluster_check *c, unsigned server) {
        const struct broker *b = c->servers[server].broker;

        c->n_starts[server] = c->servers[server].n_starts;
        memset(c->seen[server], 0, sizeof(c->seen[server]));
        c->n_there[server] = 0;
        if (c->n_wipes[server] != c->servers[server].n_wipes) {
                c->n_wipes[server] = c->servers[server].n_wipes;
                for (unsigned i = 0; i < SHARDS_MAX; i++)
                        note_gone(c, server, i);
        }
        if (!b)
                return;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct recovery_report *report = &b->shards[i]->report;

                if (report->cut_index > 0)
                        count(c, SIM_COUNT_TORN_GROUPS);
                if (report->intent_carried_out)
                        count(c, SIM_COUNT_INTENTS_CARRIED_OUT);
                if (report->hardstate_repaired)
                        count(c, SIM_COUNT_HARDSTATES_RENEWED);
                if (b->shards[i]->number <
                    SHARDS_MAX) /* what it finds was seen when it was written */
                        c->seen[server][b->shards[i]->number].checkpoint_index =
                                b->shards[i]->checkpoint_index;
        }
}

static void check_queue(struct sim_cluster_check *c,
                        unsigned server,
                        const char *what,
                        uint64_t n_bytes,
                        uint64_t limit_bytes) {
        sim_checked(c->verdict, "bounded");
        if (n_bytes > limit_bytes + limit_bytes / 8 + QUEUE_BYTES_BESIDE)
                sim_violation(c->verdict,
                              "bounded",
                              "node %u holds %" PRIu64 " bytes of %s, and may hold %" PRIu64,
                              server + 1,
                              n_bytes,
                              what,
                              limit_bytes);
}

static void check_queues(struct sim_cluster_check *c, unsigned server) {
        const struct broker *b = c->servers[server].broker;
        const struct broker_config *config = &c->servers[server].config;

        check_queue(c, server, "requests", b->requests.used_bytes, config->request_budget_bytes);
        check_queue(c, server, "fetches", b->fetches.used_bytes, config->fetch_budget_bytes);
        check_queue(c, server, "answers", b->answers.used_bytes, config->answer_budget_bytes);
        check_queue(c, server, "polls", b->polls.used_bytes, config->poll_budget_bytes);
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const uint64_t window_bytes =
                        config->peer_window_bytes
                                ?: MAX(s->tail_bytes / 2, RAFT_WINDOW_BYTES_DEFAULT);

                /* A follower besides has what a leader may have sent and its disk has not yet. */
                check_queue(c,
                            server,
                            "entries for followers",
                            s->tail.n_bytes,
                            s->tail_bytes + window_bytes);
                check_queue(c, server, "entries of the leader's", s->arrived_bytes, s->tail_bytes);
                for (unsigned k = 0; s->raft && k < raft_n_members(s->raft); k++) {
                        struct raft_member_status m;

                        raft_member_status(s->raft, k, &m);
                        check_queue(c,
                                    server,
                                    "entries under way to a follower",
                                    m.inflight_bytes,
                                    window_bytes);
                }
        }
}

void sim_cluster_check_look(struct sim_cluster_check *c, const struct sim_process *stepped) {
        const struct sim_net *net = sim_world_net(c->servers[0].world);
        const uint32_t others = running(c);

        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct sim_server *s = c->servers + k;
                const struct broker *b = s->broker;
                bool has_started = c->n_starts[k] != s->n_starts;

                if (has_started)
                        look_at_start(c, k);
                /* Some other broker may hear it, and be heard. */
                if (others & ~(1u << s->number) & ~net->cut_with[s->number])
                        c->met_usec[k] = sim_world_now(s->world);
                if (!has_started && stepped && s->process != stepped)
                        continue;
                if (!b)
                        continue;
                for (size_t i = 0; i < b->n_shards; i++)
                        if (b->shards[i]->number < SHARDS_MAX)
                                look_at_shard(c, k, b->shards[i]);
                if (c->n_there[k] > broker_shard_place(b, SHARDS_MAX))
                        look_at_gone(c, k);
                if (!stepped || c->n_looks % QUEUES_ONE_IN == 0)
                        check_queues(c, k);
        }

        c->n_looks++;

        if (mem_bytes() > c->bytes_max)
                sim_violation(c->verdict,
                              "bounded",
                              "brokers and clients hold %zu bytes, and may hold %" PRIu64,
                              mem_bytes(),
                              c->bytes_max);
}

/* Return: 0: nobody says so now. */
static uint64_t partition_id(struct sim_cluster_check *c, unsigned topic, unsigned partition) {
        uint64_t *id = &c->ids[topic][partition];
        char name[32];

        (void) snprintf(name, sizeof(name), "topic-%u", topic);
        for (unsigned k = 0; *id == 0 && k < c->n_servers; k++) {
                const struct broker *b = c->servers[k].broker;

                if (!b)
                        continue;
                MAP_FOREACH(&broker_metadata_state(b)->topic_partitions, n) {
                        const struct topic_partition *p =
                                CONTAINER_OF(n, struct topic_partition, by_id);

                        if (p->number == partition && streq(p->topic->name, name))
                                *id = p->id;
                }
        }
        return *id;
}

void sim_cluster_check_on_acknowledged(struct sim_cluster_check *c,
                                       unsigned topic,
                                       unsigned partition,
                                       uint64_t offset) {
        const uint64_t id = topic < TOPICS_MAX && partition < PARTITIONS_MAX
                                    ? partition_id(c, topic, partition)
                                    : 0;
        uint64_t end = 0;

        for (unsigned i = 0; i < SHARDS_MAX; i++)
                for (size_t k = 0; k < c->shards[i].n_ends; k++)
                        if (c->shards[i].ends[k].partition_id == id)
                                end = MAX(end, c->shards[i].ends[k].offset);
        sim_checked_if(c->verdict, "early", id > 0);
        if (id > 0 && end <= offset)
                sim_violation(
                        c->verdict,
                        "early",
                        "offset %" PRIu64
                        " of topic %u partition %u is acknowledged, and nobody has applied more "
                        "than %" PRIu64 " messages",
                        offset,
                        topic,
                        partition,
                        end);
}

/* ---- In the end ---- */

/* Of several that think so, the one of the highest term. */
static const struct shard *find_leader(const struct sim_cluster_check *c, uint64_t number) {
        const struct shard *leader = NULL;

        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct shard *s = find_shard(c->servers + k, number);

                if (s && s->raft && raft_role(s->raft) == RAFT_LEADER &&
                    (!leader || raft_term(s->raft) > raft_term(leader->raft)))
                        leader = s;
        }
        return leader;
}

/* Whether a node has a replica that the leader knows. */
static bool is_member(const struct shard *leader, unsigned server) {
        const struct raft_membership *m = raft_membership(leader->raft);

        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id == server + 1)
                        return true;
        return false;
}

bool sim_cluster_check_is_settled(const struct sim_cluster_check *c) {
        for (uint64_t number = 0; number < SHARDS_MAX; number++) {
                const struct shard *leader = find_leader(c, number);

                for (unsigned k = 0; k < c->n_servers; k++) {
                        const struct shard *s = find_shard(c->servers + k, number);

                        if (s && !leader)
                                return false;
                        if (leader && is_member(leader, k) &&
                            (!s || s->state->index != leader->state->index))
                                return false;
                }
        }
        return true;
}

void sim_cluster_check_tell(const struct sim_cluster_check *c) {
        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct broker *b = c->servers[k].broker;

                for (size_t i = 0; b && i < b->n_shards; i++) {
                        const struct shard *s = b->shards[i];

                        sim_trace(sim_world_trace(c->servers[k].world),
                                  "%s: shard %" PRIu64 ": %s in term %" PRIu64 ", leader %" PRIu64
                                  ", applied %" PRIu64 ", committed %" PRIu64 ", log %" PRIu64
                                  " to %" PRIu64 "%s%s",
                                  c->servers[k].name,
                                  s->number,
                                  s->raft ? raft_role_name(raft_role(s->raft)) : "alone",
                                  s->raft ? raft_term(s->raft) : 0,
                                  s->raft ? raft_leader(s->raft) : 0,
                                  s->state->index,
                                  s->raft ? raft_commit_index(s->raft) : 0,
                                  shard_log_first_index(s->log),
                                  shard_log_last_index(s->log),
                                  shard_is_damaged(s) ? ", damaged" : "",
                                  s->install ? ", installs" : "");
                        for (unsigned m = 0; s->raft && m < raft_n_members(s->raft); m++) {
                                struct raft_member_status status;

                                raft_member_status(s->raft, m, &status);
                                sim_trace(sim_world_trace(c->servers[k].world),
                                          "%s: shard %" PRIu64 ": node %" PRIu64 " (%016" PRIx64
                                          "), flags %u, %s, has %" PRIu64 ", next %" PRIu64 "%s",
                                          c->servers[k].name,
                                          s->number,
                                          status.member.node_id,
                                          status.member.incarnation,
                                          status.member.flags,
                                          raft_progress_state_name(status.state),
                                          status.match_index,
                                          status.next_index,
                                          status.is_active ? "" : ", not heard");
                        }
                }
        }
}

/* Whether every member of @leader has all of its log, and would stand with it. */
static bool has_all_everywhere(const struct raft *leader) {
        const struct raft_membership *m = raft_committed_membership(leader);

        if (!m || m->index != raft_membership(leader)->index || membership_is_joint(m))
                return false;
        for (unsigned i = 0; i < raft_n_members(leader); i++) {
                struct raft_member_status status;

                raft_member_status(leader, i, &status);
                if (status.match_index < raft_last_index(leader) || !status.votes)
                        return false;
        }
        return true;
}

/* Whether no node is leaving, or gone. */
static bool has_all_nodes(const struct sim_cluster_check *c, const struct shard *metadata) {
        size_t n = 0;

        MAP_FOREACH(&metadata->state->cluster.nodes, i)
                n += CONTAINER_OF(i, struct cluster_node, by_id)->state < NODE_LEAVING;
        return n == c->n_servers;
}

bool sim_cluster_check_may_wipe(const struct sim_cluster_check *c) {
        for (unsigned k = 0; k < c->n_servers; k++)
                if (!c->servers[k].is_ready)
                        return false;

        for (uint64_t number = 0; number < SHARDS_MAX; number++) {
                const struct shard *leader = find_leader(c, number);
                bool is_there = false;

                for (unsigned k = 0; k < c->n_servers; k++)
                        is_there |= find_shard(c->servers + k, number) != NULL;
                if (is_there &&
                    (!leader || !has_all_everywhere(leader->raft) || n_voters(leader->raft) < 3))
                        return false;
                if (number == 0 && !(leader && has_all_nodes(c, leader)))
                        return false;
        }
        return true;
}

bool sim_cluster_check_may_wipe_both(const struct sim_cluster_check *c, unsigned i, unsigned k) {
        for (uint64_t number = 0; number < SHARDS_MAX; number++) {
                const struct shard *leader = find_leader(c, number);

                if (leader && find_shard(c->servers + i, number) &&
                    find_shard(c->servers + k, number) && n_voters(leader->raft) < 5)
                        return false;
        }
        return true;
}

/* Who has the same settings goes by them. */
static void judge_settings(struct sim_cluster_check *c) {
        const struct shard *leader = find_leader(c, SHARD_METADATA);
        const struct broker *first = NULL;

        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct broker *b = c->servers[k].broker;
                const struct shard *s = find_shard(c->servers + k, SHARD_METADATA);

                if (!s || !leader || !c->servers[k].is_ready || b->stage != BROKER_SERVING ||
                    s->state->index != leader->state->index)
                        continue;
                first = first ?: b;
                if (b->poll_usec_max != first->poll_usec_max)
                        sim_violation(c->verdict,
                                      "states",
                                      "at entry %" PRIu64
                                      " node %u goes by another limits.poll_time "
                                      "than node %" PRIu64,
                                      s->state->index,
                                      k + 1,
                                      datadir_identity(first->datadir)->node_id);
        }
}

static void judge_states(struct sim_cluster_check *c, uint64_t number) {
        const struct shard *leader = find_leader(c, number);
        struct byte_writer first;
        bool has_first = false;

        byte_writer_init(&first, STATE_BYTES_MAX);
        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct shard *s = find_shard(c->servers + k, number);
                struct byte_writer w;

                if (!s || !leader || s->state->index != leader->state->index)
                        continue;
                byte_writer_init(&w, STATE_BYTES_MAX);
                if (state_encode(s->state, &w) < 0)
                        abort();
                if (!has_first)
                        first = w;
                else {
                        sim_checked(c->verdict, "states");
                        if (w.size != first.size || memcmp(w.data, first.data, w.size) != 0)
                                sim_violation(c->verdict,
                                              "states",
                                              "at entry %" PRIu64 " the state of shard %" PRIu64
                                              " on node %u is not what another one has",
                                              s->state->index,
                                              number,
                                              k + 1);
                        byte_writer_done(&w);
                }
                has_first = true;
        }
        byte_writer_done(&first);
}

/* What an entry is, wherever it stands; never 0. */
static uint64_t hash_entry(const struct entry *e) {
        uint32_t hash = 0;

        hash = crc32c(hash, &e->term, sizeof(e->term));
        hash = crc32c(hash, &e->kind, sizeof(e->kind));
        hash = crc32c(hash, &e->append_time_ms, sizeof(e->append_time_ms));
        hash = crc32c(hash, e->body, e->body_bytes);
        for (unsigned i = 0; i < e->n_slices; i++) {
                const struct entry_slice *s = e->slices + i;

                hash = crc32c(hash, &s->partition_id, sizeof(s->partition_id));
                hash = crc32c(hash, &s->base_offset, sizeof(s->base_offset));
                hash = crc32c(hash, s->batch, s->batch_bytes);
        }
        return UINT64_C(1) << 32 | hash;
}

/* All disks hold the same entries, as far as they are committed and there. */
static void judge_logs(struct sim_cluster_check *c, uint64_t number) {
        uint64_t *hashes = NULL, n = 0;

        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct shard *s = find_shard(c->servers + k, number);
                _cleanup_(walk_freep) struct walk *walk = NULL;
                struct entry e;
                char dir[64];

                if (!s || c->servers[k].may_find_damage) /* bits of it have flipped */
                        continue;
                if (s->state->index >= n) {
                        hashes = must(realloc(hashes, (s->state->index + 1) * sizeof(*hashes)));
                        memset(hashes + n, 0, (s->state->index + 1 - n) * sizeof(*hashes));
                        n = s->state->index + 1;
                }

                (void) snprintf(dir, sizeof(dir), SIM_SERVER_DATA_DIR "/shard-%" PRIu64, number);
                if (walk_new(sim_disk_io(c->servers[k].disk), dir, number, 1, &walk) < 0)
                        continue;
                /* Not past what was applied: there, all that was zeroed ahead would be looked at. */
                for (e.index = 0; e.index < s->state->index && walk_next(walk, &e) > 0;) {
                        const uint64_t hash = hash_entry(&e);

                        if (e.index > s->state->index)
                                break;
                        if (hashes[e.index] != 0 && hashes[e.index] != hash)
                                sim_violation(c->verdict,
                                              "logs",
                                              "on node %u entry %" PRIu64 " of shard %" PRIu64
                                              " (term %" PRIu64 ") is not what another one has",
                                              k + 1,
                                              e.index,
                                              number,
                                              e.term);
                        hashes[e.index] = hash;
                }
        }
        free(hashes);
}

void sim_cluster_check_judge(struct sim_cluster_check *c) {
        for (uint64_t number = 0; number < SHARDS_MAX; number++) {
                judge_states(c, number);
                judge_logs(c, number);
        }
        judge_settings(c);
}

static const struct shard *running_replica(const struct sim_server *server, uint64_t shard) {
        const struct shard *s = server->broker ? broker_find_shard(server->broker, shard) : NULL;

        return s && s->raft ? s : NULL;
}

bool sim_cluster_check_is_left_behind(const struct sim_cluster_check *c,
                                      uint64_t node_id,
                                      uint64_t shard) {
        const struct shard *own = c && node_id > 0 && node_id <= c->n_servers
                                          ? running_replica(c->servers + node_id - 1, shard)
                                          : NULL;

        for (unsigned i = 0; own && raft_leader(own->raft) == 0 && i < c->n_servers; i++) {
                const struct shard *s = running_replica(c->servers + i, shard);

                if (s && s->state->index > own->state->index &&
                    !membership_find(
                            raft_committed_membership(s->raft), own->node_id, own->incarnation))
                        return true;
        }
        return false;
}
