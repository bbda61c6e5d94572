/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for users, their quotas and their permission rules. The brokers decide who may use them. */

#include "api/changes.h"
#include "base/text/parse.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/areas.h"
#include "state/cluster/acl-words.h"

#define QUOTA_MAX (UINT64_C(1) << 40)

static const char *const roles[] = { "user", "monitor", "admin" };
static const char *const resources[] = { "topic", "group", "transactional-id" };
static const char *const rights[] = { "read", "write", "manage" };
static const char *const quotas[] = {
        [DRMQ_QUOTA_PRODUCE] = "produce_bytes_per_second",
        [DRMQ_QUOTA_CONSUME] = "consume_bytes_per_second",
        [DRMQ_QUOTA_REQUESTS] = "requests_per_second",
        [DRMQ_QUOTA_CONNECTIONS] = "connections",
};

#define NAME_OF(names, i) ((size_t) (i) < ELEMENTSOF(names) ? (names)[i] : "unknown")

/* Returns the index of the string @value in @names, or -ENOENT. */
static int index_of(const json_t *value, const char *const *names, size_t n) {
        for (size_t i = 0; json_is_string(value) && i < n; i++)
                if (json_string_length(value) == strlen(names[i]) &&
                    streq(json_string_value(value), names[i]))
                        return (int) i;
        return -ENOENT;
}

/* ---- Users ---- */

static json_t *user_to_json(const struct drmq_user_info *u) {
        /* clang-format off */
        json_auto_t *json = json_pack("{ss ss sb sI sI}",
                                      "user", u->name,
                                      "role", NAME_OF(roles, u->role),
                                      "has_password", u->has_password,
                                      "rules", (json_int_t) u->n_rules,
                                      "tokens", (json_int_t) u->n_tokens);
        /* clang-format on */

        for (size_t i = 0; i < ELEMENTSOF(quotas); i++)
                if (json_object_set_new(json,
                                        quotas[i],
                                        u->quotas[i] > 0 ? json_integer((json_int_t) u->quotas[i])
                                                         : json_null()) < 0)
                        return NULL;
        return TAKE_PTR(json);
}

