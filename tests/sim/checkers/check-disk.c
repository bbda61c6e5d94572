/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Checkers durable and hardstate.
 *
 * I1: a group header counts only if its salted checksum is right and it stands on a sector boundary
 * of its segment.
 */

#include "tests/sim/checkers/check-disk.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bug.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "log/format.h"
#include "tests/sim/world/image.h"

#define COPY_BYTES 4096u
#define MAGIC_GROUP "DRGW"
#define MAGIC_SEGMENT "DRSG"
/* Of a group write's header. */
#define FIRST_FIELD 8u
#define LAST_FIELD 16u
#define LENGTH_FIELD 32u
#define DURABLE_FIELD 40u
#define COMMIT_FIELD 48u
/* Of the file `node`. */
#define NODE_N_SHARDS 12u
#define NODE_SEQUENCE 16u
#define NODE_SHARDS 64u

struct group {
        char *path; /* those of one file that follow each other share it */
        uint64_t pos;
        uint8_t header[GROUP_HEADER_BYTES];
};

/* The newer copy of a hardstate file, when it was answered for. */
struct hard {
        char *path;
        uint64_t sequence, term;
};

struct sim_disk_check {
        struct sim_verdict *verdict;
        struct sim_disk *disk;
        const char *data_dir;
        bool has_peers;
        struct group *groups; /* that must be there after the start */
        size_t n_groups, n_groups_allocated;
        struct hard *hards;
        size_t n_hards;
};

int sim_disk_check_new(struct sim_verdict *verdict,
                       struct sim_disk *disk,
                       const char *data_dir,
                       struct sim_disk_check **ret) {
        struct sim_disk_check *c = must(calloc(1, sizeof(*c)));

        c->verdict = verdict;
        c->disk = disk;
        c->data_dir = data_dir;
        *ret = c;
        return 0;
}

static void forget_groups(struct sim_disk_check *c) {
        for (size_t i = 0; i < c->n_groups; i++)
                if (i == 0 || c->groups[i].path != c->groups[i - 1].path)
                        free(c->groups[i].path);
        c->n_groups = 0;
}

struct sim_disk_check *sim_disk_check_free(struct sim_disk_check *c) {
        if (!c)
                return NULL;

        forget_groups(c);
        free(c->groups);
        for (size_t i = 0; i < c->n_hards; i++)
                free(c->hards[i].path);
        free(c->hards);
        free(c);
        return NULL;
}

static char *join(const char *a, const char *b) {
        char *s;

        if (asprintf(&s, "%s/%s", a, b) < 0)
                abort();
        return s;
}

static bool ends_with(const char *s, const char *end) {
        size_t n = strlen(s), n_end = strlen(end);

        return n >= n_end && streq(s + n - n_end, end);
}

/* Segments that a check looks at: only the newest is ever cut, and a file that was closed stays as
 * it is. */
#define NEWEST_SEGMENTS 2u

/* Calls @f for each file of each shard, in the order of names. */
static void for_each_file(struct sim_disk_check *c,
                          void (*f)(struct sim_disk_check *c, const char *path, void *userdata),
                          void *userdata) {
        char **shards = NULL, **names = NULL;
        size_t n_shards, n_names;

        if (sim_disk_peek_list(c->disk, c->data_dir, &shards, &n_shards) < 0)
                return;

        for (size_t i = 0; i < n_shards; i++) {
                char *dir = join(c->data_dir, shards[i]);

                if (strncmp(shards[i], "shard-", 6) == 0 &&
                    sim_disk_peek_list(c->disk, dir, &names, &n_names) >= 0) {
                        for (size_t k = 0; k < n_names; k++) {
                                char *path = join(dir, names[k]);

                                f(c, path, userdata);
                                free(path);
                        }
                        io_names_free(names, n_names);
                }
                free(dir);
        }
        io_names_free(shards, n_shards);
}

/* So much of a segment is read at once: whole sectors. */
#define WINDOW_BYTES (16u * IMAGE_PAGE_BYTES)

/* The group headers of a segment, in order. */
struct walk {
        struct sim_disk *disk;
        const char *path;
        uint64_t size;
        uint32_t salt;
        uint64_t pos;        /* of the sector that is looked at next */
        uint64_t window_pos; /* of what .window has */
        uint8_t window[WINDOW_BYTES];
};

