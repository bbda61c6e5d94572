/* SPDX-License-Identifier: Apache-2.0 */

/* Single jobs: listing, cancelling, making due, and retrying or deleting dead letters. Each request goes to the
 * leader of one partition. */

#include <inttypes.h>
#include <stdlib.h>

#include "api/api.h"
#include "api/jobs/job-lookup.h"
#include "api/jobs/job-outlines.h"
#include "api/jobs/letter-copy.h"
#include "api/jobs/letter-sweep.h"
#include "api/jobs/unjoined.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/dead-letter-name.h"
#include "base/runs.h"

static int check_group_name(drmq_client *c, const char *group) {
        if (group_name_is_valid(group))
                return 0;
        client_say(c, "'%.249s' is not a valid group name: " GROUP_NAME_RULE, group);
        return -EINVAL;
}

/* Finds the dead-letter topic, with its offsets. *@ret is NULL if there is none. */
static int find_letters(drmq_client *c,
                        const char *group,
                        const char *topic,
                        bool with_offsets,
                        const struct drmq_topic_info **ret) {
        char name[DEAD_LETTER_NAME_SIZE];
        struct drmq_topic_info *found = NULL;
        int r;

        *ret = NULL;
        if (!topic_name_is_valid(dead_letter_name(group, topic, name)))
                return 0;
        r = with_offsets ? drmq_topic_describe(c, name, ret) : client_find_topic(c, name, &found);
        if (r >= 0 && found)
                *ret = found;
        return r == -ENOENT ? 0 : r;
}

/* ---- Listing ---- */

struct page {
        drmq_client *client;
        struct drmq_job_cursor *cursor;
        struct drmq_job *jobs;
        struct job_list_extras *extras;
        uint64_t *only_offset; /* nullptr, or the offset of the only job whose letters are needed */
        size_t n, n_max, n_unjoined;
        bool without_contents;
};

/* Returns false if memory ran out. */
static bool
keep_bytes(drmq_client *c, ProtobufCBinaryData bytes, bool is_present, const void **ret) {
        char *copy = is_present ? client_keep(c, bytes.len + 1) : NULL;

        if (copy) {
                if (bytes.len > 0)
                        memcpy(copy, bytes.data, bytes.len);
                copy[bytes.len] = '\0';
        }
        *ret = copy;
        return copy || !is_present;
}

static bool take_job(drmq_client *c, const Drmq__Proto__Job *m, struct drmq_job *j) {
        *j = (struct drmq_job){
                .id = { .partition = m->partition, .offset = m->offset },
                .priority = m->priority,
                .n_deliveries = m->n_deliveries,
                .n_failures = m->n_failures,
                .time_ms = m->time_ms,
                .member_name = client_keep_string(c, m->member_name),
                .exit_status = m->has_status ? (int) MIN(m->exit_status, (uint32_t) INT32_MAX) : -1,
                .error_size = m->text.len,
                .key_preview_size = m->key.len,
                .value_preview_size = m->value.len,
                .key_size = (size_t) MAX(m->key_size, (int64_t) m->key.len),
                .value_size = (size_t) MAX(m->value_size, (int64_t) m->value.len),
                .is_unreadable = m->is_unreadable,
        };
        return j->member_name && keep_bytes(c, m->text, m->text.len > 0, &j->error) &&
               keep_bytes(c, m->key, m->key_size >= 0, &j->key_preview) &&
               keep_bytes(c, m->value, m->value_size >= 0, &j->value_preview);
}

static bool keep_text(drmq_client *c, ProtobufCBinaryData b, const char **ret) {
        char *copy = b.len > 0 ? client_keep(c, b.len + 1) : NULL;

        *ret = copy ? run_text_format((struct run_text){ b.data, b.len }, copy, b.len + 1) : NULL;
        return copy || b.len == 0;
}

