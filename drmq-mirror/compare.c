/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Compares a partition on both sides, offset by offset. It holds checksums of one fetch from the target, and then
 * reads the source up to the same offset.
 *
 * Each side compacts on its own, so a message of a compacted topic may be on one side only. That is accepted if it
 * is a tombstone, or if a later message has its key. Otherwise the two sides have different values for the key.
 */

#include <inttypes.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/crc32c.h"
#include "drmq-mirror/mirror.h"
#include "state/topics/policy.h"

/* A comparison of more offsets than this is long. The long ones that run share a budget of offsets, which bounds the
 * memory. Each holds only one fetch, so it is charged at most HELD_OFFSETS. */
#define SHORT_OFFSETS 256
#define HELD_OFFSETS INT64_C(32768)
#define BUDGET_OFFSETS (64 * HELD_OFFSETS)
/* Of all comparisons. Each takes 64 bytes. */
#define KEYS_MAX 4000000u
/* How far the clocks of the two sides may differ. */
#define CLOCK_SLACK_MS INT64_C(300000)

struct digest {
        int64_t offset;
        uint64_t key_hash;
        uint32_t crc;
        bool is_tombstone, may_have_expired, is_source;
};

/* The latest message with a key, if it is on one side only. */
struct lone_key {
        struct map_node node;
        struct digest digest;
};

struct comparison {
        int64_t from, to;
        int64_t span;   /* how far back to look for the last message */
        int64_t charge; /* while it runs */
        bool has_match;
        struct digest *held; /* of the target */
        size_t n_held, n_allocated, at;
        struct map keys;
};

static int key_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct lone_key, node)->digest.key_hash);
}

static void key_drop(struct pair *p, struct map_node *n) {
        map_remove(&p->comparison->keys, n);
        p->topic->mirror->n_keys--;
        mem_free(CONTAINER_OF(n, struct lone_key, node));
}

static bool has_name(const struct record_header *h, const char *name) {
        return h->key_size == strlen(name) && memcmp(h->key, name, h->key_size) == 0;
}

/* Leaves out the headers that a target adds to steps. */
static uint32_t add_headers(uint32_t crc, const struct record *r) {
        const uint8_t *first = r->headers;
        struct header_iterator it;
        struct record_header h;

        header_iterator_init(&it, r);
        while (header_iterator_next(&it, &h) && h.value &&
               (has_name(&h, STEP_HEADER_STORER) || has_name(&h, STEP_HEADER_COPY)))
                first = h.value + h.value_size;
        return crc32c(crc, first, r->headers_size - (size_t) (first - r->headers));
}

static struct digest
digest_of(const struct source_batch *b, const struct record *r, bool is_source) {
        const int64_t fields[] = {
                r->timestamp_ms,
                r->key ? (int64_t) r->key_size : -1,
                r->value ? (int64_t) r->value_size : -1,
                b->not_before_ms,
                b->expires_at_ms,
                b->priority,
        };
        struct digest d = {
                .offset = r->offset,
                .key_hash = UINT64_C(14695981039346656037), /* FNV-1a */
                .crc = crc32c(0, fields, sizeof(fields)),
                .is_tombstone = !r->value,
                .may_have_expired =
                        b->expires_at_ms > 0 && b->expires_at_ms <= now_wall_ms() + CLOCK_SLACK_MS,
                .is_source = is_source,
        };

        for (size_t i = 0; r->key && i < r->key_size; i++)
                d.key_hash = (d.key_hash ^ r->key[i]) * UINT64_C(1099511628211);
        d.crc = crc32c(d.crc, &d.key_hash, sizeof(d.key_hash));
        d.crc = r->value ? crc32c(d.crc, r->value, r->value_size) : d.crc;
        d.crc = r->n_headers > 0 ? add_headers(d.crc, r) : d.crc;
        return d;
}

static bool has_cleanup(const struct pair *p, enum drmq_cleanup cleanup) {
        return p->source->topic->settings[DRMQ_SETTING_CLEANUP] == cleanup ||
               p->target->topic->settings[DRMQ_SETTING_CLEANUP] == cleanup;
}

/* This and the next functions return false if the topic has stopped, which frees the comparison. */
static bool fail_lone(struct pair *p, const struct digest *d) {
        topic_diverged(
                p->topic,
                "only the %s has the message at offset %" PRId64 " of partition %" PRIu32 "%s",
                d->is_source ? "source" : "target",
                d->offset,
                p->source->number,
                !d->is_source && has_cleanup(p, DRMQ_CLEANUP_COMPACT)
                        ? ", and no later message has its key. The source may have removed a tombstone before it was copied"
                        : "");
        return false;
}

static bool fail_memory(struct pair *p) {
        topic_stop(p->topic,
                   "partition %" PRIu32
                   " cannot be compared in the available memory, because too many keys are "
                   "compacted on one side only. Run drmqctl clean on the target, and try again",
                   p->source->number);
        return false;
}

