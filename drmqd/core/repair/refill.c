/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/repair/refill.h"

#include "base/alloc.h"
#include "drmqd/core/repair/ship-source.h"
#include "log/file-check.h"

/* The cleaner starts no task while the Raft log awaits its own repair. */
#define QUEUED_USEC_MAX (30 * USEC_PER_SEC)
#define AHEAD_BYTES ((size_t) 256 << 10)

struct refill {
        struct cleaner_task task;
        struct broker *broker;
        struct shard *shard;
        void (*on_done)(void *userdata, int r); /* NULL: cancelled */
        void *userdata;
        struct io_timer timer;
        bool has_begun;

        /* Steps and responses take turns with the rest. */
        struct store *store; /* the next version */
        const struct store_rules *rules;
        size_t at;          /* of the pack in the store */
        struct pack *pack;  /* in the store */
        struct pack *input; /* the same file, opened again if it was unreadable */
        struct pack *result;
        struct pack_writer *writer;
        struct pack_cursor cursor;
        size_t n_begun; /* extents; of an unreadable pack, partitions */
        bool is_in_extent, has_row;
        struct pack_row row; /* read, and not handled yet */
        bool has_gained, has_lost, is_uncertain, has_missed_node;

        struct message_range hole; /* what is being fetched */
        struct peer_call call;
        bool is_calling, has_outcome;
        unsigned next_member;
        uint64_t silent[RAFT_MEMBERS_MAX]; /* nodes that have failed to respond */
        unsigned n_silent;
        /* The outcome: the hole up to next_offset has these entries, or no replica has supplied it. */
        bool is_supplied;
        uint64_t next_offset;
        struct slice entries;
        struct entry_room room;
};

static struct refill *refill_of(struct cleaner_task *t) {
        return CONTAINER_OF(t, struct refill, task);
}

static struct refill *refill_free(struct refill *f) {
        peers_call_cancel(&f->call);
        io_timer_cancel(f->broker->io, &f->timer);
        pack_cursor_done(&f->cursor);
        pack_writer_free(f->writer);
        pack_unref(f->result);
        pack_unref(f->input);
        pack_unref(f->pack);
        slice_done(&f->entries);
        entry_room_done(&f->room);
        return mem_free(f);
}

/* ---- Fetching, on the event loop ---- */

/* Decodes the batch at *@at of a response. Return: 1; 0 the end; -EBADMSG; -ENOMEM. */
static int next_batch(struct refill *f,
                      struct slice entries,
                      size_t *at,
                      struct pack_row *ret,
                      const uint8_t **ret_batch) {
        struct entry e;
        size_t n;
        int r;

        if (*at >= entries.size)
                return 0;
        r = entry_decode_into(entries.data + *at,
                              entries.size - *at,
                              ENTRY_SALT_WIRE,
                              ENTRY_VERIFY_HEADER,
                              &f->room,
                              &e,
                              &n);
        if (r < 0 || e.n_slices != 1)
                return r == -ENOMEM ? r : -EBADMSG;

        *at += n;
        *ret_batch = e.slices->batch;
        *ret = (struct pack_row){
                .partition_id = e.slices->partition_id,
                .index = e.index,
                .term = e.term,
                .append_time_ms = e.append_time_ms,
                .not_before_ms = e.slices->not_before_ms,
                .expires_at_ms = e.slices->expires_at_ms,
                .priority = e.slices->priority,
                .n_bytes = e.slices->batch_bytes,
        };
        return pack_row_describe(ret, *ret_batch) < 0 ? -EBADMSG : 1;
}

/* Whether all batches are intact, and ascend within the hole. */
static bool fits_hole(struct refill *f, struct slice entries, uint64_t end_offset) {
        uint64_t offset = f->hole.first;
        const uint8_t *batch;
        struct pack_row row;
        size_t at = 0;
        int r;

        while ((r = next_batch(f, entries, &at, &row, &batch)) > 0) {
                if (row.partition_id != f->hole.partition_id || row.base_offset < offset ||
                    row.next_offset > end_offset)
                        return false;
                offset = row.next_offset;
        }
        return r == 0;
}

/* Whether the other replica may have aborted batches that this one has reported as removed. Their ranges
 * could be forgotten before the next pass drops them again (I4 of state/topics/horizons.h). */
