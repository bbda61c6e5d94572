/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * How a shard fares, as its replica here sees it: since when it has no leader, which elections were
 * begun and why, and when the log was how long, so that "it has all up to there" can be told as so
 * many bytes and so much time behind.
 *
 * What the log was is kept as samples, at most VITALS_SAMPLES of them: one whenever the log has
 * grown and the last is older than the interval. When they are full, the one that matters least for
 * its age is dropped. A lag is therefore exact if it is small, and roughly right if it is large, even
 * while a dead replica keeps old samples in use.
 *
 * Invariants
 *  I1  Samples ascend in index, bytes and time; none lasts into the next.
 *  I2  no_quorum_total never goes back.
 */

#include "base/macro.h"
#include "base/time.h"
#include "raft/raft.h"

#define VITALS_SAMPLES 128u
#define VITALS_INTERVAL_USEC (100 * USEC_PER_MSEC)
#define VITALS_CAUSES 8u

struct vitals_sample {
        uint64_t last_index;
        uint64_t n_bytes; /* written to the log in all, when that was its last entry */
        usec_t usec;
        usec_t until_usec; /* the log ended there still */
};

struct vitals_cause {
        const char *cause; /* never freed */
        uint64_t n;
};

struct vitals {
        usec_t lost_usec; /* since when there is no leader; 0: there is one */
        usec_t no_quorum_total;
        struct vitals_cause causes[VITALS_CAUSES];
        unsigned n_causes;
        uint64_t n_below_majority; /* messages that were acknowledged before a majority had them */

        struct vitals_sample samples[VITALS_SAMPLES];
        unsigned n_samples;
        uint64_t elected_index; /* the commit index when the leader last changed */
};

/* @now: from here on there is no leader, until vitals_on_leader() says otherwise. */
void vitals_init(struct vitals *v, usec_t now);
/* Whether there is a leader, as far as this replica knows; for a leader: whether a majority hears
 * it. */
void vitals_on_leader(struct vitals *v, usec_t now, bool has_leader);
/* A campaign began. @cause: borrowed for ever. Past VITALS_CAUSES different ones "other" counts
 * them. */
void vitals_on_election(struct vitals *v, const char *cause);
/* Whether vitals_on_log() would keep that: bytes need not be asked for otherwise. */
bool vitals_wants_log(const struct vitals *v, usec_t now, uint64_t last_index);
/* The log ends at @last_index, @n_bytes were written to it in all. The first call, and a log that
 * became shorter, begin anew. */
void vitals_on_log(struct vitals *v, usec_t now, uint64_t last_index, uint64_t n_bytes);
/* The log ends at @last_index; nothing happens where that is not the last sample's. Silence is no
 * lag: who has all up to there lacks nothing until then. */
void vitals_on_still(struct vitals *v, usec_t now, uint64_t last_index);
/* All that matter have all up to @index: what is older is not needed. */
void vitals_forget(struct vitals *v, uint64_t index);

/* 0: there is a leader. */
usec_t vitals_no_quorum_usec(const struct vitals *v, usec_t now);
usec_t vitals_no_quorum_total(const struct vitals *v, usec_t now);

/* Whether the leader has yet to learn how much of the log the member has. */
static inline bool vitals_is_unknown(const struct raft_member_status *m) {
        return m->match_index == 0 && m->state == RAFT_PROBE;
}

/* The index from which a member's lag is measured. An unknown member is assumed to have what was committed
 * before the election. */
static inline uint64_t vitals_match_index(const struct vitals *v,
                                          const struct raft_member_status *m) {
        return vitals_is_unknown(m) ? v->elected_index : m->match_index;
}

struct vitals_lag {
        uint64_t n_entries;
        uint64_t n_bytes;
        usec_t usec; /* since when there is something that it has not */
};
/* What who has all up to @match_index lacks of a log that ends at @last_index, with @n_bytes. */
void vitals_lag(const struct vitals *v,
                usec_t now,
                uint64_t match_index,
                uint64_t last_index,
                uint64_t n_bytes,
                struct vitals_lag *ret);
