/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/request-table.h"

#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/front/permit-rules.h"
#include "drmqd/core/front/rotate.h"

#define PERMIT_ROLE(text, lowest) .what = (text), .role = (lowest)
#define PERMIT_PARTITIONS(text, right)                                                             \
        PERMIT_ROLE(text, ROLE_USER), .partition_right = (right), .checks_message = true
#define PERMIT_CHECK_TABLE(text, lowest, function) PERMIT_ROLE(text, lowest), .check = (function)
#define PERMIT_CHECK(...) PERMIT_CHECK_TABLE(__VA_ARGS__), .checks_message = true

static const struct request_type types[_FRAME_TYPE_MAX] = {
#define OTHER_FRAME(n, type, label, ...) [type] = { .number = (n), .name = (label), __VA_ARGS__ },
#define PEER_REQUEST(n, type, label, q, a, handler) OTHER_FRAME(n, type, label, .peer = (handler))
#define CLIENT_REQUEST(n, type, label, q, a, handler, permission, relay, ...)                      \
        OTHER_FRAME(n, type, label, .client = (handler), PERMIT_##permission, __VA_ARGS__)
#include "proto/requests.def"
};

const struct request_type *request_type_find(uint16_t type) {
        return type < _FRAME_TYPE_MAX && types[type].name ? types + type : NULL;
}

const char *request_type_label(uint16_t type) {
        const struct request_type *t = request_type_find(type);

        return t && !t->is_notice ? t->name : NULL;
}
