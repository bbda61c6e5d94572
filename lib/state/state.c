/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the entries of a shard's log mean.
 *
 *  I1  Nothing here depends on anything but the entries: no clock, no addresses, no order of
 *      hashes.
 *  I2  A partition id that was given is never given again: next_partition_id only grows.
 *  I3  A partition's next_offset only grows, and is at least first_offset, which only grows too.
 *  I4  producers_by_age is in the order of last_append_ms; what is older than PRODUCER_AGE_MS_MAX,
 *      or past n_producers_max, is gone after each entry. But no single step of the log's time makes
 *      anybody so old: a clock that jumps would let be appended again what is there.
 *  I5  log_start_index only grows, and is below the entry that says so.
 *  I6  No number is twice among the calls.
 */
#include "state/state.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/parse.h"
#include "state/groups/positions/position-metadata.h"
#include "state/cluster/balancing.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/positions/starts.h"
#include "state/groups/settings/reserved.h"
#include "state/topics/producers.h"
#include "state/observer.h"
#include "state/operation.h"
#include "state/sections.h"
#include "state/groups/timer-clock.h"

#define STATE_VERSION 7u
#define STATE_VERSION_WITHOUT_SECTIONS 6u
#define STATE_VERSION_WITHOUT_CALLS 5u
#define STATE_VERSION_WITHOUT_SETTINGS 4u
#define STATE_VERSION_WITHOUT_GROUPS 3u
#define STATE_VERSION_MIN 1u
/* No sequence number can be in two runs of one window. */
#define RUN_MESSAGES_MAX (INT32_MAX / (PRODUCER_BATCHES + 1))

struct partition_key {
        uint64_t partition_id;
        int64_t producer_id;
        const char *group;
};

static int topic_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct topic, by_name)->name);
}

static inline int topic_partition_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct topic_partition, by_id)->id);
}

static inline int partition_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct partition, by_id)->id);
}

static inline int producer_compare(const void *key, const struct map_node *n) {
        const struct producer *p = CONTAINER_OF(n, struct producer, by_key);
        const struct partition_key *k = key;

        return k->partition_id != p->partition_id ? CMP(k->partition_id, p->partition_id)
                                                  : CMP(k->producer_id, p->producer_id);
}

static int position_compare(const void *key, const struct map_node *n) {
        const struct position *p = CONTAINER_OF(n, struct position, by_key);
        const struct partition_key *k = key;
        int r = CMP(k->partition_id, p->partition_id);

        return r != 0 ? r : strcmp(k->group, p->group);
}

static int position_group_compare(const void *key, const struct map_node *n) {
        const struct position *p = CONTAINER_OF(n, struct position, by_group);
        const struct partition_key *k = key;

        return strcmp(k->group, p->group) ?: CMP(k->partition_id, p->partition_id);
}

int state_new(struct state **ret) {
        struct state *s;

        assert(ret);

        s = new0(struct state, 1);
        if (!s)
                return -ENOMEM;

        s->next_partition_id = 1;
        s->n_producers_max = PRODUCERS_MAX_DEFAULT;
        cluster_init(&s->cluster);
        map_init(&s->topics, topic_compare);
        map_init(&s->topic_partitions, topic_partition_compare);
        map_init(&s->partitions, partition_compare);
        map_init(&s->producers, producer_compare);
        map_init(&s->positions, position_compare);
        map_init(&s->positions_by_group, position_group_compare);
        list_init(&s->producers_by_age);
        s->last_idle_producer = &s->producers_by_age;
        groups_init(&s->groups);
        starts_init(&s->starts);
        ordered_init(&s->ordered);
        keys_init(&s->keys);
        policies_init(&s->policies);
        cold_init(&s->cold);
        access_init(&s->access);
        targets_init(&s->targets);
        group_configs_init(&s->group_configs);
        schedules_init(&s->schedules);
        steps_init(&s->steps);
        transactions_init(&s->transactions);

        *ret = s;
        return 0;
}

/* Topics */

static void topic_free(struct state *s, struct topic *t) {
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                if (t->partitions[i]->shard <= SHARD_NUMBER_MAX)
                        s->n_shard_partitions[t->partitions[i]->shard]--;
                map_remove(&s->topic_partitions, &t->partitions[i]->by_id);
                mem_free(t->partitions[i]);
        }
        map_remove(&s->topics, &t->by_name);
        list_remove(&t->policy.by_change);
        mem_free(t->policy.configs);
        s->n_mirrors -= t->mirror != NULL;
        mem_free(t->mirror);
        mem_free(t->partitions);
        mem_free(t->name);
        mem_free(t);
}

static int topic_add_partition(struct state *s, struct topic *t, uint64_t id, uint64_t shard) {
        struct topic_partition *p;
        int r;

        if (!grow(t->partitions, t->n_allocated, t->n_partitions + 1))
                return -ENOMEM;

        p = new0(struct topic_partition, 1);
        if (!p)
                return -ENOMEM;

        p->id = id;
        p->number = t->n_partitions;
        p->shard = shard;
        p->topic = t;
        r = map_insert(&s->topic_partitions, &id, &p->by_id, NULL);
        if (r < 0) {
                mem_free(p);
                return -EBADMSG;
        }

        t->partitions[t->n_partitions++] = p;
        if (shard <= SHARD_NUMBER_MAX)
                s->n_shard_partitions[shard]++;
        s->next_partition_id = MAX(s->next_partition_id, id + 1); /* I2 */
        return 0;
}

