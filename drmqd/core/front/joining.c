/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/joining.h"

#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/core.h"

bool joining_may(const struct check *k, const struct request_type *row, const void *message) {
        static const uint16_t types[] = { FRAME_NODES, FRAME_METRICS, FRAME_CONFIG };

        if (row == request_type_find(FRAME_NODE_CHANGE)) {
                const Drmq__Proto__NodeChangeRequest *q = message;

                return q->change == DRMQ__PROTO__NODE_CHANGE__NODE_ADD ||
                       (q->change == DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE &&
                        !peers_is_up(k->conn->broker->peers, q->node_id));
        }
        for (size_t i = 0; i < ELEMENTSOF(types); i++)
                if (row == request_type_find(types[i]))
                        return true;
        return false;
}
