/* SPDX-License-Identifier: Apache-2.0 */
/* Watches by partition; the invariants are those of watches.h. */
#include "drmqd/core/shard/watches.h"

#include "base/alloc.h"

struct watch_point {
        struct map_node by_id;
        struct watches *watches;
        uint64_t partition_id;
        struct list list;
        bool is_waking;
};

static int watch_point_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct watch_point, by_id)->partition_id);
}

void watches_init(struct watches *ws) {
        assert(ws);
        map_init(&ws->points, watch_point_compare);
}

void watches_done(struct watches *ws) {
        assert(ws);

        MAP_FOREACH(&ws->points, n) {
                struct watch_point *point = CONTAINER_OF(n, struct watch_point, by_id);
                struct watch *w;

                assert(!point->is_waking);
                while ((w = list_pop(&point->list, struct watch, link)))
                        w->point = NULL;
                map_remove(&ws->points, n);
                mem_free(point);
        }
}

static void watch_point_free_if(struct watch_point *point) {
        if (point->is_waking || !list_is_empty(&point->list))
                return;

        map_remove(&point->watches->points, &point->by_id);
        mem_free(point);
}

int watches_add(struct watches *ws,
                struct watch *w,
                uint64_t partition_id,
                void (*on_change)(struct watch *w)) {
        struct watch_point *point;
        struct map_node *n;

        assert(ws);
        assert(w);
        assert(!w->point);
        assert(on_change);

        n = map_find(&ws->points, &partition_id);
        if (n)
                point = CONTAINER_OF(n, struct watch_point, by_id);
        else {
                point = new0(struct watch_point, 1);
                if (!point)
                        return -ENOMEM;
                point->watches = ws;
                point->partition_id = partition_id;
                list_init(&point->list);
                /* looked above */
                (void) map_insert(&ws->points, &partition_id, &point->by_id, NULL);
        }

        w->point = point;
        w->on_change = on_change;
        list_append(&point->list, &w->link);
        return 0;
}

void watch_cancel(struct watch *w) {
        struct watch_point *point = w->point;

        if (!point)
                return;

        w->point = NULL;
        list_remove(&w->link);
        watch_point_free_if(point);
}

static void watch_point_wake(struct watch_point *point) {
        struct list woken;
        struct watch *w;

        list_init(&woken); /* I2 */
        while ((w = list_pop(&point->list, struct watch, link)))
                list_append(&woken, &w->link);

        point->is_waking = true;
        while ((w = list_pop(&woken, struct watch, link))) {
                w->point = NULL; /* I1 */
                w->on_change(w);
        }
        point->is_waking = false;
        watch_point_free_if(point);
}

void watches_wake(struct watches *ws, uint64_t partition_id) {
        struct map_node *n = map_find(&ws->points, &partition_id);

        if (n)
                watch_point_wake(CONTAINER_OF(n, struct watch_point, by_id));
}

void watches_wake_all(struct watches *ws) {
        uint64_t id = 0;

        for (;;) {
                struct map_node *n = map_find_ge(&ws->points, &id);

                if (!n)
                        return;
                id = CONTAINER_OF(n, struct watch_point, by_id)->partition_id + 1;
                watch_point_wake(CONTAINER_OF(n, struct watch_point, by_id));
                if (id == 0)
                        return;
        }
}