static int topic_extend(struct state *s, struct topic *t, struct operation *op) {
        const bool has_shards = op->code >= ADMIN_TOPIC_CREATE_ON;
        int r;

        if (has_shards && op->n + t->n_partitions != op->number)
                return -EBADMSG;

        for (uint64_t id = op->id; t->n_partitions < op->number; id++) {
                uint64_t shard = has_shards ? byte_reader_uleb(&op->items) : SHARD_FIRST;

                if (shard == 0 || shard > SHARD_NUMBER_MAX)
                        return -EBADMSG;
                r = topic_add_partition(s, t, id, shard);
                if (r < 0)
                        return r;
        }

        return 0;
}

static int topic_new(struct state *s, const char *name, int64_t created_ms, struct topic **ret) {
        struct topic *t;

        t = new0(struct topic, 1);
        if (!t)
                return -ENOMEM;

        t->name = mem_strdup(name);
        if (!t->name) {
                mem_free(t);
                return -ENOMEM;
        }

        t->created_ms = created_ms;
        list_init(&t->policy.by_change);
        if (map_insert(&s->topics, t->name, &t->by_name, NULL) < 0) {
                mem_free(t->name);
                mem_free(t);
                return -EBADMSG;
        }

        *ret = t;
        return 0;
}

/* Producers */

size_t state_count_active_producers(struct state *s, int64_t since_ms) {
        while (s->last_idle_producer->next != &s->producers_by_age) {
                struct producer *p =
                        CONTAINER_OF(s->last_idle_producer->next, struct producer, by_age);

                if (p->last_append_ms >= since_ms)
                        break;
                p->is_idle = true;
                s->n_idle_producers++;
                s->last_idle_producer = &p->by_age;
        }
        return s->producers.n_nodes - s->n_idle_producers;
}

static void producer_unlink(struct state *s, struct producer *p) {
        if (s->last_idle_producer == &p->by_age)
                s->last_idle_producer = p->by_age.prev;
        s->n_idle_producers -= p->is_idle;
        p->is_idle = false;
        list_remove(&p->by_age);
}

static void producer_free(struct state *s, struct producer *p) {
        struct partition *partition = state_partition(s, p->partition_id);

        if (partition)
                partition->n_producers--;
        map_remove(&s->producers, &p->by_key);
        producer_unlink(s, p);
        mem_free(p);
}

static int
producer_new(struct state *s, uint64_t partition_id, int64_t producer_id, struct producer **ret) {
        struct partition_key key = { .partition_id = partition_id, .producer_id = producer_id };
        struct partition *partition = state_partition(s, partition_id);
        struct producer *p;

        p = new0(struct producer, 1);
        if (!p)
                return -ENOMEM;

        p->partition_id = partition_id;
        p->producer_id = producer_id;
        list_init(&p->by_age);
        if (map_insert(&s->producers, &key, &p->by_key, NULL) < 0) {
                mem_free(p);
                return -EBADMSG;
        }

        list_append(&s->producers_by_age, &p->by_age);
        if (partition)
                partition->n_producers++;
        *ret = p;
        return 0;
}

void state_forget_producers(struct state *s) {
        struct producer *p;

        while ((p = list_first(&s->producers_by_age, struct producer, by_age)))
                producer_free(s, p);
        keys_clear(&s->keys);
}

int state_copy_producers(struct state *to, const struct state *from) {
        struct producer *p;

        while ((p = list_first(&to->producers_by_age, struct producer, by_age)))
                producer_free(to, p);
        LIST_FOREACH(&from->producers_by_age, was, struct producer, by_age) {
                if (producer_new(to, was->partition_id, was->producer_id, &p) < 0)
                        return -ENOMEM;
                p->last_append_ms = was->last_append_ms;
                p->window = was->window;
        }
        return 0;
}

/* I4: where the log's time is about to jump, they go with it. */
static void state_spare_producers(struct state *s, int64_t time_ms) {
        if (s->time_ms <= 0 || time_ms <= s->time_ms || time_ms - s->time_ms <= PRODUCER_AGE_MS_MAX)
                return;
        LIST_FOREACH(&s->producers_by_age, p, struct producer, by_age)
                if (__builtin_add_overflow(
                            p->last_append_ms, time_ms - s->time_ms, &p->last_append_ms))
                        p->last_append_ms = time_ms;
}

/* I4 */
static void state_expire_producers(struct state *s) {
        for (;;) {
                struct producer *p = list_first(&s->producers_by_age, struct producer, by_age);

                if (!p || (s->producers.n_nodes <= s->n_producers_max &&
                           p->last_append_ms >= s->time_ms - PRODUCER_AGE_MS_MAX))
                        return;
                producer_free(s, p);
        }
}

static const struct producer *producer_in(const struct map_node *n, uint64_t partition_id) {
        const struct producer *p = n ? CONTAINER_OF(n, struct producer, by_key) : NULL;

        return p && p->partition_id == partition_id ? p : NULL;
}

const struct producer *state_first_producer(const struct state *s, uint64_t partition_id) {
        const struct partition_key key = { .partition_id = partition_id, .producer_id = INT64_MIN };

        return producer_in(map_find_ge(&s->producers, &key), partition_id);
}

const struct producer *state_next_producer(const struct producer *p) {
        return producer_in(map_next(&p->by_key), p->partition_id);
}