static bool take_extra(drmq_client *c, const Drmq__Proto__Job *m, struct job_extra *x) {
        *x = (struct job_extra){ .sent_ms = m->sent_ms,
                                 .delivered_ms = m->delivered_ms,
                                 .n_snoozes = m->n_snoozes };
        return keep_text(c, m->id, &x->id) && keep_text(c, m->task, &x->task);
}

static void cursor_advance(struct drmq_job_cursor *cursor, const Drmq__Proto__JobListResponse *m) {
        if (m && m->has_more) {
                cursor->due_ms = m->next_due_ms;
                cursor->offset = m->next_offset;
        } else
                *cursor = (struct drmq_job_cursor){ .partition = cursor->partition + 1 };
}

static int on_page(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobListResponse *m = (const void *) answer;
        struct page *p = userdata;

        if (r < 0)
                return r;
        if (m->n_job > p->n_max - p->n)
                return client_no_sense(p->client);
        for (size_t i = 0; p->extras && i < m->n_job; i++)
                if (!take_extra(p->client, m->job[i], p->extras->jobs + p->n + i))
                        return client_no_memory(p->client);
        for (size_t i = 0; i < m->n_job; i++)
                if (!take_job(p->client, m->job[i], p->jobs + p->n++))
                        return client_no_memory(p->client);
        cursor_advance(p->cursor, m);
        return 0;
}

/* A group may be missing from the partitions that were added since its workers last joined. */
static int fill_page(struct page *p,
                     const struct drmq_topic_info *t,
                     const char *group,
                     enum drmq_job_state state) {
        bool is_known = p->cursor->partition > 0;

        while (p->n < p->n_max && p->cursor->partition < t->n_partitions) {
                const struct drmq_partition_info *partition = t->partitions + p->cursor->partition;
                Drmq__Proto__JobListRequest q = DRMQ__PROTO__JOB_LIST_REQUEST__INIT;
                int r;

                q.group = (char *) group;
                q.partition_id = partition->id;
                q.state = (Drmq__Proto__JobState) state;
                q.from_due_ms = p->cursor->due_ms;
                q.from_offset = p->cursor->offset;
                q.limit = (uint32_t) (p->n_max - p->n);
                q.without_contents = p->without_contents;
                q.only_offset = p->only_offset;
                q.n_only_offset = p->only_offset ? 1 : 0;
                r = client_call_to(p->client, partition->shard, FRAME_JOB_LIST, &q, on_page, p);
                if (r == -ENOENT) {
                        cursor_advance(p->cursor, NULL);
                        p->n_unjoined += state != DRMQ_JOB_DEAD;
                } else if (r < 0)
                        return r;
                else
                        is_known = true;
        }
        return is_known ? 0 : -ENOENT;
}

static int list_jobs(drmq_client *c,
                     bool without_contents,
                     const char *group,
                     const char *topic,
                     enum drmq_job_state state,
                     struct drmq_job_cursor *cursor,
                     size_t n_max,
                     const struct drmq_job **ret,
                     size_t *ret_n,
                     struct job_list_extras *extras) {
        struct drmq_job_cursor next;
        struct page p = { .client = c,
                          .cursor = &next,
                          .extras = extras,
                          .n_max = n_max,
                          .without_contents = without_contents };
        const struct drmq_topic_info *t = NULL;
        struct drmq_topic_info *source = NULL;
        int r;

        assert_return(c && group && topic && cursor && ret && ret_n, -EINVAL);
        assert_return((unsigned) state <= DRMQ_JOB_DEAD, -EINVAL);
        assert_return(n_max > 0 && n_max <= DRMQ_JOBS_PAGE_MAX, -EINVAL);
        static_assert(DRMQ_JOBS_PAGE_MAX == JOB_LIST_MAX, "a page fits into one request");

        client_forget(c);
        next = *cursor;
        r = check_group_name(c, group);
        if (r >= 0 && state == DRMQ_JOB_DEAD)
                r = find_letters(c, group, topic, /* with_offsets= */ false, &t);
        if (r >= 0 && !t)
                r = client_find_topic(c, topic, &source);
        if (r < 0)
                return r;
        if (state != DRMQ_JOB_DEAD)
                t = source;

        p.jobs = client_keep(c, n_max * sizeof(*p.jobs));
        if (!p.jobs)
                return client_no_memory(c);
        r = t ? fill_page(&p, t, group, state) : 0;
        if (r < 0)
                return r;
        *cursor = next;
        *ret = p.jobs;
        *ret_n = p.n;
        if (extras)
                extras->n_unjoined += p.n_unjoined;
        return t && next.partition < t->n_partitions;
}

