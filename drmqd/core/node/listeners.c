/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/listeners.h"

#include "drmqd/core/node/route.h"

const char *broker_client_address(const struct broker *b, unsigned listener, uint64_t node_id) {
        const struct cluster_node *node = cluster_node(&broker_metadata_state(b)->cluster, node_id);

        (void) listener;
        if (node_id == datadir_identity(b->datadir)->node_id)
                return b->advertise;
        return node && node->state != NODE_REMOVED && node->address[0] ? node->address : NULL;
}
