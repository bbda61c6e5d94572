/* SPDX-License-Identifier: Apache-2.0 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "auth/oidc.h"
#include "auth/access-key.h"
#include "auth/auth.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/prompt.h"
#include "state/cluster/access.h"
#include "drmqctl/access/acls.h"
#include "drmqctl/suspended.h"
#include "drmqctl/view.h"

static bool arg_if_not_exists;

#define TOKEN_ID_DIGITS 16u

static const char *const role_names[] = { "user", "monitor", "admin" };
static const char *const right_names[] = { "read", "write", "manage" };

static enum drmq_role arg_role;
static bool arg_no_password;
static const char *arg_password_file, *arg_label;
static usec_t arg_expires_usec;
static struct drmq_token_limit arg_limit;
static struct drmq_rule *arg_rules;
static size_t arg_n_rules, arg_n_rules_allocated;

static int parse_role(_unused_ const struct options *o, int role, _unused_ const char *value) {
        arg_role = role;
        return 0;
}

static int parse_limit(const struct options *o, int right, const char *value) {
        if (arg_limit.topic)
                return options_error(o, "A token can have only one --read or --write");
        arg_limit = (struct drmq_token_limit){ value, right };
        return 0;
}

static int parse_expires(const struct options *o, _unused_ int key, const char *value) {
        const int r = options_duration(o, value, &arg_expires_usec);

        if (r >= 0 && arg_expires_usec == 0)
                return options_error(o, "Option --expires: the time must not be 0");
        if (arg_expires_usec == USEC_INFINITY)
                arg_expires_usec = 0;
        return r;
}

static int parse_rule(_unused_ const struct options *o, int resource, const char *value) {
        if (!grow(arg_rules, arg_n_rules_allocated, arg_n_rules + 1))
                return log_oom();
        arg_rules[arg_n_rules++] = (struct drmq_rule){ .resource = resource, .pattern = value };
        return 0;
}

static const char *role_name(enum drmq_role role) {
        return (size_t) role < ELEMENTSOF(role_names) ? role_names[role] : "unknown";
}

static int show(const struct view *v, const struct output *o) {
        const int r = view_show(v, o);

        return r < 0 ? r : EXIT_DONE;
}

/* Users */

struct password {
        char text[PASSWORD_BYTES_MAX + 1], repeated[PASSWORD_BYTES_MAX + 1];
};

static void password_done(struct password *p) {
        auth_forget(p, sizeof(*p));
}

/* Leaves it empty for --no-password. Return: 0; EXIT_USAGE or EXIT_FAILED, logged. */
static int get_new_password(const char *user, struct password *p) {
        int r;

        if (arg_no_password || (user_is_outside(user) && !arg_password_file))
                return 0;
        if (arg_password_file) {
                r = password_read(streq(arg_password_file, "-") ? "/dev/stdin" : arg_password_file,
                                  p->text);
                if (r < 0)
                        log_error("Cannot read the password from %s: %s",
                                  arg_password_file,
                                  password_error(r));
                return r < 0 ? EXIT_FAILED : 0;
        }
        if (!prompt_is_possible()) {
                log_error(
                        "There is no terminal to ask for the password; give --password-file or --no-password");
                return EXIT_USAGE;
        }
        if (prompt_password(p->text, "New password for %s: ", user) < 0 ||
            prompt_password(p->repeated, "Repeat it: ") < 0)
                return EXIT_FAILED;
        if (!streq(p->text, p->repeated)) {
                log_error("The passwords differ");
                return EXIT_FAILED;
        }
        return 0;
}

static void warn_of_other_role(drmq_client *c, const char *name) {
        const struct drmq_user_info *u;
        size_t n;

        if (drmq_users_list(c, name, &u, &n) >= 0 && n > 0 && u->role != arg_role)
                log_warning(
                        "User %s already exists, and keeps the role %s. To change it, use: drmqctl users role",
                        name,
                        role_name(u->role));
}

static int users_add(char **args, size_t n_args, void *userdata) {
        _cleanup_(password_done) struct password p = { 0 };
        const struct view *v = userdata;
        int r = get_new_password(args[0], &p);

        (void) n_args;
        if (r != 0)
                return r;
        r = drmq_user_add(v->client, args[0], p.text[0] ? p.text : NULL, arg_role);
        if (r < 0 && !(r == -EEXIST && arg_if_not_exists))
                return connect_error(v->client, r, "Cannot add the user");
        if (r < 0)
                warn_of_other_role(v->client, args[0]);
        return EXIT_DONE;
}

