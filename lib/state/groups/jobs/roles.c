/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/jobs/roles.h"

#include "base/text/job-result.h"
#include "state/groups/group-internal.h"
#include "state/operation.h"

static const struct {
        unsigned set, cleared;
        bool is_exclusive; /* the partition's other groups lose the flags that are set */
} roles[_GROUP_ROLE_MAX] = {
        [GROUP_ROLE_DECLARED] = { .cleared = GROUP_OF_SENDER },
        [GROUP_ROLE_SENDERS] = { .set = GROUP_OF_SENDER },
        [GROUP_ROLE_SUCCESSOR] = { .set = GROUP_IS_SUCCESSOR | GROUP_DECIDES_RESULTS,
                                   .is_exclusive = true },
        [GROUP_ROLE_UNKNOWN_READER] = { .cleared = GROUP_HAS_WORKER },
        [GROUP_ROLE_WORKER] = { .set = GROUP_HAS_WORKER },
        [GROUP_ROLE_WATCHER] = { .set = GROUP_HAS_WATCHER },
};

static struct group *first_group(const struct state *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s, partition_id);

        return p ? groups_first_of(&s->groups, p) : NULL;
}

static struct group *older(struct group *a, struct group *b) {
        return a && a->id < b->id ? a : b;
}

bool group_yields(const struct group *g) {
        return g->is_reserved && (g->flags & GROUP_OF_SENDER);
}

struct group *groups_default(const struct state *s, uint64_t partition_id) {
        struct group *successor = NULL, *oldest = NULL, *oldest_firm = NULL;
        bool has_joined = false;

        for (struct group *g = first_group(s, partition_id); g; g = group_next_of(g)) {
                if (streq(g->name, RESULT_GROUP_DEFAULT))
                        return g;
                if (g->flags & GROUP_IS_SUCCESSOR)
                        successor = g;
                if (!group_yields(g))
                        oldest_firm = older(oldest_firm, g);
                oldest = older(oldest, g);
                has_joined |= !g->is_reserved;
        }
        return successor ?: has_joined ? oldest_firm : oldest;
}

struct group *groups_deciding(const struct state *s, uint64_t partition_id) {
        for (struct group *g = first_group(s, partition_id); g; g = group_next_of(g))
                if (g->flags & GROUP_DECIDES_RESULTS)
                        return g;
        return groups_default(s, partition_id);
}

bool group_is_ordinary(const struct group *g) {
        return (g->flags & (GROUP_HAS_WORKER | GROUP_HAS_WATCHER)) == GROUP_HAS_WORKER;
}

static unsigned with_role(unsigned flags, enum group_role role) {
        return (flags & ~roles[role].cleared) | roles[role].set;
}

bool role_is_new(const struct group *g, enum group_role role) {
        const unsigned flags = g ? g->flags : 0;

        return with_role(flags, role) != flags;
}

void role_write(struct byte_writer *w,
                const char *group,
                uint64_t partition_id,
                enum group_role role) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_ROLE);
        byte_writer_string(w, group);
        byte_writer_uleb(w, partition_id);
        byte_writer_u8(w, (uint8_t) role);
}

int role_apply(struct state *s, struct operation *op) {
        struct group *chosen = groups_find(&s->groups, op->partition_id, op->group);

        if (op->kind >= _GROUP_ROLE_MAX)
                return -EBADMSG;
        if (!chosen)
                return GROUP_UNKNOWN;
        for (struct group *g = first_group(s, op->partition_id); g; g = group_next_of(g))
                if (roles[op->kind].is_exclusive)
                        g->flags &= ~roles[op->kind].set;
        chosen->flags = with_role(chosen->flags, op->kind);
        policies_touch(s, chosen->partition); /* I4 decides what cleanup=acked deletes */
        return GROUP_DONE;
}