static bool may_bring_aborted(const struct refill *f,
                              const struct store_partition *own,
                              const struct store_partition *other) {
        const struct partition *p = state_partition(f->shard->state, own->id);

        return p && p->transactions.is_used &&
               other->compacted_offset < MIN(own->compacted_offset, p->policy.horizons.mark_offset);
}

/* I2. Returns false if the response must not be used. */
static bool mix(struct refill *f, const Drmq__Proto__RangeReadResponse *m) {
        const struct store_partition other = {
                .compacted_offset = m->compacted_offset,
                .tombstone_offset = m->tombstone_offset,
        };
        struct store_partition *own;

        if (m->is_corrupt || m->is_deleted)
                return true;
        if (store_get_partition(f->store, f->hole.partition_id, &own) < 0 ||
            !store_partition_may_mix(own, &other) || may_bring_aborted(f, own, &other))
                return false;

        store_partition_mix(own, &other);
        return true;
}

static void ask_next(struct refill *f);

static void on_response(struct peer_call *c, int error, const struct frame *response) {
        _cleanup_(message_freep) Drmq__Proto__RangeReadResponse *m = NULL;
        struct refill *f = c->userdata;

        f->is_calling = false;
        if (error == -ECANCELED)
                return; /* the broker is being freed */

        if (error < 0)
                f->n_silent++;
        if (error < 0 || response->type != FRAME_RANGE_READ ||
            message_unpack(response_descriptor(FRAME_RANGE_READ), response->header, (void **) &m) <
                    0 ||
            m->next_offset <= f->hole.first ||
            !fits_hole(f, response->body, MIN(m->next_offset, f->hole.end)) || !mix(f, m))
                f->is_uncertain = true;
        else if (m->is_corrupt)
                f->next_offset = MIN(f->next_offset, m->next_offset);
        else {
                f->next_offset = MIN(m->next_offset, f->hole.end);
                f->is_supplied = true;
                if (response->body.size > 0)
                        f->entries = slice_ref(response->body);
        }
        ask_next(f);
        if (f->has_outcome)
                cleaner_check(f->shard->cleaner);
}

static bool is_silent(const struct refill *f, uint64_t node_id) {
        for (unsigned i = 0; i < f->n_silent; i++)
                if (f->silent[i] == node_id)
                        return true;
        return f->n_silent == RAFT_MEMBERS_MAX;
}

static void ask_next(struct refill *f) {
        Drmq__Proto__RangeReadRequest q = DRMQ__PROTO__RANGE_READ_REQUEST__INIT;
        const struct raft_membership *m = raft_membership(f->shard->raft);

        q.shard = f->shard->number;
        q.partition_id = f->hole.partition_id;
        q.offset = f->hole.first;
        q.end_offset = f->hole.end;
        q.applied_index = f->shard->state->index;
        while (!f->is_supplied && f->next_member < m->n) {
                const uint64_t node_id = m->members[f->next_member++].node_id;

                if (node_id == f->shard->node_id)
                        continue;
                f->call = (struct peer_call){ .on_done = on_response, .userdata = f };
                f->is_calling = !is_silent(f, node_id) && peers_call(f->broker->peers,
                                                                     node_id,
                                                                     &f->call,
                                                                     FRAME_RANGE_READ,
                                                                     &q,
                                                                     /* table= */ NULL,
                                                                     /* table_bytes= */ 0,
                                                                     SHIP_CALL_USEC) >= 0;
                if (f->is_calling) {
                        f->silent[f->n_silent] = node_id; /* counts only if the call fails */
                        return;
                }
                if (peers_is_up(f->broker->peers, node_id))
                        f->is_uncertain = true;
                else
                        f->has_missed_node = true;
        }
        f->has_outcome = true;
}

static bool task_is_ready(struct cleaner_task *t) {
        struct refill *f = refill_of(t);

        if (f->hole.first >= f->hole.end || f->has_outcome || !f->on_done)
                return true;

        if (!f->is_calling) {
                slice_done(&f->entries);
                f->entries = (struct slice){ 0 };
                f->is_supplied = false;
                f->next_offset = f->hole.end;
                f->next_member = 0;
                ask_next(f);
        }
        return f->has_outcome;
}

/* ---- Writing, in the cleaner's jobs ---- */

