/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/native.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/api.h"
#include "base/alloc.h"
#include "base/companions.h"
#include "base/logging.h"
#include "base/queue-config.h"
#include "drmq-mirror/restore.h"
#include "state/topics/mirrors.h"

#define FETCH_PARTITIONS_MAX 65536u
#define QUEUES_PER_REQUEST 128u
#define RETRY_USEC (100 * USEC_PER_MSEC)
/* The limits of a fetch chain (drmq-protocol(7)). */
#define CHAIN_MAX 7u
#define CHAIN_BYTES (2 * (size_t) SOURCE_FETCH_BYTES)
#define CHAIN_PARTITIONS_MAX 1024u

struct native_fetch {
        struct call call;
        struct slice wants;
};

struct native_shard {
        struct list link;
        struct native *native;
        uint64_t number;
        struct list partitions; /* those that were served last are at the end */
        struct native_fetch fetches[CHAIN_MAX];
        unsigned n_fetches; /* in flight */
        unsigned depth;     /* how many the last response calls for; 0: one, without a chain */
        uint64_t chain;     /* of those in flight; 0: none */
        struct io_timer retry;
        int error;           /* of the last fetch */
        uint32_t session_id; /* of the node's fetch session; 0: none */
        bool is_changed;     /* the next fetch must list all partitions */
        size_t n_served; /* the last response moved this many partitions to the end of the list */
        /* The connection of the last response. */
        const struct session *session;
        uint64_t n_connections;
};

struct native {
        struct source base;
        drmq_client *client;
        struct list shards;
        struct map partitions;
        struct source_batch *batches;
        size_t n_batches_allocated;
        bool with_progress;
};

static struct native *native_from(const struct source *s) {
        return CONTAINER_OF((struct source *) s, struct native, base);
}

struct roster *native_roster(const struct source *s) {
        return native_from(s)->client->roster;
}

static int partition_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct native_partition, by_id)->id);
}

struct native_partition *native_partition_find(const struct source *s, uint64_t id) {
        struct map_node *n = map_find(&native_from(s)->partitions, &id);

        return n ? CONTAINER_OF(n, struct native_partition, by_id) : NULL;
}

static int no_memory(struct source *s) {
        return source_set_error(s, -ENOMEM, "out of memory");
}

/* ---- Blocking requests ---- */

struct outcome {
        struct call call;
        struct source *source;
        void *response;
        int result;
};

int native_copy(const ProtobufCMessage *m, void *ret) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        return message_pack(m, &w)
                       ?: message_unpack(m->descriptor,
                                         (struct slice){ .data = w.data, .size = w.size },
                                         ret);
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *response, void *userdata) {
        struct outcome *o = userdata;

        (void) c;
        if (r < 0)
                /* -ECANCELED would mean a signal, but here it means that the node is stopping. */
                o->result =
                        source_set_error(o->source, r == -ECANCELED ? -ENOTCONN : r, "%s", text);
        else if (native_copy(response, &o->response) < 0)
                o->result = no_memory(o->source);
}

int native_calls(struct source *s,
                 uint64_t shard,
                 enum frame_type type,
                 const void *const *requests,
                 size_t n,
                 void **ret_responses) {
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), s->timeout_usec);
        _cleanup_(mem_freep) struct outcome *all = new0(struct outcome, n);
        int r = 0;

        memset((void *) ret_responses, 0, n * sizeof(void *));
        if (!all)
                return no_memory(s);
        for (size_t i = 0; i < n; i++) {
                all[i].source = s;
                call_init(&all[i].call, on_response, all + i);
                if (r >= 0)
                        r = call_start(&all[i].call,
                                       native_roster(s),
                                       shard,
                                       type,
                                       requests[i],
                                       deadline_usec);
        }
        for (size_t i = 0; i < n; i++)
                while (r >= 0 && call_is_pending(&all[i].call))
                        r = source_wait(USEC_INFINITY);
        r = r < 0 ? source_set_error(s, r, "%s", strerror(-r)) : 0;
        for (size_t i = 0; i < n; i++) {
                call_done(&all[i].call);
                ret_responses[i] = all[i].response;
                r = r ?: all[i].result;
        }
        return r;
}

int native_call(struct source *s,
                uint64_t shard,
                enum frame_type type,
                const void *request,
                void *ret_response) {
        void *response;
        const int r = native_calls(s, shard, type, &request, 1, &response);

        assert(r < 0 || response);
        if (ret_response)
                *(void **) ret_response = TAKE_PTR(response);
        message_free(response);
        return r;
}

