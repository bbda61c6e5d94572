/* SPDX-License-Identifier: Apache-2.0 */

/* Copies de-duplication ids and idempotency keys. Each shard of the source lists its own, oldest first. */

#include "base/alloc.h"
#include "drmq-mirror/mirror.h"

/* Of one shard in one round, so that the reports are not delayed. */
#define PAGES_MAX 16u

static bool has_news(struct source_partition *source) {
        const struct pair *p = source->userdata;

        return pair_is_synced(p) && p->keys_mark != p->copied_keys_mark;
}

static struct pair *pair_of(const struct source *s, const struct mirror_key *row) {
        const struct native_partition *p = native_partition_find(s, le64_get(row->partition_id));

        return p ? p->base.userdata : NULL;
}

/* The key of a deleted job rejects its repetition, so it must wait for what followed the job (hold.c). */
static int64_t end_of(const struct pair *p) {
        const struct engine *m = p->topic->mirror;

        if (m->is_check)
                return p->goal;
        return hold_is_used(m) && pair_is_queue(p) ? MIN(p->written_cut, p->copied) : p->copied;
}

static bool has_message(const struct pair *p, const struct mirror_key *row) {
        return pair_is_synced(p) && pair_is_synced(topic_pair(p->topic, 0)) &&
               (int64_t) le64_get(row->end_offset) <= end_of(p);
}

/* Returns the number of rows before the first key whose messages the target still lacks. */
static size_t count_ready(const struct source *s, const struct mirror_key *rows, size_t n) {
        size_t i = 0;

        while (i < n && has_message(pair_of(s, rows + i), rows + i))
                i++;
        while (i > 0 && i < n && memcmp(rows[i - 1].hash, rows[i].hash, sizeof(rows->hash)) == 0)
                i--;
        return i;
}

static int add_row(struct pair *p, struct mirror_key *row) {
        Drmq__Proto__MirrorPartition one = DRMQ__PROTO__MIRROR_PARTITION__INIT;

        one.key = &(ProtobufCBinaryData){ .data = (uint8_t *) row, .len = sizeof(*row) };
        one.n_key = 1;
        return message_pack(&one, &p->groups);
}

/* A client asks the shard of partition 0 first, so that one needs the key too (client/once.h). */
static int add_key(struct pair *p, struct mirror_key row) {
        struct pair *home = topic_pair(p->topic, 0);
        const int r = add_row(p, &row);

        row.end_offset = le64_of(0);
        return r < 0 || native_of(home->target)->shard == native_of(p->target)->shard
                       ? r
                       : add_row(home, &row);
}

/* A key that has to wait does not hold up the later ones, but the next round reads them again. */
struct cursor {
        struct mirror_key read, copied;
        bool has_skipped;
};

/* Return: 1 there are more; 0; a negative errno. */
static int
copy_page(struct source *s, uint64_t shard, Drmq__Proto__MirrorReadRequest *q, struct cursor *c) {
        _cleanup_(message_freep) Drmq__Proto__MirrorReadResponse *page = NULL;
        const struct mirror_key *rows;
        size_t n, n_ready;
        int r;

        q->after_key =
                (ProtobufCBinaryData){ .data = (uint8_t *) &c->read, .len = sizeof(c->read) };
        r = native_call(s, shard, FRAME_MIRROR_READ, q, &page);
        if (r < 0 || page->keys.len < sizeof(*rows))
                return r;
        rows = (const void *) page->keys.data;
        n = page->keys.len / sizeof(*rows);
        n_ready = count_ready(s, rows, n);
        if (n_ready > 0 && !c->has_skipped)
                c->copied = rows[n_ready - 1];
        c->has_skipped |= n_ready < n;
        c->read = rows[n - 1];
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (has_message(pair_of(s, rows + i), rows + i))
                        r = add_key(pair_of(s, rows + i), rows[i]);
        return r ?: groups_send(s->userdata) ?: page->has_more_keys;
}

static int copy_shard(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        Drmq__Proto__MirrorReadRequest q = DRMQ__PROTO__MIRROR_READ_REQUEST__INIT;
        struct mirror_key last = ((struct pair *) all[0]->base.userdata)->last_key;
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n);
        const struct engine *m = userdata;
        struct cursor c;
        int r = 1;

        if (!ids)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++) {
                ids[i] = all[i]->id;
                if (memcmp(&last,
                           &((struct pair *) all[i]->base.userdata)->last_key,
                           sizeof(last)) != 0)
                        last = (struct mirror_key){};
        }
        c = (struct cursor){ .read = last, .copied = last };
        q.keys_only = true;
        q.partition_id = ids;
        q.n_partition_id = n;
        for (unsigned i = 0; r > 0 && (i < PAGES_MAX || m->is_check); i++)
                r = copy_page(s, all[0]->shard, &q, &c);
        for (size_t i = 0; r >= 0 && !m->is_check && i < n; i++) {
                struct pair *p = all[i]->base.userdata;

                p->last_key = c.copied;
                p->copied_keys_mark = r == 0 && !c.has_skipped ? p->keys_mark : 0;
                p->topic->is_behind |= r > 0;
        }
        return MIN(r, 0);
}

int keys_sync(struct engine *m) {
        return native_visit(m->source, has_news, copy_shard, m);
}