static int write_outcome(struct refill *f) {
        const struct pack_info *info = &f->pack->info;
        struct pack_row row = {
                .partition_id = f->hole.partition_id,
                .base_offset = f->hole.first,
                .next_offset = f->next_offset,
        };
        const uint8_t *batch;
        size_t at = 0;
        int r;

        f->has_outcome = false;
        f->hole.first = f->next_offset;
        if (!f->is_supplied) {
                if (!store_rules_keep(f->rules, &row))
                        return 0;
                f->has_lost = true;
                return pack_writer_add(f->writer, &row, NULL); /* I1 */
        }

        while ((r = next_batch(f, f->entries, &at, &row, &batch)) > 0) {
                /* The hole may extend over other unreadable packs. */
                if (f->input->health == PACK_UNREADABLE && row.index > info->last_index) {
                        f->hole.first = f->hole.end;
                        return 0;
                }
                if ((f->input->health == PACK_UNREADABLE && row.index < info->first_index) ||
                    !store_rules_keep(f->rules, &row))
                        continue;
                f->has_gained = true;
                r = pack_writer_add(f->writer, &row, batch);
                if (r < 0)
                        break;
        }
        return r;
}

/* Copies intact rows, and collects adjacent corrupt ones in the hole.
 * Return: 1 go on; 0 the hole is complete, or the extent has ended. */
static int copy_row(struct refill *f) {
        const bool has_hole = f->hole.first < f->hole.end;
        const uint8_t *batch;
        int r;

        if (!f->has_row) {
                r = pack_cursor_next(&f->cursor, &f->row);
                f->is_in_extent = r > 0;
                if (r <= 0)
                        return r;
        }
        f->has_row = false;
        if (!store_rules_keep(f->rules, &f->row))
                return 1;

        r = pack_cursor_batch(&f->cursor, &f->row, &batch);
        if (r < 0 && r != -EBADMSG)
                return r;
        if (has_hole && (r >= 0 || f->row.base_offset != f->hole.end)) {
                f->has_row = true;
                return 0;
        }
        if (r >= 0) {
                r = pack_writer_add(f->writer, &f->row, batch);
                return r < 0 ? r : 1;
        }

        f->hole = (struct message_range){ f->row.partition_id,
                                          has_hole ? f->hole.first : f->row.base_offset,
                                          f->row.next_offset };
        return 1;
}

/* Returns false if no partition is left. */
static bool begin_partition(struct refill *f) {
        if (f->input->health != PACK_UNREADABLE) {
                /* Skip the partitions that a sibling pack has. While this file was missing, the
                 * repair of that sibling may have fetched one of them. */
                while (f->n_begun < f->input->n_extents &&
                       store_sibling_has(
                               f->store, f->at, f->input->extents[f->n_begun].partition_id))
                        f->n_begun++;
                f->is_in_extent = f->n_begun < f->input->n_extents;
                if (f->is_in_extent)
                        pack_cursor_begin(&f->cursor, f->input->extents + f->n_begun++);
                return f->is_in_extent;
        }
        if (f->n_begun == f->store->n_partitions)
                return false;

        f->hole = store_hole(f->store, f->at, f->store->partitions[f->n_begun++].id);
        if (f->hole.first < f->hole.end &&
            !store_rules_keep(f->rules,
                              &(struct pack_row){ .partition_id = f->hole.partition_id,
                                                  .base_offset = f->hole.first,
                                                  .next_offset = f->hole.end }))
                f->hole.first = f->hole.end;
        return true;
}

/* Return: 1 more is left; 0 all rows have been added. */
static int copy_some(struct refill *f) {
        const uint64_t end_bytes = f->cursor.n_bytes_read + STORE_STEP_BYTES;
        int r = f->has_outcome ? write_outcome(f) : 0;

        while (r >= 0) {
                const bool has_hole = f->hole.first < f->hole.end;

                if ((r == 0 && has_hole) || (!has_hole && f->cursor.n_bytes_read >= end_bytes))
                        return 1;
                if (f->is_in_extent)
                        r = copy_row(f);
                else if (!begin_partition(f))
                        return 0;
        }
        return r;
}

