/* SPDX-License-Identifier: Apache-2.0 */
#include "api/groups/pause-marks.h"

#include "api/api.h"
#include "base/alloc.h"

static int ask(drmq_client *c, uint64_t shard, const Drmq__Proto__GroupAlterRequest *m) {
        return client_call_to(c,
                              shard,
                              FRAME_GROUP_ALTER,
                              m,
                              /* on_answer= */ NULL,
                              /* userdata= */ NULL);
}

/* A shard responds after it has seen the marks, and has applied the joins that came before. */
static int await_joins(drmq_client *c, char *group, const uint64_t *shards, size_t n) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        int r = 0;

        m.group = group;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                m.shard = shards[i];
                r = ask(c, m.shard, &m);
        }
        return r;
}

int pause_marks_store(drmq_client *c,
                      Drmq__Proto__GroupChange change,
                      bool is_whole_group,
                      const struct drmq_group_info *infos,
                      size_t n,
                      const uint64_t *shards,
                      size_t n_shards) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n);
        char why[CALL_TEXT_MAX];
        size_t n_topics = 0;
        int r;

        if (!ids)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++)
                if (infos[i].partition == 0)
                        ids[n_topics++] = infos[i].partition_id;

        m.group = (char *) infos[0].group;
        m.paused_topic = m.running_topic = m.left_topic = ids;
        if (change == DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE)
                m.n_paused_topic = n_topics;
        else if (change == DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME)
                m.n_running_topic = n_topics;
        else
                m.n_left_topic = n_topics;
        m.is_whole_group = is_whole_group;
        m.call = client_new_call(c);

        r = ask(c, ROSTER_SHARD_METADATA, &m);
        if (r >= 0)
                r = await_joins(c, m.group, shards, n_shards);
        if (r < 0) {
                memcpy(why, c->text, sizeof(why));
                client_say(
                        c,
                        "the change holds for the present partitions, but may not hold for later ones: %s",
                        why);
        }
        return r;
}
