/* SPDX-License-Identifier: Apache-2.0 */
#include "log/segments/buffers.h"

#include "base/alloc.h"

#define GROUPS_MAX 16u
#define FOLLOW_USEC USEC_PER_SEC
#define SWEEP_USEC USEC_PER_SEC

struct log_buffer {
        struct list link;
        struct log_buffer_user *user; /* NULL: it is free, once nothing holds it */
        uint8_t *data;
        size_t filled_bytes;
        bool is_huge;
        bool is_recent;  /* it was used after the last sweep */
        uint64_t number; /* the pool's n_taken when it was taken */
        unsigned n_holders;
        unsigned n_spaces, n_kept;
        struct kept_group kept[GROUPS_MAX];
};

struct log_buffer_view {
        struct log_buffers *pool;
        uint64_t read_bytes;
        size_t n, n_allocated;
        struct {
                struct log_buffer *buffer;
                unsigned n_kept;
        } held[] _counted_by_(n_allocated);
};

static void buffer_disown(struct log_buffer *b) {
        struct log_buffer_user *u = TAKE_PTR(b->user);

        if (!u)
                return;
        u->n_buffers--;
        if (u->current == b)
                u->current = NULL;
}

static void buffer_free(struct log_buffers *pool, struct log_buffer *b) {
        assert(b->n_holders == 0); /* B2 */

        buffer_disown(b);
        list_remove(&b->link);
        io_unmap(pool->io, b->data, pool->buffer_bytes);
        pool->used_bytes -= pool->buffer_bytes;
        mem_free(b);
}

static int set_timer(struct log_buffers *pool) {
        return io_timer_set(pool->io, &pool->timer, usec_add(io_now(pool->io), SWEEP_USEC));
}

static struct log_buffer *buffer_new(struct log_buffers *pool) {
        struct log_buffer *b;

        if (pool->used_bytes + pool->buffer_bytes > pool->limit_bytes) /* B1 */
                return NULL;
        if (pool->used_bytes == 0 && set_timer(pool) < 0)
                return NULL;
        b = new0(struct log_buffer, 1);
        if (!b)
                return NULL;
        b->data = io_map(pool->io, pool->buffer_bytes, &b->is_huge);
        if (!b->data)
                return mem_free(b);

        list_append(&pool->all, &b->link);
        pool->used_bytes += pool->buffer_bytes;
        return b;
}

/* B5 */
static void on_sweep(_unused_ struct io_timer *t, void *userdata) {
        struct log_buffers *pool = userdata;

        LIST_FOREACH(&pool->all, b, struct log_buffer, link) {
                if (b->is_recent || b->n_holders > 0)
                        b->is_recent = false;
                else
                        buffer_free(pool, b);
        }
        if (pool->used_bytes > 0)
                (void) set_timer(pool); /* it was set before, so this needs no memory */
}

struct log_buffers *log_buffers_new(struct io *io, uint64_t limit_bytes, size_t buffer_bytes) {
        struct log_buffers *pool = new (struct log_buffers, 1);

        if (!pool)
                return NULL;
        *pool = (struct log_buffers){
                .io = io,
                .buffer_bytes = buffer_bytes,
                .limit_bytes = limit_bytes,
                .timer = { .on_timer = on_sweep, .userdata = pool },
        };
        list_init(&pool->all);
        return pool;
}

struct log_buffers *log_buffers_free(struct log_buffers *pool) {
        if (!pool)
                return NULL;

        io_timer_cancel(pool->io, &pool->timer);
        LIST_FOREACH(&pool->all, b, struct log_buffer, link)
                buffer_free(pool, b);
        return mem_free(pool);
}

/* Prefers the newest buffer that no reader needs, so that any others become idle. The next choice is a new
 * buffer, and the last is the oldest one. */
static struct log_buffer *find_buffer(const struct log_buffer_user *u) {
        struct log_buffer *oldest = NULL, *unneeded = NULL, *latest = NULL;
        const bool is_followed = log_buffers_are_followed(u);

        LIST_FOREACH(&u->pool->all, b, struct log_buffer, link) {
                /* The latest group stays for the reader of a quiet topic, which it is about to wake. */
                if (b->user == u && b->n_kept > 0 && !is_followed) { /* B4 */
                        if (latest && latest->n_holders == 0)
                                unneeded = latest;
                        latest = b;
                }
                if (b->n_holders > 0)
                        continue;
                oldest = oldest ?: b;
                if (!b->user || b->n_kept == 0)
                        unneeded = b;
        }
        return unneeded ?: buffer_new(u->pool) ?: oldest;
}

/* Views leave the oldest quarter of a full pool alone, so that slow reads cannot starve the writers. */
static bool is_old(const struct log_buffers *pool, const struct log_buffer *b) {
        return (pool->n_taken - b->number) * pool->buffer_bytes >= pool->limit_bytes / 4 * 3;
}

