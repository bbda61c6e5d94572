/* SPDX-License-Identifier: Apache-2.0 */
/* Arithmetic alone; invariants I1 and I2 are those of vitals.h. */
#include "drmqd/core/shard/vitals.h"

void vitals_init(struct vitals *v, usec_t now) {
        assert(v);

        *v = (struct vitals){
                .lost_usec = MAX(now, (usec_t) 1),
        };
}

void vitals_on_leader(struct vitals *v, usec_t now, bool has_leader) {
        assert(v);

        if (has_leader && v->lost_usec > 0) {
                v->no_quorum_total += usec_sub(now, v->lost_usec); /* I2 */
                v->lost_usec = 0;
        } else if (!has_leader && v->lost_usec == 0)
                v->lost_usec = MAX(now, (usec_t) 1);
}

usec_t vitals_no_quorum_usec(const struct vitals *v, usec_t now) {
        assert(v);

        return v->lost_usec > 0 ? MAX(usec_sub(now, v->lost_usec), (usec_t) 1) : 0;
}

usec_t vitals_no_quorum_total(const struct vitals *v, usec_t now) {
        assert(v);

        return v->no_quorum_total + vitals_no_quorum_usec(v, now);
}

void vitals_on_election(struct vitals *v, const char *cause) {
        assert(v);
        assert(cause);

        for (unsigned i = 0; i < v->n_causes; i++)
                if (streq(v->causes[i].cause, cause)) {
                        v->causes[i].n++;
                        return;
                }
        if (v->n_causes == VITALS_CAUSES - 1)
                cause = "other";
        else if (v->n_causes == VITALS_CAUSES) {
                v->causes[VITALS_CAUSES - 1].n++;
                return;
        }
        v->causes[v->n_causes++] = (struct vitals_cause){ .cause = cause, .n = 1 };
}

/* Drops the sample that leaves the smallest gap in proportion to its age. The oldest and the newest stay. */
static void thin(struct vitals *v, usec_t now) {
        uint64_t least = UINT64_MAX;
        unsigned drop = 1;

        for (unsigned i = 1; i + 1 < v->n_samples; i++) {
                const usec_t gap = usec_sub(v->samples[i + 1].usec, v->samples[i - 1].until_usec);
                const uint64_t cost = gap * 1024 / (usec_sub(now, v->samples[i + 1].usec) + 1);

                if (cost < least) {
                        least = cost;
                        drop = i;
                }
        }
        v->n_samples--;
        memmove(v->samples + drop,
                v->samples + drop + 1,
                (v->n_samples - drop) * sizeof(v->samples[0]));
}

bool vitals_wants_log(const struct vitals *v, usec_t now, uint64_t last_index) {
        const struct vitals_sample *last;

        assert(v);

        if (v->n_samples == 0)
                return true;
        last = v->samples + v->n_samples - 1;
        return last_index < last->last_index ||
               (last_index > last->last_index && now >= last->usec + VITALS_INTERVAL_USEC);
}

void vitals_on_log(struct vitals *v, usec_t now, uint64_t last_index, uint64_t n_bytes) {
        const struct vitals_sample *last;

        assert(v);

        if (!vitals_wants_log(v, now, last_index))
                return;

        last = v->n_samples > 0 ? v->samples + v->n_samples - 1 : NULL;
        if (last && (last_index < last->last_index || n_bytes < last->n_bytes))
                v->n_samples = 0; /* I1 */

        if (v->n_samples == VITALS_SAMPLES)
                thin(v, now);
        v->samples[v->n_samples++] = (struct vitals_sample){
                .last_index = last_index,
                .n_bytes = n_bytes,
                .usec = now,
                .until_usec = now,
        };
}

void vitals_on_still(struct vitals *v, usec_t now, uint64_t last_index) {
        assert(v);

        if (v->n_samples > 0 && v->samples[v->n_samples - 1].last_index == last_index)
                v->samples[v->n_samples - 1].until_usec = now;
}

void vitals_forget(struct vitals *v, uint64_t index) {
        unsigned n = 0;

        assert(v);

        /* The last one at or below it stays: from there on it is known. */
        while (n + 1 < v->n_samples && v->samples[n + 1].last_index <= index)
                n++;
        if (n == 0)
                return;
        memmove(v->samples, v->samples + n, (v->n_samples - n) * sizeof(v->samples[0]));
        v->n_samples -= n;
}

void vitals_lag(const struct vitals *v,
                usec_t now,
                uint64_t match_index,
                uint64_t last_index,
                uint64_t n_bytes,
                struct vitals_lag *ret) {
        const struct vitals_sample *at = NULL;

        assert(v);
        assert(ret);

        *ret = (struct vitals_lag){};
        if (match_index >= last_index)
                return;

        ret->n_entries = last_index - match_index;
        for (unsigned i = 0; i < v->n_samples && v->samples[i].last_index <= match_index; i++)
                at = v->samples + i;
        if (at) {
                const struct vitals_sample *next = at + 1;
                bool has_next = next < v->samples + v->n_samples;

                /* Between two samples bytes are taken to be even over the entries. */
                uint64_t to_index = has_next ? next->last_index : last_index;
                uint64_t to_bytes = has_next ? next->n_bytes : MAX(n_bytes, at->n_bytes);
                uint64_t passed = (uint64_t) ((unsigned __int128) (to_bytes - at->n_bytes) *
                                              (match_index - at->last_index) /
                                              MAX(to_index - at->last_index, UINT64_C(1)));

                ret->n_bytes = n_bytes - MIN(n_bytes, at->n_bytes + passed);
                ret->usec = usec_sub(now, at->until_usec);
        } else if (v->n_samples > 0) {
                /* Older than all that is known: at least so much. */
                ret->n_bytes = n_bytes - MIN(n_bytes, v->samples[0].n_bytes);
                ret->usec = usec_sub(now, v->samples[0].usec);
        }
}
