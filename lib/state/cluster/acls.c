/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/acls.h"

#include <arpa/inet.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/parse.h"
#include "state/cluster/outside.h"
#include "state/state.h"

#define PRINCIPAL_BYTES (sizeof(ACL_GROUP_PREFIX) + ACL_TEXT_MAX)
#define ROW_OVERHEAD_BYTES 72u

/* acl_entry.host_class. A network has HOST_NETWORK plus the length of its IPv6 prefix. */
enum { HOST_ANY = 1, HOST_NETWORK, HOST_INVALID = UINT8_MAX };

/* The two indexes. Each is a list of fields, so a search can compare only the first few. */

struct field {
        size_t offset, size; /* a string has size 0 */
};
#define TEXT(member)                                                                               \
        { offsetof(struct acl_entry, member), 0 }
#define BYTES(member)                                                                              \
        { offsetof(struct acl_entry, member), sizeof((struct acl_entry){}.member) }

static const struct field principal_order[] = {
        BYTES(permission), TEXT(principal),  BYTES(resource), BYTES(pattern),
        TEXT(name),        BYTES(operation), TEXT(host),
};
static const struct field name_order[] = {
        BYTES(resource),  BYTES(pattern),    TEXT(name),     BYTES(permission), TEXT(principal),
        BYTES(operation), BYTES(host_class), BYTES(network), TEXT(host),
};
/* Numbers of fields in name_order[]. */
enum { TO_PATTERN = 2, TO_NAME, TO_PERMISSION, TO_PRINCIPAL, TO_OPERATION, TO_CLASS, TO_NETWORK };

/* A key: the place just before or after the ACLs that have the first fields of @e, or exactly @e. */
struct place {
        const struct acl_entry *e;
        size_t n_fields;
        enum { BEFORE = -1, AT, AFTER } side;
};

static const char *text_of(const struct acl_entry *e, struct field f) {
        return *(const char *const *) ((const char *) e + f.offset);
}

static int compare_fields(const struct field *f,
                          size_t n,
                          const struct acl_entry *x,
                          const struct acl_entry *y) {
        int r = 0;

        for (; r == 0 && n > 0; n--, f++) {
                const uint8_t *a = (const uint8_t *) x + f->offset,
                              *b = (const uint8_t *) y + f->offset;

                r = f->size == 1  ? *a - *b
                    : f->size > 0 ? memcmp(a, b, f->size)
                                  : strcmp(text_of(x, *f), text_of(y, *f));
        }
        return r;
}

static int compare_principals(const void *key, const struct map_node *n) {
        const struct place *p = key;

        return compare_fields(
                       principal_order, p->n_fields, p->e, CONTAINER_OF(n, struct acl_entry, node))
                       ?: (int) p->side;
}

static int compare_names(const void *key, const struct map_node *n) {
        const struct place *p = key;

        return compare_fields(
                       name_order, p->n_fields, p->e, CONTAINER_OF(n, struct acl_entry, by_name))
                       ?: (int) p->side;
}

static struct acl_entry *entry_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct acl_entry, node) : NULL;
}

/* Returns the first ACL from a place in one of the indexes, or NULL. */
static struct acl_entry *seek(const struct acls *a, bool by_name, struct place p) {
        const struct map_node *n = map_find_ge(by_name ? &a->by_name : &a->entries, &p);

        return n && by_name ? CONTAINER_OF(n, struct acl_entry, by_name) : entry_of(n);
}

static bool starts_like(const struct acl_entry *e, const struct acl_entry *key, size_t n_fields) {
        return e && compare_fields(name_order, n_fields, e, key) == 0;
}

struct acl_entry *acls_find(const struct acls *a, const struct acl_entry *e) {
        return entry_of(
                map_find(&a->entries, &(struct place){ e, ELEMENTSOF(principal_order), AT }));
}

void acls_init(struct acls *a) {
        *a = (struct acls){ 0 };
        map_init(&a->entries, compare_principals);
        map_init(&a->by_name, compare_names);
}

static void entry_free(struct acls *a, struct acl_entry *e) {
        map_remove(&a->entries, &e->node);
        map_remove(&a->by_name, &e->by_name);
        a->n_bytes -= acl_bytes(e);
        a->n_with_host -= e->host_class != HOST_ANY;
        a->n_host_denies -= e->host_class != HOST_ANY && e->permission == ACL_DENY;
        mem_free((char *) e->principal);
        mem_free((char *) e->host);
        mem_free((char *) e->name);
        mem_free(e);
}

