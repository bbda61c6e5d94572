/* SPDX-License-Identifier: Apache-2.0 */
/* What can be set for all nodes, and what a node makes of it. */
#include "drmqd/config-cluster.h"

#include <syslog.h>

#include "base/alloc.h"
#include "drmqd/config-names.h"
#include "state/cluster/marks.h"

static bool is_of_node(const struct config_key *k) {
        return strncmp(k->name, "node.", strlen("node.")) == 0;
}

bool config_key_is_of_cluster(const struct config_key *k) {
        assert(k);
        return k->can_reload && !is_of_node(k);
}

/* New string; NULL: no memory. */
static char *why_not(const char *key, const struct config_key *k) {
        _cleanup_(mem_freep) char *suggestion = NULL;

        if (k)
                return mem_asprintf("%s cannot be set cluster-wide: set it in the configuration of "
                                    "each node (drmq.conf(5)), then %s",
                                    key,
                                    k->can_reload ? "reload the node"
                                                  : "restart the nodes one at a time");

        suggestion = config_suggest(/* section= */ NULL, key);
        return suggestion ? mem_asprintf("There is no key \"%s\"%s", key, suggestion) : NULL;
}

/* Return: 0; -EINVAL, -ERANGE: @reterr_text says why, and is a new string; -ENOMEM. */
static int assign(struct config *c,
                  const struct config_key *k,
                  const char *value,
                  enum config_source source,
                  char **reterr_text) {
        int r;

        r = config_assign(c, k, value, source, /* where= */ "");
        if (r >= 0 || r == -ENOMEM)
                return r;

        *reterr_text = config_key_complain(k, value, r);
        return *reterr_text ? r : -ENOMEM;
}

int config_judge_setting(const char *key, const char *value, char **reterr_text) {
        const struct config_key *k = config_key_find(key, strlen(key));
        struct config scratch;
        int r;

        assert(value);
        assert(reterr_text);

        if (!k || !config_key_is_of_cluster(k)) {
                *reterr_text = why_not(key, k);
                return *reterr_text ? -EINVAL : -ENOMEM;
        }

        config_init(&scratch);
        /* Validate the new value as if it came from the command line, because the rules for a
         * stored value are more lenient. */
        r = assign(&scratch, k, value, CONFIG_COMMAND_LINE, reterr_text);
        config_done(&scratch);
        return r == -ERANGE ? -EINVAL : r;
}

int config_add_cluster(struct config *c,
                       const struct cluster *cluster,
                       struct config_notes *notes) {
        assert(c);
        assert(cluster);
        assert(notes);

        MAP_FOREACH(&cluster->settings, i) {
                const struct cluster_setting *s = CONTAINER_OF(i, struct cluster_setting, by_key);
                const struct config_key *k = config_key_find(s->key, strlen(s->key));
                _cleanup_(mem_freep) char *why = NULL;
                int r;

                if (setting_is_mark(s->key))
                        continue;
                if (!k || !config_key_is_of_cluster(k))
                        r = config_notes_add(
                                notes,
                                LOG_WARNING,
                                /* file= */ NULL,
                                "Ignoring the cluster-wide setting %s=\"%s\": this version "
                                "does not support it",
                                s->key,
                                s->value);
                else if (c->origins[k - config_keys].source > CONFIG_CLUSTER)
                        r = 0; /* the node's own word */
                else {
                        r = assign(c, k, s->value, CONFIG_CLUSTER, &why);
                        if (why)
                                r = config_notes_add(notes,
                                                     LOG_WARNING,
                                                     /* file= */ NULL,
                                                     "Ignoring the cluster-wide setting %s: %s",
                                                     s->key,
                                                     why);
                }
                if (r < 0)
                        return r;
        }
        return 0;
}