/* Return: whether the file is a segment with a good header. */
static bool walk_begin(struct walk *w, struct sim_disk *disk, const char *path) {
        uint8_t p[SEGMENT_HEADER_BYTES];

        if (!ends_with(path, ".log") || sim_disk_peek_size(disk, path, &w->size) < 0 ||
            sim_disk_peek(disk, path, p, sizeof(p), 0) != sizeof(p) ||
            memcmp(p + 4, MAGIC_SEGMENT, 4) != 0 ||
            crc32c(0, p + 4, SEGMENT_HEADER_BYTES - 4) != le32_load(p))
                return false;

        w->disk = disk;
        w->path = path;
        w->salt = le32_load(p + 40);
        w->pos = SEGMENT_HEADER_BYTES;
        w->window_pos = UINT64_MAX;
        return true;
}

static bool walk_has(const struct walk *w, uint64_t pos) {
        return pos >= w->window_pos && pos - w->window_pos < WINDOW_BYTES;
}

/* The sector at @pos, borrowed until the next call; past the end there are zeroes. */
static const uint8_t *walk_sector(struct walk *w, uint64_t pos) {
        if (!walk_has(w, pos)) {
                ssize_t n = sim_disk_peek(w->disk, w->path, w->window, WINDOW_BYTES, pos);

                n = MAX(n, (ssize_t) 0);
                memset(w->window + n, 0, WINDOW_BYTES - (size_t) n);
                w->window_pos = pos;
        }
        return w->window + (pos - w->window_pos);
}

static bool is_group(const uint8_t *p, uint32_t salt) {
        return memcmp(p + 4, MAGIC_GROUP, 4) == 0 &&
               crc32c(salt, p + 4, GROUP_HEADER_BYTES - 4) == le32_load(p);
}

/* I1. Return: the header at *@ret_pos, borrowed until the next call; NULL: there is no more. */
static const uint8_t *walk_next(struct walk *w, uint64_t *ret_pos) {
        for (;; w->pos += LOG_SECTOR_BYTES) {
                const uint8_t *p;

                /* Where there are only zeroes is no group. */
                if (!walk_has(w, w->pos) && sim_disk_peek_data(w->disk, w->path, &w->pos) <= 0)
                        return NULL;
                w->pos -= w->pos % LOG_SECTOR_BYTES;
                if (w->pos + LOG_SECTOR_BYTES > w->size)
                        return NULL;

                p = walk_sector(w, w->pos);
                if (is_group(p, w->salt)) {
                        *ret_pos = w->pos;
                        w->pos += LOG_SECTOR_BYTES;
                        return p;
                }
        }
}

/* Notes what the file names durable (at 40), and where others have it, committed (at 48): what lies
 * before that in the file is synced. */
static void note_groups_of(struct sim_disk_check *c, const char *path) {
        uint64_t durable = 0, committed = 0, pos;
        size_t n_before = c->n_groups, n_seen;
        char *own_path = NULL;
        const uint8_t *p;
        struct walk w;

        if (!path || !walk_begin(&w, c->disk, path))
                return;

        while ((p = walk_next(&w, &pos))) {
                durable = MAX(durable, le64_load(p + DURABLE_FIELD));
                committed = MAX(committed, le64_load(p + COMMIT_FIELD));
                if (c->n_groups == c->n_groups_allocated) {
                        c->n_groups_allocated = MAX(c->n_groups_allocated * 2, (size_t) 256);
                        c->groups = must(
                                realloc(c->groups, c->n_groups_allocated * sizeof(*c->groups)));
                }
                c->groups[c->n_groups].pos = pos;
                memcpy(c->groups[c->n_groups].header, p, GROUP_HEADER_BYTES);
                c->n_groups++;
        }

        if (c->has_peers)
                durable = MIN(durable, committed);
        n_seen = c->n_groups;
        c->n_groups = n_before;
        for (size_t i = n_before; i < n_seen; i++) {
                /* An empty group after the last durable entry can be the padding of an unsynced write. */
                if (le64_load(c->groups[i].header + LAST_FIELD) > durable ||
                    le64_load(c->groups[i].header + FIRST_FIELD) > durable)
                        continue;
                if (!own_path)
                        own_path = must(strdup(path));
                c->groups[c->n_groups] = c->groups[i];
                c->groups[c->n_groups++].path = own_path;
        }
}