int native_visit(
        struct source *s,
        bool (*selects)(struct source_partition *p),
        int (*visit)(struct source *s, struct native_partition **all, size_t n, void *userdata),
        void *userdata) {
        /* Fetches reorder the lists while @visit blocks, so it gets a copy. */
        _cleanup_(mem_freep) struct native_partition **all =
                new (struct native_partition *, native_from(s)->partitions.n_nodes + 1);
        int r = 0;

        if (!all)
                return no_memory(s);
        LIST_FOREACH(&native_from(s)->shards, shard, struct native_shard, link) {
                size_t n = 0;

                LIST_FOREACH(&shard->partitions, p, struct native_partition, link)
                        if (!p->base.topic->is_gone && !p->base.topic->problem &&
                            (!selects || selects(&p->base)))
                                all[n++] = p;
                for (size_t i = 0; i < n; i += MIRROR_ROWS_MAX)
                        r = visit(s, all + i, MIN(n - i, (size_t) MIRROR_ROWS_MAX), userdata) ?: r;
                if (r == -ENOTCONN || r == -ECANCELED)
                        break;
        }
        return r;
}

/* ---- Messages ---- */

static void deliver(struct native_partition *p, struct source *s, struct source_fetch *f) {
        f->from = p->asked_offset;
        p->asked_offset = -1;
        if (p->is_stale)
                *f = (struct source_fetch){
                        .error = -ESTALE,
                        .text = "the connection has changed",
                        .from = f->from,
                };
        p->is_stale = false;
        if (f->from >= 0 && !p->base.topic->is_gone)
                s->on_fetch(&p->base, f, s->userdata);
}

/* Takes the partition's batches from the front of the response's table and body. */
static int take_batches(struct native *n,
                        const struct native_partition *p,
                        struct byte_reader *table,
                        struct byte_reader *body,
                        struct source_fetch *f) {
        for (struct byte_reader rest = *table;; *table = rest) {
                const struct fetch_slice *row =
                        (const void *) byte_reader_take(&rest, sizeof(*row));
                const uint8_t *data;
                struct batch_view v;

                if (!row || le64_get(row->partition_id) != p->id)
                        return 0;
                data = byte_reader_take(body, le32_get(row->batch_bytes));
                if (!data || batch_view_init(data, le32_get(row->batch_bytes), &v) != 0 ||
                    (uint64_t) v.base_offset != le64_get(row->base_offset) || batch_verify(&v) < 0)
                        return -EBADMSG;
                f->next = MAX(f->next, batch_next_offset(&v));
                if (v.n_records == 0 || (batch_is_control(&v) && batch_is_transactional(&v)))
                        continue;
                if (!grow(n->batches, n->n_batches_allocated, f->n_batches + 1))
                        return -ENOMEM;
                f->batches = n->batches;
                n->batches[f->n_batches++] = (struct source_batch){
                        .view = v,
                        .append_time_ms = (int64_t) le64_get(row->append_time_ms),
                        .not_before_ms = (int64_t) le64_get(row->not_before_ms),
                        .expires_at_ms = (int64_t) le64_get(row->expires_at_ms),
                        .priority = row->priority,
                };
        }
}

static bool is_fetched(const struct native_partition *p) {
        return p->base.is_wanted && !p->base.topic->problem;
}

