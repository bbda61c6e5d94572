/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-transactions.h"

#include <inttypes.h>
#include <stdlib.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/sim/world/image.h"

/* Of transactions, of messages, and of offsets in a partition. */
#define LEDGER_MAX 65536u
#define NO_OFFSET UINT64_MAX

struct ledger_transaction {
        bool is_committing;
        bool is_committed; /* its producer was told so, or a reader has seen it */
        bool is_aborted;   /* its producer was told so */
};

struct ledger_message {
        struct sim_write write;
        uint64_t offset;
        bool is_read, is_leased;
        unsigned n_copies;
};

struct sim_ledger {
        struct sim_verdict *verdict;
        uint32_t n_transactions, n_messages;
        struct ledger_transaction transactions[LEDGER_MAX];
        struct ledger_message messages[LEDGER_MAX];
        bool is_gap[SIM_LEDGER_PARTITIONS][LEDGER_MAX];
};

struct sim_ledger *sim_ledger_new(struct sim_verdict *verdict) {
        struct sim_ledger *l = must(calloc(1, sizeof(*l)));

        l->verdict = verdict;
        return l;
}

struct sim_ledger *sim_ledger_free(struct sim_ledger *l) {
        free(l);
        return NULL;
}

static void object(struct sim_ledger *l,
                   const char *checker,
                   const struct ledger_message *m,
                   const char *what) {
        sim_violation(l->verdict,
                      checker,
                      "message %zu of transaction %" PRIu32 ", at offset %" PRIu64
                      " of partition %u, %s",
                      (size_t) (m - l->messages),
                      m->write.transaction,
                      m->offset,
                      m->write.partition,
                      what);
}

/* ---- Producers ---- */

uint32_t sim_ledger_begin(struct sim_ledger *l) {
        assert(l->n_transactions + 1 < LEDGER_MAX);
        return ++l->n_transactions;
}

uint32_t sim_ledger_write(struct sim_ledger *l, const struct sim_write *w) {
        assert(l->n_messages + 1 < LEDGER_MAX);
        l->messages[++l->n_messages] = (struct ledger_message){ .write = *w, .offset = NO_OFFSET };
        return l->n_messages;
}

void sim_ledger_on_stored(struct sim_ledger *l, uint32_t message, uint64_t offset) {
        struct ledger_message *m = l->messages + message;

        assert(offset < LEDGER_MAX);
        if (m->offset != NO_OFFSET && m->offset != offset)
                object(l, "twice", m, "has another offset too");
        m->offset = offset;
}

void sim_ledger_on_committing(struct sim_ledger *l, uint32_t transaction) {
        l->transactions[transaction].is_committing = true;
}

void sim_ledger_on_outcome(struct sim_ledger *l, uint32_t transaction, bool is_committed) {
        struct ledger_transaction *t = l->transactions + transaction;

        t->is_committed |= is_committed;
        t->is_aborted |= !is_committed;
        if (t->is_committed && t->is_aborted)
                sim_violation(l->verdict,
                              "atomic",
                              "transaction %" PRIu32 " is both committed and aborted",
                              transaction);
}

/* ---- Readers ---- */

uint32_t sim_ledger_on_read(struct sim_ledger *l,
                            unsigned partition,
                            const struct record *r,
                            bool is_leased) {
        const uint32_t number = r->value_size >= sizeof(number) ? le32_load(r->value) : 0;
        struct ledger_transaction *t;
        struct ledger_message *m;

        if (number == 0 || number > l->n_messages ||
            l->messages[number].write.partition != partition) {
                sim_violation(l->verdict,
                              "invented",
                              "no transaction wrote offset %" PRId64 " of partition %u",
                              r->offset,
                              partition);
                return 0;
        }

        m = l->messages + number;
        t = l->transactions + m->write.transaction;
        sim_ledger_on_stored(l, number, (uint64_t) r->offset);
        sim_checked(l->verdict, "isolated");
        if (t->is_aborted || !t->is_committing)
                object(l, "isolated", m, "is visible, although it is open or aborted");
        t->is_committed = true;
        *(is_leased ? &m->is_leased : &m->is_read) = true;
        return number;
}

void sim_ledger_on_gap(struct sim_ledger *l, unsigned partition, uint64_t first, uint64_t end) {
        assert(end <= LEDGER_MAX);
        for (uint64_t offset = first; offset < end; offset++)
                l->is_gap[partition][offset] = true;
}