static int list_users(struct http_request *q, drmq_client *c) {
        json_auto_t *list = json_array();
        const struct drmq_user_info *users;
        size_t n = 0;
        int r;

        r = http_query_allow(q, "") ?: drmq_users_list(c, /* user= */ NULL, &users, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++)
                if (json_array_append_new(list, user_to_json(users + i)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        return http_reply_json(q, 200, json_pack("{sO}", "users", list));
}

static int read_role(struct http_request *q, enum drmq_role *role) {
        const json_t *value = http_json_field(q, "role");
        const int i = index_of(value, roles, ELEMENTSOF(roles));

        if (!value)
                return 0;
        if (i < 0)
                return http_fail(q, 400, "\"role\" must be user, monitor or admin.");
        *role = (enum drmq_role) i;
        return 0;
}

static int add_user(struct http_request *q, drmq_client *c) {
        enum drmq_role role = DRMQ_ROLE_USER;
        const char *password = NULL;

        if (http_query_allow(q, "") < 0 || http_json(q, "password role") < 0 ||
            http_json_text(q, "password", &password) < 0 || read_role(q, &role) < 0)
                return -EINVAL;
        return http_reply_done(q, drmq_user_add(c, http_param(q, "user"), password, role));
}

static int change_user(struct http_request *q, drmq_client *c) {
        uint64_t limits[ELEMENTSOF(quotas)] = {};
        struct user_change u = { .limits = limits };

        if (http_query_allow(q, "") < 0 ||
            http_json(q,
                      "password role produce_bytes_per_second consume_bytes_per_second "
                      "requests_per_second connections") < 0 ||
            http_json_text(q, "password", &u.password) < 0 || read_role(q, &u.role) < 0)
                return -EINVAL;
        if (json_is_null(json_object_get(q->json, "role")))
                (void) json_object_del(q->json, "role");
        if (json_object_size(q->json) == 0)
                return http_fail(q, 400, "The body must name a password, a role or a quota.");
        u.sets_role = json_object_get(q->json, "role");
        u.sets_password = json_object_get(q->json, "password");
        for (size_t i = 0; i < ELEMENTSOF(quotas); i++) {
                if (http_json_uint(q, quotas[i], 1, QUOTA_MAX, limits + i) < 0)
                        return -EINVAL;
                if (json_object_get(q->json, quotas[i]))
                        u.quotas |= 1u << i;
        }
        return http_reply_done(q, client_user_alter(c, http_param(q, "user"), &u));
}

static int remove_user(struct http_request *q, drmq_client *c) {
        return http_query_allow(q, "")
                       ?: http_reply_done(q, drmq_user_remove(c, http_param(q, "user")));
}

/* ---- Rules ---- */

static json_t *rule_to_json(const struct drmq_rule *rule) {
        json_auto_t *names = json_array();

        for (size_t i = 0; i < ELEMENTSOF(rights); i++)
                if (rule->rights & 1U << i &&
                    json_array_append_new(names, json_string(rights[i])) < 0)
                        return NULL;
        /* clang-format off */
        return json_pack("{ss ss so sO}",
                         "user", rule->user,
                         "resource", NAME_OF(resources, rule->resource),
                         "pattern", json_lossy_string(rule->pattern),
                         "rights", names);
        /* clang-format on */
}

static json_t *acl_to_json(const struct drmq_acl *a) {
        /* clang-format off */
        return json_pack("{so so so so so so so}",
                         "principal", json_lossy_string(a->principal),
                         "host", json_lossy_string(a->host),
                         "resource", json_lossy_string(a->resource),
                         "name", json_lossy_string(a->name),
                         "pattern_type", json_lossy_string(a->pattern_type),
                         "operation", json_lossy_string(a->operation),
                         "permission", json_lossy_string(a->permission));
        /* clang-format on */
}

static int list_rules(struct http_request *q, drmq_client *c) {
        json_auto_t *list = json_array(), *acls = json_array();
        struct drmq_permissions all = {};
        int r;

        r = http_query_allow(q, "user") ?: drmq_permissions_list(c, http_query(q, "user"), &all);
        if (r < 0)
                return r;
        for (size_t i = 0; i < all.n_rules; i++)
                if (json_array_append_new(list, rule_to_json(all.rules + i)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        for (size_t i = 0; i < all.n_acls; i++)
                if (json_array_append_new(acls, acl_to_json(all.acls + i)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        return http_reply_json(
                q, 200, json_pack("{sO sO*}", "rules", list, "acls", all.n_acls > 0 ? acls : NULL));
}

/* The node rejects an empty field. */
static int change_acl(struct http_request *q, drmq_client *c, bool adds) {
        struct drmq_acl a = { "", "", "", "", "", "", "" };
        const char *mistake = NULL;

        if (http_query_allow(q, "") < 0 ||
            http_json(q, "principal host resource name pattern_type operation permission") < 0 ||
            http_json_text(q, "principal", &a.principal) < 0 ||
            http_json_text(q, "host", &a.host) < 0 ||
            http_json_text(q, "resource", &a.resource) < 0 ||
            http_json_text(q, "name", &a.name) < 0 ||
            http_json_text(q, "pattern_type", &a.pattern_type) < 0 ||
            http_json_text(q, "operation", &a.operation) < 0 ||
            http_json_text(q, "permission", &a.permission) < 0)
                return -EINVAL;
        if (adds && word_is(a.permission, "deny"))
                mistake = deny_mistake(
                        a.principal, a.host, word_is(a.resource, "topic") ? a.name : NULL);
        if (mistake)
                return http_fail(q, 400, "The deny would stop nobody: %s.", mistake);
        return http_reply_done(q, (adds ? drmq_acl_add : drmq_acl_remove)(c, &a, 1));
}

static int add_acl(struct http_request *q, drmq_client *c) {
        return change_acl(q, c, /* adds= */ true);
}

static int remove_acl(struct http_request *q, drmq_client *c) {
        return change_acl(q, c, /* adds= */ false);
}

static int read_rule(struct http_request *q, struct drmq_rule *rule) {
        const json_t *names;
        int i;

        if (http_query_allow(q, "") < 0 || http_json(q, "resource pattern rights") < 0 ||
            http_json_text(q, "pattern", &rule->pattern) < 0)
                return -EINVAL;
        if (!rule->pattern)
                return http_fail(q, 400, "\"pattern\" is required.");
        i = index_of(json_object_get(q->json, "resource"), resources, ELEMENTSOF(resources));
        if (i < 0)
                return http_fail(q, 400, "\"resource\" must be topic, group or transactional-id.");
        rule->resource = (enum drmq_resource) i;

        names = json_object_get(q->json, "rights");
        for (size_t k = 0; k == 0 || k < json_array_size(names); k++) {
                i = index_of(json_array_get(names, k), rights, ELEMENTSOF(rights));
                if (i < 0)
                        return http_fail(
                                q, 400, "\"rights\" must be an array of read, write and manage.");
                rule->rights |= 1U << i;
        }
        return 0;
}

static int allow(struct http_request *q, drmq_client *c) {
        struct drmq_rule rule = {};

        return read_rule(q, &rule)
                       ?: http_reply_done(q, drmq_acl_allow(c, http_param(q, "user"), &rule, 1));
}

static int revoke_rule(struct http_request *q, drmq_client *c) {
        struct drmq_rule rule = {};

        return read_rule(q, &rule)
                       ?: http_reply_done(q, drmq_acl_revoke(c, http_param(q, "user"), &rule, 1));
}

static const struct route routes[] = {
        { "GET", "/users", .work = list_users },
        { "POST", "/users/{user}", .work = add_user },
        { "PATCH", "/users/{user}", .work = change_user },
        { "DELETE", "/users/{user}", .work = remove_user },
        { "GET", "/rules", .work = list_rules },
        { "POST", "/acls/add", .work = add_acl },
        { "POST", "/acls/remove", .work = remove_acl },
        { "POST", "/users/{user}/rules/allow", .work = allow },
        { "POST", "/users/{user}/rules/revoke", .work = revoke_rule },
        {},
};

const struct area users_area = { .routes = routes };
