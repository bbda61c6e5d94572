/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/deletions.h"

#include "state/state.h"
#include "state/old-levels.h"

/* Do not change this hash, because checkpoints store the times by slot. */
static unsigned name_slot(const char *name) {
        unsigned hash = 0;

        for (const char *p = name; *p; p++)
                hash = hash * 31 + (uint8_t) *p;
        return hash % DELETION_SLOTS;
}

int64_t state_topic_deleted_ms(const struct state *s, const char *name) {
        const unsigned slot = name_slot(name);

        return MAX(s->deletions.stored_ms[slot], s->deletions.unstored_ms[slot]);
}

void deletions_note(struct state *s, const char *name) {
        int64_t *times = s->cluster.feature_level >= FEATURE_LEVEL_DELETIONS
                                 ? s->deletions.stored_ms
                                 : s->deletions.unstored_ms;

        times[name_slot(name)] = MAX(s->entry_time_ms, INT64_C(0));
}

bool deletions_are_used(const struct state *s) {
        return !bytes_are_zero(s->deletions.stored_ms, sizeof(s->deletions.stored_ms));
}

void deletions_encode(const struct state *s, struct byte_writer *w) {
        for (unsigned i = 0; i < DELETION_SLOTS; i++)
                byte_writer_uleb(w, (uint64_t) s->deletions.stored_ms[i]);
}

int deletions_decode(struct state *s, struct byte_reader *b) {
        for (unsigned i = 0; i < DELETION_SLOTS; i++) {
                const uint64_t time_ms = byte_reader_uleb(b);

                if (time_ms > INT64_MAX)
                        return -EBADMSG;
                s->deletions.stored_ms[i] = (int64_t) time_ms;
        }
        return deletions_are_used(s) ? 0 : -EBADMSG;
}