void acls_done(struct acls *a) {
        MAP_FOREACH(&a->entries, n)
                entry_free(a, entry_of(n));
}

static bool text_is_valid(const char *s) {
        if (!s || !s[0] || strlen(s) > ACL_TEXT_MAX)
                return false;
        for (; *s; s++)
                if ((unsigned char) *s < ' ' || *s == 0x7f)
                        return false;
        return true;
}

const char *acl_problem(const struct acl_entry *e) {
        if (!text_is_valid(e->principal) || !text_is_valid(e->host) || !text_is_valid(e->name))
                return "The principal, host and name of an ACL need 1 to 512 bytes without control characters";
        if (!strchr(e->principal, ':'))
                return "The principal must have the form User:NAME or Group:NAME";
        if (e->resource < ACL_TOPIC || e->resource >= _ACL_RESOURCE_MAX)
                return "The resource must be topic, group, cluster, transactional-id, delegation-token or user";
        if (e->resource == ACL_CLUSTER && !streq(e->name, ACL_CLUSTER_NAME))
                return "The name of the cluster must be " ACL_CLUSTER_NAME;
        if (e->pattern != ACL_LITERAL && e->pattern != ACL_PREFIXED)
                return "The pattern type must be literal or prefixed";
        if (e->operation < ACL_ALL || e->operation >= _ACL_OPERATION_MAX)
                return "The operation is not valid. See: drmqctl help acl add";
        if (e->permission != ACL_ALLOW && e->permission != ACL_DENY)
                return "The permission must be allow or deny";
        return NULL;
}

size_t acl_bytes(const struct acl_entry *e) {
        return ROW_OVERHEAD_BYTES + strlen(e->principal) + strlen(e->host) + strlen(e->name);
}

/* Matching */

const char *acl_user(const struct acl_entry *e) {
        const size_t n = strlen(ACL_USER_PREFIX);

        return strncmp(e->principal, ACL_USER_PREFIX, n) == 0 ? e->principal + n : NULL;
}

/* Iterates over the principals of a client. Zero-initialize it. */
struct principals {
        size_t n_done, group_offset;
        char text[PRINCIPAL_BYTES];
};

static const char *
spell(char dest[static PRINCIPAL_BYTES], const char *type, const char *name, size_t n) {
        char *p = mempcpy(dest, type, strlen(type));

        /* A name that is truncated here is still too long to match an ACL. */
        *(char *) mempcpy(p, name, MIN(n, (size_t) ACL_TEXT_MAX)) = '\0';
        return dest;
}

static const char *next_principal(const struct acl_client *c, struct principals *p) {
        const char *const users[] = { "*", c->user, c->subject, c->kafka_subject };
        const char *name;
        size_t n;

        while (p->n_done < ELEMENTSOF(users))
                if ((name = users[p->n_done++]))
                        return spell(p->text, ACL_USER_PREFIX, name, strlen(name));
        if (!c->groups || !c->groups[p->group_offset])
                return NULL;
        if (p->n_done++ == ELEMENTSOF(users))
                return ACL_GROUP_PREFIX "*";
        name = c->groups + p->group_offset;
        n = strcspn(name, "\n");
        p->group_offset += n + (name[n] != '\0');
        return spell(p->text, ACL_GROUP_PREFIX, name, n);
}

/* The name after "Group:" in a deny, or NULL. @e may be NULL. */
static const char *denied_group(const struct acl_entry *e) {
        const size_t n = strlen(ACL_GROUP_PREFIX);

        return e && e->permission == ACL_DENY && strncmp(e->principal, ACL_GROUP_PREFIX, n) == 0
                       ? e->principal + n
                       : NULL;
}

static bool denies_unknown_groups(const struct acl_entry *e, const struct acl_client *c) {
        const char *group = c->has_unknown_groups ? denied_group(e) : NULL;

        return group && (streq(group, "*") || (int) group_issuer(group) == user_issuer(c->user));
}

bool acl_names_client(const struct acl_entry *e, const struct acl_client *c) {
        struct principals all = {};

        if (denies_unknown_groups(e, c))
                return true;
        for (const char *principal; (principal = next_principal(c, &all));)
                if (streq(principal, e->principal))
                        return true;
        return false;
}