/* Returns false if the next fetch should wait a moment. */
static bool take_response(struct native_shard *shard,
                          const struct call *c,
                          const Drmq__Proto__FetchResponse *m) {
        struct source *s = &shard->native->base;
        struct byte_reader table, body;
        bool is_clean = true;

        if (shard->chain == 0)
                shard->session_id = m->session;
        shard->n_served = 0;
        byte_reader_init(&table, c->table.data, c->table.size);
        byte_reader_init(&body, c->body.data, c->body.size);
        for (size_t i = 0; i < m->n_partition; i++) {
                const Drmq__Proto__FetchPartition *row = m->partition[i];
                struct native_partition *p = native_partition_find(s, row->partition_id);
                const uint32_t code = row->error ? row->error->code : DRMQ_ERROR_NONE;
                struct source_fetch f = { .text = "a batch is corrupt" };

                if (!p || p->shard != shard->number)
                        return false;
                /* A deleted partition is left to refresh_topics(). */
                if (drmq_error_is_retriable(code) || code == DRMQ_ERROR_UNKNOWN_PARTITION) {
                        if (roster_error_is_leadership(code))
                                roster_on_refused(native_roster(s),
                                                  shard->number,
                                                  shard->session,
                                                  row->error);
                        is_clean = false;
                        continue;
                }
                p->base.start_offset = (int64_t) row->first_offset;
                p->base.end_offset = (int64_t) row->high_watermark;
                p->base.high_watermark = (int64_t) MAX(row->end_offset, row->high_watermark);
                if (shard->chain != 0)
                        p->asked_offset = (int64_t) row->chain_offset;
                if (shard->chain != 0 && p->asked_offset != p->base.offset) {
                        /* The batches are dropped, but a new connection must still be reported. */
                        p->asked_offset = p->is_stale ? p->base.offset : -1;
                        shard->depth = 0; /* the next chain begins at the right offset */
                }
                f.next = p->asked_offset;
                f.error = drmq_error_to_errno(code)
                                  ?: take_batches(shard->native, p, &table, &body, &f);
                if (code != DRMQ_ERROR_NONE)
                        f.text = row->error->text;
                if (f.next > p->asked_offset) {
                        shard->n_served++;
                        list_remove(&p->link);
                        list_append(&shard->partitions, &p->link);
                }
                deliver(p, s, &f);
                /* The session still has the old offset of a partition that had no messages. */
                if (f.next == f.from && f.error == 0 && is_fetched(p) && p->base.offset == f.from)
                        p->asked_offset = f.from;
                else if (f.next <= f.from || f.error != 0)
                        shard->is_changed = true;
        }
        return is_clean;
}

static void shard_retry(struct native_shard *shard) {
        shard->is_changed = true;
        shard->depth = 0;
        (void) io_timer_set(
                shard->native->client->io, &shard->retry, now_monotonic_usec() + RETRY_USEC);
}

/* Returns whether it has sent a fetch. */
static bool shard_fetch_one(struct native_shard *shard) {
        Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
        const bool continues = shard->session_id != 0 && !shard->is_changed && shard->chain == 0;
        const struct source *s = &shard->native->base;
        struct list *first = &shard->partitions;
        struct native_fetch *f = shard->fetches;
        struct fetch_want *wants;
        size_t n = 0;

        while (call_is_pending(&f->call))
                f++;
        for (; first->prev != &shard->partitions && (!continues || n < shard->n_served); n++)
                first = first->prev;
        slice_done(&f->wants);
        f->wants.buf = buf_new((n + 1) * sizeof(*wants));
        if (!f->wants.buf) {
                shard_retry(shard);
                return false;
        }

        wants = (struct fetch_want *) f->wants.buf->data;
        n = 0;
        for (struct list *i = first; i != &shard->partitions; i = i->next) {
                struct native_partition *p = list_entry(i, struct native_partition, link);

                p->asked_offset = is_fetched(p) && n < FETCH_PARTITIONS_MAX ? p->base.offset : -1;
                if (p->asked_offset >= 0 || continues)
                        wants[n++] = (struct fetch_want){
                                .partition_id = le64_of(p->id),
                                .offset = le64_of(p->asked_offset < 0 ? FETCH_FORGET
                                                                      : (uint64_t) p->asked_offset),
                                .max_bytes = le32_of(SOURCE_PARTITION_BYTES),
                        };
        }
        if (n == 0 && !continues)
                return false;
        /* A partition beyond the limit gets its turn only in a later complete fetch. */
        q.opens_session = !continues && shard->chain == 0 && n >= FETCH_SESSION_PARTITIONS_MIN &&
                          n < FETCH_PARTITIONS_MAX;
        q.session = continues || q.opens_session ? shard->session_id : 0;
        shard->is_changed = shard->chain != 0; /* the session misses what a chain reads */
        f->wants.data = f->wants.buf->data;
        f->wants.size = n * sizeof(*wants);
        q.chain = shard->chain;
        q.wait_ms = shard->chain != 0 ? 0 : s->wait_ms;
        q.max_bytes = SOURCE_FETCH_BYTES;
        q.from_leader = q.with_envelopes = true;
        if (call_start_with(&f->call,
                            native_roster(s),
                            shard->number,
                            FRAME_FETCH,
                            &q,
                            f->wants,
                            USEC_INFINITY) < 0) {
                shard_retry(shard);
                return false;
        }
        shard->n_fetches++;
        return true;
}