/* The newest segments of the shard that is being walked through. */
struct newest {
        char *paths[NEWEST_SEGMENTS];
};

static void note_newest(struct sim_disk_check *c, struct newest *newest) {
        for (unsigned i = 0; i < NEWEST_SEGMENTS; i++) {
                note_groups_of(c, newest->paths[i]);
                free(newest->paths[i]);
                newest->paths[i] = NULL;
        }
}

static bool is_same_folder(const char *a, const char *b) {
        return strrchr(a, '/') - a == strrchr(b, '/') - b &&
               strncmp(a, b, (size_t) (strrchr(a, '/') - a)) == 0;
}

/* Whether `node` lists the shard that a file is of. Else its making did not end, and a start removes
 * it: nothing was promised by it. */
static bool is_listed(const struct sim_disk_check *c, const char *path) {
        const uint64_t number = strtoull(path + strlen(c->data_dir) + strlen("/shard-"), NULL, 10);
        char *node = join(c->data_dir, "node");
        uint8_t copy[COPY_BYTES];
        uint64_t sequence = 0;
        bool is_there = false;

        for (unsigned i = 0; i < 2; i++) {
                const uint8_t *shards = copy + NODE_SHARDS;

                if (sim_disk_peek(c->disk, node, copy, sizeof(copy), i * sizeof(copy)) !=
                            sizeof(copy) ||
                    crc32c(0, copy + 4, sizeof(copy) - 4) != le32_load(copy) ||
                    le64_load(copy + NODE_SEQUENCE) < sequence)
                        continue;
                sequence = le64_load(copy + NODE_SEQUENCE);
                is_there = false;
                for (uint32_t k = 0; k < le32_load(copy + NODE_N_SHARDS); k++)
                        is_there = is_there || le64_load(shards + 8 * k) == number;
        }
        free(node);
        return is_there;
}

static void find_newest(struct sim_disk_check *c, const char *path, void *userdata) {
        struct newest *newest = userdata;

        if (!ends_with(path, ".log") || !is_listed(c, path))
                return;
        if (newest->paths[0] && !is_same_folder(newest->paths[0], path))
                note_newest(c, newest);

        free(newest->paths[NEWEST_SEGMENTS - 1]);
        memmove(newest->paths + 1, newest->paths, (NEWEST_SEGMENTS - 1) * sizeof(newest->paths[0]));
        newest->paths[0] = must(strdup(path));
}

void sim_disk_check_before_start(struct sim_disk_check *c, bool has_peers) {
        struct newest newest = {};

        c->has_peers = has_peers;
        forget_groups(c);
        for_each_file(c, find_newest, &newest);
        note_newest(c, &newest);
}

void sim_disk_check_after_start(struct sim_disk_check *c) {
        bool is_segment = false;
        struct walk w;

        for (size_t i = 0; i < c->n_groups; i++) {
                const struct group *g = c->groups + i;

                if (i == 0 || g->path != c->groups[i - 1].path)
                        is_segment = walk_begin(&w, c->disk, g->path);
                if (!sim_checked_if(c->verdict, "durable", !BUG(IDLE_CHECKER)))
                        continue;
                if (!is_segment ||
                    memcmp(walk_sector(&w, g->pos), g->header, sizeof(g->header)) != 0)
                        sim_violation(c->verdict,
                                      "durable",
                                      "the group of entries %" PRIu64 " to %" PRIu64 " at %" PRIu64
                                      " of %s was named durable, and is gone after a start",
                                      le64_load(g->header + FIRST_FIELD),
                                      le64_load(g->header + LAST_FIELD),
                                      g->pos,
                                      g->path);
        }
}

/* Whether a copy is good; its sequence. */
static bool
read_copy(struct sim_disk *d, const char *path, unsigned i, uint8_t p[static COPY_BYTES]) {
        return sim_disk_peek_durable(d, path, p, COPY_BYTES, (uint64_t) i * COPY_BYTES) ==
                       COPY_BYTES &&
               crc32c(0, p + 4, COPY_BYTES - 4) == le32_load(p) && le32_load(p) != 0;
}

