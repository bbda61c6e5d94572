/* SPDX-License-Identifier: Apache-2.0 */
/* drmqctl apply and drmqctl export. */
#include <dirent.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <unistd.h>

#include "auth/password.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "cli/invisible.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/apply/plan.h"
#include "drmqctl/suspended.h"

/* Enough for the export of a cluster at its limits. */
#define FILE_BYTES_MAX ((size_t) 256 << 20)
/* A run ends with a round that finds no difference. More than two are needed only if the cluster changes meanwhile. */
#define ROUNDS_MAX 6u

static bool arg_dry_run, arg_moves_keys, arg_prune, arg_dead_letters, arg_dev;

static int is_conf(const struct dirent *e) {
        return fnmatch("*.conf", e->d_name, FNM_PERIOD) == 0;
}

static int check_sections(const char *path, int n) {
        if (n == 0 && arg_prune)
                return log_error_errno(
                        -EINVAL,
                        "%s has no sections, so --prune might remove what it should contain",
                        path);
        if (n == 0)
                log_warning("%s has no sections", path);
        return MIN(n, 0);
}

static int load_file(struct items *s, const char *path) {
        _cleanup_(mem_freep) char *text = NULL;
        size_t n;
        const int r =
                fs_read_file(streq(path, "-") ? "/dev/stdin" : path, FILE_BYTES_MAX, &text, &n);

        if (r >= 0)
                log_invisible_characters(path, text, n);
        return r < 0 ? log_error_errno(r, "Cannot read %s: %m", path)
                     : check_sections(path, items_parse(s, path, text, n));
}

static int load(struct items *s, const char *path) {
        struct dirent **entries;
        const int n = streq(path, "-") ? -1 : scandir(path, &entries, is_conf, alphasort);
        int r = 0;

        if (n < 0)
                return load_file(s, path);
        for (int i = 0; i < n; i++) {
                r = load_file(s, items_printf(s, "%s/%s", path, entries[i]->d_name)) ?: r;
                free(entries[i]);
        }
        free((void *) entries);
        return r ?: check_sections(items_printf(s, "%s/*.conf", path), n);
}

/* Replaces the path in the item's data with the password. */
static int load_password(struct items *s, struct item *i) {
        const char *path = items_path(s, i);
        char password[PASSWORD_BYTES_MAX + 1];
        const int r = password_read(path, password);

        if (r < 0)
                return log_error_errno(r,
                                       "%s: Cannot read the password from %s: %s",
                                       i->where,
                                       path,
                                       password_error(r));
        i->data = items_keep(s, mem_strdup(password));
        i->size = strlen(password);
        explicit_bzero(password, sizeof(password));
        return 0;
}

static void add_rows(struct output *o, const struct change *c, size_t n) {
        for (; n > 0; n--, c++) {
                output_text(o, !c->wanted ? "remove" : c->present ? "change" : "add");
                output_text(o, kind_names[c->item->kind]);
                output_text(o, c->item->name[0] ? c->item->name : NULL);
                output_text(o, item_def(c->item).name);
                output_text(o, c->present ? c->present->text : NULL);
                output_text(o, c->wanted ? c->wanted->text : NULL);
                output_text(o, c->danger);
        }
}

static int confirm(struct plan *p) {
        bool is_dangerous = false;

        for (size_t k = 0; k < p->n_changes && !arg_yes; k++) {
                const struct change *c = p->changes + k;
                const char *key = item_def(c->item).name;

                is_dangerous = is_dangerous || c->danger;
                if (c->danger)
                        log_warning("%s: %s %s%s %s",
                                    c->item->where ?: "--prune",
                                    key ? items_printf(&p->present, "Changing the %s of", key)
                                        : "Removing",
                                    c->item->name[0] ? "topic " : "the cluster",
                                    c->item->name,
                                    c->danger);
        }
        return is_dangerous ? view_confirm("Make these changes?") : 0;
}