int job_letter_find(drmq_client *c,
                    const char *group,
                    const char *topic,
                    struct drmq_job_id id,
                    const struct drmq_job **ret) {
        struct drmq_job_cursor cursor = {};
        struct page p = {
                .client = c, .cursor = &cursor, .only_offset = &id.offset, .n_max = JOB_LIST_MAX
        };
        const struct drmq_topic_info *t;
        int r;

        client_forget(c);
        r = find_letters(c, group, topic, /* with_offsets= */ false, &t);
        if (r < 0 || !t)
                return MIN(r, 0);
        p.jobs = client_keep(c, p.n_max * sizeof(*p.jobs));
        r = p.jobs ? fill_page(&p, t, group, DRMQ_JOB_DEAD) : client_no_memory(c);
        for (*ret = p.jobs; r >= 0 && *ret < p.jobs + p.n; (*ret)++)
                if ((*ret)->id.partition == id.partition && (*ret)->id.offset == id.offset &&
                    !(*ret)->is_unreadable)
                        return 1;
        return MIN(r, 0);
}

_public_ int drmq_jobs_list(drmq_client *c,
                            const char *group,
                            const char *topic,
                            enum drmq_job_state state,
                            struct drmq_job_cursor *cursor,
                            size_t n_max,
                            const struct drmq_job **ret,
                            size_t *ret_n) {
        return client_list_jobs(c, group, topic, state, cursor, n_max, ret, ret_n, NULL);
}

int client_list_jobs(drmq_client *c,
                     const char *group,
                     const char *topic,
                     enum drmq_job_state state,
                     struct drmq_job_cursor *cursor,
                     size_t n_max,
                     const struct drmq_job **ret,
                     size_t *ret_n,
                     struct job_list_extras *extras) {
        return list_jobs(c,
                         /* without_contents= */ false,
                         group,
                         topic,
                         state,
                         cursor,
                         n_max,
                         ret,
                         ret_n,
                         extras);
}

int job_outlines_list(drmq_client *c,
                      const char *group,
                      const char *topic,
                      enum drmq_job_state state,
                      struct drmq_job_cursor *cursor,
                      size_t n_max,
                      const struct drmq_job **ret,
                      size_t *ret_n) {
        return list_jobs(c,
                         /* without_contents= */ true,
                         group,
                         topic,
                         state,
                         cursor,
                         n_max,
                         ret,
                         ret_n,
                         NULL);
}

/* ---- Changes ---- */

/* A dead letter that is on another shard than its job's partition (api/jobs/letter-copy.h). */
struct stray {
        uint64_t offset;
        struct drmq_job_id id;
        uint32_t partition;
};

struct change {
        drmq_client *client;
        Drmq__Proto__JobAction action;
        const char *group, *topic;
        drmq_job_handler_t handler;
        void *userdata;
        bool is_stopped;            /* by the handler */
        struct letter_sweep *sweep; /* or NULL */

        struct drmq_job_id *wanted; /* sorted, each once */
        bool *is_found;             /* of each wanted one, among the dead letters */
        size_t n_wanted;

        /* The next request: offsets in one partition, and the jobs that they stand for. */
        uint64_t offsets[JOB_CHANGE_MAX];
        struct drmq_job_id ids[JOB_CHANGE_MAX];
        size_t n, n_handled;

