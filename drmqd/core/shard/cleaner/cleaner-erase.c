/* SPDX-License-Identifier: Apache-2.0 */
/* Finds and removes the copies of erased data that are not messages (I12 of cleaner.h). */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include "base/alloc.h"
#include "log/checkpoint.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/operation-text.h"

static const uint8_t text_codes[] = { GROUP_OP_FAILURES, GROUP_OP_PROGRESS, GROUP_OP_JOB_ID_TEXTS };

/* Whether @e may have the ids or error texts of jobs. Searching for the operation codes is much
 * faster than decoding the operations, but can give false positives. */
static bool may_have_texts(const struct entry *e) {
        for (size_t i = 0; e->kind == ENTRY_GROUP && e->body && i < sizeof(text_codes); i++)
                if (memmem(e->body, e->body_bytes, (const uint8_t[]){ 0, text_codes[i] }, 2))
                        return true;
        return false;
}

bool entry_has_job_texts(const struct entry *e) {
        struct operation_text text = {};
        struct byte_reader b;

        if (!may_have_texts(e))
                return false;
        byte_reader_init(&b, e->body, e->body_bytes);
        while (byte_reader_left(&b) >= 2)
                if ((b.p[0] == 0 && memchr(text_codes, b.p[1], sizeof(text_codes))) ||
                    operation_describe(&text, e->kind, &b) < 0)
                        return true;
        return false;
}

bool entry_is_erasure(const struct entry *e) {
        return e->kind == ENTRY_ADMIN && e->body_bytes >= 2 &&
               (e->body[0] == ADMIN_PARTITION_DROP || e->body[0] == ADMIN_PARTITION_DELETE ||
                (e->body[0] == ADMIN_POLICY && e->body[1] == POLICY_OP_PURGE));
}

bool cleaner_is_erasing(const struct cleaner *c) {
        return c->erased_index > 0 && c->erased_index >= shard_log_first_index(c->shard->log);
}

/* Shard 0 stores the messages of schedules, which must be erased when their topic is deleted. The
 * flush begins at once, because after a restart a probe could not find out that it is needed. */
void cleaner_erase_metadata(struct cleaner *c) {
        if (c->shard->number != 0 || !cleaner_is_erasing(c))
                return;
        if (!c->shard->state->policies.is_enabled) {
                if (shard_is_writable(c->shard))
                        cleaner_log_entry(c);
                cleaner_poll_soon(c);
        } else if (c->erase_index < c->erased_index)
                c->flush_index = c->erase_index = c->shard->state->index;
}

/* Removes the older checkpoint if the log has lost the entries that follow it, which happens only on a follower
 * that relies on a single checkpoint (I4). If a power cut undoes the unlink, the file is removed again. */
bool cleaner_drop_checkpoint(struct cleaner *c) {
        struct shard *s = c->shard;
        _cleanup_(mem_freep) char *path = nullptr;
        int r;

        if (s->previous_checkpoint_index == 0 ||
            s->previous_checkpoint_index + 1 >= shard_log_first_index(s->log))
                return true;

        path = s->checkpoint_job ? nullptr : checkpoint_path(s->dir, s->previous_checkpoint_index);
        r = path ? io_unlink(s->io, path) : -EAGAIN;
        if (r < 0 && r != -ENOENT) {
                cleaner_poll_soon(c);
                return false;
        }
        s->previous_checkpoint_index = 0;
        return true;
}
