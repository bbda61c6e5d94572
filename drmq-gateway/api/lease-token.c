/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/api/lease-token.h"

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/text/base64.h"
#include "base/text/format.h"

struct token {
        le32_t shard, n_resets, delivery;
        le64_t partition_id, group_id, offset;
        le32_t checksum;
};

static uint32_t token_checksum(const struct token *t, const char *group, const char *topic) {
        uint32_t crc = crc32c(0, t, offsetof(struct token, checksum));

        crc = crc32c(crc, group, strlen(group) + 1);
        return crc32c(crc, topic, strlen(topic));
}

void lease_token_put(struct writer *w,
                     const char *group,
                     const char *topic,
                     const struct drmq_receipt *receipt) {
        struct token t = {
                .shard = le32_of((uint32_t) receipt->shard),
                .n_resets = le32_of(receipt->lease.n_resets),
                .delivery = le32_of(receipt->lease.delivery),
                .partition_id = le64_of(receipt->lease.partition_id),
                .group_id = le64_of(receipt->lease.group_id),
                .offset = le64_of(receipt->lease.offset),
        };

        t.checksum = le32_of(token_checksum(&t, group, topic));
        writer_put_base64(w, &t, sizeof(t));
}

bool lease_token_parse(const char *text,
                       size_t n,
                       const char *group,
                       const char *topic,
                       struct drmq_receipt *ret) {
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        size_t n_bytes = 0;
        struct token t;

        if (base64_decode(text, n, &bytes, &n_bytes) < 0 || n_bytes != sizeof(t))
                return false;
        memcpy(&t, bytes, sizeof(t));
        *ret = (struct drmq_receipt){
                .shard = le32_get(t.shard),
                .lease = {
                        .partition_id = le64_get(t.partition_id),
                        .group_id = le64_get(t.group_id),
                        .offset = le64_get(t.offset),
                        .n_resets = le32_get(t.n_resets),
                        .delivery = le32_get(t.delivery),
                },
        };
        return le32_get(t.checksum) == token_checksum(&t, group, topic);
}