        struct stray *strays; /* of the last request */
        size_t n_strays, n_strays_allocated;
        bool is_copy; /* the request is for the copy of one */

        struct drmq_job_id *retries, *origins; /* the wanted jobs in origins have led to retries */
        size_t n_retries, n_retries_allocated, n_origins_allocated;
        bool is_following; /* the wanted jobs are retries */
};

static void change_done(struct change *x) {
        mem_free(x->wanted);
        mem_free(x->is_found);
        mem_free(x->strays);
        mem_free(x->retries);
        mem_free(x->origins);
}

static int id_compare(const void *a, const void *b) {
        const struct drmq_job_id *x = a, *y = b;

        return x->partition != y->partition ? CMP(x->partition, y->partition)
                                            : CMP(x->offset, y->offset);
}

static int change_set_jobs(struct change *x,
                           const struct drmq_topic_info *t,
                           const struct drmq_job_id *jobs,
                           size_t n) {
        mem_free(x->wanted);
        mem_free(x->is_found);
        x->n_wanted = 0;
        x->wanted = new (struct drmq_job_id, n + 1);
        x->is_found = new0(bool, n + 1);
        if (!x->wanted || !x->is_found)
                return client_no_memory(x->client);

        for (size_t i = 0; i < n; i++) {
                x->wanted[i] = jobs[i];
                if (jobs[i].partition == DRMQ_PARTITION_ANY && t->n_partitions == 1)
                        x->wanted[i].partition = 0;
                else if (jobs[i].partition == DRMQ_PARTITION_ANY) {
                        client_say(x->client,
                                   "topic %s has %zu partitions, so job %" PRIu64
                                   " must be named as PARTITION:%" PRIu64,
                                   t->name,
                                   t->n_partitions,
                                   jobs[i].offset,
                                   jobs[i].offset);
                        return -EINVAL;
                } else if (jobs[i].partition >= t->n_partitions) {
                        client_say(x->client,
                                   "topic %s has no partition %" PRIu32,
                                   t->name,
                                   jobs[i].partition);
                        return -ENXIO;
                }
        }
        qsort(x->wanted, n, sizeof(*x->wanted), id_compare);
        for (size_t i = 0; i < n; i++)
                if (i == 0 || id_compare(x->wanted + i, x->wanted + x->n_wanted - 1) != 0)
                        x->wanted[x->n_wanted++] = x->wanted[i];
        return 0;
}

static void report(struct change *x, struct drmq_job_result result) {
        static const char *const successes[] = {
                "cancelled", "due", "retried", "deleted", "already"
        };

        for (size_t i = 0; i < ELEMENTSOF(successes); i++)
                result.is_done |= streq(result.outcome, successes[i]);
        /* The outcome "running" is a success for a cancellation, because a running job is cancelled
         * too. */
        result.is_done |= x->action == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL &&
                          streq(result.outcome, "running");
        if (x->handler && !x->is_following)
                x->is_stopped |= x->handler(&result, x->userdata) != 0;
        /* The result of a retry is reported for the positions that the caller has named. */
        for (size_t i = 0; x->handler && x->is_following && i < x->n_retries; i++)
                if (id_compare(x->retries + i, &result.id) == 0) {
                        struct drmq_job_result named = result;

                        named.id = x->origins[i];
                        x->is_stopped |= x->handler(&named, x->userdata) != 0;
                }
}

static int add_retry(struct change *x, struct drmq_job_id origin, uint64_t offset) {
        if (!grow(x->retries, x->n_retries_allocated, x->n_retries + 1) ||
            !grow(x->origins, x->n_origins_allocated, x->n_retries + 1))
                return client_no_memory(x->client);
        x->origins[x->n_retries] = origin;
        x->retries[x->n_retries++] = (struct drmq_job_id){ origin.partition, offset };
        return 0;
}

