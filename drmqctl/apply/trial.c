/* SPDX-License-Identifier: Apache-2.0 */
/* Lets the cluster validate all changes of a plan before the first is made. */
#include "api/changes.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/apply/plan.h"

#define ERRORS_MAX 20u

/* Such an error means that another client came first, unless a fresh plan meets it again. */
static bool is_new_conflict(struct items *conflicts, const struct item *i, int error) {
        if ((error != -EEXIST && error != -ENOENT) || items_match(conflicts, i))
                return false;
        (void) items_add(conflicts, /* section= */ NULL, *i);
        return true;
}

static bool locks_out(const struct plan *p, const struct item *i) {
        const struct drmq_caller_info *caller;
        const int r = drmq_caller(p->view->client, &caller);

        if (r < 0 ? r != -EPERM : caller->role == DRMQ_ROLE_ADMIN)
                return false;
        log_error(
                "%s: Changing %s would lock out %s, who applies the files. Log in as an administrator, or use a node's Unix socket as root",
                i->where ?: "--prune",
                i->header,
                p->caller);
        return true;
}

bool plan_is_all_denied(struct plan *p) {
        drmq_client *c = p->view->client;
        int r = client_trial_begin(c);
        bool is_denied = exit_code_of(r) == EXIT_NOT_PERMITTED;

        if (r >= 0) {
                is_denied = p->is_trial = true;
                for (size_t k = 0, n; is_denied && k < p->n_changes; k += n)
                        is_denied = exit_code_of(plan_send(p, p->changes + k, &n)) ==
                                    EXIT_NOT_PERMITTED;
                p->is_trial = false;
                (void) client_trial_end(c);
        }
        if (is_denied)
                log_warning(
                        "Could not try the changes, because %s may make none of them. The cluster may reject some that are listed",
                        p->caller);
        return is_denied;
}

int plan_try(struct plan *p, struct items *conflicts, bool *ret_is_stale) {
        const bool is_first = conflicts->map.n_nodes == 0;
        drmq_client *c = p->view->client;
        int r = client_trial_begin(c), result = 0;
        unsigned n_errors = 0;

        if (r < 0)
                return connect_error(c, r, "Cannot validate the changes");
        p->is_trial = true;
        for (size_t k = 0, n; k < p->n_changes && n_errors < ERRORS_MAX; k += n) {
                const struct item *i = p->changes[k].item;

                r = plan_send(p, p->changes + k, &n);
                if (r >= 0 && i->kind == KIND_CLUSTER && locks_out(p, i)) {
                        result = EXIT_USAGE;
                        break;
                }
                if (r >= 0 || r == -EREMCHG || is_new_conflict(conflicts, i, r))
                        continue;
                result = result ?: r == -EINVAL ? EXIT_USAGE : r;
                n_errors++;
                (void) plan_report(p, i, r);
                if (exit_code_of(r) == EXIT_TIMED_OUT || exit_code_of(r) == EXIT_UNREACHABLE)
                        break;
        }
        p->is_trial = false;
        r = client_trial_end(c);
        *ret_is_stale = r == -EREMCHG || (is_first && conflicts->map.n_nodes > 0);
        return result
                       ?: r < 0 && r != -EREMCHG
                          ? connect_error(c, r, "Cannot validate the changes")
                          : 0;
}
