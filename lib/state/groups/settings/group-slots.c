/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of group-slots.h. */
#include "state/groups/settings/group-slots.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/parse.h"
#include "state/groups/settings/group-stored.h"
#include "state/groups/timer-clock.h"
#include "state/operation.h"

static const struct {
        const char *prefix;
        enum drmq_group_key key;
} kinds[_SLOT_KIND_MAX] = {
        [SLOT_CONCURRENCY] = { "drmq.slots.", DRMQ_GROUP_CONCURRENCY },
        [SLOT_RATE] = { "drmq.tokens.", DRMQ_GROUP_RATE },
};

struct group_rules slots_limits(const struct state *metadata, const char *group) {
        const struct stored rate = stored_get(metadata, group, DRMQ_GROUP_RATE);

        return (struct group_rules){
                .concurrency =
                        stored_get(metadata, group, DRMQ_GROUP_CONCURRENCY).value % DRMQ_GROUP_OFF,
                .rate = rate.value % DRMQ_GROUP_OFF,
                .period_ms = rate.second,
        };
}

/* Returns NULL unless @n is a grant of the group. */
static const struct group_config *
grant_config(const struct map_node *n, const char *group, enum slot_kind kind) {
        const struct group_config *c = n ? CONTAINER_OF(n, struct group_config, by_key) : NULL;
        const char *prefix = kinds[kind].prefix;

        return c && streq(c->group, group) && strncmp(c->key, prefix, strlen(prefix)) == 0 ? c
                                                                                           : NULL;
}

static const struct group_config *
first_config(const struct state *s, const char *group, enum slot_kind kind) {
        const struct group_config wanted = { .group = (char *) group,
                                             .key = (char *) kinds[kind].prefix };

        return grant_config(map_find_ge(&s->group_configs, &wanted), group, kind);
}

static bool grant_parse(const struct group_config *c, struct slot_grant *ret) {
        char text[GROUP_CONFIG_TEXT_MAX + 1], *rest = text;
        uint64_t v[6], shard;

        (void) snprintf(text, sizeof(text), "%s", c->value);
        for (size_t i = 0; i < ELEMENTSOF(v); i++) {
                const char *number = rest;

                rest += strcspn(rest, ":");
                if (*rest)
                        *rest++ = '\0';
                if (parse_uint64_range(number, 0, OFFSET_MAX, v + i) < 0)
                        return false;
        }
        if (parse_uint64(strrchr(c->key, '.') + 1, &shard) < 0)
                return false;
        *ret = (struct slot_grant){ shard,           v[0],      v[1],
                                    (uint32_t) v[2], v[3] != 0, (uint32_t) v[4],
                                    (int64_t) v[5] };
        return true;
}

static int
grant_store(struct state *s, const char *group, enum slot_kind kind, const struct slot_grant *g) {
        char key[GROUP_CONFIG_TEXT_MAX], value[GROUP_CONFIG_TEXT_MAX];

        (void) snprintf(key, sizeof(key), "%s%" PRIu64, kinds[kind].prefix, g->shard);
        (void) snprintf(value,
                        sizeof(value),
                        "%" PRIu64 ":%" PRIu64 ":%" PRIu32 ":%d:%" PRIu32 ":%" PRId64,
                        g->version,
                        g->turn,
                        g->n_slots,
                        g->is_short,
                        g->wait_ms,
                        g->full_ms);
        return group_config_set(s, group, key, value);
}

int slots_list(const struct state *metadata,
               const char *group,
               enum slot_kind kind,
               struct slot_grant **ret) {
        _cleanup_(mem_freep) struct slot_grant *all = NULL;
        size_t n = 0, n_allocated = 0;

        for (const struct group_config *c = first_config(metadata, group, kind);;
             c = grant_config(map_next(&c->by_key), group, kind)) {
                if (!grow(all, n_allocated, n + 1))
                        return -ENOMEM;
                if (!c)
                        break;
                /* A restored cluster may lack a shard. */
                n += grant_parse(c, all + n) && cluster_shard(&metadata->cluster, all[n].shard);
        }
        *ret = TAKE_PTR(all);
        return (int) n;
}

bool slots_config_is_of(const struct group_config *c, uint64_t shard) {
        struct slot_grant g;

        for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++)
                if (grant_config(&c->by_key, c->group, k))
                        return grant_parse(c, &g) && g.shard == shard;
        return false;
}

void slots_write_request(struct byte_writer *w, const struct slot_request *q) {
        byte_writer_u8(w, ADMIN_GROUP_SLOTS);
        byte_writer_string(w, q->group);
        byte_writer_u8(w, (uint8_t) q->kind);
        byte_writer_uleb(w, q->shard);
        byte_writer_uleb(w, q->version);
        byte_writer_uleb(w, q->new_version);
        byte_writer_uleb(w, q->n_used);
        byte_writer_uleb(w, q->n_wanted);
        byte_writer_u8(w, (uint8_t) q->flags);
        byte_writer_uleb(w, q->wait_ms);
}

