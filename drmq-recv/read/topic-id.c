/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/read/topic-id.h"

#include "api/topics.h"
#include "cli/connect.h"

int topic_id_look_up(drmq_client *c, const char *name, uint64_t *ret_id) {
        struct drmq_topic_info *info;
        int r;

        client_forget(c);
        r = client_find_topic(c, name, &info);
        if (r < 0 && r != -ENOENT)
                return connect_error(c, r, "Cannot look up topic %s", name);
        *ret_id = r >= 0 && info->n_partitions > 0 ? info->partitions[0].id : 0;
        return 0;
}
