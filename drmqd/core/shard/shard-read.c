/* SPDX-License-Identifier: Apache-2.0 */
/* Reads that have to see all that was acknowledged before them (thesis 6.4): confirmed by Raft, then
 * answered once what is applied here is that far. The invariants are those of shard.h. */
#include "drmqd/core/shard/shard-internal.h"

/* Who lags, or has a disk that hangs, says so after this: another replica can be asked. */
#define APPLY_USEC (5 * USEC_PER_SEC)

void shard_read_barrier(struct shard *s,
                        struct shard_read *read,
                        void (*on_done)(struct shard_read *read, int error)) {
        int r;

        assert(s);
        assert(read);
        assert(on_done);

        *read = (struct shard_read){ .token = s->next_read_token++, .on_done = on_done };
        list_init(&read->link);
        if (!s->raft || s->has_failed) {
                /* what is good is served, as far as it goes; others have nothing newer */
                on_done(read, s->has_failed ? -EIO : 0);
                return;
        }

        r = raft_read(s->raft, io_now(s->io), read->token);
        if (r < 0) {
                on_done(read, r);
                return;
        }
        list_append(&s->reads, &read->link);
        shard_act(s);
}

void shard_read_cancel(struct shard_read *read) {
        assert(read);

        if (read->on_done)
                list_remove(&read->link); /* what Raft says of its token is heard by nobody */
}

void shard_reads_confirm(struct shard *s, const struct raft_read_done *done, size_t n) {
        for (size_t i = 0; i < n; i++)
                LIST_FOREACH(&s->reads, read, struct shard_read, link)
                        if (read->token == done[i].token) {
                                read->is_confirmed = true;
                                read->index = done[i].index;
                                read->error = done[i].error;
                                read->due_usec = usec_add(io_now(s->io), APPLY_USEC);
                                break;
                        }
}

/* One that is to be told; NULL: none, and @ret_usec is when there will be one at the latest. */
static struct shard_read *find_ready(struct shard *s, usec_t *ret_usec) {
        const usec_t now = io_now(s->io);

        *ret_usec = USEC_INFINITY;
        LIST_FOREACH(&s->reads, read, struct shard_read, link) {
                if (!read->is_confirmed)
                        continue;
                if (read->error < 0 || read->index <= s->state->index)
                        return read;
                if (now >= read->due_usec) {
                        read->error = -ESTALE;
                        return read;
                }
                *ret_usec = MIN(*ret_usec, read->due_usec);
        }
        return NULL;
}

void shard_reads_tell(struct shard *s) {
        struct shard_read *ready;
        usec_t due_usec;

        while ((ready = find_ready(s, &due_usec))) {
                list_remove(&ready->link);
                ready->on_done(ready, ready->error);
        }
        if (due_usec == USEC_INFINITY)
                io_timer_cancel(s->io, &s->reads_due);
        else if (!s->has_failed)
                (void) io_timer_set(s->io, &s->reads_due, due_usec); /* or at the next event */
}

void shard_on_reads_due(struct io_timer *t, void *userdata) {
        struct shard *s = userdata;

        (void) t;
        shard_reads_tell(s);
        s->events->on_event_done(s->userdata);
}