static void shard_fetch(struct native_shard *shard) {
        if (shard->n_fetches == 0)
                shard->chain = shard->depth > 0 ? io_random_u64(shard->native->client->io) | 1 : 0;
        while (shard->n_fetches < (shard->chain != 0 ? shard->depth : 1) && shard_fetch_one(shard))
                ;
}

/* A backlog on a distant node is read by a chain. One that has stopped stays so until its fetches have returned. */
static unsigned shard_depth(const struct native_shard *shard, const struct call *c) {
        if (c->body.size < SOURCE_PARTITION_BYTES / 2 ||
            (shard->n_fetches > 0 && shard->depth == 0) ||
            session_round_trip_usec(c->session) < DISTANT_USEC ||
            shard->native->partitions.n_nodes > CHAIN_PARTITIONS_MAX)
                return 0;
        return (unsigned) MIN(MAX(CHAIN_BYTES / c->body.size, (size_t) 1), (size_t) CHAIN_MAX);
}

static void on_retry(struct io_timer *t, void *userdata) {
        (void) t;
        shard_fetch(userdata);
}

static void on_fetched(
        struct call *c, int r, const char *text, const ProtobufCMessage *response, void *userdata) {
        struct native_shard *shard = userdata;

        shard->n_fetches--;
        if (r < 0) {
                /* A denied partition fails the whole request. refresh_topics() finds out which one it is. */
                if (shard->error != r)
                        log_warning("Cannot fetch from shard %" PRIu64 "; retrying: %s",
                                    shard->number,
                                    text);
                shard->error = r;
                shard_retry(shard);
                return;
        }
        /* While the connection was down, the cluster may have been restored from a backup. */
        if (shard->session && (shard->session != c->session ||
                               shard->n_connections != session_n_connections(c->session)))
                LIST_FOREACH(&shard->partitions, p, struct native_partition, link)
                        p->is_stale = true;
        shard->error = 0;
        shard->session = c->session;
        shard->n_connections = session_n_connections(c->session);

        shard->depth = shard_depth(shard, c);
        if (take_response(shard, c, (const Drmq__Proto__FetchResponse *) response))
                shard_fetch(shard);
        else
                shard_retry(shard);
}

static void wake(struct source *s) {
        LIST_FOREACH(&native_from(s)->shards, shard, struct native_shard, link) {
                shard->is_changed = true;
                shard_fetch(shard);
        }
}

/* ---- Topics ---- */

static struct native_shard *shard_get(struct native *n, uint64_t number) {
        struct native_shard *added;

        LIST_FOREACH(&n->shards, shard, struct native_shard, link)
                if (shard->number == number)
                        return shard;
        added = new0(struct native_shard, 1);
        if (!added)
                return NULL;
        added->native = n;
        added->number = number;
        added->retry = (struct io_timer){ .on_timer = on_retry, .userdata = added };
        list_init(&added->partitions);
        for (size_t i = 0; i < CHAIN_MAX; i++)
                call_init(&added->fetches[i].call, on_fetched, added);
        list_append(&n->shards, &added->link);
        return added;
}

/* The caller wakes all shards afterwards, so that their next fetches list their partitions again. */
static void follow_split(struct source *s, struct native_partition *p, struct native_shard *to) {
        if (p->shard == to->number || native_partition_find(s, p->id) != p)
                return;
        p->shard = to->number;
        p->asked_offset = -1;
        list_remove(&p->link);
        list_append(&to->partitions, &p->link);
}