struct log_space log_space_take(struct log_buffer_user *u, size_t n_bytes) {
        struct log_buffers *pool = u->pool;
        struct log_buffer *b = u->current;

        if (!pool || n_bytes > pool->buffer_bytes)
                return (struct log_space){};

        if (!b || b->n_spaces == GROUPS_MAX || n_bytes > pool->buffer_bytes - b->filled_bytes ||
            is_old(pool, b)) {
                b = find_buffer(u);
                if (!b)
                        return (struct log_space){};
                buffer_disown(b);
                b->user = u;
                b->number = ++pool->n_taken;
                b->filled_bytes = b->n_spaces = b->n_kept = 0;
                list_remove(&b->link);
                list_append(&pool->all, &b->link);
                u->current = b;
                u->n_buffers++;
        }

        b->is_recent = true;
        b->n_holders++;
        b->n_spaces++;
        return (struct log_space){
                .buffer = b,
                .data = b->data + b->filled_bytes,
                .n_bytes = pool->buffer_bytes - b->filled_bytes,
                .is_huge = b->is_huge,
        };
}

void log_space_fill(const struct log_space *space, const uint8_t *end) {
        struct log_buffer *b = space->buffer;

        if (b)
                b->filled_bytes = ALIGN_TO((size_t) (end - b->data), IO_SECTOR_BYTES_MAX);
}

void log_space_keep(const struct log_space *space, const struct kept_group *group) {
        struct log_buffer *b = space->buffer;

        if (!b)
                return;
        assert(b->n_kept < b->n_spaces);
        assert(group->data >= space->data &&
               group->data + group->n_bytes <= b->data + b->filled_bytes);
        assert(b->n_kept == 0 || group->data >= b->kept[b->n_kept - 1].data +
                                                        b->kept[b->n_kept - 1].n_bytes); /* B2 */
        b->kept[b->n_kept++] = *group;
}

void log_space_done(struct log_space *space) {
        if (space->buffer)
                space->buffer->n_holders--;
        *space = (struct log_space){};
}

void log_buffers_forget(struct log_buffer_user *u) {
        if (u->n_buffers == 0)
                return;
        LIST_FOREACH(&u->pool->all, b, struct log_buffer, link)
                if (b->user == u)
                        buffer_disown(b);
}

void log_buffers_note_read(struct log_buffer_user *u, uint64_t lag_bytes) {
        /* A reader also follows if the pool is too small for it. It then needs the page cache. */
        if (u->pool && lag_bytes <= MAX(u->pool->limit_bytes, (uint64_t) u->pool->buffer_bytes * 8))
                u->followed_until_usec = usec_add(io_now(u->pool->io), FOLLOW_USEC);
}

bool log_buffers_are_followed(const struct log_buffer_user *u) {
        return u->pool && io_now(u->pool->io) < u->followed_until_usec;
}

struct log_buffer_view *log_buffer_view_new(const struct log_buffer_user *u) {
        struct log_buffer_view *v;

        if (u->n_buffers == 0)
                return NULL;
        v = mem_alloc0(sizeof(*v) + u->n_buffers * sizeof(v->held[0]));
        if (!v)
                return NULL;
        v->n_allocated = u->n_buffers;

        v->pool = u->pool;
        LIST_FOREACH(&u->pool->all, b, struct log_buffer, link)
                if (b->user == u && b->n_kept > 0 && !is_old(u->pool, b)) {
                        b->n_holders++;
                        v->held[v->n].buffer = b;
                        v->held[v->n++].n_kept = b->n_kept;
                }
        return v;
}

struct log_buffer_view *log_buffer_view_free(struct log_buffer_view *v) {
        if (!v)
                return NULL;

        for (size_t i = 0; i < v->n; i++)
                v->held[i].buffer->n_holders--;
        v->pool->read_bytes += v->read_bytes;
        return mem_free(v);
}

size_t log_buffer_view_copy(
        struct log_buffer_view *v, uint64_t segment, uint64_t pos, uint8_t *to, size_t n) {
        size_t n_done = 0;

        /* The groups are in the order of the log. */
        for (size_t i = 0; v && i < v->n; i++)
                for (unsigned k = 0; k < v->held[i].n_kept && n_done < n; k++) {
                        const struct kept_group *g = v->held[i].buffer->kept + k;
                        size_t n_part;

                        if (g->segment != segment || pos < g->pos || pos >= g->pos + g->n_bytes)
                                continue;
                        n_part = MIN(n - n_done, (size_t) (g->pos + g->n_bytes - pos));
                        memcpy(to + n_done, g->data + (pos - g->pos), n_part);
                        v->read_bytes += n_part;
                        n_done += n_part;
                        pos += n_part;
                }
        return n_done;
}