static int users_passwd(char **args, size_t n_args, void *userdata) {
        _cleanup_(password_done) struct password p = { 0 };
        const struct view *v = userdata;
        int r = get_new_password(args[0], &p);

        (void) n_args;
        if (r != 0)
                return r;
        r = drmq_user_set_password(v->client, args[0], p.text[0] ? p.text : NULL);
        return r < 0 ? connect_error(v->client, r, "Cannot change the password") : EXIT_DONE;
}

static int users_role(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;

        (void) n_args;
        for (size_t i = 0; i < ELEMENTSOF(role_names); i++)
                if (word_is(args[1], role_names[i])) {
                        const int r = drmq_user_set_role(v->client, args[0], (enum drmq_role) i);

                        if (r >= 0)
                                warn_of_suspended_schedules(v->client, /* owner= */ NULL);
                        return r < 0 ? connect_error(v->client, r, "Cannot change the role")
                                     : EXIT_DONE;
                }
        log_error("'%s' is not a role; use user, monitor or admin", args[1]);
        return EXIT_USAGE;
}

static int users_remove(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        (void) n_args;
        /* Unlike the deletion of a topic, this loses no message, so a script needs no --yes. */
        if (!arg_yes && prompt_is_possible() && isatty(STDIN_FILENO)) {
                r = view_confirm("Remove user %s with its permissions, tokens and keys?", args[0]);
                if (r != 0)
                        return r;
        }
        r = drmq_user_remove(v->client, args[0]);
        if (r >= 0 && user_is_outside(args[0]))
                log_warning(
                        "%s can still log in through the identity provider, with the rights of its groups. To prevent that, disable the account there",
                        args[0]);
        if (r >= 0)
                warn_of_suspended_schedules(v->client, /* owner= */ NULL);
        return r < 0 ? connect_error(v->client, r, "Cannot remove the user") : EXIT_DONE;
}

static int users_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "USER", "user", OUTPUT_TEXT },
                { "ROLE", "role", OUTPUT_TEXT },
                { "PASSWORD", "has_password", OUTPUT_YES_NO },
                { "RULES", "rules", OUTPUT_NUMBER },
                { "TOKENS", "tokens", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_user_info *users;
        size_t n;
        const int r = drmq_users_list(v->client, n_args > 0 ? args[0] : NULL, &users, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the users");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                output_text(o, users[i].name);
                output_text(o, role_name(users[i].role));
                output_number(o, users[i].has_password);
                output_number(o, users[i].n_rules);
                output_number(o, users[i].n_tokens);
        }
        return show(v, o);
}

static int whoami_show(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "USER", "user", OUTPUT_TEXT },
                { "ROLE", "role", OUTPUT_TEXT },
                /* Only for an outside user. */
                { "EXPIRES", "expires", OUTPUT_TIME },
                { "GROUPS", "groups", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_caller_info *caller;
        const int r = drmq_caller(v->client, &caller);

        (void) args;
        (void) n_args;
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the identity");
        if (output_new(
                    columns, caller->expires_ms != 0 ? ELEMENTSOF(columns) : 2, OUTPUT_ROWS, &o) <
            0)
                return log_oom();
        if (caller->note[0])
                log_warning("%s", caller->note);
        if (caller->subject[0])
                log_info("The subject of the certificate, as ACLs name it: %s", caller->subject);
        output_text(o, caller->name);
        output_text(o, role_name(caller->role));
        if (caller->expires_ms != 0) {
                char groups[OIDC_TOKEN_BYTES_MAX] = "";

                for (size_t i = 0, n = 0; i < caller->n_groups && n < sizeof(groups); i++)
                        n += (size_t) snprintf(groups + n,
                                               sizeof(groups) - n,
                                               "%s%s",
                                               i > 0 ? "," : "",
                                               caller->groups[i]);
                output_time(o, caller->expires_ms);
                output_text(o, groups[0] ? groups : NULL);
        }
        return show(v, o);
}

/* Permissions */

#define RIGHT_SEPARATORS ", \t\r"

/* Returns 0 if the list is malformed. */
static unsigned parse_rights(const char *list) {
        unsigned rights = 0;

        if (word_is(list, "all"))
                return DRMQ_RIGHT_READ | DRMQ_RIGHT_WRITE | DRMQ_RIGHT_MANAGE;
        if (strstr(list, ",,"))
                return 0;
        while (*(list += strspn(list, RIGHT_SEPARATORS))) {
                const size_t n = strcspn(list, RIGHT_SEPARATORS);
                unsigned right = 0;

                for (unsigned i = 0; i < ELEMENTSOF(right_names); i++)
                        if (strlen(right_names[i]) == n &&
                            strncasecmp(list, right_names[i], n) == 0)
                                right = 1u << i;
                if (right == 0)
                        return 0;
                rights |= right;
                list += n;
        }
        return rights;
}