static int take_topic(struct source *s, const Drmq__Proto__Topic *m) {
        char id[SOURCE_ID_MAX], buffer[DEAD_LETTER_NAME_SIZE];
        const char *name = restore_rename(s, m->name, buffer);
        struct source_topic *t;

        if (!name || !s->selects_topic(name, s->userdata)) {
                const char *origin = companion_origin(m->name);

                if (!origin || s->selects_topic(origin, s->userdata))
                        name_list_add(&s->unselected, m->name);
                return 0;
        }
        (void) snprintf(id, sizeof(id), "%" PRIu64, m->partition[0]->id);
        if (source_topic_update(s, name, id, (uint32_t) m->n_partition, &t) < 0)
                return -ENOMEM;
        for (size_t i = 0; i < m->n_partition; i++) {
                struct native_partition *p = native_of(t->partitions[i]), *earlier;
                struct native_shard *shard = shard_get(native_from(s), m->partition[i]->shard);

                if (!shard)
                        return -ENOMEM;
                if (p->id != 0) {
                        follow_split(s, p, shard);
                        continue;
                }
                p->id = m->partition[i]->id;
                p->shard = shard->number;
                p->asked_offset = -1;
                /* The topic was hidden for a while. */
                earlier = native_partition_find(s, p->id);
                if (earlier) {
                        map_remove(&native_from(s)->partitions, &earlier->by_id);
                        list_remove(&earlier->link);
                }
                (void) map_insert(&native_from(s)->partitions, &p->id, &p->by_id, NULL);
                list_append(&shard->partitions, &p->link);
        }

        t->version = m->version;
        memset(t->settings, 0, sizeof(t->settings));
        for (size_t i = 0; i < m->n_setting; i++)
                if (m->setting[i]->tag < TOPIC_SETTINGS)
                        t->settings[m->setting[i]->tag] = m->setting[i]->value;
        mem_free(t->configs);
        t->configs =
                mem_strndup(m->configs.len > 0 ? (char *) m->configs.data : "", m->configs.len);
        mem_free(t->problem);
        t->problem = m->is_unreadable ? mem_strdup("the user lacks the right to read it") : NULL;
        return t->configs && (t->problem || !m->is_unreadable) ? 0 : -ENOMEM;
}

/* Only a request that names SQS queues returns their tags. */
static int read_tags(struct source *s) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        char *names[QUEUES_PER_REQUEST];
        int r = 0;

        q.topic = names;
        q.current = q.configs = true;
        for (struct map_node *n = map_first(&s->topics); r >= 0 && n; n = map_next(n)) {
                _cleanup_(message_freep) Drmq__Proto__MetadataResponse *m = NULL;
                struct source_topic *t = CONTAINER_OF(n, struct source_topic, by_name);

                if (queue_is_active(t->configs))
                        names[q.n_topic++] = s->old_name && streq(t->name, s->new_name)
                                                     ? (char *) s->old_name
                                                     : t->name;
                if (q.n_topic == 0 || (q.n_topic < QUEUES_PER_REQUEST && map_next(n)))
                        continue;
                r = native_call(s, ROSTER_ANY, FRAME_METADATA, &q, &m);
                for (size_t i = 0; r >= 0 && i < m->n_topic; i++) {
                        char buffer[DEAD_LETTER_NAME_SIZE];

                        t = source_topic_find(s,
                                              restore_rename(s, m->topic[i]->name, buffer) ?: "");
                        if (!t || m->topic[i]->configs.len == 0)
                                continue;
                        mem_free(t->configs);
                        t->configs = mem_strndup((char *) m->topic[i]->configs.data,
                                                 m->topic[i]->configs.len);
                        r = t->configs ? 0 : no_memory(s);
                }
                q.n_topic = 0;
        }
        return r;
}

static int refresh_topics(struct source *s) {
        _cleanup_(message_freep) Drmq__Proto__MetadataResponse *m = NULL;
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        int r;

        q.all = q.current = q.configs = true;
        r = native_call(s, ROSTER_ANY, FRAME_METADATA, &q, &m);
        if (r < 0)
                return r;
        if (!m->is_current)
                return source_set_error(s, -EAGAIN, "the cluster has no leader for its metadata");

        (void) snprintf(s->cluster_id,
                        sizeof(s->cluster_id),
                        "%s",
                        roster_cluster_id(native_roster(s)) ?: "");
        s->unselected = (struct name_list){};
        for (size_t i = 0; i < m->n_topic; i++)
                if (m->topic[i]->n_partition > 0 && take_topic(s, m->topic[i]) < 0)
                        return no_memory(s);
        source_topics_sweep(s);
        wake(s); /* a topic may have become readable again */
        return read_tags(s);
}

/* ---- Offsets ---- */