enum producer_verdict producer_judge(const struct producer_window *w,
                                     const struct batch_view *v,
                                     struct producer_batch *ret_duplicate) {
        assert(v);
        assert(ret_duplicate);

        /* What is not the first of its epoch may be there already, and forgotten. */
        if (!w || w->n_batches == 0 || v->producer_epoch > w->epoch)
                return v->base_sequence == 0 ? PRODUCER_NEXT : PRODUCER_OUT_OF_SEQUENCE;
        if (v->producer_epoch < w->epoch)
                return PRODUCER_FENCED;

        for (unsigned i = 0; i < w->n_batches; i++)
                if (w->batches[i].base_sequence == v->base_sequence &&
                    w->batches[i].last_sequence == batch_last_sequence(v)) {
                        *ret_duplicate = w->batches[i];
                        return PRODUCER_DUPLICATE;
                }

        return v->base_sequence == sequence_add(w->batches[w->n_batches - 1].last_sequence, 1)
                       ? PRODUCER_NEXT
                       : PRODUCER_OUT_OF_SEQUENCE;
}

/* The position of @sequence in @b. Sequence numbers wrap around after INT32_MAX. */
static uint64_t position_in(const struct producer_batch *b, int32_t sequence) {
        return ((uint32_t) sequence - (uint32_t) b->base_sequence) & INT32_MAX;
}

bool producer_window_contains(const struct producer_window *w,
                              const struct batch_view *v,
                              struct producer_batch *ret) {
        for (unsigned i = 0; w->epoch == v->producer_epoch && i < w->n_batches; i++) {
                const struct producer_batch *b = w->batches + i;
                const uint64_t first = position_in(b, v->base_sequence);

                if (first + (uint64_t) v->last_offset_delta > position_in(b, b->last_sequence))
                        continue;
                *ret = (struct producer_batch){ .base_sequence = v->base_sequence,
                                                .last_sequence = batch_last_sequence(v),
                                                .base_offset = b->base_offset + first,
                                                .append_time_ms = b->append_time_ms };
                return true;
        }
        return false;
}

bool producer_window_extend(struct producer_window *w,
                            const struct batch_view *v,
                            uint64_t base_offset) {
        struct producer_batch *last = w->batches + MAX(w->n_batches, 1u) - 1;
        const uint64_t n = position_in(last, last->last_sequence) + 1;

        if (w->n_batches == 0 || w->epoch != v->producer_epoch ||
            position_in(last, v->base_sequence) != n || base_offset != last->base_offset + n ||
            n + (uint64_t) v->last_offset_delta > RUN_MESSAGES_MAX)
                return false;
        last->last_sequence = batch_last_sequence(v);
        return true;
}

void producer_window_add(struct producer_window *w,
                         const struct batch_view *v,
                         uint64_t base_offset,
                         int64_t append_time_ms) {
        if (w->n_batches > 0 && w->epoch != v->producer_epoch)
                w->n_batches = 0;
        if (w->n_batches == PRODUCER_BATCHES) {
                memmove(w->batches, w->batches + 1, sizeof(w->batches[0]) * (PRODUCER_BATCHES - 1));
                w->n_batches--;
        }

        w->epoch = v->producer_epoch;
        w->batches[w->n_batches++] = (struct producer_batch){
                .base_sequence = v->base_sequence,
                .last_sequence = batch_last_sequence(v),
                .base_offset = base_offset,
                .append_time_ms = append_time_ms,
        };
}

/* Positions */

static void position_free(struct state *s, struct position *p) {
        policies_touch(s, state_partition(s, p->partition_id));
        map_remove(&s->positions, &p->by_key);
        map_remove(&s->positions_by_group, &p->by_group);
        position_metadata_clear(s, p);
        mem_free(p->group);
        mem_free(p);
}

int state_set_position(struct state *s, const char *group, uint64_t partition_id, uint64_t offset) {
        struct partition_key key = { .partition_id = partition_id, .group = group };
        struct map_node *n = map_find(&s->positions, &key);
        struct position *p;

        policies_touch(s, state_partition(s, partition_id));
        if (n) {
                p = CONTAINER_OF(n, struct position, by_key);
                p->offset = offset;
                p->is_mirrored = false;
                p->committed_ms = p->used_ms = s->time_ms;
                position_metadata_clear(s, p);
                return 0;
        }

        reservation_cancel(s, group, partition_id);
        p = new0(struct position, 1);
        if (!p)
                return -ENOMEM;

        p->group = mem_strdup(group);
        if (!p->group) {
                mem_free(p);
                return -ENOMEM;
        }

        p->partition_id = partition_id;
        p->offset = offset;
        p->committed_ms = p->used_ms = s->time_ms;
        (void) map_insert(&s->positions, &key, &p->by_key, NULL); /* not there: looked above */
        (void) map_insert(&s->positions_by_group, &key, &p->by_group, nullptr);
        return 0;
}

/* Calls */

bool state_has_done(const struct state *s, uint64_t call) {
        const uint64_t n = MIN(s->n_calls, CALLS_MAX);

        for (uint64_t i = 0; call != 0 && i < n; i++)
                if (s->calls[i] == call)
                        return true;
        return false;
}

void state_write_call(struct byte_writer *w, uint64_t call) {
        byte_writer_u8(w, ADMIN_CALL);
        byte_writer_le64(w, call);
}

int state_apply_call(struct state *s, struct operation *op) {
        if (op->call == 0)
                return -EBADMSG;
        if (!state_has_done(s, op->call)) /* I6 */
                s->calls[s->n_calls++ % CALLS_MAX] = op->call;
        return 0;
}

/* Partitions */

int state_get_partition(struct state *s, uint64_t id, struct partition **ret) {
        struct partition *p = state_partition(s, id);

        if (!p) {
                p = new0(struct partition, 1);
                if (!p)
                        return -ENOMEM;
                p->id = id;
                list_init(&p->hungry_groups);
                list_init(&p->keyed_groups);
                list_init(&p->policy.touched);
                list_init(&p->transactions.open);
                list_init(&p->transactions.aborted);
                /* not there: looked above */
                (void) map_insert(&s->partitions, &id, &p->by_id, NULL);
        }

        *ret = p;
        return 0;
}

