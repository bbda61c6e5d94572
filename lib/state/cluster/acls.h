/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * ACLs as Kafka defines them, with Kafka's numbers. They are stored exactly as written, and their principals
 * need not exist. drmqd/core/conn/principal.c combines them with roles and rules (access.h).
 *
 * An ACL is logged as its principal, host and name, then one byte each for its resource type, pattern type,
 * operation and permission.
 */

#include "base/bytes.h"
#include "base/map.h"

#define ACL_TEXT_MAX 512u
/* The ACLs fit into one response together with the rules. */
#define ACLS_BYTES_MAX (4u << 20)
#define ACL_REVOCATION_SLOTS 251u
#define ACL_USER_PREFIX "User:"
#define ACL_GROUP_PREFIX "Group:"
#define ACL_CLUSTER_NAME "kafka-cluster"

struct state;

enum acl_resource {
        ACL_TOPIC = 2,
        ACL_GROUP = 3,
        ACL_CLUSTER = 4,
        ACL_TRANSACTION = 5,
        _ACL_RESOURCE_MAX = 8
};
enum acl_pattern { ACL_MATCH = 2, ACL_LITERAL = 3, ACL_PREFIXED = 4, _ACL_PATTERN_MAX };
enum acl_permission { ACL_DENY = 2, ACL_ALLOW = 3, _ACL_PERMISSION_MAX };
enum acl_operation {
        ACL_ALL = 2,
        ACL_READ,
        ACL_WRITE,
        ACL_CREATE,
        ACL_DELETE,
        ACL_ALTER,
        ACL_DESCRIBE,
        ACL_CLUSTER_ACTION,
        ACL_DESCRIBE_CONFIGS,
        ACL_ALTER_CONFIGS,
        ACL_IDEMPOTENT_WRITE,
        _ACL_OPERATION_MAX = 16,
};

struct acl_entry {
        struct map_node node, by_name;
        const char *principal, *host, *name;
        uint8_t resource, pattern, operation, permission;
        uint8_t host_class, network[16]; /* the parsed host of a stored ACL */
};

struct acls {
        struct map entries; /* by permission and principal */
        struct map by_name;
        size_t n_bytes; /* the sum of acl_bytes() */
        size_t n_with_host, n_host_denies;
        /* By hash of the principal: the access version that last took reading away. It is not stored. */
        uint64_t revoked[ACL_REVOCATION_SLOTS];
};

/* Each field may be NULL. User:* matches every client, and Group:* every client that has a group. */
struct acl_client {
        const char *user;
        const char *subject, *kafka_subject; /* two spellings of the subject of its certificate */
        /* The caller for whom a gateway acts. Nothing proves this, so only denies look at it. If it is not an IP
         * address, it is unknown, and the denies for all hosts apply. */
        const char *forwarded;
        const char *address; /* with a port */
        const char *groups;  /* of an outside user: names, each followed by a newline */
        /* An outside user whose groups are unknown may be in any group of its issuer, so all their denies apply. */
        bool has_unknown_groups;
};

/* Selects among the rules or ACLs that match a name. A prefixed ACL is passed as its prefix and a "*". */
struct pattern_filter {
        bool (*accepts)(const struct pattern_filter *f, const char *pattern);
};

void acls_init(struct acls *a);
void acls_done(struct acls *a);

/* Returns NULL if the ACL is valid. */
const char *acl_problem(const struct acl_entry *e);
/* Whether @host is "*", an IP address or a CIDR block. As in Kafka, any other host matches nothing. */
bool acl_host_is_valid(const char *host);
/* An upper bound for its size in a listing. */
size_t acl_bytes(const struct acl_entry *e);
bool acl_names_client(const struct acl_entry *e, const struct acl_client *c);
bool acl_matches_name(const struct acl_entry *e, const char *name);
/* The name after "User:", or NULL for another type of principal. */
const char *acl_user(const struct acl_entry *e);
/* Whether an ACL with this permission names exactly User:@user. @user may be NULL. */
bool acls_name(const struct acls *a, enum acl_permission permission, const char *user);
/* Whether any deny applies to one of the client's names. */
bool acls_deny_client(const struct acls *a, const struct acl_client *c);
/* Whether any deny applies only because the client's groups are unknown. */
bool acls_deny_unknown_groups(const struct acls *a, const struct acl_client *c);
/* Returns the next ACL that has all those fields of @filter that are not 0 or NULL. @previous is NULL at first.
 * It skips the ranges that cannot match, and adds the number of ACLs that it visits to @n_steps. */
const struct acl_entry *acls_next(const struct acls *a,
                                  const struct acl_entry *filter,
                                  const struct acl_entry *previous,
                                  size_t *n_steps);
/* Returns the stored ACL that equals @e, or NULL. */
struct acl_entry *acls_find(const struct acls *a, const struct acl_entry *e);
/* The operations in the ACLs that match, with bit N for operation N. Implied ones are not added.
 * @filter may be NULL, and is asked only about prefixed ACLs. */
unsigned acls_match(const struct acls *a,
                    const struct acl_client *c,
                    enum acl_permission permission,
                    enum acl_resource resource,
                    const char *name,
                    const struct pattern_filter *filter);
/* Whether the client may have lost a right to read after @version. */
bool acls_revoked_since(const struct acls *a, const struct acl_client *c, uint64_t version);

/* Writes one operation of an ENTRY_ADMIN. */
void acl_write(struct byte_writer *w, const struct acl_entry *e, bool adds);
/* Return: 0, also if nothing changes; -EBADMSG; -ENOMEM. */
int acls_apply(struct acls *a, struct byte_reader *b, bool adds, uint64_t version);
/* Removes the user's allow ACLs, so that a new user of that name does not inherit them. */
void acls_remove_user(struct acls *a, const char *user);

/* The section of a checkpoint: a count and the ACLs. */
bool acls_are_used(const struct state *s);
void acls_encode(const struct state *s, struct byte_writer *w);
int acls_decode(struct state *s, struct byte_reader *b);