bool acl_matches_name(const struct acl_entry *e, const char *name) {
        if (e->pattern == ACL_PREFIXED)
                return strncmp(name, e->name, strlen(e->name)) == 0;
        return streq(e->name, "*") || streq(e->name, name);
}

/* Maps IPv4 into IPv6. Returns the number of bits in the address as written, or 0 if it is none. */
static unsigned parse_ip(const char *s, size_t n, uint8_t ret[static 16]) {
        char text[INET6_ADDRSTRLEN];

        (void) snprintf(text, sizeof(text), "%.*s", (int) n, s);
        if (inet_pton(AF_INET6, text, ret) == 1)
                return 128;
        memset(ret, 0, 10);
        ret[10] = ret[11] = 0xff;
        return inet_pton(AF_INET, text, ret + 12) == 1 ? 32 : 0;
}

static void mask_network(struct acl_entry *e) {
        const unsigned n_bits = e->host_class - HOST_NETWORK;

        for (unsigned i = n_bits / 8; i < sizeof(e->network); i++)
                e->network[i] &= i == n_bits / 8 ? (uint8_t) (0xff00 >> n_bits % 8) : 0;
}

static void parse_host(struct acl_entry *e) {
        const char *slash = strchr(e->host, '/');
        const uint64_t n_bits = parse_ip(e->host, strcspn(e->host, "/"), e->network);
        uint64_t prefix = n_bits;

        if (n_bits == 0 || (slash && parse_uint64(slash + 1, &prefix) < 0) || prefix > n_bits) {
                e->host_class = streq(e->host, "*") ? HOST_ANY : HOST_INVALID;
                memset(e->network, 0, sizeof(e->network));
                return;
        }
        e->host_class = (uint8_t) (HOST_NETWORK + 128 - n_bits + prefix);
        mask_network(e);
}

bool acl_host_is_valid(const char *host) {
        struct acl_entry e = { .host = host };

        parse_host(&e);
        return e.host_class != HOST_INVALID;
}

/* Whether an ACL that differs from @e only in its network contains the first @n characters of @address.
 * Return: 1; 0; -EINVAL it is not an IP address. */
static int has_network(const struct acls *a, struct acl_entry e, const char *address, size_t n) {
        if (parse_ip(address, n, e.network) == 0)
                return -EINVAL;
        mask_network(&e);
        return starts_like(seek(a, true, (struct place){ &e, TO_NETWORK, BEFORE }), &e, TO_NETWORK);
}

/* Whether the client is on one of the hosts of the ACLs that are like @e, with prefixes of the same length. */
static bool
class_matches(const struct acls *a, const struct acl_entry *e, const struct acl_client *c) {
        const char *address = c->address;

        if (e->host_class == HOST_ANY || e->host_class == HOST_INVALID)
                return e->host_class == HOST_ANY;
        if (e->permission == ACL_DENY && c->forwarded &&
            has_network(a, *e, c->forwarded, strcspn(c->forwarded, "%")) != 0)
                return true;
        return address &&
               (address[0] == '[' ? has_network(a, *e, address + 1, strcspn(address + 1, "%]"))
                                  : has_network(a, *e, address, strcspn(address, ":"))) > 0;
}

/* Returns the first ACL of the principal with this permission, or NULL. */
static struct acl_entry *
first_of(const struct acls *a, enum acl_permission permission, const char *principal) {
        const struct acl_entry key = { .principal = principal, .permission = (uint8_t) permission };
        struct acl_entry *e = seek(a, false, (struct place){ &key, 2, BEFORE });

        return e && e->permission == permission && streq(e->principal, principal) ? e : NULL;
}

bool acls_name(const struct acls *a, enum acl_permission permission, const char *user) {
        char text[PRINCIPAL_BYTES];

        return user && first_of(a, permission, spell(text, ACL_USER_PREFIX, user, strlen(user)));
}

bool acls_deny_unknown_groups(const struct acls *a, const struct acl_client *c) {
        const struct acl_entry key = { .principal = ACL_GROUP_PREFIX, .permission = ACL_DENY };

        if (!c->has_unknown_groups)
                return false;
        for (const struct acl_entry *e = seek(a, false, (struct place){ &key, 2, BEFORE });
             denied_group(e);
             e = seek(a, false, (struct place){ e, 2, AFTER }))
                if (denies_unknown_groups(e, c))
                        return true;
        return false;
}

