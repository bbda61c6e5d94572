/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/vacated.h"

#include "base/alloc.h"

struct vacated_group {
        struct map_node by_name;
        struct list by_age;
        usec_t expiry_usec;
        char name[];
};

static int compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct vacated_group, by_name)->name);
}

static void forget(struct vacated_groups *v, struct vacated_group *g) {
        map_remove(&v->by_name, &g->by_name);
        list_remove(&g->by_age);
        mem_free(g);
}

void vacated_init(struct vacated_groups *v) {
        map_init(&v->by_name, compare);
        list_init(&v->by_age);
}

void vacated_clear(struct vacated_groups *v) {
        MAP_FOREACH(&v->by_name, n)
                forget(v, CONTAINER_OF(n, struct vacated_group, by_name));
}

void vacated_add(struct vacated_groups *v, const char *name, usec_t now) {
        struct vacated_group *g = mem_alloc(sizeof(*g) + strlen(name) + 1);

        if (!g)
                return;
        *g = (struct vacated_group){ .expiry_usec = usec_add(now, VACATED_USEC) };
        memcpy(g->name, name, strlen(name) + 1);
        vacated_remove(v, name);
        if (v->by_name.n_nodes >= VACATED_MAX)
                forget(v, CONTAINER_OF(v->by_age.next, struct vacated_group, by_age));
        (void) map_insert(&v->by_name, name, &g->by_name, NULL);
        list_init(&g->by_age);
        list_append(&v->by_age, &g->by_age);
}

void vacated_remove(struct vacated_groups *v, const char *name) {
        struct map_node *n = map_find(&v->by_name, name);

        if (n)
                forget(v, CONTAINER_OF(n, struct vacated_group, by_name));
}

bool vacated_has(const struct vacated_groups *v, const char *name, usec_t now) {
        const struct map_node *n = map_find(&v->by_name, name);

        return n && CONTAINER_OF(n, struct vacated_group, by_name)->expiry_usec > now;
}