void state_drop_partition(struct state *s, uint64_t id) {
        struct partition_key key = { .partition_id = id, .producer_id = INT64_MIN, .group = "" };
        struct partition *p = state_partition(s, id);

        for (;;) {
                struct map_node *n = map_find_ge(&s->producers, &key);

                if (!n || CONTAINER_OF(n, struct producer, by_key)->partition_id != id)
                        break;
                producer_free(s, CONTAINER_OF(n, struct producer, by_key));
        }
        for (;;) {
                struct map_node *n = map_find_ge(&s->positions, &key);

                if (!n || CONTAINER_OF(n, struct position, by_key)->partition_id != id)
                        break;
                position_free(s, CONTAINER_OF(n, struct position, by_key));
        }
        transactions_on_partition_gone(s, id, p);
        starts_trim(s, id, UINT64_MAX);
        if (p) {
                steps_on_partition_gone(s, p);
                groups_on_partition_gone(&s->groups, p);
                policies_on_partition_gone(s, p);
                cold_on_partition_gone(s, p);
                map_remove(&s->partitions, &p->by_id);
                mem_free(p);
        }
}

int state_apply_drop(struct state *s, struct operation *op) {
        state_drop_partition(s, op->partition_id);
        moved_on_partition_deleted(&s->moved, op->partition_id);
        return 0;
}

/* Entries */

/* A damaged batch keeps its place, as long as it says which offsets it takes: the two numbers that
 * say it agree, or its checksum is right (one with gaps, or left empty). */
static bool batch_is_placed(const struct entry_slice *slice) {
        struct batch_view v;

        return batch_view_init(slice->batch, slice->batch_bytes, &v) == 0 &&
               (v.last_offset_delta == v.n_records - 1 || batch_verify(&v) == 0);
}

int state_apply_position(struct state *s, struct operation *op) {
        transactions_on_position(s, op->group, op->partition_id);
        return groups_have_joined(&s->groups, op->partition_id, op->group)
                       ? 0
                       : state_set_position(s, op->group, op->partition_id, op->offset);
}

int state_apply_pending_position(struct state *s, const uint8_t *operations, size_t n) {
        _cleanup_(operation_done) struct operation op = {};
        struct byte_reader b;
        int r;

        byte_reader_init(&b, operations, n);
        r = operation_read(&position_operation, &b, &op);
        if (r < 0)
                return r;
        if (!op.group[0])
                return -EBADMSG;
        if (groups_have_joined(&s->groups, op.partition_id, op.group))
                return 0;

        r = state_set_position(s, op.group, op.partition_id, op.offset);
        while (r >= 0 && byte_reader_left(&b) > 0) {
                const uint8_t name_size = byte_reader_u8(&b), code = byte_reader_u8(&b);

                if (name_size != 0 || (code != GROUP_OP_EXTRAS && code != GROUP_OP_METADATA))
                        return -EBADMSG;
                r = operation_restore(s, group_operations.rows + code, &b);
        }
        return r;
}

/* The body of an entry, or the value of a batch of outcomes. */
static int apply_operations(struct state *s, const struct entry *e, const uint8_t *body, size_t n) {
        const enum entry_kind kind = e->kind == ENTRY_ADMIN ? ENTRY_ADMIN : ENTRY_GROUP;
        struct byte_reader b;
        int r = 0;

        byte_reader_init(&b, body, n);
        while (r >= 0 && byte_reader_left(&b) > 0) {
                r = operation_replay(s, kind, &b);
#ifdef DRMQ_PLANTED_BUGS
                if (r >= 0 && state_observer && state_observer->on_operation)
                        state_observer->on_operation(state_observer, s, e);
#endif
        }
        return r;
}

/* What has become of messages, logged with what it led to. Where that is damaged, and nobody else has it,
 * they come again. */
static int apply_outcomes(struct state *s, const struct entry *e, const struct batch_view *v) {
        struct batch_iterator it;
        struct record record;
        int r;

        if (batch_verify(v) < 0 || v->n_records == 0) /* empty: an accepted loss left it */
                return 0;

        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_BYTES_MAX);
        if (r < 0)
                return r == -ENOMEM ? r : -EBADMSG;
        r = batch_iterator_next(&it, &record);
        if (r <= 0) {
                batch_iterator_done(&it);
                return -EBADMSG;
        }

        r = apply_operations(s, e, record.value, record.value_size);
        batch_iterator_done(&it);
        return r;
}

static int apply_producer(struct state *s,
                          const struct entry *e,
                          const struct entry_slice *slice,
                          const struct batch_view *v) {
        struct producer *p = state_producer(s, slice->partition_id, v->producer_id);

        if (!p) {
                int r = producer_new(s, slice->partition_id, v->producer_id, &p);

                if (r < 0)
                        return r;
        }
        if (!slice->continues_run || !producer_window_extend(&p->window, v, slice->base_offset))
                producer_window_add(&p->window, v, slice->base_offset, e->append_time_ms);
        p->last_append_ms = e->append_time_ms;
        producer_unlink(s, p);
        list_append(&s->producers_by_age, &p->by_age);
        return 0;
}

