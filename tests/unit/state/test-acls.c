/* SPDX-License-Identifier: Apache-2.0 */

/* The indexes of ACLs: what they find, and how much work that takes. */

#include <stdio.h>

#include "state/cluster/acls.h"
#include "tests/lib/test.h"

#define N_HOSTS 4000u

static void add(struct acls *a, struct acl_entry e) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct byte_reader r;

        e.resource = e.resource ?: ACL_TOPIC;
        e.pattern = e.pattern ?: ACL_LITERAL;
        e.operation = e.operation ?: ACL_READ;
        e.permission = e.permission ?: ACL_DENY;
        e.name = e.name ?: "t";
        e.host = e.host ?: "*";
        byte_writer_init(&w, 4096);
        acl_write(&w, &e, /* adds= */ true);
        byte_reader_init(&r, w.data + 2, w.size - 2);
        ASSERT_OK(acls_apply(a, &r, /* adds= */ true, /* version= */ 2));
}

static bool is_denied(const struct acls *a, struct acl_client c) {
        return acls_match(a, &c, ACL_DENY, ACL_TOPIC, "t", /* filter= */ NULL) != 0;
}

static map_compare_t real_compare;
static unsigned n_comparisons;

static int counting_compare(const void *key, const struct map_node *n) {
        n_comparisons++;
        return real_compare(key, n);
}

static void add_hosts(struct acls *a) {
        char host[32];

        acls_init(a);
        for (unsigned i = 0; i < N_HOSTS; i++) {
                (void) snprintf(host,
                                sizeof(host),
                                i % 2 ? "10.%u.%u.0/24" : "10.%u.%u.7",
                                i / 250,
                                i % 250);
                add(a, (struct acl_entry){ .principal = "User:u", .host = host });
        }
}

TEST(a_check_searches_among_thousands_of_hosts) {
        static const struct {
                const char *address;
                bool is_denied;
        } cases[] = {
                { "10.0.0.7:1", true },          { "10.0.0.8:1", false },
                { "10.15.249.200:1", true },     { "10.16.1.1:1", false },
                { "[::ffff:10.3.3.3]:1", true }, { "[::1]:1", false },
        };
        _cleanup_(acls_done) struct acls a = {};

        add_hosts(&a);
        real_compare = a.by_name.compare;
        a.by_name.compare = counting_compare;
        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                n_comparisons = 0;
                ASSERT_EQ(
                        is_denied(&a,
                                  (struct acl_client){ .user = "u", .address = cases[i].address }),
                        cases[i].is_denied);
                ASSERT_LT(n_comparisons, 200u);
        }
        /* A walk through the hosts would find this one, which a search by network does not. */
        CONTAINER_OF(map_first(&a.by_name), struct acl_entry, by_name)->network[12] = 11;
        ASSERT_FALSE(is_denied(&a, (struct acl_client){ .user = "u", .address = "11.0.1.7:1" }));
}

TEST(a_forwarded_address_only_adds_denies) {
        _cleanup_(acls_done) struct acls a = {};
        struct acl_client c = { .user = "u",
                                .address = "127.0.0.1:1",
                                .forwarded = "fe80::2%eth0" };

        acls_init(&a);
        add(&a, (struct acl_entry){ .principal = "User:u", .host = "fe80::/127" });
        add(&a,
            (struct acl_entry){
                    .principal = "User:u", .host = "fe80::/10", .permission = ACL_ALLOW });
        ASSERT_FALSE(is_denied(&a, c));
        ASSERT_EQ(acls_match(&a, &c, ACL_ALLOW, ACL_TOPIC, "t", /* filter= */ NULL), 0u);
        c.forwarded = "fe80::1";
        ASSERT_TRUE(is_denied(&a, c));
        c.forwarded = "unknown";
        ASSERT_TRUE(is_denied(&a, c));
        ASSERT_EQ(acls_match(&a, &c, ACL_ALLOW, ACL_TOPIC, "t", /* filter= */ NULL), 0u);
        ASSERT_TRUE(is_denied(&a,
                              (struct acl_client){ .user = "u",
                                                   .address = "[fe80::1]:1",
                                                   .forwarded = "10.0.0.1" }));
}