static int task_step(struct cleaner_task *t, uint64_t *io_bytes) {
        struct refill *f = refill_of(t);
        const uint64_t n_before = f->cursor.n_bytes_read;
        int r;

        if (!f->pack)
                return 0;
        if (f->hole.first < f->hole.end && !f->has_outcome)
                return -ECANCELED;
        if (!f->input) {
                r = pack_open(
                        f->cursor.io, f->shard->dir, f->store->shard, &f->pack->info, &f->input);
                if (r < 0)
                        return r;
        }
        f->cursor.pack = f->input;

        *io_bytes += f->has_outcome ? f->entries.size : 0;
        r = copy_some(f);
        *io_bytes += f->cursor.n_bytes_read - n_before;
        if (r < 0)
                return r;
        if (r > 0) {
                r = *io_bytes >= STORE_STEP_BYTES / 2 ? pack_writer_sync(f->writer) : 0;
                return r < 0 ? r : 1;
        }
        if (f->has_lost && !f->has_gained)
                return -ENODATA; /* I3 */

        pack_writer_set_slot(f->writer, f->pack->info.slot);
        return pack_writer_finish(
                f->writer, f->pack->info.first_index, f->pack->info.last_index, &f->result);
}

/* ---- The task ---- */

static int task_begin(struct cleaner_task *t, struct store *next, const struct store_rules *rules) {
        struct refill *f = refill_of(t);

        f->has_begun = true;
        io_timer_cancel(f->broker->io, &f->timer);
        f->store = next;
        f->rules = rules;
        if (!f->pack)
                return shard_log_store(f->shard->log)->sequence > 0 ? 0 : -ESTALE;

        while (f->at < next->n_packs && next->packs[f->at] != f->pack)
                f->at++;
        if (f->at == next->n_packs)
                return -ESTALE;
        if (f->pack->health != PACK_UNREADABLE)
                f->input = pack_ref(f->pack);
        return pack_writer_new(f->broker->io, f->shard->dir, f->shard->number, NULL, 0, &f->writer);
}

static int task_commit(struct cleaner_task *t, struct store *next) {
        const struct refill *f = refill_of(t);
        const int r = f->pack ? store_replace(next, f->at, 1, f->result) : 0;

        return r < 0 ? r : 1;
}

static void task_done(struct cleaner_task *t, int error) {
        struct refill *f = refill_of(t);

        if (error == -ENODATA || (error >= 0 && f->has_lost))
                error = f->is_uncertain ? -EAGAIN : f->has_missed_node ? -EHOSTDOWN : -ENODATA;
        if (f->on_done)
                f->on_done(f->userdata, error);
        (void) refill_free(f);
}

static void on_queued_too_long(_unused_ struct io_timer *t, void *userdata) {
        struct refill *f = userdata;

        list_remove(&f->task.link);
        task_done(&f->task, -EAGAIN);
}

int refill_begin(struct broker *b,
                 struct shard *s,
                 struct pack *pack,
                 void (*on_done)(void *userdata, int r),
                 void *userdata,
                 struct refill **ret) {
        struct refill *f = new (struct refill, 1);

        if (!f)
                return -ENOMEM;

        *f = (struct refill){
                .task = { .begin = task_begin,
                          .is_ready = task_is_ready,
                          .step = task_step,
                          .commit = task_commit,
                          .done = task_done,
                          .may_evict = true },
                .broker = b,
                .shard = s,
                .on_done = on_done,
                .userdata = userdata,
                .timer = { .on_timer = on_queued_too_long, .userdata = f },
                .pack = pack ? pack_ref(pack) : NULL,
                .cursor = { .io = b->io, .ahead_bytes = AHEAD_BYTES },
        };
        if (io_timer_set(b->io, &f->timer, usec_add(io_now(b->io), QUEUED_USEC_MAX)) < 0) {
                (void) refill_free(f);
                return -ENOMEM;
        }

        cleaner_submit(s->cleaner, &f->task);
        *ret = f;
        return 0;
}

struct refill *refill_cancel(struct refill *f) {
        if (!f)
                return NULL;
        if (!f->has_begun) {
                list_remove(&f->task.link);
                return refill_free(f);
        }

        /* The cleaner ends the task, at the latest when it is freed. */
        f->on_done = NULL;
        peers_call_cancel(&f->call);
        cleaner_check(f->shard->cleaner);
        return NULL;
}
