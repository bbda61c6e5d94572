/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/config-drift.h"

#include <fcntl.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"

/* Anybody can request /health, so the files are not read for each request. */
#define INTERVAL_USEC (2 * USEC_PER_SEC)

static bool can_open_files(void) {
        _cleanup_(fd_closep) int fd = open("/", O_PATH | O_CLOEXEC);

        return fd >= 0;
}

/* The "drmqctl cluster" of version 0.5.0 left this file next to the secret, and set neither node.gateway nor
 * node.address_file. */
static bool has_old_setup(const struct config *c) {
        const char *slash = c->secret_file ? strrchr(c->secret_file, '/') : NULL;
        _cleanup_(mem_freep) char *path = NULL;

        if (!slash || c->address_file)
                return false;
        path = mem_asprintf("%.*s/gateway-url", (int) (slash - c->secret_file), c->secret_file);
        return path && access(path, F_OK) >= 0;
}

void config_drift_update(struct config_drift *d,
                         const struct config *c,
                         const struct config_sources *sources) {
        _cleanup_(config_notes_done) struct config_notes notes = {};
        const usec_t now = now_monotonic_usec();
        struct config fresh;
        int r;

        if (now < d->next_usec || !can_open_files())
                return;

        r = config_load(sources, &fresh, &notes);
        *d = (struct config_drift){ .next_usec = usec_add(now, INTERVAL_USEC),
                                    .is_invalid = r == -EINVAL,
                                    .has_old_setup = has_old_setup(c) };
        if (r < 0)
                return;
        for (const struct config_key *k = config_keys; k < config_keys + config_n_keys; k++)
                if ((!d->key || d->key->can_reload) && config_differs(c, &fresh, k))
                        d->key = k;
        d->has_new_peers = (fresh.peers || fresh.join) && !c->peers && !c->join;
        config_done(&fresh);
}

void config_drift_report(const struct config_drift *d,
                         uint64_t node_id,
                         bool is_alone,
                         struct problem_list *l) {
        if (d->is_invalid)
                problem_add(l,
                            PROBLEM_CONFIG_CHANGED,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "the configuration files have become invalid, so a restart would fail");
        if (d->has_new_peers && is_alone)
                problem_add(
                        l,
                        PROBLEM_CONFIG_CHANGED,
                        node_id,
                        PROBLEM_NO_SHARD,
                        "the configuration files name other nodes, but this node is a cluster of its own, so a restart would fail");
        else if (d->key)
                problem_add(l,
                            PROBLEM_CONFIG_CHANGED,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "%s has changed in the configuration files and needs a %s",
                            d->key->name,
                            d->key->can_reload ? "reload" : "restart");
        if (d->has_old_setup)
                problem_add(
                        l,
                        PROBLEM_CONFIG_CHANGED,
                        node_id,
                        PROBLEM_NO_SHARD,
                        "the gateway is not checked and uses only one node until \"drmqctl cluster address\" has run on its machine");
}