static int on_changed(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobChangeResponse *m = (const void *) answer;
        struct change *x = userdata;
        size_t at = x->n_handled;

        if (r < 0)
                return r;
        if (m->n_handled > x->n - x->n_handled)
                return client_no_sense(x->client);
        x->n_handled += m->n_handled;
        for (size_t i = 0; i < m->n_result; i++) {
                const Drmq__Proto__JobResult *row = m->result[i];

                while (at < x->n_handled && x->offsets[at] != row->offset)
                        at++;
                if (at == x->n_handled)
                        return client_no_sense(x->client);
                if (streq(row->outcome, "moved") && row->new_offset > 0 && !x->is_following) {
                        r = add_retry(x, x->ids[at], row->new_offset);
                        if (r < 0)
                                return r;
                        continue;
                }
                if (streq(row->outcome, "no-partition") && !x->is_copy) {
                        if (!grow(x->strays, x->n_strays_allocated, x->n_strays + 1))
                                return client_no_memory(x->client);
                        x->strays[x->n_strays++] =
                                (struct stray){ row->offset, x->ids[at], row->new_partition };
                        continue;
                }
                report(x,
                       (struct drmq_job_result){
                               .id = x->ids[at],
                               .group = row->group,
                               .outcome = row->outcome,
                               .new_id = { row->new_partition, row->new_offset },
                       });
        }
        return 0;
}

static int change_send(struct change *x, const struct drmq_partition_info *p) {
        int r = 0;

        for (x->n_handled = 0; r >= 0 && x->n_handled < x->n;) {
                Drmq__Proto__JobChangeRequest q = DRMQ__PROTO__JOB_CHANGE_REQUEST__INIT;

                q.action = x->action;
                q.group = (char *) x->group;
                q.partition_id = p->id;
                q.offset = x->offsets + x->n_handled;
                q.n_offset = x->n - x->n_handled;
                r = client_call_to(x->client, p->shard, FRAME_JOB_CHANGE, &q, on_changed, x);
        }
        x->n = 0;
        return r;
}

static int change_jobs(struct change *x, const struct drmq_topic_info *t) {
        int r = 0;

        for (size_t i = 0; r >= 0 && !x->is_stopped && i < x->n_wanted; i++) {
                const struct drmq_job_id id = x->wanted[i];

                x->offsets[x->n] = id.offset;
                x->ids[x->n++] = id;
                if (x->n == JOB_CHANGE_MAX || i + 1 == x->n_wanted ||
                    x->wanted[i + 1].partition != id.partition)
                        r = change_send(x, t->partitions + id.partition);
        }
        return r;
}

static int on_deleted(int r, _unused_ const ProtobufCMessage *answer, _unused_ void *userdata) {
        return r;
}

/* The letter is deleted only after it has been copied, so a failure at any step loses nothing. */
static int retry_stray(struct change *x, struct letter_copier *copier, struct stray *stray) {
        Drmq__Proto__JobChangeRequest q = DRMQ__PROTO__JOB_CHANGE_REQUEST__INIT;
        int r;

        r = letter_copy(copier, stray->offset, stray->partition, x->offsets);
        if (r == 0)
                report(x,
                       (struct drmq_job_result){
                               .id = stray->id, .group = x->group, .outcome = "no-partition" });
        if (r <= 0)
                return r;

        q.action = DRMQ__PROTO__JOB_ACTION__JOB_DELETE;
        q.group = (char *) x->group;
        q.partition_id = copier->from->id;
        q.offset = &stray->offset;
        q.n_offset = 1;
        r = client_call_to(x->client, copier->from->shard, FRAME_JOB_CHANGE, &q, on_deleted, NULL);
        if (r < 0)
                return r;
        x->ids[x->n++] = stray->id;
        return change_send(x, copier->targets + stray->partition);
}