static bool take(struct pair *p, const struct digest *d, bool is_lone) {
        struct map_node *earlier = map_find(&p->comparison->keys, &d->key_hash);
        struct lone_key *k;

        if (earlier)
                key_drop(p, earlier);
        if (!is_lone || d->may_have_expired || has_cleanup(p, DRMQ_CLEANUP_ACKED))
                return true;
        if (!has_cleanup(p, DRMQ_CLEANUP_COMPACT))
                return fail_lone(p, d);
        if (d->is_tombstone)
                return true;

        k = p->topic->mirror->n_keys < KEYS_MAX ? new0(struct lone_key, 1) : NULL;
        if (!k)
                return fail_memory(p);
        k->digest = *d;
        (void) map_insert(&p->comparison->keys, &d->key_hash, &k->node, /* ret_existing= */ NULL);
        p->topic->mirror->n_keys++;
        return true;
}

/* The source has nothing more before @offset. */
static bool pass_held(struct pair *p, int64_t offset) {
        for (struct comparison *c = p->comparison;
             c->at < c->n_held && c->held[c->at].offset < offset;)
                if (!take(p, c->held + c->at++, /* is_lone= */ true))
                        return false;
        return true;
}

static bool take_message(struct pair *p, const struct digest *d) {
        struct comparison *c = p->comparison;

        if (!d->is_source) {
                if (!grow(c->held, c->n_allocated, c->n_held + 1))
                        return fail_memory(p);
                c->held[c->n_held++] = *d;
                return true;
        }
        if (!pass_held(p, d->offset))
                return false;
        if (c->at == c->n_held || c->held[c->at].offset != d->offset)
                return take(p, d, /* is_lone= */ d->offset < c->to);
        if (c->held[c->at++].crc != d->crc) {
                topic_diverged(
                        p->topic,
                        "the source and the target have different messages at offset %" PRId64
                        " of partition %" PRIu32 ". The source may have been truncated",
                        d->offset,
                        p->source->number);
                return false;
        }
        c->has_match = true;
        p->topic->mirror->n_messages += p->topic->mirror->is_check;
        return take(p, d, /* is_lone= */ false);
}

static bool
take_batch(struct pair *p, const struct source_batch *b, bool is_source, int64_t from, int64_t to) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        struct record record;
        int r;

        if (b->view.base_offset >= to)
                return true;
        r = batch_iterator_init(&it, &b->view, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        while (r >= 0 && (r = batch_iterator_next(&it, &record)) > 0) {
                const struct digest d = digest_of(b, &record, is_source);

                if (record.offset >= from && record.offset < to && !take_message(p, &d))
                        return false;
        }
        if (r < 0)
                topic_stop(p->topic,
                           "the batch at offset %" PRId64 " of partition %" PRIu32
                           " of the %s cannot be decoded: %s",
                           b->view.base_offset,
                           p->source->number,
                           is_source ? "source" : "target",
                           strerror(-r));
        return r >= 0;
}

/* Frees what a running comparison holds, and takes it off the queue. */
static void release(struct pair *p) {
        struct comparison *c = p->comparison;

        MAP_FOREACH(&c->keys, n)
                key_drop(p, n);
        c->held = mem_free(c->held);
        c->n_held = c->n_allocated = c->at = 0;
        p->topic->mirror->compare_charge -= c->charge;
        c->charge = 0;
        list_remove(&p->in_queue);
        p->source->is_wanted = p->target->is_wanted = false;
        mirror_kick(p->topic->mirror);
}

void compare_cancel(struct pair *p) {
        if (!p->comparison)
                return;
        release(p);
        p->comparison = mem_free(p->comparison);
        p->topic->mirror->n_comparing--;
}

static int64_t common_start(const struct pair *p) {
        return MAX(p->source->start_offset, p->target->start_offset);
}

/* Queues the comparison, also to begin again with a wider span or later first offsets. */
static void schedule(struct pair *p) {
        struct comparison *c = p->comparison;
        struct engine *m = p->topic->mirror;

        release(p);
        if (p->source->high_watermark < c->to) {
                topic_diverged(p->topic,
                               "partition %" PRIu32 " ends at offset %" PRId64
                               " on the target, but at %" PRId64 " in the source%s",
                               p->source->number,
                               c->to,
                               p->source->high_watermark,
                               p->topic->is_same_topic && !p->topic->needs_adoption
                                       ? ", which was truncated"
                                       : "");
                return;
        }
        c->from = MIN(MAX(common_start(p), c->to - c->span), c->to);
        if (c->to - c->from > SHORT_OFFSETS)
                list_append(&m->compare_queue, &p->in_queue);
        else
                list_prepend(&m->compare_queue, &p->in_queue);
}

