/* SPDX-License-Identifier: Apache-2.0 */
#include "offline/salvage-cold.h"

#include "base/alloc.h"
#include "log/store/store-rewrite.h"

static int copy_partition(struct state *to, const struct partition *from) {
        struct partition *p = state_partition(to, from->id);

        if (!p || from->cold.cold_offset == 0)
                return 0;

        p->cold.cold_offset = from->cold.cold_offset;
        p->cold.local_offset = from->cold.local_offset;
        /* Retention by age relies on it, and empty batches have no time of their own. */
        p->last_append_ms = MAX(p->last_append_ms, from->last_append_ms);
        return transactions_copy_aborted(to, p, from, from->cold.cold_offset);
}

int salvage_cold_indexes(struct state *to, const struct state *from) {
        MAP_FOREACH(&to->partitions, n) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                struct partition *was = state_partition(from, p->id);

                if (!was || was->cold.local_offset == 0 || was->first_offset != p->first_offset ||
                    was->next_offset != p->next_offset)
                        continue;
                priorities_free(p);
                p->priorities = TAKE_PTR(was->priorities);
                if (to->groups.delays.is_enabled &&
                    delays_copy(&to->groups.delays, p, &from->groups.delays) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* Copies the catalog, the cold offsets and the aborted transactions below them. */
static int copy_catalog(struct state *to, const struct state *from) {
        int r = 0;

        to->cold.is_used = true;
        for (struct map_node *n = map_first(&from->partitions); n && r >= 0; n = map_next(n))
                r = copy_partition(to, CONTAINER_OF(n, struct partition, by_id));

        for (struct map_node *n = map_first(&from->cold.objects); n && r >= 0; n = map_next(n)) {
                struct cold_object *copy =
                        cold_object_copy(CONTAINER_OF(n, struct cold_object, by_id));

                r = copy ? cold_insert(to, copy) : -ENOMEM;
        }
        return r;
}

/* Nothing is deleted by these rules: the daemon's cleaner does that later. */
static int make_rules(const struct state *s, struct store_rules *rules) {
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (store_rules_add_partition(rules, p->id, /* purge_offset= */ 0) < 0 ||
                    store_rules_add_evicted(rules, p->cold.local_offset) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* Moves all of a committed log, whose last segment is empty, to the store, and starts to drop its segments. */
static int evict(struct io *io, const char *dir, struct shard_log *log, const struct state *s) {
        _cleanup_(store_rules_done) struct store_rules rules = {};
        _cleanup_(store_unrefp) struct store *store = NULL;
        struct store_adoption *adoption = NULL;
        uint64_t n_bytes = 0;
        int r;

        r = make_rules(s, &rules);
        if (r >= 0)
                r = store_copy(shard_log_store(log), &store);
        if (r >= 0)
                r = store_adoption_new(log,
                                       shard_log_last_index(log),
                                       shard_log_n_segments(log),
                                       store,
                                       &rules,
                                       /* may_lose= */ false,
                                       /* has_slots= */ false,
                                       &adoption);
        if (r < 0)
                return r;
        do
                r = store_adoption_step(adoption, &n_bytes);
        while (r > 0);
        store_adoption_free(adoption);
        if (r < 0)
                return r;

        (void) store_rules_evict(&rules, store);
        r = store_save(io, dir, store);
        if (r < 0)
                return r;
        shard_log_set_store(log, store);
        return shard_log_drop(log, store->last_index);
}

int salvage_move_to_store(struct writer_log *l, const struct state *s) {
        int r = writer_log_sync(l);

        if (r >= 0)
                r = shard_log_roll(l->log);
        if (r >= 0)
                r = writer_log_sync(l);
        if (r < 0)
                return r;

        shard_log_set_commit(l->log, shard_log_last_index(l->log));
        return evict(l->io, l->dir, l->log, s) ?: writer_log_sync(l);
}

int salvage_cold(struct writer_log *l, const struct state *from) {
        struct byte_writer w = {};
        int r;

        /* The state's time must not be below that of any evicted message. */
        policy_write_enable(&w);
        r = writer_log_append_admin(l, &w, from->time_ms);
        if (r >= 0)
                r = copy_catalog(l->state, from);
        return r < 0 ? r : salvage_move_to_store(l, l->state);
}