static int change_rules(const struct view *v, char **args, bool allows) {
        const unsigned rights = parse_rights(args[1]);
        int r;

        if (arg_n_rules == 0) {
                log_error("acl %s needs --topic, --group or --transactional-id",
                          allows ? "allow" : "revoke");
                return EXIT_USAGE;
        }
        if (rights == 0) {
                log_error(
                        "'%s' is not a list of rights; use read, write and manage with commas, or all",
                        args[1]);
                return EXIT_USAGE;
        }
        for (size_t i = 0; i < arg_n_rules; i++)
                arg_rules[i].rights = rights;
        r = (allows ? drmq_acl_allow : drmq_acl_revoke)(v->client, args[0], arg_rules, arg_n_rules);
        if (r >= 0 && !allows)
                warn_of_suspended_schedules(v->client, /* owner= */ NULL);
        return r < 0 ? connect_error(v->client, r, "Cannot change the permissions") : EXIT_DONE;
}

static int acl_allow(char **args, size_t n_args, void *userdata) {
        (void) n_args;
        return change_rules(userdata, args, /* allows= */ true);
}

static int acl_revoke(char **args, size_t n_args, void *userdata) {
        (void) n_args;
        return change_rules(userdata, args, /* allows= */ false);
}

static void output_rights(struct output *o, unsigned rights) {
        char text[32] = "";
        size_t n = 0;

        for (unsigned i = 0; i < ELEMENTSOF(right_names); i++)
                if (rights & 1u << i)
                        n += (size_t) snprintf(text + n,
                                               sizeof(text) - n,
                                               "%s%s",
                                               n > 0 ? "," : "",
                                               right_names[i]);
        output_text(o, text);
}

static int acl_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "USER", "user", OUTPUT_TEXT },
                { "RESOURCE", "resource", OUTPUT_TEXT },
                { "PATTERN", "pattern", OUTPUT_TEXT },
                { "RIGHTS", "rights", OUTPUT_TEXT },
                /* Only if there are ACLs */
                { "HOST", "host", OUTPUT_TEXT },
                { "TYPE", "type", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        struct drmq_permissions all = {};
        const int r = drmq_permissions_list(v->client, n_args > 0 ? args[0] : NULL, &all);
        const struct drmq_rule *rules = all.rules;

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the permissions");
        if (output_new(columns, ELEMENTSOF(columns) - (all.n_acls > 0 ? 0 : 2), OUTPUT_ROWS, &o) <
            0)
                return log_oom();
        for (size_t i = 0; i < all.n_rules; i++) {
                output_text(o, rules[i].user);
                output_text(o,
                            rules[i].resource == DRMQ_RESOURCE_TOPIC   ? "topic"
                            : rules[i].resource == DRMQ_RESOURCE_GROUP ? "group"
                                                                       : "transactional-id");
                output_text(o, rules[i].pattern);
                output_rights(o, rules[i].rights);
                if (all.n_acls > 0) {
                        output_text(o, "*");
                        output_text(o, "rule");
                }
        }
        for (size_t i = 0; i < all.n_acls; i++) {
                output_acl(o, all.acls + i);
                warn_if_mistaken(all.acls + i);
        }
        return show(v, o);
}

/* Tokens */

static void output_token_id(struct output *o, uint64_t id) {
        char text[TOKEN_ID_DIGITS + 1];

        (void) snprintf(text, sizeof(text), "%016" PRIx64, id);
        output_text(o, text);
}

static int tokens_create(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOKEN", "token", OUTPUT_TEXT },
                { NULL, "id", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const char *token;
        uint64_t id;
        const int r = drmq_token_create_limited(v->client,
                                                args[0],
                                                arg_label,
                                                arg_expires_usec,
                                                arg_limit.topic ? &arg_limit : NULL,
                                                &token,
                                                &id);

        (void) n_args;
        if (r < 0)
                return connect_error(v->client, r, "Cannot create a token");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, token);
        output_token_id(o, id);
        return show(v, o);
}

static int tokens_revoke(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        (void) n_args;
        /* The argument is not repeated, because it may be the token itself. */
        if (strlen(args[0]) != TOKEN_ID_DIGITS ||
            strspn(args[0], "0123456789abcdef") != TOKEN_ID_DIGITS) {
                log_error("That is not the id of a token; see drmqctl tokens list");
                return EXIT_USAGE;
        }
        r = drmq_token_revoke(v->client, strtoull(args[0], NULL, 16));
        return r < 0 ? connect_error(v->client, r, "Cannot revoke the token") : EXIT_DONE;
}

