/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the group APIs share: who coordinates, and how a Kafka member is kept in an ordered group. */

#include "drmqd/core/kafka/lookup.h"

/* A member's details (state/groups/ordered/ordered.h). They are encoded in this order; a string is a blob that
 * includes its NUL, so that it can be read in place. */
struct kafka_member {
        const char *id;
        const char *instance; /* empty unless the member is static */
        const char *client_id;
        uint32_t rebalance_ms;
        /* Classic members only. The protocols are pairs of a string and a blob of metadata. */
        struct kafka_bytes protocols;
        struct kafka_bytes assignment;

        /* The fields from here on are stored only if there is a host. Members that early releases
         * have stored have none. */
        const char *host;
        /* KIP-848 members only. NULL is written as an empty string, which means none. */
        const char *assignor;
        const char *pattern;
        /* With a pattern: a bit for each of the member's topics, set if it has named that topic. */
        struct kafka_bytes named;
};

/* The epoch of a static KIP-848 member that has left and may come back. Its id is empty. */
#define KAFKA_EPOCH_STATIC_LEAVE (-2)
#define KAFKA_HOST_MAX (IO_REMOTE_MAX + 1)

void kafka_write_text(struct byte_writer *w, const char *text);
/* Returns "" and fails @b if there is no string. */
const char *kafka_read_text(struct byte_reader *b);
struct kafka_bytes kafka_read_bytes(struct byte_reader *b);

void kafka_member_write(struct byte_writer *w, const struct kafka_member *m);
/* The result points into @data. Fields that cannot be read are empty. */
struct kafka_member kafka_member_read(const void *data, size_t size);
/* The same for a member of an ordered group, which may also be a native one. */
struct kafka_member kafka_member_of(const struct ordered_member *m);
/* Finds a member by its Kafka member id. A static KIP-848 member is stored under its instance id. */
struct ordered_member *kafka_find_member(const struct ordered_group *g, const char *id);
/* Finds a KIP-848 member by its instance id, or by its member id if @instance is NULL. If both are
 * given, they must belong together. */
enum kafka_error kafka_find_consumer(const struct ordered_group *g,
                                     const char *id,
                                     const char *instance,
                                     struct ordered_member **ret);
/* Whether more of the group's members have asked for the range assignor than for the uniform one. */
bool kafka_prefers_range(const struct ordered_group *g);
/* Writes the client's address for kafka_member.host, such as "/10.0.0.1", and returns @host. */
const char *kafka_member_host(const struct kafka_call *call, char host[static KAFKA_HOST_MAX]);

struct ordered_group *kafka_find_group(const struct kafka_call *call, const char *name);
/* Whether the name is valid, and the client has its rights. */
enum kafka_error kafka_group_error(struct kafka_call *call, const char *group);
/* The same, and whether this node is the coordinator. */
enum kafka_error kafka_coordinator_error(struct kafka_call *call, const char *group);
/* Whether this node can coordinate groups. */
bool kafka_is_coordinator(const struct kafka_call *call);

struct kafka_assigned {
        struct kafka_uuid id;
        const char *name;
        int32_t *partitions;
        size_t n_partitions;
};

struct kafka_assignment {
        struct kafka_assigned *topics;
        size_t n_topics;
};

enum kafka_selection {
        KAFKA_OWNED,
        KAFKA_KEPT, /* owned and not revoked */
        KAFKA_TARGETED,
};

/* By topic, and then by number. */
void kafka_sort_partitions(const struct topic_partition **all, size_t n);
/* Lists a member's partitions by topic. Returns 0 or -ENOMEM. */
int kafka_list_assignment(struct kafka_call *call,
                          const struct ordered_group *g,
                          const struct ordered_member *m,
                          enum kafka_selection selection,
                          struct kafka_assignment *ret);