static int retry_strays(struct change *x, const struct drmq_partition_info *p) {
        _cleanup_(letter_copier_done) struct letter_copier copier = {};
        int r = letter_copier_init(&copier, x->client, x->group, x->topic, p);

        x->is_copy = true;
        /* A sweep does not come back to these letters. */
        for (size_t i = 0; r >= 0 && (x->sweep || !x->is_stopped) && i < x->n_strays; i++)
                r = retry_stray(x, &copier, x->strays + i);
        x->is_copy = false;
        x->n_strays = 0;
        return r;
}

/* A scan of one partition of a dead-letter topic, which ends where the partition ended before the first change.
 * A job that dies again is therefore not retried twice. */
struct scan {
        struct change *change;
        uint64_t next, end;
};

/* Whether the letter's job is wanted. A job that died again after a reset has several letters. */
static bool take_wanted(struct change *x, const struct drmq_job_id *id) {
        const struct drmq_job_id *found;

        if (x->n_wanted == 0)
                return true;
        found = bsearch(id, x->wanted, x->n_wanted, sizeof(*id), id_compare);
        if (!found)
                return false;
        x->is_found[found - x->wanted] = true;
        return true;
}

static bool sweep_selects(const struct letter_sweep *sweep, const Drmq__Proto__Job *m) {
        const struct drmq_job job = {
                .id = { m->partition, m->offset },
                .time_ms = m->time_ms,
                .exit_status = m->has_status ? (int) MIN(m->exit_status, (uint32_t) INT32_MAX) : -1,
                .error = m->text.data,
                .error_size = m->text.len,
        };
        char task[RUN_TEXT_MAX + 1];

        (void) run_text_format((struct run_text){ m->task.data, m->task.len }, task, sizeof(task));
        return sweep->selects(&job, task, sweep->userdata);
}

static int on_letters(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobListResponse *m = (const void *) answer;
        struct scan *s = userdata;
        struct change *x = s->change;

        if (r < 0)
                return r;
        s->next = m->has_more ? m->next_offset : s->end;
        for (size_t i = 0; i < m->n_job && m->job[i]->letter_offset < s->end; i++) {
                const struct drmq_job_id id = { m->job[i]->partition, m->job[i]->offset };

                if (x->n == JOB_CHANGE_MAX) {
                        s->next = m->job[i]->letter_offset;
                        break;
                }
                if (x->sweep ? sweep_selects(x->sweep, m->job[i]) : take_wanted(x, &id)) {
                        x->offsets[x->n] = m->job[i]->letter_offset;
                        x->ids[x->n++] = id;
                }
        }
        return 0;
}

static struct letter_range whole_range(const struct drmq_partition_info *p) {
        return (struct letter_range){ p->id, p->first_offset, p->first_offset, p->next_offset };
}

static int offset_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* Lets the node skip the letters of other jobs. Returns the number of offsets, or 0 to list all letters. */
static size_t wanted_offsets(const struct change *x, uint64_t ret[static JOB_LIST_MAX]) {
        if (x->n_wanted > JOB_LIST_MAX)
                return 0;
        for (size_t i = 0; i < x->n_wanted; i++)
                ret[i] = x->wanted[i].offset;
        qsort(ret, x->n_wanted, sizeof(*ret), offset_compare);
        return x->n_wanted;
}