static int apply_slice(struct state *s, const struct entry *e, const struct entry_slice *slice) {
        struct partition *partition;
        struct batch_view v;
        int r;

        r = batch_view_init(slice->batch, slice->batch_bytes, &v);
        assert(r == 0); /* looked at before */
        r = state_get_partition(s, slice->partition_id, &partition);
        if (r < 0)
                return r;

        if (slice->base_offset < partition->next_offset ||
            slice->base_offset >= OFFSET_MAX - (uint64_t) v.last_offset_delta)
                return -EBADMSG; /* I3 */
        cold_on_batch(partition, e->append_time_ms);
        partition->next_offset = slice->base_offset + (uint64_t) v.last_offset_delta + 1;
        partition->n_batches++;
        partition->n_bytes += slice->batch_bytes;
        partition->last_append_ms = e->append_time_ms;
        groups_on_messages(&s->groups, partition);
        steps_on_messages(s, partition);
        if (s->groups.delays.is_enabled &&
            slice->not_before_ms > MAX(timer_clock_ms(s), INT64_C(0)) &&
            delays_add(&s->groups.delays,
                       partition,
                       slice->base_offset,
                       (uint32_t) v.last_offset_delta + 1,
                       MIN(slice->not_before_ms, (int64_t) OFFSET_MAX)) < 0)
                return -ENOMEM;
        r = priorities_on_batch(s, partition, slice->base_offset, slice->priority);
        if (r >= 0)
                r = policies_on_batch(s, partition, slice);
        if (r < 0)
                return r;

        if (slice->partition_id == PARTITION_OUTCOMES)
                return apply_outcomes(s, e, &v);
        if (transactions_on_batch(s, partition, &v) < 0)
                return -ENOMEM;
        if (batch_is_control(&v))
                return 0; /* a marker has no sequence number */
        return batch_has_producer(&v) ? apply_producer(s, e, slice, &v) : 0;
}

static int apply_produce(struct state *s, const struct entry *e) {
        int r = 0;

        for (unsigned i = 0; i < e->n_slices; i++)
                if (!batch_is_placed(e->slices + i))
                        return -EBADMSG;

        for (unsigned i = 0; r >= 0 && i < e->n_slices; i++)
                r = apply_slice(s, e, e->slices + i);
        return r;
}

int state_apply_log_start(struct state *s, struct operation *op) {
        if (op->index >= s->index)
                return -EBADMSG; /* I5 */

        for (uint64_t i = 0; i < op->n; i++) {
                uint64_t id = byte_reader_uleb(&op->items);
                uint64_t first_offset = byte_reader_uleb(&op->items);
                struct partition *p;

                p = state_partition(s, id); /* NULL: it was deleted since */
                if (!p || policy_is_set(&p->policy.policy))
                        continue;
                delays_on_retention(&s->groups, p, first_offset);
                if (partition_trim(s, p, first_offset, /* n_bytes= */ 0) < 0)
                        return -ENOMEM;
        }

        s->log_start_index = MAX(s->log_start_index, op->index);
        return 0;
}

int state_apply_topic(struct state *s, struct operation *op) {
        struct topic *t = state_topic(s, op->name);

        if (op->number == 0 || op->number > PARTITIONS_PER_TOPIC_MAX || op->id > OFFSET_MAX)
                return -EBADMSG;
        if (op->code == ADMIN_TOPIC_CREATE || op->code == ADMIN_TOPIC_CREATE_ON) {
                const int r = topic_new(s, op->name, s->entry_time_ms, &t);

                if (r < 0)
                        return r;
        } else if (!t)
                return -EBADMSG;
        policies_on_topic(s, t, /* is_new= */ t->n_partitions == 0);
        return topic_extend(s, t, op);
}

int state_apply_topic_delete(struct state *s, struct operation *op) {
        struct topic *t = state_topic(s, op->name);

        if (!t)
                return -EBADMSG;
        deletions_note(s, op->name);
        topic_free(s, t);
        schedules_on_topic_gone(s);
        return 0;
}

/* The partitions keep their ids, so their shards notice nothing. */
int state_apply_topic_rename(struct state *s, struct operation *op) {
        struct topic *t = state_topic(s, op->name);

        if (!t || !topic_name_is_valid(op->text) || state_topic(s, op->text))
                return -EBADMSG;
        deletions_note(s, op->name);
        map_remove(&s->topics, &t->by_name);
        mem_free(t->name);
        t->name = TAKE_PTR(op->text);
        (void) map_insert(&s->topics, t->name, &t->by_name, NULL);
        return 0;
}

bool entry_is_loss(const struct entry *e, uint64_t *ret_first_index, uint64_t *ret_last_index) {
        struct byte_reader b;
        struct operation op = {};

        if (e->kind != ENTRY_ADMIN)
                return false;

        byte_reader_init(&b, e->body, e->body_bytes);
        if (byte_reader_u8(&b) != ADMIN_LOSS ||
            operation_read(admin_operations.rows + ADMIN_LOSS, &b, &op) < 0)
                return false;

        *ret_first_index = op.index;
        *ret_last_index = op.number;
        return true;
}

static int membership_set(struct state *s, uint64_t index, const uint8_t *body, size_t n) {
        uint8_t *copy;

        if (n == 0 || n > MEMBERSHIP_BYTES_MAX)
                return -EBADMSG;
        copy = mem_dup(body, n);
        if (!copy)
                return -ENOMEM;

        mem_free(s->membership);
        s->membership = copy;
        s->membership_bytes = n;
        s->membership_index = index;
        return 0;
}

#ifdef DRMQ_PLANTED_BUGS
struct state_observer *state_observer;
#endif