bool acls_deny_client(const struct acls *a, const struct acl_client *c) {
        struct principals all = {};

        for (const char *principal; (principal = next_principal(c, &all));)
                if (first_of(a, ACL_DENY, principal))
                        return true;
        return acls_deny_unknown_groups(a, c);
}

/* Adds the operations of the client's ACLs that have exactly @name. Returns whether any name starts with it.
 * It searches once for each operation and length of a prefix, however many hosts there are. */
static bool collect(const struct acls *a,
                    struct acl_entry key,
                    const char *name,
                    const struct acl_client *c,
                    unsigned *operations) {
        const struct acl_entry *e;

        key.name = name;
        e = seek(a, true, (struct place){ &key, TO_NAME, BEFORE });
        if (!starts_like(e, &key, TO_NAME))
                return starts_like(e, &key, TO_PATTERN) &&
                       strncmp(e->name, name, strlen(name)) == 0;
        for (struct principals all = {}; (key.principal = next_principal(c, &all));)
                for (e = seek(a, true, (struct place){ &key, TO_PRINCIPAL, BEFORE });
                     starts_like(e, &key, TO_PRINCIPAL);
                     e = seek(a, true, (struct place){ e, TO_CLASS, AFTER }))
                        if (!(*operations & 1u << e->operation) && class_matches(a, e, c))
                                *operations |= 1u << e->operation;
        if (!c->has_unknown_groups)
                return true;
        key.principal = ACL_GROUP_PREFIX;
        for (e = seek(a, true, (struct place){ &key, TO_PRINCIPAL, BEFORE });
             starts_like(e, &key, TO_PERMISSION) && denied_group(e);
             e = seek(a, true, (struct place){ e, TO_CLASS, AFTER }))
                if (denies_unknown_groups(e, c) && class_matches(a, e, c))
                        *operations |= 1u << e->operation;
        return true;
}

unsigned acls_match(const struct acls *a,
                    const struct acl_client *c,
                    enum acl_permission permission,
                    enum acl_resource resource,
                    const char *name,
                    const struct pattern_filter *filter) {
        struct acl_entry key = { .resource = (uint8_t) resource,
                                 .pattern = ACL_LITERAL,
                                 .permission = (uint8_t) permission };
        char prefix[ACL_TEXT_MAX + 2];
        unsigned operations = 0;

        (void) collect(a, key, name, c, &operations);
        (void) collect(a, key, "*", c, &operations);
        key.pattern = ACL_PREFIXED;
        for (size_t n = 0; n < ACL_TEXT_MAX && name[n]; n++) {
                prefix[n] = name[n];
                memcpy(prefix + n + 1, "*", sizeof("*"));
                if (filter && !filter->accepts(filter, prefix))
                        continue;
                prefix[n + 1] = '\0';
                if (!collect(a, key, prefix, c, &operations))
                        break;
        }
        return operations;
}

static bool filter_has(const struct acl_entry *filter, struct field f) {
        if (f.size == 1)
                return ((const uint8_t *) filter)[f.offset] != 0;
        return f.size == 0 ? text_of(filter, f) : filter->host;
}

const struct acl_entry *acls_next(const struct acls *a,
                                  const struct acl_entry *filter,
                                  const struct acl_entry *previous,
                                  size_t *n_steps) {
        const bool by_name = filter->name;
        const struct field *order = by_name ? name_order : principal_order;
        const size_t n = by_name ? ELEMENTSOF(name_order) : ELEMENTSOF(principal_order);
        struct place next = { previous, previous ? n : 0, previous ? AFTER : BEFORE };
        struct acl_entry wanted = *filter, key;

        if (wanted.host)
                parse_host(&wanted);
        for (const struct acl_entry *e; (e = seek(a, by_name, next));) {
                size_t i = 0;
                int r = 0;

                ++*n_steps;
                while (i < n && (!filter_has(&wanted, order[i]) ||
                                 (r = compare_fields(order + i, 1, e, &wanted)) == 0))
                        i++;
                if (i == n)
                        return e;
                /* Go on to the wanted value of this field, or if that has passed, to the next value of an earlier one. */
                key = *e;
                memcpy((char *) &key + order[i].offset,
                       (char *) &wanted + order[i].offset,
                       order[i].size ?: sizeof(char *));
                next = r < 0 ? (struct place){ &key, i + 1, BEFORE }
                             : (struct place){ &key, i, AFTER };
        }
        return NULL;
}

