/* SPDX-License-Identifier: Apache-2.0 */

/* Copies the ids and retries of jobs (state/groups/jobs/job-ids.h). Each pass over a partition copies the records that have
 * changed since the previous pass began. The pages are part of a snapshot (hold.c). */

#include "base/alloc.h"
#include "drmq-mirror/mirror.h"

/* Of one partition in one snapshot, so that the reports are not delayed. */
#define PAGES_MAX 16u
/* No further page is requested when a snapshot has this much. A page has about 512 KiB at most. */
#define HELD_BYTES_MAX ((size_t) 128 << 20)
#define REQUESTS_MAX 32u

static bool has_news(struct source_partition *source) {
        const struct pair *p = source->userdata;

        return p && p->is_held && !p->has_last_page && p->records_mark != p->records.copied_mark;
}

static int take_page(struct pair *p, const Drmq__Proto__MirrorReadResponse *page) {
        Drmq__Proto__MirrorPartition one = DRMQ__PROTO__MIRROR_PARTITION__INIT;
        Drmq__Proto__MirrorRecords *found =
                page->n_partition == 1 ? page->partition[0]->records : NULL;
        struct records_pass *pass = &p->records;
        struct hold *h = &p->topic->mirror->hold;

        p->has_last_page = !found || found->offset == UINT64_MAX;
        if (!found || !p->is_held)
                return 0;
        one.records = found;
        if (found->data.len > 0) {
                p->pages = p->pages ?: new0(struct byte_writer, PAGES_MAX);
                if (!p->pages || message_pack(&one, p->pages + p->n_pages++) < 0)
                        return -ENOMEM;
                p->has_replacements |= found->replacements.len > 0;
                h->records_bytes += p->pages[p->n_pages - 1].size;
                h->has_news = true;
        }

        if (pass->offset == 0) {
                pass->mark = p->records_mark;
                pass->next_since_ms = found->since_ms;
        }
        pass->next_since_ms = MIN(pass->next_since_ms, found->since_ms);
        pass->mark = found->has_skipped ? 0 : pass->mark;
        pass->offset = found->offset;
        if (p->has_last_page)
                *pass = (struct records_pass){ .since_ms = pass->next_since_ms,
                                               .copied_mark = pass->mark };
        return 0;
}

/* Reads the next page of each partition. */
static int read_pages(struct source *s, struct native_partition **all, size_t n) {
        Drmq__Proto__MirrorReadRequest requests[REQUESTS_MAX];
        Drmq__Proto__MirrorRecords wanted[REQUESTS_MAX];
        const void *pointers[REQUESTS_MAX] = {};
        void *pages[REQUESTS_MAX];
        int r;

        for (size_t i = 0; i < n; i++) {
                const struct pair *p = all[i]->base.userdata;

                drmq__proto__mirror_records__init(wanted + i);
                wanted[i].offset = p->records.offset;
                wanted[i].since_ms = p->records.since_ms;
                wanted[i].end = hold_is_used(s->userdata) ? UINT64_MAX : (uint64_t) p->copied;
                drmq__proto__mirror_read_request__init(requests + i);
                requests[i].partition_id = &all[i]->id;
                requests[i].n_partition_id = 1;
                requests[i].records = wanted + i;
                pointers[i] = requests + i;
        }
        r = native_calls(s, all[0]->shard, FRAME_MIRROR_READ, pointers, n, pages);
        for (size_t i = 0; i < n; i++) {
                r = r ?: take_page(all[i]->base.userdata, pages[i]);
                message_free(pages[i]);
        }
        return r;
}

static int read_shard(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        const struct hold *h = userdata;
        int r = 0;

        for (size_t i = 0; r >= 0 && i < n && h->records_bytes < HELD_BYTES_MAX; i += REQUESTS_MAX)
                r = read_pages(s, all + i, MIN(n - i, (size_t) REQUESTS_MAX));
        return r;
}

int job_records_read(struct engine *m) {
        bool has_more = true;
        int r = 0;

        for (unsigned i = 1; r >= 0 && has_more && i <= PAGES_MAX; i++) {
                r = native_visit(m->source, has_news, read_shard, &m->hold);
                has_more = false;
                TOPICS_FOREACH(m, t)
                PAIRS_FOREACH(t, p) {
                        has_more |= has_news(p->source);
                        t->is_behind |= i == PAGES_MAX && has_news(p->source);
                }
        }
        return r;
}

int job_records_send(struct engine *m) {
        bool has_any = true;
        int r = 0;

        for (unsigned i = 0; r >= 0 && has_any; i++) {
                has_any = false;
                TOPICS_FOREACH(m, t)
                PAIRS_FOREACH(t, p) {
                        if (i >= p->n_pages) {
                                p->sent_records = p->records;
                                continue;
                        }
                        p->groups = p->pages[i];
                        p->pages[i] = (struct byte_writer){};
                        has_any = true;
                }
                r = has_any ? groups_send(m) : 0;
        }
        return r;
}

void job_records_drop(struct pair *p) {
        while (p->n_pages > 0)
                byte_writer_done(p->pages + --p->n_pages);
        p->pages = mem_free(p->pages);
        p->has_last_page = false;
        p->records = p->sent_records;
}