static int tokens_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "ID", "id", OUTPUT_TEXT },           { "USER", "user", OUTPUT_TEXT },
                { "CREATED", "created", OUTPUT_TIME }, { "EXPIRES", "expires", OUTPUT_TIME },
                { "LABEL", "label", OUTPUT_TEXT },     { "RIGHT", "right", OUTPUT_TEXT },
                { "TOPIC", "topic", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_token_info *tokens;
        const struct drmq_token_limit *limits;
        size_t n;
        const int r = drmq_tokens_list_limits(
                v->client, n_args > 0 ? args[0] : NULL, &tokens, &limits, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the tokens");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                output_token_id(o, tokens[i].id);
                output_text(o, tokens[i].user);
                output_time(o, tokens[i].created_ms);
                output_time(o, tokens[i].expires_ms);
                output_text(o, tokens[i].label[0] ? tokens[i].label : NULL);
                output_text(o,
                            limits[i].topic[0] ? right_names[limits[i].right == DRMQ_RIGHT_WRITE]
                                               : NULL);
                output_text(o, limits[i].topic[0] ? limits[i].topic : NULL);
        }
        return show(v, o);
}

/* Access keys */

static int keys_create(char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "ACCESS KEY ID", "access_key_id", OUTPUT_TEXT },
                { "SECRET ACCESS KEY", "secret_access_key", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        char text[KEY_ID_LENGTH + 1];
        const char *secret;
        uint64_t id;
        const int r =
                drmq_key_create(v->client, args[0], arg_label, arg_expires_usec, &secret, &id);

        if (r < 0)
                return connect_error(v->client, r, "Cannot create an access key");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, key_format_id(text, id));
        output_text(o, secret);
        return show(v, o);
}

static int keys_revoke(char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        uint64_t id;
        const char *rest = key_parse_id(args[0], &id);
        int r;

        /* The argument is not repeated, because it may be the secret. */
        if (!rest || *rest) {
                log_error("That is not the id of an access key; see drmqctl keys list");
                return EXIT_USAGE;
        }
        r = drmq_key_revoke(v->client, id);
        return r < 0 ? connect_error(v->client, r, "Cannot revoke the access key") : EXIT_DONE;
}

static int keys_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "ID", "access_key_id", OUTPUT_TEXT }, { "USER", "user", OUTPUT_TEXT },
                { "CREATED", "created", OUTPUT_TIME },  { "EXPIRES", "expires", OUTPUT_TIME },
                { "LABEL", "label", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_token_info *keys;
        char text[KEY_ID_LENGTH + 1];
        size_t n;
        const int r = drmq_keys_list(v->client, n_args > 0 ? args[0] : NULL, &keys, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the access keys");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                output_text(o, key_format_id(text, keys[i].id));
                output_text(o, keys[i].user);
                output_time(o, keys[i].created_ms);
                output_time(o, keys[i].expires_ms);
                output_text(o, keys[i].label[0] ? keys[i].label : NULL);
        }
        return show(v, o);
}

static const struct verb_option user_options[] = {
        { "password-file",
          "FILE",
          "read the new password from FILE; - is stdin",
          .text = &arg_password_file,
          .excludes = "no-password" },
        { "admin",
          NULL,
          "make the user an administrator",
          .parse = parse_role,
          .key = DRMQ_ROLE_ADMIN,
          .excludes = "monitor" },
        { "monitor",
          NULL,
          "let the user see all names and metrics",
          .parse = parse_role,
          .key = DRMQ_ROLE_MONITOR },
        { "no-password", NULL, "the user has no password", .flag = &arg_no_password },
        { "if-not-exists", NULL, "allow a repeat", .flag = &arg_if_not_exists },
        {},
};

static const struct verb_option passwd_options[] = {
        { "password-file",
          "FILE",
          "read the new password from FILE; - is stdin",
          .text = &arg_password_file,
          .excludes = "no-password" },
        { "no-password", NULL, "the user has no password", .flag = &arg_no_password },
        {},
};

static const struct verb_option acl_options[] = {
        { "topic",
          "PATTERN",
          "topics; repeatable",
          .parse = parse_rule,
          .key = DRMQ_RESOURCE_TOPIC },
        { "group",
          "PATTERN",
          "groups; repeatable",
          .parse = parse_rule,
          .key = DRMQ_RESOURCE_GROUP },
        { "transactional-id",
          "PATTERN",
          "transactional ids; repeatable",
          .parse = parse_rule,
          .key = DRMQ_RESOURCE_TRANSACTION },
        {},
};

