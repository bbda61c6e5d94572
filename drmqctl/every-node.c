/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/every-node.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"

static void node_close(struct node_client *n) {
        if (!n->is_first)
                drmq_client_free(n->client);
        n->client = NULL;
        n->infos = NULL;
        n->n_infos = 0;
}

void every_node_fail(struct every_node *ns, struct node_client *n, int status) {
        ns->status = ns->status != 0 ? ns->status : status;
        node_close(n);
}

void every_node_done(struct every_node *ns) {
        for (size_t i = 0; i < ns->n; i++)
                node_close(ns->all + i);
        mem_free(ns->all);
}

int every_node_find(const struct view *v, const char *consequence, struct every_node *ns) {
        const struct drmq_cluster_info *info;
        int r;

        r = drmq_nodes(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list the nodes");
        ns->all = new0(struct node_client, info->n_nodes + 1);
        if (!ns->all)
                return log_oom();

        ns->all[ns->n++] =
                (struct node_client){ .id = info->node_id, .client = v->client, .is_first = true };
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes;
             n++) {
                if (n->node_id == info->node_id || n->incarnation == 0 ||
                    streq(n->state, "removed"))
                        continue;
                if (!n->is_up) {
                        log_warning("Node %" PRIu64 " is down. %s", n->node_id, consequence);
                        ns->status = EXIT_FAILED;
                        continue;
                }
                ns->all[ns->n].id = n->node_id;
                r = connect_other(n->address, &ns->all[ns->n++].client);
                if (r < 0)
                        return log_error_errno(
                                r, "Cannot connect to node %" PRIu64 ": %m", n->node_id);
        }
        return 0;
}
