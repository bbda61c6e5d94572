/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/world/bucket.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/random.h"
#include "tests/sim/world/image.h"

/* Short pages make even a small test list more than once. */
#define PAGE_OBJECTS 7u

struct object {
        struct list link; /* in the deferred puts */
        struct io_bucket_object info;
        bool is_exclusive;
        uint8_t data[];
};

struct sim_bucket {
        struct io_bucket bucket;
        struct random random;
        struct io *clock;
        struct sim_trace *trace;
        struct object **objects; /* sorted by key */
        size_t n_objects;
        struct list deferred;
        enum io_bucket_cause outage;
        enum sim_conditions conditions;
        struct sim_bucket_faults faults;
        struct sim_bucket_counts counts;
        void (*on_delete)(void *userdata, const char *key);
        void *userdata;
};

static struct sim_bucket *bucket_of(struct io_bucket *b) {
        return CONTAINER_OF(b, struct sim_bucket, bucket);
}

static size_t lower_bound(const struct sim_bucket *b, const char *key) {
        size_t low = 0, high = b->n_objects;

        while (low < high) {
                const size_t middle = (low + high) / 2;

                if (strcmp(b->objects[middle]->info.key, key) < 0)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low;
}

static struct object *find(const struct sim_bucket *b, const char *key) {
        const size_t i = lower_bound(b, key);

        return i < b->n_objects && strcmp(b->objects[i]->info.key, key) == 0 ? b->objects[i] : NULL;
}

static void insert(struct sim_bucket *b, struct object *o) {
        const size_t i = lower_bound(b, o->info.key);
        struct object *old = find(b, o->info.key);

        if (old && o->is_exclusive) {
                free(o);
                return;
        }
        if (!old) {
                b->objects = must(realloc(b->objects, (b->n_objects + 1) * sizeof(*b->objects)));
                memmove(b->objects + i + 1,
                        b->objects + i,
                        (b->n_objects++ - i) * sizeof(*b->objects));
        }
        free(old);
        b->objects[i] = o;
        o->info.modified_ms = b->clock ? io_wall_ms(b->clock) : 0;
        sim_trace(b->trace, "bucket: %s has %lu bytes", o->info.key, o->info.size_bytes);
}

static bool happens(struct sim_bucket *b, unsigned per_million) {
        return per_million > 0 && random_chance(&b->random, per_million, 1000000);
}

static int fail(struct sim_bucket *b,
                enum io_bucket_cause cause,
                const char *key,
                struct io_bucket_error *error) {
        b->counts.n_failed++;
        sim_trace(b->trace, "bucket: request for %s fails with cause %d", key, cause);
        return io_bucket_fail(error, cause, "Simulated failure of a request for %s", key);
}

static int
begin(struct sim_bucket *b, uint64_t *count, const char *key, struct io_bucket_error *error) {
        ++*count;
        if (b->outage != IO_BUCKET_OK)
                return fail(b, b->outage, key, error);
        return happens(b, b->faults.fail) ? fail(b, IO_BUCKET_SERVICE, key, error) : 0;
}

static int bucket_put(struct io_bucket *bucket,
                      const char *key,
                      const struct io_bucket_source *source,
                      struct io_bucket_error *error) {
        struct sim_bucket *b = bucket_of(bucket);
        struct object *o;
        int r;

        r = begin(b, &b->counts.n_puts, key, error);
        if (r < 0)
                return r;
        if (source->is_exclusive && b->conditions == SIM_CONDITIONS_REJECTED) {
                (void) io_bucket_fail(error, IO_BUCKET_SERVICE, "The store rejects conditions");
                return -EOPNOTSUPP;
        }
        if (source->is_exclusive && b->conditions == SIM_CONDITIONS_HONORED && find(b, key))
                return -EEXIST;

        o = must(calloc(1, sizeof(*o) + source->size_bytes));
        o->is_exclusive = source->is_exclusive && b->conditions == SIM_CONDITIONS_HONORED;
        o->info.size_bytes = source->size_bytes;
        (void) snprintf(o->info.key, sizeof(o->info.key), "%s", key);
        r = io_bucket_source_read(source, o->data, source->size_bytes, 0, error);
        if (r < 0) {
                free(o);
                return r;
        }

        if (happens(b, b->faults.defer)) {
                list_append(&b->deferred, &o->link);
                return fail(b, IO_BUCKET_TIMEOUT, key, error);
        }
        insert(b, o);
        return happens(b, b->faults.lose) ? fail(b, IO_BUCKET_TIMEOUT, key, error) : 0;
}

static int bucket_get(struct io_bucket *bucket,
                      const char *key,
                      void *p,
                      size_t n,
                      uint64_t pos,
                      uint64_t *ret_size,
                      struct io_bucket_error *error) {
        struct sim_bucket *b = bucket_of(bucket);
        const struct object *o = find(b, key);
        int r;

        r = begin(b, &b->counts.n_gets, key, error);
        if (r < 0)
                return r;
        if (!o)
                return io_bucket_fail(error, IO_BUCKET_NO_KEY, "Object %s does not exist", key);

        pos = MIN(pos, o->info.size_bytes);
        n = MIN(n, (size_t) (o->info.size_bytes - pos));
        if (happens(b, b->faults.truncate)) {
                memset(p, 0, n);
                memcpy(p, o->data + pos, n / 2);
                return fail(b, IO_BUCKET_UNREACHABLE, key, error);
        }
        memcpy(p, o->data + pos, n);
        *ret_size = o->info.size_bytes;
        return 0;
}

static int bucket_remove(struct io_bucket *bucket, const char *key, struct io_bucket_error *error) {
        struct sim_bucket *b = bucket_of(bucket);
        size_t i;
        int r;

        r = begin(b, &b->counts.n_deletes, key, error);
        if (r < 0)
                return r;

        if (find(b, key)) {
                sim_trace(b->trace, "bucket: %s is deleted", key);
                if (b->on_delete)
                        b->on_delete(b->userdata, key);
                i = lower_bound(b, key); /* the hook may have added objects */
                free(b->objects[i]);
                memmove(b->objects + i,
                        b->objects + i + 1,
                        (--b->n_objects - i) * sizeof(*b->objects));
        }
        return happens(b, b->faults.lose) ? fail(b, IO_BUCKET_TIMEOUT, key, error) : 0;
}

static int bucket_list(struct io_bucket *bucket,
                       const char *prefix,
                       const char *after,
                       struct io_bucket_page *page,
                       struct io_bucket_error *error) {
        struct sim_bucket *b = bucket_of(bucket);
        int r;

        r = begin(b, &b->counts.n_lists, prefix, error);
        if (r < 0)
                return r;

        for (size_t i = lower_bound(b, prefix); i < b->n_objects && !page->has_more; i++) {
                const struct io_bucket_object *info = &b->objects[i]->info;

                if (strncmp(info->key, prefix, strlen(prefix)) != 0)
                        break;
                if (strcmp(info->key, after) <= 0)
                        continue;
                if (page->n_objects < PAGE_OBJECTS)
                        page->objects[page->n_objects++] = *info;
                else
                        page->has_more = true;
        }
        return 0;
}

struct sim_bucket *sim_bucket_new(uint64_t seed, struct io *clock, struct sim_trace *trace) {
        static const struct io_bucket_ops ops = {
                .put = bucket_put,
                .get = bucket_get,
                .remove = bucket_remove,
                .list = bucket_list,
        };
        struct sim_bucket *b = must(calloc(1, sizeof(*b)));

        b->bucket = (struct io_bucket){ .ops = &ops, .url = "sim://bucket" };
        b->clock = clock;
        b->trace = trace;
        random_init(&b->random, seed);
        list_init(&b->deferred);
        return b;
}

struct sim_bucket *sim_bucket_free(struct sim_bucket *b) {
        if (!b)
                return NULL;

        b->clock = NULL;
        b->trace = NULL;
        while (sim_bucket_land(b))
                ;
        for (size_t i = 0; i < b->n_objects; i++)
                free(b->objects[i]);
        free(b->objects);
        free(b);
        return NULL;
}

struct io_bucket *sim_bucket_io(struct sim_bucket *b) {
        return &b->bucket;
}

void sim_bucket_set_outage(struct sim_bucket *b, enum io_bucket_cause cause) {
        b->outage = cause;
}

void sim_bucket_set_faults(struct sim_bucket *b, const struct sim_bucket_faults *faults) {
        b->faults = *faults;
}

void sim_bucket_set_conditions(struct sim_bucket *b, enum sim_conditions conditions) {
        b->conditions = conditions;
}

bool sim_bucket_land(struct sim_bucket *b) {
        struct object *o = list_pop(&b->deferred, struct object, link);

        if (!o)
                return false;
        insert(b, o);
        return true;
}

void sim_bucket_on_delete(struct sim_bucket *b,
                          void (*hook)(void *userdata, const char *key),
                          void *userdata) {
        b->on_delete = hook;
        b->userdata = userdata;
}

const struct sim_bucket_counts *sim_bucket_counts(const struct sim_bucket *b) {
        return &b->counts;
}

const char *sim_bucket_key(const struct sim_bucket *b, size_t i) {
        return i < b->n_objects ? b->objects[i]->info.key : NULL;
}

uint8_t *sim_bucket_peek(struct sim_bucket *b, const char *key, size_t *ret_n) {
        struct object *o = find(b, key);

        if (!o)
                return NULL;
        *ret_n = o->info.size_bytes;
        return o->data;
}
