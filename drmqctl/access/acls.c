/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/access/acls.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/suspended.h"
#include "state/cluster/access.h"
#include "state/cluster/acl-words.h"
#include "state/cluster/acls.h"

/* Longer than a node accepts, so that truncated text is rejected. */
#define TEXT_BYTES (ACL_TEXT_MAX + 8)

static struct target {
        const char *resource;
        char name[TEXT_BYTES];
        bool is_prefix;
} * arg_targets;
static size_t arg_n_targets, arg_n_targets_allocated;
static const char *arg_host = "*";
static bool arg_literal;

static int parse_target(_unused_ const struct options *o, int resource, const char *value) {
        static const char *const names[] = {
                [ACL_TOPIC] = "topic",
                [ACL_GROUP] = "group",
                [ACL_CLUSTER] = "cluster",
                [ACL_TRANSACTION] = "transactional-id",
        };
        struct target *t;

        if (!grow(arg_targets, arg_n_targets_allocated, arg_n_targets + 1))
                return log_oom();
        t = arg_targets + arg_n_targets++;
        *t = (struct target){ .resource = names[resource] };
        (void) snprintf(
                t->name, sizeof(t->name), "%s", resource == ACL_CLUSTER ? ACL_CLUSTER_NAME : value);
        return 0;
}

static bool find_prefixes(void) {
        for (struct target *t = arg_targets; t < arg_targets + arg_n_targets; t++) {
                char *star = strchr(t->name, '*');

                if (!star || streq(t->name, "*"))
                        continue;
                if (star[1])
                        return false;
                *star = '\0';
                t->is_prefix = true;
        }
        return true;
}

const char *find_deny_mistake(const struct drmq_acl *a) {
        if (!word_is(a->permission, "deny"))
                return NULL;
        return deny_mistake(a->principal, a->host, streq(a->resource, "topic") ? a->name : NULL);
}

void warn_if_mistaken(const struct drmq_acl *a) {
        static const char prefixed[] = ACL_GROUP_PREFIX "oidc:";
        const size_t n = strlen(prefixed);
        const char *mistake = find_deny_mistake(a);

        if (mistake)
                log_warning("The deny of %s on %s %s for %s stops nobody: %s",
                            a->operation,
                            a->resource,
                            a->name,
                            a->principal,
                            mistake);
        /* A provider may give a group such a name, so the node does not report this deny. */
        else if (word_is(a->permission, "deny") && strncmp(a->principal, prefixed, n) == 0)
                log_warning(
                        "The deny for %s stops only a group that has oidc: in its own name. The groups of the first provider have no prefix, as in Group:%s",
                        a->principal,
                        a->principal + n);
}

static void warn_if_ineffective(drmq_client *c, const char *user) {
        const struct drmq_caller_info *caller;
        const struct drmq_user_info *u;
        size_t n = 0;
        const int r = drmq_users_list(c, user, &u, &n);

        if (r == -ENOENT && user_name_is_valid(user) && !strchr(user, ':') &&
            strcasecmp(user, "anonymous") != 0)
                log_warning("There is no user %s yet. A user of the identity provider is oidc:%s",
                            user,
                            user);
        if (r >= 0 && n > 0 && u->role == DRMQ_ROLE_ADMIN)
                log_warning("ACLs do not restrict %s, who is an administrator", user);
        if (drmq_caller(c, &caller) >= 0 && streq(caller->anonymous, "admin"))
                log_warning(
                        "ACLs do not restrict anonymous clients at this address, who are administrators. To change that, set auth.anonymous to data or none");
}