/* Requests three offsets for each partition. */
static int read_offsets(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        _cleanup_(mem_freep) Drmq__Proto__OffsetQuery *queries =
                new (Drmq__Proto__OffsetQuery, 3 * n);
        _cleanup_(mem_freep) Drmq__Proto__OffsetQuery **pointers =
                new (Drmq__Proto__OffsetQuery *, 3 * n);
        _cleanup_(message_freep) Drmq__Proto__OffsetsResponse *m = NULL;
        Drmq__Proto__OffsetsRequest q = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        int r;

        (void) userdata;
        if (!queries || !pointers)
                return no_memory(s);
        for (q.query = pointers; q.n_query < 3 * n; q.n_query++) {
                Drmq__Proto__OffsetQuery *query = pointers[q.n_query] = queries + q.n_query;

                drmq__proto__offset_query__init(query);
                query->partition_id = all[q.n_query / 3]->id;
                query->kind = q.n_query % 3 == 0 ? DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING
                                                 : DRMQ__PROTO__OFFSET_KIND__OFFSET_END;
                query->uncommitted = q.n_query % 3 == 2;
        }
        r = native_call(s, all[0]->shard, FRAME_OFFSETS, &q, &m);
        if (r < 0)
                return r;
        if (m->n_answer != q.n_query)
                return source_set_error(s, -EPROTO, "invalid response from the node");

        for (size_t i = 0; i < n; i++) {
                Drmq__Proto__OffsetAnswer **a = m->answer + 3 * i;
                struct source_partition *p = &all[i]->base;

                if (a[2]->error && a[2]->error->code != DRMQ_ERROR_NONE) {
                        r = source_set_error(s,
                                             -EAGAIN,
                                             "%s/%" PRIu32 ": %s",
                                             p->topic->name,
                                             p->number,
                                             a[2]->error->text);
                        continue;
                }
                p->start_offset = (int64_t) a[0]->offset;
                p->end_offset = all[i]->listed_stable = (int64_t) a[1]->offset;
                p->high_watermark = all[i]->listed_end = (int64_t) a[2]->offset;
                all[i]->last_append_ms = a[2]->append_time_ms;
        }
        return r;
}

static int refresh_offsets(struct source *s) {
        return native_visit(s, /* selects= */ NULL, read_offsets, /* userdata= */ NULL);
}

/* ---- Groups ---- */

static int
report_groups(struct source *s, native_groups_t on_groups, Drmq__Proto__MirrorPartition *m) {
        struct native_partition *p = native_partition_find(s, m->partition_id);

        return p && !p->base.topic->is_gone && on_groups(&p->base, m) < 0 ? no_memory(s) : 0;
}

static int read_groups(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n);
        Drmq__Proto__MirrorReadRequest q = DRMQ__PROTO__MIRROR_READ_REQUEST__INIT;
        int r = 0;

        if (!ids)
                return no_memory(s);
        for (size_t i = 0; i < n; i++)
                ids[i] = all[i]->id;
        for (size_t at = 0; r >= 0 && at < n;) {
                _cleanup_(message_freep) Drmq__Proto__MirrorReadResponse *m = NULL;

                q.partition_id = ids + at;
                q.with_progress = native_from(s)->with_progress;
                q.n_partition_id = n - at;
                r = native_call(s, all[0]->shard, FRAME_MIRROR_READ, &q, &m);
                if (r >= 0 && m->n_partition == 0)
                        return source_set_error(s, -EPROTO, "invalid response from the node");
                for (size_t i = 0; r >= 0 && i < m->n_partition; i++, at++)
                        r = report_groups(s, *(native_groups_t *) userdata, m->partition[i]);
        }
        return r;
}

int native_list_groups(struct source *s, bool with_progress, native_groups_t on_groups) {
        native_from(s)->with_progress = with_progress;
        return native_visit(s, /* selects= */ NULL, read_groups, (void *) &on_groups);
}

static void native_free(struct source *s) {
        struct native *n = native_from(s);

        for (struct native_shard *shard;
             (shard = list_pop(&n->shards, struct native_shard, link));) {
                for (size_t i = 0; i < CHAIN_MAX; i++) {
                        call_done(&shard->fetches[i].call);
                        slice_done(&shard->fetches[i].wants);
                }
                io_timer_cancel(n->client->io, &shard->retry);
                mem_free(shard);
        }
        source_done(s);
        drmq_client_free(n->client);
        mem_free(n->batches);
        mem_free(n);
}

int native_source_new(drmq_client *client, struct source **ret) {
        static const struct source_ops ops = {
                .refresh_topics = refresh_topics,
                .refresh_offsets = refresh_offsets,
                .wake = wake,
                .free = native_free,
        };
        struct native *n = new0(struct native, 1);

        if (!n) {
                drmq_client_free(client);
                return log_oom();
        }
        source_init(&n->base,
                    &ops,
                    client->shared->loop,
                    sizeof(struct source_topic),
                    sizeof(struct native_partition));
        n->client = client;
        list_init(&n->shards);
        map_init(&n->partitions, partition_compare);
        *ret = &n->base;
        return 0;
}
