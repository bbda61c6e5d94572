/* SPDX-License-Identifier: Apache-2.0 */

/* Copies the ids and retries of jobs (state/groups/jobs/job-ids.h). Each pass over a partition copies the records that have
 * changed since the previous pass began. */

#include "drmq-mirror/mirror.h"

/* Of one partition in one round, so that the reports are not delayed. */
#define PAGES_MAX 16u

static bool has_news(struct source_partition *source) {
        const struct pair *p = source->userdata;

        return pair_is_synced(p) && p->records_mark != p->records.copied_mark;
}

/* Return: 1 there are more; 0; a negative errno. */
static int copy_page(struct source *s, const struct native_partition *source, struct pair *p) {
        _cleanup_(message_freep) Drmq__Proto__MirrorReadResponse *page = NULL;
        Drmq__Proto__MirrorReadRequest q = DRMQ__PROTO__MIRROR_READ_REQUEST__INIT;
        Drmq__Proto__MirrorRecords wanted = DRMQ__PROTO__MIRROR_RECORDS__INIT;
        Drmq__Proto__MirrorPartition one = DRMQ__PROTO__MIRROR_PARTITION__INIT;
        const Drmq__Proto__MirrorRecords *found;
        struct records_pass *pass = &p->records;
        uint64_t id = source->id;
        int r;

        wanted.offset = pass->offset;
        wanted.since_ms = pass->since_ms;
        wanted.end = (uint64_t) p->copied;
        q.partition_id = &id;
        q.n_partition_id = 1;
        q.records = &wanted;
        r = native_call(s, source->shard, FRAME_MIRROR_READ, &q, &page);
        found = r >= 0 && page->n_partition == 1 ? page->partition[0]->records : NULL;
        if (!found)
                return r;
        one.records = (Drmq__Proto__MirrorRecords *) found;
        if (found->data.len > 0)
                r = message_pack(&one, &p->groups) ?: groups_send(s->userdata);
        if (r < 0)
                return r;

        if (pass->offset == 0) {
                pass->mark = p->records_mark;
                pass->next_since_ms = found->since_ms;
        }
        pass->next_since_ms = MIN(pass->next_since_ms, found->since_ms);
        pass->mark = found->has_skipped ? 0 : pass->mark;
        pass->offset = found->offset;
        if (pass->offset != UINT64_MAX)
                return 1;
        *pass = (struct records_pass){ .since_ms = pass->next_since_ms, .copied_mark = pass->mark };
        return 0;
}

static int
copy_shard(struct source *s, struct native_partition **all, size_t n, _unused_ void *userdata) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < n; i++) {
                struct pair *p = all[i]->base.userdata;

                r = 1;
                for (unsigned k = 0; r > 0 && k < PAGES_MAX && pair_is_synced(p); k++)
                        r = copy_page(s, all[i], p);
                p->topic->is_behind |= r > 0;
        }
        return MIN(r, 0);
}

int job_records_sync(struct engine *m) {
        return native_visit(m->source, has_news, copy_shard, /* userdata= */ NULL);
}