TEST(a_group_is_not_a_user_of_the_same_name) {
        _cleanup_(acls_done) struct acls a = {};
        const struct acl_client member = { .user = "u", .groups = "dev\nops\n" };

        acls_init(&a);
        add(&a, (struct acl_entry){ .principal = "User:dev" });
        add(&a, (struct acl_entry){ .principal = "Group:op" });
        ASSERT_FALSE(is_denied(&a, member) || acls_deny_client(&a, &member) ||
                     acls_revoked_since(&a, &member, 1));
        add(&a, (struct acl_entry){ .principal = "Group:ops" });
        ASSERT_TRUE(is_denied(&a, member) && acls_deny_client(&a, &member) &&
                    acls_revoked_since(&a, &member, 1));
        ASSERT_FALSE(is_denied(&a, (struct acl_client){ .user = "ops" }));
        add(&a, (struct acl_entry){ .principal = "Group:*" });
        ASSERT_TRUE(is_denied(&a, (struct acl_client){ .user = "u", .groups = "x\n" }));
        ASSERT_FALSE(is_denied(&a, (struct acl_client){ .user = "u", .groups = "" }));
}

TEST(a_filter_skips_to_its_matches) {
        static const struct acl_entry filters[] = {
                { .principal = "User:u", .name = "t", .host = "10.9.9.0/24" },
                { .principal = "User:u", .host = "10.9.9.0/24" },
                { .host = "10.9.8.7" },
                { .principal = "User:v" },
                { .name = "other" },
        };
        _cleanup_(acls_done) struct acls a = {};

        add_hosts(&a);
        add(&a, (struct acl_entry){ .principal = "User:v", .name = "other" });
        for (size_t i = 0; i < ELEMENTSOF(filters); i++) {
                size_t n_steps = 0;
                const struct acl_entry *e = acls_next(&a, filters + i, NULL, &n_steps);

                ASSERT_NOT_NULL(e);
                ASSERT_STREQ(e->host, filters[i].host ?: "*");
                ASSERT_NULL(acls_next(&a, filters + i, e, &n_steps));
                ASSERT_LT(n_steps, 12u);
        }
}

/* Each field has two values. A digit in base 3 chooses one of them, or with 0, any. */
static struct acl_entry variant(unsigned n) {
        return (struct acl_entry){
                .principal = (const char *[]){ NULL, "User:a", "Group:a" }[n % 3],
                .name = (const char *[]){ NULL, "a", "ab" }[n / 3 % 3],
                .host = (const char *[]){ NULL, "*", "10.0.0.1" }[n / 9 % 3],
                .resource = (uint8_t[]){ 0, ACL_TOPIC, ACL_GROUP }[n / 27 % 3],
                .pattern = (uint8_t[]){ 0, ACL_LITERAL, ACL_PREFIXED }[n / 81 % 3],
                .operation = (uint8_t[]){ 0, ACL_READ, ACL_WRITE }[n / 243 % 3],
                .permission = (uint8_t[]){ 0, ACL_DENY, ACL_ALLOW }[n / 729 % 3],
        };
}

TEST(every_filter_finds_what_a_scan_finds) {
        _cleanup_(acls_done) struct acls a = {};

        acls_init(&a);
        for (unsigned n = 0; n < 2187; n += 17)
                add(&a, variant(n + (n % 3 == 0)));
        for (unsigned n = 0; n < 2187; n++) {
                const struct acl_entry f = variant(n);
                size_t n_found = 0, n_expected = 0, n_steps = 0;

                for (const struct acl_entry *e = NULL; (e = acls_next(&a, &f, e, &n_steps));)
                        n_found++;
                MAP_FOREACH(&a.entries, i) {
                        const struct acl_entry *e = CONTAINER_OF(i, struct acl_entry, node);

                        n_expected += streq(f.principal ?: e->principal, e->principal) &&
                                      streq(f.name ?: e->name, e->name) &&
                                      streq(f.host ?: e->host, e->host) &&
                                      (f.resource ?: e->resource) == e->resource &&
                                      (f.pattern ?: e->pattern) == e->pattern &&
                                      (f.operation ?: e->operation) == e->operation &&
                                      (f.permission ?: e->permission) == e->permission;
                }
                ASSERT_EQ(n_found, n_expected);
        }
}