static int change(const struct view *v, char **args, bool adds) {
        const bool is_group = strncasecmp(args[0], ACL_GROUP_PREFIX, strlen(ACL_GROUP_PREFIX)) == 0;
        const char *type = is_group ? ACL_GROUP_PREFIX : ACL_USER_PREFIX;
        const char *user =
                args[0] + (strncasecmp(args[0], type, strlen(type)) == 0 ? strlen(type) : 0);
        _cleanup_(mem_freep) struct drmq_acl *acls = NULL;
        char principal[TEXT_BYTES], *rest = args[2];
        const char *problem = NULL;
        size_t n = 0, n_allocated = 0;
        int r;

        if (!arg_literal && !find_prefixes())
                problem =
                        "In an ACL, * can only end a name. If it is part of the name, use --literal";
        if (adds && !acl_host_is_valid(arg_host))
                problem = "--host needs an IP address, a CIDR block or *";
        (void) snprintf(principal,
                        sizeof(principal),
                        "%s%s",
                        type,
                        !is_group && streq(user, "anonymous") ? "ANONYMOUS" : user);
        for (const char *operation; (operation = strsep(&rest, ", \t\r"));)
                for (size_t i = 0; operation[0] && i < arg_n_targets; i++) {
                        if (!grow(acls, n_allocated, n + 1))
                                return log_oom();
                        acls[n++] = (struct drmq_acl){
                                .principal = principal,
                                .host = arg_host,
                                .resource = arg_targets[i].resource,
                                .name = arg_targets[i].name,
                                .pattern_type = arg_targets[i].is_prefix ? "prefixed" : "literal",
                                .operation = operation,
                                .permission = args[1],
                        };
                }
        if (n == 0 || !user[0])
                problem =
                        "An ACL needs a user or Group:NAME, an operation, and --topic, --group, --transactional-id or --cluster";
        if (problem) {
                log_error("%s", problem);
                return EXIT_USAGE;
        }
        for (size_t i = 0; adds && i < n; i++)
                if (find_deny_mistake(acls + i)) {
                        log_error("The deny for %s would stop nobody: %s",
                                  principal,
                                  find_deny_mistake(acls + i));
                        return EXIT_USAGE;
                }

        r = (adds ? drmq_acl_add : drmq_acl_remove)(v->client, acls, n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot change the ACLs");
        if (adds == word_is(args[1], "deny"))
                warn_of_suspended_schedules(v->client, /* owner= */ NULL);
        for (size_t i = 0; adds && i < n; i++)
                warn_if_mistaken(acls + i);
        if (adds && word_is(args[1], "deny"))
                warn_if_ineffective(v->client, is_group ? principal : user);
        if (adds && !streq(arg_host, "*") && !word_is(args[1], "deny"))
                log_warning(
                        "For HTTP and SQS clients, the host of an allow is compared with the gateway's address, not with theirs");
        return EXIT_DONE;
}

int acl_add(char **args, _unused_ size_t n_args, void *userdata) {
        return change(userdata, args, /* adds= */ true);
}

int acl_remove(char **args, _unused_ size_t n_args, void *userdata) {
        return change(userdata, args, /* adds= */ false);
}

void output_acl(struct output *o, const struct drmq_acl *a) {
        char text[TEXT_BYTES];

        output_text(o, acl_user(&(struct acl_entry){ .principal = a->principal }) ?: a->principal);
        output_text(o, a->resource);
        (void) snprintf(
                text, sizeof(text), "%s%s", a->name, streq(a->pattern_type, "prefixed") ? "*" : "");
        output_text(o, text);
        /* A script that knows only the first columns must not take a deny for a right. */
        (void) snprintf(text,
                        sizeof(text),
                        "%s%s",
                        streq(a->permission, "deny") ? "deny:" : "",
                        a->operation);
        output_text(o, text);
        output_text(o, a->host);
        output_text(o, a->pattern_type);
}

const struct verb_option acl_entry_options[] = {
        { "topic", "PATTERN", "topics; repeatable", .parse = parse_target, .key = ACL_TOPIC },
        { "group", "PATTERN", "groups; repeatable", .parse = parse_target, .key = ACL_GROUP },
        { "transactional-id",
          "PATTERN",
          "transactional ids; repeatable",
          .parse = parse_target,
          .key = ACL_TRANSACTION },
        { "cluster", NULL, "the cluster", .parse = parse_target, .key = ACL_CLUSTER },
        { "host",
          "ADDRESS",
          "only from this IP address or CIDR block",
          .text = &arg_host,
          .selects = true },
        { "literal", NULL, "a * is part of the name", .flag = &arg_literal },
        {},
};