static void finish(struct pair *p) {
        struct comparison *c = p->comparison;
        struct engine *m = p->topic->mirror;

        if (c->keys.n_nodes > 0)
                (void) fail_lone(p,
                                 &CONTAINER_OF(map_first(&c->keys), struct lone_key, node)->digest);
        else if (!c->has_match && c->from > common_start(p)) {
                c->span = c->span < INT64_MAX / 16 ? c->span * 16 : INT64_MAX;
                schedule(p);
        } else {
                pair_halt(p, PAIR_VERIFIED);
                p->wants_all = false;
                if (m->is_check)
                        return;
                if (p->topic->state == DRMQ__PROTO__MIRROR_STATE__MIRROR_MIRRORING)
                        copy_start(p);
                else if (m->accepts_gaps || !copy_is_overtaken(p))
                        m->is_due = true;
        }
}

static void advance(struct pair *p) {
        const struct comparison *c = p->comparison;
        const int64_t source = p->source->offset, target = p->target->offset;
        /* After the target's end, the source may still have the messages that replace the lone ones. */
        const bool wants_source = source < target || (target == c->to && c->keys.n_nodes > 0 &&
                                                      source < p->source->end_offset);

        mirror_want(p->topic->mirror, p->source, wants_source);
        mirror_want(p->topic->mirror, p->target, !wants_source && target < c->to);
        if (!wants_source && target == c->to)
                finish(p);
}

void compare_on_fetch(struct pair *p, bool is_source, const struct source_fetch *f) {
        struct source_partition *side = is_source ? p->source : p->target;
        struct comparison *c = p->comparison;
        struct engine *m = p->topic->mirror;
        const int64_t limit = !is_source                  ? c->to
                              : p->target->offset < c->to ? p->target->offset
                                                          : INT64_MAX;

        if (f->error == -ERANGE || f->error == -ESTALE) {
                c->to = MIN(c->to, p->target->high_watermark);
                schedule(p);
                return;
        }
        if (f->error < 0) {
                topic_stop(p->topic,
                           "partition %" PRIu32 " of the %s cannot be read at offset %" PRId64
                           ": %s",
                           side->number,
                           is_source ? "source" : "target",
                           f->from,
                           f->text);
                return;
        }
        if (!is_source)
                c->n_held = c->at = 0;
        for (size_t i = 0; i < f->n_batches; i++)
                if (!take_batch(p, f->batches + i, is_source, f->from, limit))
                        return;
        side->offset = MIN(f->next, limit);
        m->n_compared += (uint64_t) (side->offset - f->from);
        if (is_source && m->is_check)
                m->n_offsets += (uint64_t) (side->offset - f->from);
        if (!is_source || pass_held(p, side->offset))
                advance(p);
}

/* Compacted partitions also share KEYS_MAX, so fewer of them run at a time. */
static int64_t charge_of(const struct pair *p, int64_t n_offsets) {
        if (n_offsets <= SHORT_OFFSETS)
                return 0;
        return MIN(n_offsets, HELD_OFFSETS * (has_cleanup(p, DRMQ_CLEANUP_COMPACT) ? 4 : 1));
}

void compare_dispatch(struct engine *m) {
        for (struct pair *p; (p = list_first(&m->compare_queue, struct pair, in_queue));) {
                struct comparison *c = p->comparison;
                const int64_t charge = charge_of(p, c->to - c->from);

                if (m->compare_charge + charge > BUDGET_OFFSETS)
                        return;
                list_remove(&p->in_queue);
                c->charge = charge;
                m->compare_charge += charge;
                c->has_match = false;
                p->source->offset = p->target->offset = c->from;
                advance(p);
        }
}

/* Whether the source may have received a tombstone and removed it again since the last append. Half of its time is
 * left for the lag that the mirror may have had then. */
static bool may_have_missed_tombstone(const struct pair *p) {
        const uint64_t *settings = p->source->topic->settings;
        const int64_t idle_ms = now_wall_ms() - native_of(p->target)->last_append_ms;

        return settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT &&
               p->source->end_offset > p->copied &&
               idle_ms >= (int64_t) ((settings[DRMQ_SETTING_TOMBSTONE_MS]
                                              ?: TOMBSTONE_RETENTION_MS_DEFAULT) /
                                     2);
}

void compare_start(struct pair *p) {
        struct comparison *c = new0(struct comparison, 1);
        struct engine *m = p->topic->mirror;

        if (!c) {
                (void) fail_memory(p);
                return;
        }
        map_init(&c->keys, key_compare);
        c->to = m->is_check ? MIN(p->target->end_offset, p->source->end_offset)
                            : p->target->end_offset;
        c->span = p->wants_all || may_have_missed_tombstone(p) ? INT64_MAX : 4;
        p->comparison = c;
        p->state = PAIR_COMPARING;
        m->n_comparing++;
        schedule(p);
}
