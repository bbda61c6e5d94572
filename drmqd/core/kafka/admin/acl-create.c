/* SPDX-License-Identifier: Apache-2.0 */
/* CreateAcls. */

#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"

struct creations {
        struct acl *all;
        size_t n_all;
};
KAFKA_SCHEMA_OF(create_request, creations, KAFKA_STRUCTS(all, acl_request))
KAFKA_SCHEMA_OF(created,
                acl,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true))
KAFKA_SCHEMA(creations, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, created))

static int respond(struct kafka_call *call) {
        const struct creations *q = call->body;

        for (size_t i = 0; i < q->n_all; i++)
                kafka_user_item_finish(call, &q->all[i].item);
        return kafka_respond(call, q);
}

static int create(struct kafka_call *call) {
        const struct creations *q = call->body;
        struct acl **valid = kafka_new(call, struct acl *, q->n_all);
        struct kafka_item whole = {};
        const struct access *users = kafka_users(call, &whole);
        size_t n = 0;
        int r;

        if (!valid)
                return -ENOMEM;
        for (struct acl *a = q->all; a < q->all + q->n_all; a++) {
                const struct acl_entry e = acl_to_entry(a);

                a->item = whole;
                if (users && (a->item.message = acl_problem(&e)))
                        a->item.error = KAFKA_INVALID_REQUEST;
                else if (users)
                        valid[n++] = a;
        }
        r = kafka_change_acls(call, /* adds= */ true, valid, n);
        if (r < 0)
                return r;
        return kafka_then(call, respond, KAFKA_CHANGE_USEC);
}

static int handle_create(struct kafka_call *call) {
        return kafka_admin_begin(call, create);
}

const struct kafka_api kafka_acl_create_apis[] = {
        { .wire = { "CreateAcls", 30, 0, 3, 2, create_request_schema, creations_schema },
          .handle = handle_create },
        {},
};