/* ---- At the end ---- */

static bool is_committed(const struct sim_ledger *l, const struct ledger_message *m) {
        return l->transactions[m->write.transaction].is_committed &&
               (!m->write.is_racing || m->is_read || m->is_leased);
}

static bool is_superseded(const struct sim_ledger *l, const struct ledger_message *m) {
        for (const struct ledger_message *x = l->messages + l->n_messages; x > l->messages; x--)
                if (x->write.partition == m->write.partition && x->write.key == m->write.key &&
                    x->offset > m->offset && is_committed(l, x))
                        return true;
        return false;
}

void sim_ledger_judge(struct sim_ledger *l, uint64_t copied_offset) {
        struct ledger_message *const first = l->messages + 1, *const end = first + l->n_messages;

        /* Every transaction writes to the output, so the output shows which ones are committed. */
        for (const struct ledger_message *m = first; m < end; m++) {
                if (!is_committed(l, m) || m->write.partition == SIM_LEDGER_TABLE)
                        continue;
                sim_checked(l->verdict, "atomic");
                if (!m->is_read || l->is_gap[m->write.partition][m->offset])
                        object(l, "atomic", m, "is committed, but a reader has not found it");
                l->messages[m->write.source].n_copies++;
        }

        for (const struct ledger_message *m = first; m < end; m++) {
                if (!is_committed(l, m))
                        continue;
                if (m->write.partition == SIM_LEDGER_TABLE &&
                    (!m->is_read || l->is_gap[SIM_LEDGER_TABLE][m->offset]) && !is_superseded(l, m))
                        object(l, "latest", m, "is the latest value of its key, but is gone");
                if (m->write.partition == SIM_LEDGER_INPUT)
                        sim_checked(l->verdict, "copied");
                if (m->write.partition == SIM_LEDGER_INPUT &&
                    m->n_copies != (m->offset < copied_offset))
                        object(l,
                               "copied",
                               m,
                               m->n_copies == 0 ? "has no copy" : "has a copy too many");
        }
}

bool sim_ledger_is_leased(const struct sim_ledger *l) {
        for (const struct ledger_message *m = l->messages + l->n_messages; m > l->messages; m--)
                if (m->write.partition < SIM_LEDGER_OUTPUTS && is_committed(l, m) && !m->is_leased)
                        return false;
        return true;
}

/* ---- The brokers' state ---- */

static const struct shard *find_shard(const struct sim_server *s, uint64_t number) {
        return s->broker && s->is_ready ? broker_find_shard(s->broker, number) : NULL;
}

/* A leader in whose term all nodes are has applied every entry that any replica has applied. */
static bool is_current(const struct shard *leader, const struct sim_server *servers, unsigned n) {
        for (unsigned i = 0; i < n; i++) {
                const struct shard *s = find_shard(servers + i, leader->number);

                if (!s || !s->raft || !leader->raft ||
                    raft_term(s->raft) != raft_term(leader->raft))
                        return false;
        }
        return shard_is_writable(leader);
}

static bool is_completed(const struct sim_server *s, const struct transaction_writer *w) {
        const uint64_t number = transaction_home(broker_metadata_state(s->broker), w->id);
        const struct shard *home = find_shard(s, number);
        const struct transaction *t = home ? transaction_find(home->state, w->id) : NULL;

        return t && t->status.writing.id == w->producer.id &&
               t->status.number >= w->number + transaction_is_active(t->status.phase);
}

void sim_check_open_transactions(struct sim_verdict *v,
                                 const struct sim_server *servers,
                                 unsigned n) {
        for (const struct sim_server *s = servers; s < servers + n; s++)
                for (size_t i = 0; s->broker && s->is_ready && i < s->broker->n_shards; i++) {
                        const struct shard *shard = s->broker->shards[i];

                        if (!is_current(shard, servers, n))
                                continue;
                        if (!list_is_empty(&shard->state->transactions.open_writers))
                                sim_checked(v, "hanging");
                        LIST_FOREACH(&shard->state->transactions.open_writers,
                                     w,
                                     struct transaction_writer,
                                     link)
                                if (is_completed(s, w))
                                        sim_violation(v,
                                                      "hanging",
                                                      "number %" PRIu64 " of id %s is complete, "
                                                      "but open on shard %" PRIu64,
                                                      w->number,
                                                      w->id,
                                                      shard->number);
                }
}