/* I5. A time that is further away than a whole refill dates from another rate, or from before the clock was set back. */
static int grants_note_fill(struct state *s,
                            const struct operation *op,
                            struct slot_grant *all,
                            int n,
                            struct slot_grant *own) {
        const struct group_rules limits = slots_limits(s, op->group);
        const int64_t now_ms = MIN(MAX(timer_clock_ms(s), INT64_C(0)), (int64_t) OFFSET_MAX / 2);
        const uint32_t fill_ms = group_rules_fill_ms(&limits);
        int r = 0;

        own->wait_ms = (uint32_t) MIN(op->duration_ms, (uint64_t) fill_ms);
        own->full_ms = now_ms + own->wait_ms;
        for (struct slot_grant *g = all; r >= 0 && g < all + n; g++) {
                if (g->shard == own->shard || g->full_ms <= now_ms)
                        continue;
                if (g->full_ms > now_ms + fill_ms) {
                        g->full_ms = now_ms + fill_ms;
                        r = grant_store(s, op->group, SLOT_RATE, g);
                }
                own->wait_ms = MAX(own->wait_ms, (uint32_t) (g->full_ms - now_ms));
        }
        return r;
}

int slots_apply_request(struct state *s, struct operation *op) {
        _cleanup_(mem_freep) struct slot_grant *all = NULL;
        const enum slot_kind kind = op->kind == SLOT_RATE ? SLOT_RATE : SLOT_CONCURRENCY;
        const struct group_rules limits = slots_limits(s, op->group);
        const uint64_t limit = group_rules_n_slots(&limits, kind);
        const int n = slots_list(s, op->group, kind, &all);
        struct slot_grant own = { .shard = op->shard };
        uint64_t n_others = 0, last_turn = 0;
        int r = 0;

        if (op->kind != kind || op->epoch > OFFSET_MAX || op->number > UINT32_MAX ||
            op->flag > _SLOTS_FLAGS_ALL)
                return -EBADMSG;
        if (n < 0)
                return n;
        for (int i = 0; i < n; i++) {
                last_turn = MAX(last_turn, all[i].turn);
                if (all[i].shard == op->shard)
                        own = all[i];
                else
                        n_others += all[i].n_slots;
        }
        if (limit == 0 || own.version != op->index || !cluster_shard(&s->cluster, op->shard))
                return 0; /* I3 */

        if (kind == SLOT_RATE)
                r = grants_note_fill(s, op, all, n, &own);
        for (int i = 0; r >= 0 && i < n && op->flag & SLOTS_RESET; i++) {
                all[i].is_short = false;
                r = grant_store(s, op->group, kind, all + i);
        }
        if (op->flag & SLOTS_YIELD || (own.n_slots == 0 && !own.is_short))
                own.turn = last_turn + 1;
        s->n_group_config_changes += own.version == 0; /* the shard may have no pool any more */
        own.version = op->epoch;
        own.is_short = op->flag & SLOTS_SHORT;
        own.n_slots =
                (uint32_t) MAX(op->number, MIN(op->window, limit - MIN(limit, n_others))); /* I1 */
        if (BUG(SLOTS_OVERGRANT))
                own.n_slots = MIN(own.n_slots, (uint32_t) op->window);
        return r < 0 ? r : grant_store(s, op->group, kind, &own);
}

void slots_on_config(struct state *s, const char *group, const char *key) {
        for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++) {
                const struct group_config *c;
                struct group_rules limits;

                /* A checkpoint has the limit of a worker after the grants, so only a change of a limit counts. */
                if (!strstr(key, group_setting_defs[kinds[k].key].name))
                        continue;
                limits = slots_limits(s, group);
                while (group_rules_n_slots(&limits, k) == 0 && (c = first_config(s, group, k)))
                        (void) group_config_set(
                                s, group, c->key, ""); /* removing needs no memory */
        }
}

int slots_on_split(struct state *s, uint64_t parent, uint64_t child) {
        char key[GROUP_CONFIG_TEXT_MAX];

        (void) snprintf(key, sizeof(key), "%s%" PRIu64, kinds[SLOT_CONCURRENCY].prefix, child);
        MAP_FOREACH(&s->group_configs, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);
                const struct group_config of_child = { .group = c->group, .key = key };
                struct slot_grant g;

                if (!grant_config(n, c->group, SLOT_CONCURRENCY) || !grant_parse(c, &g) ||
                    g.shard != parent || map_find(&s->group_configs, &of_child))
                        continue;
                g = (struct slot_grant){ .shard = child, .turn = g.turn, .n_slots = g.n_slots };
                if (grant_store(s, c->group, SLOT_CONCURRENCY, &g) < 0)
                        return -ENOMEM;
        }
        return 0;
}
