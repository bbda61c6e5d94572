/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/acls.h"

#include <arpa/inet.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/parse.h"
#include "state/state.h"

#define PRINCIPAL_BYTES (sizeof(ACL_USER_PREFIX) + ACL_TEXT_MAX)
#define ROW_OVERHEAD_BYTES 72u

static struct acl_entry *entry_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct acl_entry, node) : NULL;
}

static int compare_scope(const struct acl_entry *x, const struct acl_entry *y) {
        const int r = CMP(x->permission, y->permission) ?: strcmp(x->principal, y->principal);

        return r ?: CMP(x->resource, y->resource) ?: CMP(x->pattern, y->pattern);
}

static int compare(const void *key, const struct map_node *n) {
        const struct acl_entry *x = key, *y = CONTAINER_OF(n, struct acl_entry, node);
        const int r = compare_scope(x, y) ?: strcmp(x->name, y->name);

        return r ?: CMP(x->operation, y->operation) ?: strcmp(x->host, y->host);
}

void acls_init(struct acls *a) {
        *a = (struct acls){ 0 };
        map_init(&a->entries, compare);
}

static void entry_free(struct acls *a, struct acl_entry *e) {
        map_remove(&a->entries, &e->node);
        a->n_bytes -= acl_bytes(e);
        a->n_with_host -= !streq(e->host, "*");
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
                return "The principal must have the form User:NAME";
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

bool acl_names_client(const struct acl_entry *e, const struct acl_client *c) {
        const char *user = acl_user(e);

        return user && (streq(user, "*") || (c->user && streq(user, c->user)) ||
                        (c->subject && streq(user, c->subject)));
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

/* @host is "*", an IP address or a CIDR block. As in Kafka, a host name matches nothing. */
static bool host_matches(const char *host, const char *address) {
        const char *slash = strchr(host, '/');
        uint8_t wanted[16], actual[16];
        uint64_t n_bits, prefix;

        if (streq(host, "*"))
                return true;
        if (!address ||
            !(address[0] == '[' ? parse_ip(address + 1, strcspn(address + 1, "%]"), actual)
                                : parse_ip(address, strcspn(address, ":"), actual)))
                return false;
        prefix = n_bits = parse_ip(host, strcspn(host, "/"), wanted);
        if (n_bits == 0 || (slash && parse_uint64(slash + 1, &prefix) < 0) || prefix > n_bits)
                return false;
        for (unsigned i = 0; i < 128 - n_bits + prefix; i++)
                if ((wanted[i / 8] ^ actual[i / 8]) & 0x80 >> i % 8)
                        return false;
        return true;
}

/* Returns the first ACL of the user with this permission, or NULL. */
static struct acl_entry *
first_of(const struct acls *a, enum acl_permission permission, const char *user) {
        char principal[PRINCIPAL_BYTES] = ACL_USER_PREFIX;
        const struct acl_entry key = {
                .principal = principal, .host = "", .name = "", .permission = (uint8_t) permission
        };
        struct acl_entry *e;

        if (!user)
                return NULL;
        memcpy(principal + strlen(ACL_USER_PREFIX), user, strnlen(user, ACL_TEXT_MAX));
        e = entry_of(map_find_ge(&a->entries, &key));
        return e && e->permission == permission && streq(e->principal, principal) ? e : NULL;
}

bool acls_name(const struct acls *a, enum acl_permission permission, const char *user) {
        return first_of(a, permission, user);
}

/* Adds the operations of the ACLs that have exactly @name. Returns whether a longer name starts with it. */
static bool collect(const struct acls *a,
                    struct acl_entry key,
                    const char *name,
                    const char *address,
                    unsigned *operations) {
        key.name = name;
        for (const struct acl_entry *e = entry_of(map_find_ge(&a->entries, &key));
             e && compare_scope(e, &key) == 0;
             e = entry_of(map_next(&e->node))) {
                if (!streq(e->name, name))
                        return strncmp(e->name, name, strlen(name)) == 0;
                if (host_matches(e->host, address))
                        *operations |= 1u << e->operation;
        }
        return false;
}

unsigned acls_match(const struct acls *a,
                    const struct acl_client *c,
                    enum acl_permission permission,
                    enum acl_resource resource,
                    const char *name) {
        const char *const users[] = { "*", c->user, c->subject };
        struct acl_entry key = { .host = "",
                                 .resource = (uint8_t) resource,
                                 .permission = (uint8_t) permission };
        char prefix[ACL_TEXT_MAX + 1];
        unsigned operations = 0;

        for (size_t i = 0; i < ELEMENTSOF(users); i++) {
                const struct acl_entry *first = first_of(a, permission, users[i]);

                if (!first)
                        continue;
                key.principal = first->principal;
                key.pattern = ACL_LITERAL;
                (void) collect(a, key, name, c->address, &operations);
                (void) collect(a, key, "*", c->address, &operations);
                key.pattern = ACL_PREFIXED;
                for (size_t n = 0; n < ACL_TEXT_MAX && name[n]; n++) {
                        prefix[n] = name[n];
                        prefix[n + 1] = '\0';
                        if (!collect(a, key, prefix, c->address, &operations))
                                break;
                }
        }
        return operations;
}

static size_t slot_of(const char *user) {
        return crc32c(0, user, strlen(user)) % ACL_REVOCATION_SLOTS;
}

bool acls_revoked_since(const struct acls *a, const struct acl_client *c, uint64_t version) {
        return a->revoked[slot_of("*")] > version ||
               (c->user && a->revoked[slot_of(c->user)] > version) ||
               (c->subject && a->revoked[slot_of(c->subject)] > version);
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

        e = entry_of(map_find(&a->entries, &key));
        if (adds == (e != NULL))
                return 0;
        if (adds == (key.permission == ACL_DENY) &&
            (key.operation == ACL_ALL || key.operation == ACL_READ))
                a->revoked[slot_of(acl_user(&key) ?: "")] = version;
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
        (void) map_insert(&a->entries, e, &e->node, NULL);
        a->n_bytes += acl_bytes(e);
        a->n_with_host += !streq(e->host, "*");
        return 0;
}

void acls_remove_user(struct acls *a, const char *user) {
        for (struct acl_entry *e; (e = first_of(a, ACL_ALLOW, user));)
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
        s->access.acls.revoked[slot_of("*")] = s->access.version;
        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = acls_apply(&s->access.acls, b, /* adds= */ true, s->access.version);
        return r;
}