static int
change_range(struct change *x, const struct drmq_partition_info *p, struct letter_range *range) {
        struct scan s = { .change = x,
                          .next = MAX(range->next, p->first_offset),
                          .end = range->end };
        uint64_t offsets[JOB_LIST_MAX];
        const size_t n_offsets = wanted_offsets(x, offsets);
        bool is_sparse = x->n_wanted > 0;
        int r = 0;

        while (r >= 0 && !x->is_stopped && s.next < s.end) {
                Drmq__Proto__JobListRequest q = DRMQ__PROTO__JOB_LIST_REQUEST__INIT;

                q.partition_id = p->id;
                q.state = DRMQ__PROTO__JOB_STATE__JOB_DEAD;
                q.from_offset = s.next;
                q.only_offset = offsets;
                q.n_only_offset = n_offsets;
                q.limit = is_sparse ? JOB_LIST_MAX : JOB_CHANGE_MAX;
                r = client_call_to(x->client, p->shard, FRAME_JOB_LIST, &q, on_letters, &s);
                if (x->sweep && x->sweep->is_cancelled && x->sweep->is_cancelled()) {
                        x->is_stopped = true;
                        s.next = q.from_offset;
                        break;
                }
                is_sparse = x->n_wanted > 0 || x->n < q.limit / (JOB_LIST_MAX / JOB_CHANGE_MAX);
                if (r >= 0)
                        r = change_send(x, p);
                if (r >= 0 && x->n_strays > 0)
                        r = retry_strays(x, p);
                x->is_stopped |= x->sweep && now_monotonic_usec() >= x->sweep->deadline_usec;
        }
        range->next = MIN(s.next, s.end);
        return r;
}

static int change_letters_of(struct change *x, const struct drmq_partition_info *p) {
        struct letter_range whole = whole_range(p);

        if (!x->sweep)
                return change_range(x, p, &whole);
        for (size_t i = 0; i < x->sweep->n_ranges; i++)
                if (x->sweep->ranges[i].partition_id == p->id)
                        return change_range(x, p, x->sweep->ranges + i);
        return 0;
}

/* Returns the outcome for a job that has no dead letter. */
static const char *why_not_dead(struct change *x, struct drmq_job_id id) {
        struct drmq_group_why why;
        const int r = drmq_group_why(x->client, x->group, x->topic, id.partition, id.offset, &why);

        return r >= 0 && streq(why.state, "moved") ? "moved" : "not-dead";
}

/* Reports a job that has no dead letter, unless it has a retry, which may have one. */
static int
on_no_letter(struct change *x, const struct drmq_partition_info *sources, struct drmq_job_id id) {
        uint64_t last = id.offset;
        const int r =
                x->is_following
                        ? 0
                        : client_follow_job(x->client, sources + id.partition, x->group, &last);

        if (r < 0)
                return r;
        if (last != id.offset)
                return add_retry(x, id, last);
        report(x,
               (struct drmq_job_result){
                       .id = id, .group = x->group, .outcome = why_not_dead(x, id) });
        return 0;
}

static int change_letters(struct change *x, const struct drmq_partition_info *sources) {
        _cleanup_(mem_freep) struct drmq_partition_info *partitions = NULL;
        const struct drmq_topic_info *t;
        size_t n = 0;
        int r;

        r = find_letters(x->client, x->group, x->topic, /* with_offsets= */ true, &t);
        if (r >= 0 && t) {
                /* retry_strays() makes calls that free @t. */
                n = t->n_partitions;
                partitions = mem_dup(t->partitions, n * sizeof(*partitions));
                if (!partitions)
                        return client_no_memory(x->client);
        }
        if (r >= 0 && x->sweep && !x->sweep->ranges) {
                x->sweep->ranges = new (struct letter_range, n + 1);
                if (!x->sweep->ranges)
                        return client_no_memory(x->client);
                x->sweep->n_ranges = n;
                for (size_t i = 0; i < n; i++)
                        x->sweep->ranges[i] = whole_range(partitions + i);
        }
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = change_letters_of(x, partitions + i);
        for (size_t i = 0; r >= 0 && !x->is_stopped && i < x->n_wanted; i++)
                if (!x->is_found[i])
                        r = on_no_letter(x, sources, x->wanted[i]);
        return r;
}

