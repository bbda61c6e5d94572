/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The process groups of a command: its own, and those that its descendants have made, as timeout(1) and
 * setsid(1) do. A group is found through the parent of one of its processes, and is remembered after
 * that parent has ended.
 */

#include <stdbool.h>
#include <sys/types.h>

/* Which process groups descend from which. Start with {}. It is read from /proc at its first use. */
struct lineage {
        struct descent {
                pid_t parent, child;
        } * all;
        size_t n, n_allocated;
        bool is_read;
};

/* Start with {}. It holds the groups other than the command's own. */
struct family {
        pid_t *groups;
        size_t n, n_allocated;
};

void lineage_done(struct lineage *l);
void family_done(struct family *f);

/* Signals and resumes the group @leader and its descendants. Without /proc or memory, it reaches only the
 * groups that it already knows. */
void family_signal(struct family *f, pid_t leader, struct lineage *l, int signal_number);
bool family_is_alive(const struct family *f, pid_t leader);