int state_apply(struct state *s, const struct entry *e) {
        int r = 0;

        assert(s);
        assert(e);
        assert(e->index > s->index);

        s->index = e->index;
        s->term = e->term;
        s->entry_time_ms = e->append_time_ms;
        state_spare_producers(s, e->append_time_ms);
        timer_clock_advance(s, e->append_time_ms);
        groups_begin(&s->groups);
        s->groups.entry_ms = s->time_ms;
        s->groups.ids.now_ms = (uint64_t) MAX(timer_clock_ms(s), INT64_C(0));
        s->groups.ids.n_changes = 0;
        s->transactions.n_released = 0;

        switch (e->kind) {
        case ENTRY_PRODUCE:
                r = apply_produce(s, e);
                break;
        case ENTRY_ADMIN:
        case ENTRY_GROUP:
                r = apply_operations(s, e, e->body, e->body_bytes);
                break;
        case ENTRY_MEMBERSHIP:
                r = membership_set(s, e->index, e->body, e->body_bytes);
                break;
        case ENTRY_NOOP:
                groups_on_leader(&s->groups);
                break;
        case ENTRY_CHECKPOINT_MARK:
        default:
                break;
        }
        /* A later feature level may also extend an operation that this version knows. */
        if (r < 0)
                return r == -EBADMSG && state_is_newer(s) ? -EPROTONOSUPPORT : r;

        state_expire_producers(s);
        keys_expire(&s->keys, s->time_ms);
        job_ids_sweep(s);
        LIST_FOREACH(&s->groups.touched, g, struct group, touched)
                policies_touch(s, g->partition);
        r = groups_assign(&s->groups, timer_clock_ms(s));
#ifdef DRMQ_PLANTED_BUGS
        if (r >= 0 && state_observer)
                state_observer->on_applied(state_observer, s, e);
#endif
        return r;
}

/* Bytes */

/* The lowest that has all that there is. */
static uint64_t version_of(const struct state *s) {
        return sections_are_used(s)              ? STATE_VERSION
               : s->n_calls > 0                  ? STATE_VERSION_WITHOUT_SECTIONS
               : s->cluster.settings.n_nodes > 0 ? STATE_VERSION_WITHOUT_CALLS
               : s->groups.next_id > 1           ? STATE_VERSION_WITHOUT_SETTINGS
                                                 : STATE_VERSION_WITHOUT_GROUPS;
}

static void encode_calls(const struct state *s, struct byte_writer *w) {
        const uint64_t n = MIN(s->n_calls, CALLS_MAX);

        byte_writer_uleb(w, n);
        for (uint64_t i = s->n_calls - n; i < s->n_calls; i++)
                byte_writer_le64(w, s->calls[i % CALLS_MAX]);
}

int state_encode(const struct state *s, struct byte_writer *w) {
        uint64_t version;

        assert(s);
        assert(w);

        version = version_of(s);
        byte_writer_uleb(w, version);
        byte_writer_uleb(w, s->next_partition_id);
        byte_writer_uleb(w, s->log_start_index);
        byte_writer_uleb(w, s->membership_index);
        byte_writer_blob(w, s->membership, s->membership_bytes);
        cluster_encode(&s->cluster, w);

        byte_writer_uleb(w, s->topics.n_nodes);
        MAP_FOREACH(&s->topics, n) {
                const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                byte_writer_string(w, t->name);
                byte_writer_le64(w, (uint64_t) t->created_ms);
                byte_writer_uleb(w, t->n_partitions);
                for (uint32_t i = 0; i < t->n_partitions; i++) {
                        byte_writer_uleb(w, t->partitions[i]->id);
                        byte_writer_uleb(w, t->partitions[i]->shard);
                }
        }

        byte_writer_uleb(w, s->partitions.n_nodes);
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                byte_writer_uleb(w, p->id);
                byte_writer_uleb(w, p->first_offset);
                byte_writer_uleb(w, p->next_offset);
                byte_writer_uleb(w, p->n_batches);
                byte_writer_uleb(w, p->n_bytes);
                byte_writer_le64(w, (uint64_t) p->last_append_ms);
        }

        byte_writer_uleb(w, BUG(FORGET_PRODUCERS) ? 0 : s->producers.n_nodes);
        LIST_FOREACH(&s->producers_by_age, p, struct producer, by_age) {
                if (BUG(FORGET_PRODUCERS))
                        break;
                byte_writer_uleb(w, p->partition_id);
                byte_writer_le64(w, (uint64_t) p->producer_id);
                byte_writer_le16(w, (uint16_t) p->window.epoch);
                byte_writer_le64(w, (uint64_t) p->last_append_ms);
                byte_writer_u8(w, (uint8_t) p->window.n_batches);
                for (unsigned i = 0; i < p->window.n_batches; i++) {
                        const struct producer_batch *b = p->window.batches + i;

                        byte_writer_le32(w, (uint32_t) b->base_sequence);
                        byte_writer_le32(w, (uint32_t) b->last_sequence);
                        byte_writer_uleb(w, b->base_offset);
                        byte_writer_le64(w, (uint64_t) b->append_time_ms);
                }
        }

        byte_writer_uleb(w, s->positions.n_nodes);
        MAP_FOREACH(&s->positions, n) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);

                byte_writer_uleb(w, p->partition_id);
                byte_writer_string(w, p->group);
                byte_writer_uleb(w, p->offset);
        }
        if (version > STATE_VERSION_WITHOUT_GROUPS)
                groups_encode(&s->groups, w);
        if (version > STATE_VERSION_WITHOUT_SETTINGS)
                cluster_encode_settings(&s->cluster, w);
        if (version > STATE_VERSION_WITHOUT_CALLS)
                encode_calls(s, w);
        if (version > STATE_VERSION_WITHOUT_SECTIONS)
                return sections_encode(s, w);

        return w->failed ? -ENOMEM : 0;
}

