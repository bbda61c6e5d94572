/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/standalones.h"

#include "base/alloc.h"
#include "drmqd/core/conn/conn.h"

/* The maximum number of notes. Beyond it, the oldest is dropped. */
#define NOTES_MAX 65536u
#define NOTE_USEC (60 * USEC_PER_SEC)

struct note_key {
        uint64_t partition_id;
        const char *group;
        uint64_t serial; /* of the connection */
};

struct note {
        struct map_node by_key;
        struct list by_age;
        struct note_key key;
        usec_t noted_usec;
        char group[];
};

struct standalones {
        struct map by_key;
        struct list by_age;
};

static int note_compare(const void *key, const struct map_node *n) {
        const struct note_key *a = key, *b = &CONTAINER_OF(n, struct note, by_key)->key;

        return CMP(a->partition_id, b->partition_id)
                       ?: strcmp(a->group, b->group) ?: CMP(a->serial, b->serial);
}

static void note_free(struct standalones *all, struct note *x) {
        map_remove(&all->by_key, &x->by_key);
        list_remove(&x->by_age);
        mem_free(x);
}

void standalones_free(struct broker *b) {
        if (b->standalones)
                LIST_FOREACH(&b->standalones->by_age, x, struct note, by_age)
                        note_free(b->standalones, x);
        b->standalones = mem_free(b->standalones);
}

/* Returns the first note of the key's partition and group from its serial on, or NULL. */
static struct note *note_from(const struct standalones *all, const struct note_key *key) {
        struct map_node *n = all ? map_find_ge(&all->by_key, key) : NULL;
        struct note *x = n ? CONTAINER_OF(n, struct note, by_key) : NULL;

        return x && x->key.partition_id == key->partition_id && streq(x->group, key->group) ? x
                                                                                            : NULL;
}

/* If an allocation fails, the consumer's next request tries again. */
void standalones_note(const struct request *r, uint64_t partition_id, const char *group) {
        struct standalones *all = r->broker->standalones;
        struct note_key key = { .partition_id = partition_id, .group = group };
        struct note *x;

        if (!r->conn)
                return;
        if (!all) {
                all = r->broker->standalones = new0(struct standalones, 1);
                if (!all)
                        return;
                map_init(&all->by_key, note_compare);
                list_init(&all->by_age);
        }

        key.serial = r->conn->serial;
        x = note_from(all, &key);
        if (x && x->key.serial == key.serial)
                list_remove(&x->by_age);
        else {
                x = mem_alloc0(sizeof(*x) + strlen(group) + 1);
                if (!x)
                        return;
                key.group = memcpy(x->group, group, strlen(group) + 1);
                x->key = key;
                (void) map_insert(&all->by_key, &x->key, &x->by_key, NULL);
        }
        x->noted_usec = io_now(r->broker->io);
        list_append(&all->by_age, &x->by_age);
        if (all->by_key.n_nodes > NOTES_MAX)
                note_free(all, CONTAINER_OF(all->by_age.next, struct note, by_age));
}

/* Whether the note's consumer still counts as running. The note of a drmq-recv lasts as long as its
 * connection, because that program sends nothing while its output is blocked. */
static bool note_is_current(const struct broker *b, const struct note *x) {
        LIST_FOREACH(&b->conns, c, struct conn, link)
                if (c->serial == x->key.serial)
                        return io_now(b->io) < x->noted_usec + NOTE_USEC ||
                               streq(c->client_name, "drmq-recv");
        return false;
}

bool standalones_have(const struct request *r, uint64_t partition_id, const char *group) {
        struct standalones *all = r->broker->standalones;
        struct note_key key = { .partition_id = partition_id, .group = group };

        for (struct note *x; (x = note_from(all, &key));) {
                key.serial = x->key.serial + 1;
                if (!note_is_current(r->broker, x))
                        note_free(all, x);
                else if (!r->conn || x->key.serial != r->conn->serial)
                        return true;
        }
        return false;
}
