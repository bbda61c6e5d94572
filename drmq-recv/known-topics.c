/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/known-topics.h"

#include "api/topics.h"
#include "base/logging.h"
#include "cli/connect.h"

int known_topics_check(drmq_client *c, struct known_topic *topics, size_t n) {
        for (struct known_topic *t = topics; t < topics + n; t++) {
                struct drmq_topic_info *info;
                uint64_t id;
                int r;

                client_forget(c);
                r = client_find_topic(c, t->name, &info);
                if (r < 0 && r != -ENOENT)
                        return connect_error(c, r, "Cannot look up topic %s", t->name);
                id = r >= 0 && info->n_partitions > 0 ? info->partitions[0].id : 0;
                if (t->first_id != 0 && id != t->first_id)
                        return log_error_errno(-ENOENT,
                                               "Cannot receive: topic %s was deleted%s",
                                               t->name,
                                               id != 0 ? " and recreated" : "");
                t->first_id = id;
        }
        return 0;
}
