/* SPDX-License-Identifier: Apache-2.0 */

/* The settings of the running node, which may come from its command line. */

#include <inttypes.h>

#include "base/alloc.h"
#include "cli/connect.h"
#include "drmqctl/setup/setup.h"

int setup_get(struct view *v, const char *name, const char **ret) {
        const struct drmq_config_key *keys;
        size_t n;
        const int r = drmq_config_list(v->client, &keys, &n);

        *ret = "none";
        if (r < 0)
                return connect_error(v->client, r, "Cannot read the node's settings");
        for (size_t i = 0; i < n; i++)
                if (streq(keys[i].name, name))
                        *ret = setup_text("%s", keys[i].value);
        return 0;
}

int setup_get_path(struct view *v, const char *name, const char **ret) {
        const struct drmq_node_info *info;
        int r = setup_get(v, name, ret);

        if (r < 0 || (*ret)[0] == '/')
                return r;
        if (streq(*ret, "none")) {
                *ret = NULL;
                return 0;
        }
        r = drmq_status(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot query the node");
        *ret = setup_text("/proc/%" PRIu64 "/cwd/%s", info->pid, *ret);
        return 0;
}

/* Version 0.5.0 kept the URL in a file. */
int setup_gateway_url(const struct machine *m, const char *value, const char **ret) {
        *ret = value;
        return streq(value, "none") ? setup_read(machine_file(m, "gateway-url"), true, ret) : 0;
}