static int change_all(struct change *x, const struct drmq_job_id *jobs, size_t n) {
        _cleanup_(mem_freep) struct drmq_partition_info *partitions = NULL;
        struct drmq_topic_info *t;
        int r;

        r = client_find_topic(x->client, x->topic, &t);
        if (r >= 0)
                r = change_set_jobs(x, t, jobs, n);
        if (r < 0)
                return r;
        if (x->action < DRMQ__PROTO__JOB_ACTION__JOB_RETRY)
                return change_jobs(x, t);
        /* change_letters() makes calls that free @t. */
        partitions = mem_dup(t->partitions, t->n_partitions * sizeof(*partitions));
        return partitions ? change_letters(x, partitions) : client_no_memory(x->client);
}

/* @group: NULL for all of them. */
static int change(drmq_client *c,
                  Drmq__Proto__JobAction action,
                  const char *group,
                  const char *topic,
                  const struct drmq_job_id *jobs,
                  size_t n,
                  drmq_job_handler_t handler,
                  void *userdata) {
        _cleanup_(change_done) struct change x = {
                .client = c,
                .action = action,
                .group = group ?: "",
                .topic = topic,
                .handler = handler,
                .userdata = userdata,
        };
        int r;

        assert_return(c && topic, -EINVAL);
        assert_return(jobs || n == 0, -EINVAL);

        client_forget(c);
        r = group ? check_group_name(c, group) : 0;
        if (r >= 0)
                r = change_all(&x, jobs, n);
        x.is_following = true;
        if (r >= 0 && x.n_retries > 0 && !x.is_stopped)
                r = change_all(&x, x.retries, x.n_retries);
        return r < 0 ? r : x.is_stopped;
}

int client_sweep_letters(drmq_client *c,
                         const char *group,
                         const char *topic,
                         struct letter_sweep *sweep,
                         drmq_job_handler_t handler,
                         void *userdata) {
        _cleanup_(change_done) struct change x = {
                .client = c,
                .action = sweep->deletes ? DRMQ__PROTO__JOB_ACTION__JOB_DELETE
                                         : DRMQ__PROTO__JOB_ACTION__JOB_RETRY,
                .group = group,
                .topic = topic,
                .handler = handler,
                .userdata = userdata,
                .sweep = sweep,
        };
        int r;

        client_forget(c);
        r = check_group_name(c, group);
        if (r >= 0)
                r = change_all(&x, /* jobs= */ NULL, 0);
        return r < 0 ? r : x.is_stopped;
}

_public_ int drmq_jobs_cancel(drmq_client *c,
                              const char *topic,
                              const struct drmq_job_id *jobs,
                              size_t n,
                              drmq_job_handler_t handler,
                              void *userdata) {
        return change(
                c, DRMQ__PROTO__JOB_ACTION__JOB_CANCEL, NULL, topic, jobs, n, handler, userdata);
}

_public_ int drmq_jobs_run(drmq_client *c,
                           const char *group,
                           const char *topic,
                           const struct drmq_job_id *jobs,
                           size_t n,
                           drmq_job_handler_t handler,
                           void *userdata) {
        assert_return(group, -EINVAL);

        return change(
                c, DRMQ__PROTO__JOB_ACTION__JOB_RUN, group, topic, jobs, n, handler, userdata);
}

_public_ int drmq_jobs_retry_dead(drmq_client *c,
                                  const char *group,
                                  const char *topic,
                                  const struct drmq_job_id *jobs,
                                  size_t n,
                                  drmq_job_handler_t handler,
                                  void *userdata) {
        assert_return(group, -EINVAL);
        assert_return(!jobs || n > 0, -EINVAL);

        return change(
                c, DRMQ__PROTO__JOB_ACTION__JOB_RETRY, group, topic, jobs, n, handler, userdata);
}

_public_ int drmq_jobs_delete_dead(drmq_client *c,
                                   const char *group,
                                   const char *topic,
                                   const struct drmq_job_id *jobs,
                                   size_t n,
                                   drmq_job_handler_t handler,
                                   void *userdata) {
        assert_return(group && n > 0, -EINVAL);

        return change(
                c, DRMQ__PROTO__JOB_ACTION__JOB_DELETE, group, topic, jobs, n, handler, userdata);
}
