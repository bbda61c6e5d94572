/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/sqs/attempt.h"

#define LEASES_MAX 1024u /* of a partition */
#define READ_USEC (5 * USEC_PER_SEC)

struct found {
        struct drmq_receipt receipts[SQS_BATCH_MAX];
        uint32_t partitions[SQS_BATCH_MAX];
        size_t n;
};

static int find_leases(drmq_client *c, const char *topic, const char *member, struct found *f) {
        const struct drmq_lease_info *leases;
        const struct drmq_group_info *groups;
        size_t n;
        int r;

        r = drmq_group_leases(c, SQS_GROUP, LEASES_MAX, &leases, &n);
        if (r < 0)
                return r;
        for (const struct drmq_lease_info *l = leases; l < leases + n && f->n < SQS_BATCH_MAX; l++)
                if (streq(l->topic, topic) && streq(l->member_name, member)) {
                        f->partitions[f->n] = l->partition;
                        f->receipts[f->n++].lease =
                                (struct drmq_lease){ .offset = l->first_offset,
                                                     .delivery = l->n_deliveries };
                }
        if (f->n == 0)
                return 0;

        r = drmq_groups(c, SQS_GROUP, /* with_members= */ false, &groups, &n);
        if (r < 0)
                return r;
        for (const struct drmq_group_info *g = groups; g < groups + n; g++)
                for (size_t i = 0; i < f->n; i++)
                        if (g->partition == f->partitions[i] && streq(g->topic, topic)) {
                                f->receipts[i].shard = g->shard;
                                f->receipts[i].lease.partition_id = g->partition_id;
                                f->receipts[i].lease.group_id = g->group_id;
                                f->receipts[i].lease.n_resets = g->n_resets;
                        }
        return 0;
}

/* Returns 1, or 0 if the message no longer exists. */
static int visit(drmq_client *c,
                 const char *topic,
                 uint32_t partition,
                 const struct drmq_receipt *receipt,
                 attempt_visitor_t each,
                 void *userdata) {
        drmq_consumer *k = NULL;
        int r;

        r = drmq_consumer_new(c, &k);
        if (r >= 0)
                r = drmq_consumer_set_read_from(k, DRMQ_READ_LEADER, 0);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(k, false);
        if (r >= 0)
                r = drmq_consumer_subscribe(
                        k, topic, &partition, 1, DRMQ_FROM_OFFSET, (int64_t) receipt->lease.offset);
        if (r >= 0)
                r = drmq_consumer_poll(k, 1, READ_USEC);
        if (r == -ERANGE ||
            (r > 0 && drmq_message_offset(drmq_consumer_message(k, 0)) != receipt->lease.offset))
                r = 0;
        if (r > 0)
                each(drmq_consumer_message(k, 0), receipt, userdata);
        drmq_consumer_free(k);
        return r;
}

int attempt_replay(drmq_client *c,
                   const char *topic,
                   const char *member,
                   usec_t lease_usec,
                   attempt_visitor_t each,
                   void *userdata) {
        drmq_operation *op = NULL;
        struct found f = {};
        int r, n = 0;

        r = find_leases(c, topic, member, &f);
        if (r < 0 || f.n == 0)
                return r;
        r = drmq_receipts_extend(c, f.receipts, f.n, lease_usec, &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        for (size_t i = 0; r >= 0 && i < f.n; i++)
                if (drmq_operation_receipt_result(op, i) >= 0) {
                        r = visit(c, topic, f.partitions[i], f.receipts + i, each, userdata);
                        n += r > 0;
                }
        drmq_operation_free(op);
        return r < 0 ? r : n;
}
