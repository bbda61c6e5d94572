/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/group-walk.h"

#include <stdio.h>

bool group_walk(const struct state *s,
                struct group_cursor *cursor,
                int64_t *budget,
                unsigned (*visit)(const struct group_item *item, void *userdata),
                void *userdata) {
        if (!cursor->is_at_offsets) {
                for (struct map_node *n = map_find_ge(&s->groups.by_id, &cursor->id); n;
                     n = map_next(n)) {
                        struct group *g = CONTAINER_OF(n, struct group, by_id);
                        const struct group_item item = {
                                g->name, g->partition->id, g->used_ms, .group = g
                        };

                        cursor->id = g->id;
                        if (*budget <= 0)
                                return false;
                        *budget -= visit(&item, userdata);
                }
                *cursor = (struct group_cursor){ .is_at_offsets = true };
        }
        for (struct map_node *n = state_position_from(s, cursor->id, cursor->name); n;
             n = map_next(n)) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);
                const struct group_item item = { p->group,
                                                 p->partition_id,
                                                 p->used_ms,
                                                 .offset = p->offset,
                                                 .read_ms = p->read_ms };

                if (*budget <= 0) {
                        cursor->id = p->partition_id;
                        (void) snprintf(cursor->name, sizeof(cursor->name), "%s", p->group);
                        return false;
                }
                *budget -= visit(&item, userdata);
        }
        return true;
}