unsigned sim_disk_check_copies(struct sim_disk *disk, const char *path) {
        uint8_t copy[COPY_BYTES];

        return (unsigned) read_copy(disk, path, 0, copy) +
               (unsigned) read_copy(disk, path, 1, copy);
}

static void note_hardstate(struct sim_disk_check *c, const char *path, void *userdata) {
        uint64_t sequence = 0, term = 0;
        const bool *must_rise = userdata;
        uint8_t copy[COPY_BYTES];
        struct hard *h = NULL;

        if (!ends_with(path, "/hardstate"))
                return;

        for (unsigned i = 0; i < 2; i++)
                if (read_copy(c->disk, path, i, copy) && le64_load(copy + 16) >= sequence) {
                        sequence = le64_load(copy + 16);
                        term = le64_load(copy + 24);
                }

        for (size_t i = 0; i < c->n_hards; i++)
                if (streq(c->hards[i].path, path))
                        h = c->hards + i;
        if (!h) {
                c->hards = must(realloc(c->hards, (c->n_hards + 1) * sizeof(*c->hards)));
                h = c->hards + c->n_hards++;
                *h = (struct hard){ .path = must(strdup(path)) };
        }

        if (h->sequence > 0)
                sim_checked(c->verdict, "hardstate");
        if (term < h->term || sequence < h->sequence ||
            (*must_rise && h->sequence > 0 && (term == h->term || sequence == h->sequence)))
                sim_violation(c->verdict,
                              "hardstate",
                              "%s has state %" PRIu64 " (term %" PRIu64
                              ") after a start, and had state %" PRIu64 " (term %" PRIu64
                              ") answered for before",
                              path,
                              sequence,
                              term,
                              h->sequence,
                              h->term);
        h->sequence = sequence;
        h->term = term;
}

static void forget_hard(struct sim_disk_check *c, size_t i) {
        free(c->hards[i].path);
        c->hards[i] = c->hards[--c->n_hards];
}

void sim_disk_check_on_dropped(struct sim_disk_check *c, uint64_t shard) {
        char path[128];

        (void) snprintf(path, sizeof(path), "%s/shard-%" PRIu64 "/hardstate", c->data_dir, shard);
        for (size_t i = c->n_hards; i-- > 0;)
                if (streq(c->hards[i].path, path))
                        forget_hard(c, i);
}

void sim_disk_check_on_ready(struct sim_disk_check *c, bool must_rise) {
        for (size_t i = c->n_hards; i-- > 0;)
                if (!is_listed(c, c->hards[i].path)) /* it ended in the middle of removing it */
                        forget_hard(c, i);
        for_each_file(c, note_hardstate, &must_rise);
}

struct pick {
        struct random *random;
        const char *shard;
        bool anywhere;
        unsigned n; /* candidates so far: each is taken with the same chance */
        char *path;
        uint64_t pos;
};

static void pick_in(struct sim_disk_check *c, const char *path, void *userdata) {
        struct pick *pick = userdata;
        uint64_t durable = 0, pos;
        const uint8_t *p;
        struct walk w;

        if (!strstr(path, pick->shard) || !walk_begin(&w, c->disk, path))
                return;
        while ((p = walk_next(&w, &pos)))
                durable = MAX(durable, le64_load(p + DURABLE_FIELD));

        (void) walk_begin(&w, c->disk, path);
        while ((p = walk_next(&w, &pos))) {
                uint64_t n;

                if (le64_load(p + LAST_FIELD) > durable ||
                    le64_load(p + LAST_FIELD) < le64_load(p + FIRST_FIELD))
                        continue;
                if (random_below(pick->random, ++pick->n) > 0)
                        continue;

                n = pick->anywhere ? MIN((uint64_t) le32_load(p + LENGTH_FIELD), w.size - pos)
                                   : GROUP_HEADER_BYTES;
                free(pick->path);
                pick->path = must(strdup(path));
                pick->pos = pos + random_below(pick->random, n);
        }
}

bool sim_disk_check_pick(struct sim_disk_check *c,
                         struct random *random,
                         const char *shard,
                         bool anywhere,
                         char **ret_path,
                         uint64_t *ret_pos) {
        struct pick pick = { .random = random, .shard = shard, .anywhere = anywhere };

        for_each_file(c, pick_in, &pick);
        if (!pick.path)
                return false;

        *ret_path = pick.path;
        *ret_pos = pick.pos;
        return true;
}
