/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/family.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"

/* Returns the parent of the process that has the directory @name in /proc, or 0. */
static pid_t parent_of(const char *name) {
        _cleanup_(fd_closep) int fd = -EBADF;
        char path[sizeof("/proc//stat") + NAME_MAX], text[256] = "";
        const char *end;

        (void) snprintf(path, sizeof(path), "/proc/%s/stat", name);
        fd = open(path, O_RDONLY | O_CLOEXEC);
        end = fd >= 0 && read(fd, text, sizeof(text) - 1) > 0 ? strrchr(text, ')') : NULL;
        return end && strlen(end) > strlen(") S ") ? (pid_t) strtol(end + strlen(") S "), NULL, 10)
                                                   : 0;
}

static void lineage_read(struct lineage *l) {
        char self[16] = "";
        DIR *d;

        l->is_read = true;
        /* The numbers in the /proc of another PID namespace would name the wrong processes. */
        if (readlink("/proc/self", self, sizeof(self) - 1) < 0 ||
            strtol(self, NULL, 10) != getpid())
                return;
        d = opendir("/proc");
        if (!d)
                return;
        for (const struct dirent *e; (e = readdir(d));) {
                const pid_t pid = (pid_t) strtol(e->d_name, NULL, 10);
                const pid_t parent = pid > 0 ? parent_of(e->d_name) : 0;
                struct descent x;

                if (parent <= 0)
                        continue;
                x = (struct descent){ getpgid(parent), getpgid(pid) };
                if (x.child > 1 && x.child != x.parent && x.child != getpgrp() &&
                    grow(l->all, l->n_allocated, l->n + 1))
                        l->all[l->n++] = x;
        }
        (void) closedir(d);
}

void lineage_done(struct lineage *l) {
        mem_free(l->all);
}

void family_done(struct family *f) {
        mem_free(f->groups);
        *f = (struct family){};
}

static bool family_has(const struct family *f, pid_t leader, pid_t group) {
        for (size_t i = 0; i < f->n; i++)
                if (f->groups[i] == group)
                        return true;
        return group == leader;
}

void family_signal(struct family *f, pid_t leader, struct lineage *l, int signal_number) {
        if (!l->is_read)
                lineage_read(l);
        for (size_t i = 0; i <= f->n; i++) {
                const pid_t group = i == 0 ? leader : f->groups[i - 1];

                for (size_t k = 0; k < l->n; k++)
                        if (l->all[k].parent == group && !family_has(f, leader, l->all[k].child) &&
                            grow(f->groups, f->n_allocated, f->n + 1))
                                f->groups[f->n++] = l->all[k].child;
                (void) kill(-group, signal_number);
                (void) kill(-group, SIGCONT); /* in case it is suspended */
        }
}

bool family_is_alive(const struct family *f, pid_t leader) {
        for (size_t i = 0; i < f->n; i++)
                if (kill(-f->groups[i], 0) == 0)
                        return true;
        return kill(-leader, 0) == 0;
}