static int decode_topics(struct state *s, struct byte_reader *b, uint64_t version) {
        uint64_t n = byte_reader_uleb(b);
        int r;

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
                int64_t created_ms = (int64_t) byte_reader_le64(b);
                uint64_t n_partitions = byte_reader_uleb(b);
                struct topic *t;

                if (b->failed)
                        return byte_reader_result(b);
                if (n_partitions > PARTITIONS_PER_TOPIC_MAX)
                        return -EBADMSG;
                r = topic_new(s, name, created_ms, &t);
                if (r < 0)
                        return r;
                for (uint64_t k = 0; k < n_partitions; k++) {
                        uint64_t id = byte_reader_uleb(b);
                        uint64_t shard = version >= 3 ? byte_reader_uleb(b) : SHARD_FIRST;

                        if (b->failed || id >= s->next_partition_id || shard == 0 ||
                            shard > SHARD_NUMBER_MAX)
                                return -EBADMSG;
                        r = topic_add_partition(s, t, id, shard);
                        if (r < 0)
                                return r;
                }
        }

        return b->failed ? -EBADMSG : 0;
}

static int decode_partitions(struct state *s, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);
        int r;

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                uint64_t id = byte_reader_uleb(b);
                struct partition *p;

                r = state_get_partition(s, id, &p);
                if (r < 0)
                        return r;
                p->first_offset = byte_reader_uleb(b);
                p->next_offset = byte_reader_uleb(b);
                p->n_batches = byte_reader_uleb(b);
                p->n_bytes = byte_reader_uleb(b);
                p->last_append_ms = (int64_t) byte_reader_le64(b);
                if (p->first_offset > p->next_offset || p->next_offset > OFFSET_MAX)
                        return -EBADMSG;
        }

        return b->failed ? -EBADMSG : 0;
}

static int decode_producers(struct state *s, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);
        int r;

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                uint64_t partition_id = byte_reader_uleb(b);
                int64_t producer_id = (int64_t) byte_reader_le64(b);
                int16_t epoch = (int16_t) byte_reader_le16(b);
                int64_t last_append_ms = (int64_t) byte_reader_le64(b);
                unsigned n_batches = byte_reader_u8(b);
                struct producer *p;

                if (b->failed || n_batches > PRODUCER_BATCHES)
                        return -EBADMSG;
                r = producer_new(s, partition_id, producer_id, &p);
                if (r < 0)
                        return r;
                p->last_append_ms = last_append_ms;
                p->window.epoch = epoch;
                p->window.n_batches = n_batches;
                for (unsigned k = 0; k < n_batches; k++) {
                        p->window.batches[k].base_sequence = (int32_t) byte_reader_le32(b);
                        p->window.batches[k].last_sequence = (int32_t) byte_reader_le32(b);
                        p->window.batches[k].base_offset = byte_reader_uleb(b);
                        p->window.batches[k].append_time_ms = (int64_t) byte_reader_le64(b);
                }
        }

        return b->failed ? -EBADMSG : 0;
}

static int decode_positions(struct state *s, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);
        int r;

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                uint64_t partition_id = byte_reader_uleb(b);
                _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
                uint64_t offset = byte_reader_uleb(b);

                if (b->failed)
                        return byte_reader_result(b);
                r = state_set_position(s, group, partition_id, offset);
                if (r < 0)
                        return r;
        }

        return b->failed ? -EBADMSG : 0;
}

static int decode_membership(struct state *s, struct byte_reader *b) {
        uint64_t index = byte_reader_uleb(b);
        size_t n = 0;
        const uint8_t *body = byte_reader_blob(b, &n);

        if (b->failed || (index == 0) != (n == 0))
                return -EBADMSG;
        return n > 0 ? membership_set(s, index, body, n) : 0;
}

static int decode_calls(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        int r = 0;

        if (n > CALLS_MAX)
                return -EBADMSG;
        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = operation_restore(s, admin_operations.rows + ADMIN_CALL, b);
        return r < 0 || b->failed || s->n_calls != n ? -EBADMSG : 0;
}

/* What it begins with. */
struct beginning {
        uint64_t version, next_partition_id, log_start_index;
};

static int decode_beginning(struct byte_reader *b, struct beginning *ret) {
        *ret = (struct beginning){ .version = byte_reader_uleb(b) };
        if (b->failed)
                return -EBADMSG;
        if (ret->version < STATE_VERSION_MIN || ret->version > STATE_VERSION)
                return -EPROTONOSUPPORT;
        ret->next_partition_id = byte_reader_uleb(b);
        if (ret->version >= 2)
                ret->log_start_index = byte_reader_uleb(b);
        return b->failed || ret->next_partition_id == 0 ? -EBADMSG : 0;
}

int state_decode_log_start(const uint8_t *p, size_t n, uint64_t *ret) {
        struct beginning beginning;
        struct byte_reader b;
        int r;

        assert(ret);

        byte_reader_init(&b, p, n);
        r = decode_beginning(&b, &beginning);
        if (r >= 0)
                *ret = beginning.log_start_index;
        return r;
}

