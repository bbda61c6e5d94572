/* SPDX-License-Identifier: Apache-2.0 */

/* The rules for proto/requests.def that the compiler cannot check. test-permit.c tries each row's permission. */

#include "drmqd/core/front/relay-internal.h"
#include "drmqd/core/front/request-table.h"
#include "tests/lib/test.h"

static void check_rows(bool (*is_valid)(const struct request_type *t)) {
        unsigned n_invalid = 0;

        for (unsigned type = 0; type <= _FRAME_TYPE_MAX; type++) {
                const struct request_type *t = request_type_find((uint16_t) type);

                if (t && !is_valid(t)) {
                        printf("# check the row \"%s\" in lib/proto/requests.def\n", t->name);
                        n_invalid++;
                }
        }
        ASSERT_EQ(n_invalid, 0u);
}

static bool is_consistent(const struct request_type *t) {
        for (uint16_t earlier = 0; earlier < t->number; earlier++)
                if (request_type_find(earlier) && streq(request_type_find(earlier)->name, t->name))
                        return false;
        return !t->client == !t->what && (t->client || t->stages == 0) &&
               (!t->is_forwarded || (t->client && !t->peer)) && (!t->describe || t->is_change) &&
               (!t->checks_message || t->check || t->partition_right != 0);
}

TEST(names_are_unique_and_options_are_consistent) {
        check_rows(is_consistent);
}

static bool begins_with_error(const struct request_type *t) {
        const ProtobufCMessageDescriptor *d = response_descriptor(t->number);

        return !d || (d->n_fields > 0 && d->fields->descriptor == &drmq__proto__error__descriptor &&
                      d->fields->offset == offsetof(Drmq__Proto__ErrorResponse, error));
}

TEST(every_response_begins_with_its_error) {
        check_rows(begins_with_error);
}

static bool has_field(const ProtobufCMessageDescriptor *d, const char *name) {
        return protobuf_c_message_descriptor_get_field_by_name(d, name);
}

static bool names_partitions(const ProtobufCMessageDescriptor *d) {
        for (unsigned i = 0; i < d->n_fields; i++)
                if (d->fields[i].type == PROTOBUF_C_TYPE_MESSAGE &&
                    names_partitions(d->fields[i].descriptor))
                        return true;
        return has_field(d, "partition_id");
}

static bool is_exempt_from_relay(uint16_t type) {
        switch (type) {
        /* These are addressed to a shard, which the request names. */
        case FRAME_GROUPS:
        case FRAME_GROUP_RECEIVE:
        case FRAME_RESULT_WAIT:
        case FRAME_TRANSACTIONS:
        /* These go to shard 0, to the home of a transactional id, or to any node. */
        case FRAME_MIRROR_CHANGE:
        case FRAME_SPLIT:
        case FRAME_TRANSACTION:
        case FRAME_LOCATE:
        /* The client looks up the schedule's shard for each change. */
        case FRAME_SCHEDULE_CHANGE:
                return true;
        default:
                return false;
        }
}

static bool has_relay_rule(const struct request_type *t) {
        const ProtobufCMessageDescriptor *request = request_descriptor(t->number);
        const struct relay_type *rule = relay_type_find(t->number);

        if (t->partition_right != 0 && !(rule && rule->rows))
                return false;
        /* A table is checked only if its rows name partitions. */
        if (!rule)
                return !t->client ||
                       is_exempt_from_relay(t->number) ==
                               (names_partitions(request) || (t->check && !t->checks_message));
        return (!rule->rows || has_field(request, rule->rows)) &&
               (!rule->more_rows || has_field(request, rule->more_rows)) &&
               (!rule->results || has_field(response_descriptor(t->number), rule->results));
}

TEST(requests_that_name_partitions_are_relayed) {
        check_rows(has_relay_rule);
}