/* Return: 0; an exit status or a negative errno, logged. @ret_differs: whether there was anything to change. */
static int run_round(struct view *v,
                     const struct items *wanted,
                     struct items *conflicts,
                     unsigned round,
                     struct output *o,
                     bool *ret_differs) {
        _cleanup_(plan_done) struct plan p = { .view = v,
                                               .wanted = wanted,
                                               .moves_keys = arg_moves_keys,
                                               .prunes = arg_prune,
                                               .deletes_letters = arg_dead_letters };
        bool is_stale = false;
        int r = plan_read_cluster(&p);

        if (r >= 0 && (r = plan_make(&p)) == -EINVAL)
                r = EXIT_USAGE;
        if (r == 0 && p.n_changes > 0 && !(arg_dry_run && plan_is_all_denied(&p)))
                r = plan_try(&p, conflicts, &is_stale);
        if (r != 0)
                return r;
        *ret_differs = p.n_changes > 0;
        if (round == 1 && p.n_unlisted > 0)
                log_info(
                        "The cluster has %zu further setting(s) or permission(s) for these objects. --prune removes them",
                        p.n_unlisted);
        if (is_stale)
                p.n_changes = 0; /* the next round has them */
        else if (arg_dry_run) {
                add_rows(o, p.changes, p.n_changes);
                return *ret_differs ? EXIT_DIFFERS : 0;
        }
        r = confirm(&p);
        for (size_t k = 0, n; r == 0 && k < p.n_changes; k += n) {
                r = plan_send(&p, p.changes + k, &n);
                if (r >= 0)
                        add_rows(o, p.changes + k, n);
                /* Another client came first. The next round sees what it did. */
                else if ((r == -EEXIST || r == -ENOENT || r == -EREMCHG) && round < ROUNDS_MAX)
                        r = 0;
                else
                        (void) plan_report(&p, p.changes[k].item, r);
        }
        if (r == 0 && *ret_differs && round == ROUNDS_MAX)
                return log_error_errno(
                        -EBUSY,
                        "The cluster still differs after %u rounds, because something else keeps changing it. See --dry-run",
                        round);
        return r;
}

static int apply(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "ACTION", "action", OUTPUT_TEXT },   { "KIND", "kind", OUTPUT_TEXT },
                { "NAME", "name", OUTPUT_TEXT },       { "KEY", "key", OUTPUT_TEXT },
                { "OLD", "old", OUTPUT_TEXT },         { "NEW", "new", OUTPUT_TEXT },
                { "WARNING", "warning", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        _cleanup_(items_done) struct items wanted = {}, conflicts = {};
        struct view *v = userdata;
        bool differs = true;
        int r = 0;

        for (size_t i = 0; i < n_args; i++)
                r = load(&wanted, args[i]) ?: r;
        if (r == 0 && arg_dev && (r = adapt_to_dev(&wanted, v->client)) < 0)
                return r;
        ITEMS_FOREACH(i, &wanted)
                r = (i->key == KEY_PASSWORD ? load_password(&wanted, i) : 0) ?: r;
        if (r < 0)
                return EXIT_USAGE;
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (unsigned round = 1; r == 0 && differs; round++)
                r = run_round(v, &wanted, &conflicts, round, o, &differs);
        if (output_size(o) == 0)
                return r;
        if (view_show(v, o) < 0)
                return EXIT_FAILED;
        if (r == 0)
                warn_of_suspended_schedules(v->client, /* owner= */ NULL);
        if (r == 0 || arg_dry_run)
                return r;
        log_error("Only the listed changes were made. The command can be repeated");
        return EXIT_PARTLY;
}

static int export(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        _cleanup_(plan_done) struct plan p = { .view = userdata };
        const char *text;
        size_t n_foreign = 0;
        int r;

        if (p.view->form != OUTPUT_AUTO) {
                log_error("export writes only the format of drmq-apply(5), not JSON or a table");
                return EXIT_USAGE;
        }
        r = plan_read_cluster(&p);
        if (r < 0)
                return r;
        text = items_printf(
                &p.present,
                "%s%s",
                p.is_admin ? "" : "# This export is incomplete. Do not use it with --prune.\n",
                items_format(&p.present));
        r = fd_write_full(STDOUT_FILENO, text, strlen(text));
        if (r < 0)
                return log_error_errno(r, "Cannot write to stdout: %m");
        ITEMS_FOREACH(i, &p.present)
                n_foreign += i->is_foreign && i->kind == KIND_TOPIC;
        if (n_foreign > 0)
                log_info("The export omits %zu SQS queue(s) or mirror(s), which cannot be declared",
                         n_foreign);
        if (!p.is_admin)
                log_error(
                        "%s is not an administrator, so the export lacks settings, users, ACLs, replica counts and whatever it may not read",
                        p.caller);
        return p.is_admin ? EXIT_DONE : EXIT_PARTLY;
}

static const struct verb_option apply_options[] = {
        { "dry-run", NULL, "only show the differences", .flag = &arg_dry_run },
        { "prune", NULL, "remove whatever the files do not list", .flag = &arg_prune },
        { "dead-letters",
          NULL,
          "let --prune delete the dead letters of a topic that it deletes",
          .flag = &arg_dead_letters },
        { "move-keys",
          NULL,
          "add partitions even if compaction or a limit per key relies on the old ones",
          .flag = &arg_moves_keys },
        { "dev", NULL, "ignore what a single node for development cannot do", .flag = &arg_dev },
        { "yes", NULL, "allow changes that delete messages", .flag = &arg_yes },
        {},
};

const struct verb apply_verbs[] = {
        { "apply",
          "FILE...",
          "make the cluster match files, or a directory of them",
          apply,
          .example = "apply --dry-run .",
          .details =
                  "drmq-apply(5) describes the files. With --dry-run, the exit status is 8 if the cluster differs.",
          .options = apply_options },
        { "export",
          "",
          "print the cluster's objects as a file for apply",
          export,
          .example = "export" },
        {},
};