static const struct verb_option token_options[] = {
        { "expires", "TIME", "expire after TIME (default never)", .parse = parse_expires },
        { "label", "TEXT", "a note for tokens list", .text = &arg_label },
        { "read", "TOPIC", "it can only read TOPIC", .parse = parse_limit, .key = DRMQ_RIGHT_READ },
        { "write",
          "TOPIC",
          "it can only write to TOPIC",
          .parse = parse_limit,
          .key = DRMQ_RIGHT_WRITE },
        {},
};

static const struct verb_option key_options[] = {
        { "expires", "TIME", "expire after TIME (default never)", .parse = parse_expires },
        { "label", "TEXT", "a note for keys list", .text = &arg_label },
        {},
};

const struct verb users_verbs[] = {
        { "whoami",
          "",
          "show the user and the role that the node sees",
          whoami_show,
          .example = "whoami" },
        { "users list", "[USER]", "list users", users_list, .example = "users list" },
        { "users add",
          "USER",
          "add a user",
          users_add,
          .example = "users add billing --password-file pw.txt",
          .details =
                  "Without --password-file, it asks for the password on the terminal. A user without a password logs in with a client certificate or a token.",
          .completes = "",
          .options = user_options },
        { "users passwd",
          "USER",
          "change the password of a user",
          users_passwd,
          .example = "users passwd billing --password-file pw.txt",
          .details = "Open connections and tokens stay valid.",
          .options = passwd_options },
        { "users role",
          "USER ROLE",
          "make a user an admin, a monitor or a plain user",
          users_role,
          .example = "users role billing monitor",
          .completes = "USER admin|monitor|user" },
        { "users remove",
          "USER",
          "remove a user and close its connections",
          users_remove,
          .example = "users remove billing",
          .options = yes_options },
        { "acl list", "[USER]", "list permission rules", acl_list, .example = "acl list billing" },
        { "acl allow",
          "USER RIGHTS",
          "grant rights on topics or groups",
          acl_allow,
          .example = "acl allow billing read,write --topic 'orders*'",
          .details =
                  "RIGHTS is a list of read, write and manage with commas, or all. In a pattern, * stands for any characters.",
          .completes = "USER read|write|manage|all",
          .options = acl_options },
        { "acl revoke",
          "USER RIGHTS",
          "take rights away",
          acl_revoke,
          .example = "acl revoke billing write --topic 'orders*'",
          .details =
                  "The pattern must be the one that acl list shows. The user's connections are closed, and its clients reconnect.",
          .completes = "USER read|write|manage|all",
          .options = acl_options },
        { "acl add",
          "USER EFFECT OPS",
          "add Kafka-style ACLs, which can deny",
          acl_add,
          .example = "acl add billing deny read,write --topic 'secret*'",
          .details =
                  "USER may be * or a certificate's subject. EFFECT is allow or deny. OPS is a list of read, write, create, delete, alter, describe, describe-configs and alter-configs, or all. ACLs do not restrict administrators.",
          .completes = "USER allow|deny read|write|all",
          .options = acl_entry_options },
        { "acl remove",
          "USER EFFECT OPS",
          "remove ACLs",
          acl_remove,
          .example = "acl remove billing deny write --topic 'secret*'",
          .completes = "USER allow|deny read|write|all",
          .options = acl_entry_options },
        { "tokens list", "[USER]", "list bearer tokens", tokens_list, .example = "tokens list" },
        { "tokens create",
          "USER",
          "print a new bearer token with the rights of a user",
          tokens_create,
          .example = "tokens create billing --expires 90d",
          .details =
                  "The token is shown only once. With --read or --write, it also works in a URL of the gateway.",
          .options = token_options },
        { "tokens revoke",
          "ID",
          "revoke a token and close its connections",
          tokens_revoke,
          .example = "tokens revoke 5f0c2a9e71d4b803" },
        { "keys list", "[USER]", "list access keys", keys_list, .example = "keys list" },
        { "keys create",
          "USER",
          "print a new access key for SQS clients",
          keys_create,
          .example = "keys create billing --label celery",
          .details = "The secret is shown only once.",
          .options = key_options },
        { "keys revoke",
          "ID",
          "revoke an access key",
          keys_revoke,
          .example = "keys revoke DRMQ5F0C2A9E71D4B803" },
        {},
};