static size_t slot_of(const char *principal) {
        return crc32c(0, principal, strlen(principal)) % ACL_REVOCATION_SLOTS;
}

bool acls_revoked_since(const struct acls *a, const struct acl_client *c, uint64_t version) {
        struct principals all = {};

        for (const char *principal; (principal = next_principal(c, &all));)
                if (a->revoked[slot_of(principal)] > version)
                        return true;
        return c->has_unknown_groups &&
               (a->revoked[slot_of(ACL_GROUP_PREFIX "*")] > version ||
                a->revoked[slot_of(issuer_section(group_issuer(c->user)))] > version);
}

/* The log and the checkpoint */

static void write_fields(struct byte_writer *w, const struct acl_entry *e) {
        byte_writer_string(w, e->principal);
        byte_writer_string(w, e->host);
        byte_writer_string(w, e->name);
        byte_writer_u8(w, e->resource);
        byte_writer_u8(w, e->pattern);
        byte_writer_u8(w, e->operation);
        byte_writer_u8(w, e->permission);
}

void acl_write(struct byte_writer *w, const struct acl_entry *e, bool adds) {
        byte_writer_u8(w, ADMIN_ACCESS);
        byte_writer_u8(w, adds ? ACCESS_OP_ACL : ACCESS_OP_ACL_REMOVE);
        write_fields(w, e);
}

int acls_apply(struct acls *a, struct byte_reader *b, bool adds, uint64_t version) {
        _cleanup_(mem_freep) char *principal = byte_reader_string(b, ACL_TEXT_MAX);
        _cleanup_(mem_freep) char *host = byte_reader_string(b, ACL_TEXT_MAX);
        _cleanup_(mem_freep) char *name = byte_reader_string(b, ACL_TEXT_MAX);
        struct acl_entry key = { .principal = principal, .host = host, .name = name }, *e;

        key.resource = byte_reader_u8(b);
        key.pattern = byte_reader_u8(b);
        key.operation = byte_reader_u8(b);
        key.permission = byte_reader_u8(b);
        if (b->failed)
                return byte_reader_result(b);
        if (acl_problem(&key))
                return -EBADMSG;

        e = acls_find(a, &key);
        if (adds == (e != NULL))
                return 0;
        if (adds == (key.permission == ACL_DENY) &&
            (key.operation == ACL_ALL || key.operation == ACL_READ)) {
                a->revoked[slot_of(principal)] = version;
                /* The name of an issuer's section stands for its users whose groups are unknown. */
                if (denied_group(&key))
                        a->revoked[slot_of(issuer_section(group_issuer(denied_group(&key))))] =
                                version;
        }
        if (e) {
                entry_free(a, e);
                return 0;
        }

        e = new0(struct acl_entry, 1);
        if (!e)
                return -ENOMEM;
        *e = key;
        e->principal = TAKE_PTR(principal);
        e->host = TAKE_PTR(host);
        e->name = TAKE_PTR(name);
        parse_host(e);
        (void) map_insert(
                &a->entries, &(struct place){ e, ELEMENTSOF(principal_order), AT }, &e->node, NULL);
        (void) map_insert(
                &a->by_name, &(struct place){ e, ELEMENTSOF(name_order), AT }, &e->by_name, NULL);
        a->n_bytes += acl_bytes(e);
        a->n_with_host += e->host_class != HOST_ANY;
        a->n_host_denies += e->host_class != HOST_ANY && e->permission == ACL_DENY;
        return 0;
}

void acls_remove_user(struct acls *a, const char *user) {
        char principal[PRINCIPAL_BYTES];

        (void) spell(principal, ACL_USER_PREFIX, user, strlen(user));
        for (struct acl_entry *e; (e = first_of(a, ACL_ALLOW, principal));)
                entry_free(a, e);
}

bool acls_are_used(const struct state *s) {
        return s->access.acls.entries.n_nodes > 0;
}

void acls_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->access.acls.entries.n_nodes);
        MAP_FOREACH(&s->access.acls.entries, n)
                write_fields(w, entry_of(n));
}

int acls_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        /* A checkpoint does not say whose ACLs were removed. */
        s->access.acls.revoked[slot_of(ACL_USER_PREFIX "*")] = s->access.version;
        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = acls_apply(&s->access.acls, b, /* adds= */ true, s->access.version);
        return r;
}