int state_decode(struct state *s, const uint8_t *p, size_t n) {
        struct beginning beginning;
        struct byte_reader b;
        uint64_t version;
        int r;

        assert(s);
        assert(s->index == 0);

        byte_reader_init(&b, p, n);
        r = decode_beginning(&b, &beginning);
        if (r < 0)
                return r;
        version = beginning.version;
        s->next_partition_id = beginning.next_partition_id;
        s->log_start_index = beginning.log_start_index;

        if (version >= 3) {
                r = decode_membership(s, &b);
                if (r >= 0)
                        r = cluster_decode(&s->cluster, &b);
                if (r < 0)
                        return r;
        }
        r = decode_topics(s, &b, version);
        if (r < 0)
                return r;
        r = decode_partitions(s, &b);
        if (r < 0)
                return r;
        r = decode_producers(s, &b);
        if (r < 0)
                return r;
        r = decode_positions(s, &b);
        if (r >= 0 && version >= 4)
                r = groups_decode(s, &b);
        if (r >= 0 && version >= 5)
                r = cluster_decode_settings(&s->cluster, &b);
        if (r >= 0 && version >= 6)
                r = decode_calls(s, &b);
        if (r >= 0 && version >= 7)
                r = sections_decode(s, &b);
        if (r < 0)
                return r;
        MAP_FOREACH(&s->groups.by_id, k) {
                struct group *g = CONTAINER_OF(k, struct group, by_id);

                if (!group_is_complete(g) || !group_turns_are_valid(g))
                        return -EBADMSG;
        }

        return byte_reader_left(&b) > 0 || (version >= 3 && version != version_of(s)) ? -EBADMSG
                                                                                      : 0;
}

/* Look-ups */

struct topic *state_topic(const struct state *s, const char *name) {
        struct map_node *n = map_find(&s->topics, name);

        return n ? CONTAINER_OF(n, struct topic, by_name) : NULL;
}

void state_write_lost(const struct state *s, uint64_t id, uint64_t shard, struct byte_writer *w) {
        char name[40];

        (void) snprintf(name, sizeof(name), "lost.%" PRIu64, id);
        for (unsigned i = 2; state_topic(s, name); i++)
                (void) snprintf(name, sizeof(name), "lost.%" PRIu64 ".%u", id, i);

        byte_writer_u8(w, ADMIN_TOPIC_CREATE_ON);
        byte_writer_string(w, name);
        byte_writer_uleb(w, 1);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, 1);
        byte_writer_uleb(w, shard);
}

struct topic_partition *state_topic_partition(const struct state *s, uint64_t id) {
        struct map_node *n = map_find_with(&s->topic_partitions, &id, topic_partition_compare);

        return n ? CONTAINER_OF(n, struct topic_partition, by_id) : NULL;
}

struct partition *state_partition(const struct state *s, uint64_t id) {
        struct map_node *n = map_find_with(&s->partitions, &id, partition_compare);

        return n ? CONTAINER_OF(n, struct partition, by_id) : NULL;
}

struct producer *state_producer(const struct state *s, uint64_t partition_id, int64_t producer_id) {
        struct partition_key key = { .partition_id = partition_id, .producer_id = producer_id };
        struct map_node *n = map_find_with(&s->producers, &key, producer_compare);

        return n ? CONTAINER_OF(n, struct producer, by_key) : NULL;
}

bool state_position(const struct state *s,
                    const char *group,
                    uint64_t partition_id,
                    uint64_t *ret_offset) {
        struct partition_key key = { .partition_id = partition_id, .group = group };
        struct map_node *n = map_find(&s->positions, &key);

        if (!n)
                return false;

        *ret_offset = CONTAINER_OF(n, struct position, by_key)->offset;
        return true;
}

bool state_forget_position(struct state *s, const char *group, uint64_t partition_id) {
        struct partition_key key = { .partition_id = partition_id, .group = group };
        struct map_node *n = map_find(&s->positions, &key);

        if (n)
                position_free(s, CONTAINER_OF(n, struct position, by_key));
        return n;
}

struct map_node *
state_position_from(const struct state *s, uint64_t partition_id, const char *group) {
        struct partition_key key = { .partition_id = partition_id, .group = group };

        return map_find_ge(&s->positions, &key);
}

const struct position *
state_group_position_from(const struct state *s, const char *group, uint64_t partition_id) {
        const struct partition_key key = { .partition_id = partition_id, .group = group };
        struct map_node *n = map_find_ge(&s->positions_by_group, &key);
        const struct position *p = n ? CONTAINER_OF(n, struct position, by_group) : nullptr;

        return p && streq(p->group, group) ? p : nullptr;
}

struct state *state_free(struct state *s) {
        if (!s)
                return NULL;

        MAP_FOREACH(&s->topics, n)
                topic_free(s, CONTAINER_OF(n, struct topic, by_name));
        MAP_FOREACH(&s->producers, n)
                producer_free(s, CONTAINER_OF(n, struct producer, by_key));
        MAP_FOREACH(&s->positions, n)
                position_free(s, CONTAINER_OF(n, struct position, by_key));
        transactions_done(s);
        steps_done(s);
        groups_done(&s->groups);
        starts_done(&s->starts);
        ordered_done(&s->ordered);
        keys_clear(&s->keys);
        MAP_FOREACH(&s->partitions, n) {
                policies_on_partition_gone(s, CONTAINER_OF(n, struct partition, by_id));
                priorities_free(CONTAINER_OF(n, struct partition, by_id));
                mem_free(CONTAINER_OF(n, struct partition, by_id)->cold.extents);
                map_remove(&s->partitions, n);
                mem_free(CONTAINER_OF(n, struct partition, by_id));
        }

        policies_done(&s->policies);
        cold_done(&s->cold);
        access_done(&s->access);
        targets_done(&s->targets);
        mem_free(s->outboxes);
        group_configs_done(&s->group_configs);
        schedules_done(&s->schedules);
        moved_done(&s->moved);
        cluster_done(&s->cluster);
        mem_free(s->membership);
        return mem_free(s);
}
