/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/members-file.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/replace-file.h"
#include "state/cluster/cluster.h"

#define MEMBERS_MAX 16u
#define FILE_BYTES_MAX (MEMBERS_MAX * (NODE_ADDRESS_MAX + 1) + 1)
#define RETRY_USEC (60 * USEC_PER_SEC)

static void warn(const struct config *c, const char *verb, int error) {
        log_event(LOG_WARNING,
                  DRMQ_MESSAGE_CONFIG_PROBLEM,
                  FIELDS(FIELD_FILE(c->members_file), FIELD_ERROR(error)),
                  "Cannot %s %s (cluster.members_file): %s",
                  verb,
                  c->members_file,
                  strerrordesc_np(-error));
}

static bool is_listed(const char *list, const char *address) {
        const size_t n = strlen(address);

        for (const char *p = list; (p = strstr(p, address)); p++)
                if ((p == list || p[-1] == ',') && (p[n] == ',' || p[n] == '\0'))
                        return true;
        return false;
}

int members_file_nodes(const struct config *c, struct broker_peer **ret, size_t *ret_n) {
        _cleanup_(mem_freep) char *text = NULL, *all = NULL;
        int r = c->join && c->members_file
                        ? fs_read_file(c->members_file, FILE_BYTES_MAX, &text, NULL)
                        : -ENOENT;

        if (r >= 0) {
                all = mem_strdup(c->join);
                for (char *rest = text, *line; all && (line = strsep(&rest, "\n"));)
                        if (line[0] && !is_listed(all, line) && !streq(line, c->advertise ?: "")) {
                                _cleanup_(mem_freep) char *before = all;

                                all = mem_asprintf("%s,%s", before, line);
                        }
                r = all ? config_nodes_new(/* peers= */ NULL, all, ret, ret_n) : -ENOMEM;
        }
        if (r < 0 && r != -ENOENT)
                warn(c, "use", r);
        return r >= 0 ? r : config_nodes_new(c->peers, c->join, ret, ret_n);
}

void members_file_update(struct members_file *f,
                         const struct config *c,
                         const struct cluster *cluster) {
        _cleanup_(mem_freep) char *old = NULL;
        char text[FILE_BYTES_MAX];
        size_t at = 0, n = 0;
        int r = 0;

        if (!c->members_file || cluster->n_changes == f->n_changes ||
            now_monotonic_usec() < f->retry_usec)
                return;

        MAP_FOREACH(&cluster->nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                if (node->state != NODE_REMOVED && node->address[0] &&
                    !streq(node->address, c->advertise ?: "") && n++ < MEMBERS_MAX)
                        at += (size_t) snprintf(
                                text + at, sizeof(text) - at, "%s\n", node->address);
        }
        if (n > 0 &&
            (fs_read_file(c->members_file, FILE_BYTES_MAX, &old, NULL) < 0 || !streq(old, text)))
                r = replace_file(c->members_file, text, 0644, OWNER_UNCHANGED);
        if (r < 0) {
                warn(c, "write", r);
                f->retry_usec = now_monotonic_usec() + RETRY_USEC;
        } else
                f->n_changes = cluster->n_changes;
}
