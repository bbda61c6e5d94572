/* SPDX-License-Identifier: Apache-2.0 */
/* Eviction and cold reads in a whole broker. The tests upload the objects themselves, to control their layout. */
#include "base/feature-level.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/shard/lag.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/bucket.h"

#define RECORDS 4u
#define VALUE_BYTES 500u
#define MEMBER 77u

struct node {
        struct broker_fixture f;
        struct broker_client c;
        struct sim_bucket *bucket;
        uint64_t cold, local; /* partition ids; the topic of the first may have more */
        uint64_t object;      /* the latest */
        char key[COLD_KEY_MAX];
};

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        n->f.broker->io->bucket = sim_bucket_io(n->bucket);
        broker_client_connect(&n->c, &n->f);
}

static void on_logged(_unused_ struct waiter *w, int error) {
        ASSERT_OK(error);
}

static void log_admin(struct node *n, struct byte_writer *w) {
        struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        struct waiter waiter = {};

        ASSERT_OK(proposal_take_body(p, w));
        shard_propose(shard_of(n), p, shard_append_time_ms(shard_of(n)), &waiter, on_logged);
        broker_fixture_run(&n->f, 2 * USEC_PER_SEC);
}

static void begin(struct node *n, uint32_t n_partitions, uint64_t cache_bytes) {
        struct byte_writer w = {};

        *n = (struct node){ .bucket = sim_bucket_new(1, NULL, NULL) };
        broker_fixture_init(&n->f, 1);
        n->f.config.scrub_interval_usec = 0;
        n->f.config.cold_cache_bytes = cache_bytes;
        start(n);
        n->local = broker_client_topic(&n->c, "local", 1);
        n->cold = broker_client_topic(&n->c, "cold", n_partitions);
        policy_write_enable(&w);
        log_admin(n, &w);
}

static void end(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
        sim_bucket_free(n->bucket);
}

/* Each message's timestamp is ten times its offset, unless @timestamp_ms is set. */
static void
produce(struct node *n, uint64_t partition_id, unsigned n_batches, int64_t timestamp_ms) {
        static const char value[VALUE_BYTES];

        for (; n_batches > 0; n_batches--) {
                uint64_t first, next;
                struct builder b;
                struct slice batch;

                partition_bounds(n->f.broker, partition_id, &first, &next);
                builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
                for (int64_t i = (int64_t) next; i < (int64_t) (next + RECORDS); i++)
                        ASSERT_OK(builder_append(&b,
                                                 NULL,
                                                 0,
                                                 value,
                                                 sizeof(value),
                                                 NULL,
                                                 0,
                                                 timestamp_ms ?: 10 * i));
                ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
                builder_done(&b);
                ASSERT_EQ(broker_client_try(&n->c, partition_id, batch, NULL), DRMQ_ERROR_NONE);
        }
}

/* Writes the stored messages of the cold topic that are not uploaded yet into a pack. */
static struct pack *stage(struct node *n) {
        const struct shard *s = shard_of(n);
        const struct store *store = shard_log_store(s->log);
        _cleanup_(pack_writer_freep) struct pack_writer *w = NULL;
        struct pack *pack;

        ASSERT_OK(pack_writer_new(s->io, "/", s->number, NULL, 0, &w));
        for (size_t i = 0; i < store->n_partitions; i++)
                for (size_t k = 0; k < store->n_packs && store->partitions[i].id >= n->cold; k++) {
                        _cleanup_(pack_cursor_done) struct pack_cursor c = {
                                .io = s->io, .pack = store->packs[k]
                        };
                        const struct pack_extent *e = pack_extent(c.pack, store->partitions[i].id);
                        const uint8_t *batch;
                        struct pack_row row;

                        if (!e || e->next_offset <= store->partitions[i].evicted_offset)
                                continue;
                        for (pack_cursor_begin(&c, e); pack_cursor_next(&c, &row) > 0;) {
                                ASSERT_OK(pack_cursor_batch(&c, &row, &batch));
                                ASSERT_OK(pack_writer_add(w, &row, batch));
                        }
                }
        ASSERT_OK(pack_writer_finish(w, 1, store->last_index, &pack));
        return pack;
}

/* Uploads the cold topic as one more object, and waits until it is evicted. */
static void tier(struct node *n) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) struct cold_object *o = NULL;
        _cleanup_(pack_unrefp) struct pack *pack = NULL;
        struct shard *s = shard_of(n);
        struct io_bucket_error error;
        struct byte_writer w = {};

        cleaner_flush(s->cleaner);
        broker_fixture_run(&n->f, 10 * USEC_PER_SEC);
        pack = stage(n);
        n->object = pack->info.id;
        o = cold_object_new(&(struct cold_name){ .term = s->state->term, .id = n->object }, pack);
        ASSERT_OK(io_open(s->io, pack->path, IO_OPEN_READ, &file));
        ASSERT_OK(io_bucket_put(s->io->bucket,
                                cold_object_key(n->key, &o->name, s->number),
                                file,
                                pack_file_bytes(&pack->info),
                                &error));

        for (size_t i = 0; i < pack->n_extents; i++)
                o->extents[i].n_first = RECORDS;
        cold_write_add(&w, o);
        for (size_t i = 0; i < pack->n_extents; i++)
                cold_write_evict(&w, pack->extents[i].partition_id, pack->extents[i].next_offset);
        log_admin(n, &w);
        cleaner_request(s->cleaner);
        broker_fixture_run(&n->f, 10 * USEC_PER_SEC);
        ASSERT_EQ(store_evicted_offset(shard_log_store(s->log), n->cold),
                  pack->extents->next_offset);
}

struct fetched {
        enum drmq_error error; /* of the first partition */
        uint64_t next_good_offset;
        uint64_t n_messages;
};

static struct fetched take(struct node *n, uint64_t correlation, uint64_t id, uint64_t offset) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(&n->c, correlation);
        _cleanup_(message_freep) Drmq__Proto__FetchResponse *m =
                broker_reply_message(r, FRAME_FETCH);
        const Drmq__Proto__FetchPartition *p = m->partition[0];

        if (p->error)
                return (struct fetched){ (enum drmq_error) p->error->code, p->next_good_offset, 0 };
        return (struct fetched){ .n_messages = broker_reply_count(r, id, offset) };
}

static struct fetched fetch(struct node *n, uint64_t id, uint64_t offset) {
        return take(
                n, broker_client_send_fetch(&n->c, id, offset, /* wait_ms= */ 0, 0), id, offset);
}

/* Reads up to the end or to an error other than BUSY. A fetch that does not wait must never come back empty. */
static uint64_t read_all(struct node *n, uint64_t id) {
        uint64_t first, next, offset = 0;

        partition_bounds(n->f.broker, id, &first, &next);
        for (unsigned n_errors = 0; offset < next && n_errors < 20;) {
                const struct fetched got = fetch(n, id, offset);

                ASSERT_TRUE(got.n_messages > 0 || got.error != DRMQ_ERROR_NONE);
                offset += got.n_messages;
                n_errors = got.error == DRMQ_ERROR_NONE ? 0 : n_errors + 1;
                if (got.error != DRMQ_ERROR_NONE)
                        broker_fixture_run(&n->f, 200 * USEC_PER_MSEC);
        }
        return offset;
}

static struct cold_cache_status cache_of(struct node *n) {
        struct cold_cache_status status;

        cold_cache_status(n->f.broker->cold_cache, &status);
        return status;
}

static size_t n_findings(struct node *n) {
        return cold_sampler_status(n->f.broker->cold_sampler).n_findings;
}

TEST(evicted_messages_leave_the_disk_and_are_read_from_the_bucket) {
        struct node n;

        begin(&n, 1, 0);
        produce(&n, n.cold, 20, 0);
        produce(&n, n.local, 1, 0);
        tier(&n);
        produce(&n, n.cold, 20, 0);
        tier(&n);
        produce(&n, n.cold, 2, 0);
        ASSERT_LT(store_bytes(shard_log_store(shard_of(&n)->log)), 2 * RECORDS * VALUE_BYTES);

        broker_client_end(&n.c);
        broker_fixture_end(&n.f, /* power_cut= */ true);
        start(&n);
        ASSERT_EQ(read_all(&n, n.cold), 42 * RECORDS);
        ASSERT_EQ(read_all(&n, n.local), RECORDS);
        ASSERT_EQ(n.f.n_damaged, 0);

        ASSERT_GT(cache_of(&n).cached_bytes, 0);
        broker_fixture_run(&n.f, 15 * USEC_PER_SEC);
        ASSERT_EQ(cache_of(&n).cached_bytes, 0);
        end(&n);
}

static enum drmq_error search_error(struct node *n) {
        Drmq__Proto__OffsetsRequest q = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        Drmq__Proto__OffsetQuery query = DRMQ__PROTO__OFFSET_QUERY__INIT, *queries = &query;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        query.partition_id = n->cold;
        query.kind = DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME;
        q.query = &queries;
        q.n_query = 1;
        r = broker_client_wait(&n->c,
                               broker_client_send(&n->c, FRAME_OFFSETS, &q, NULL, 0, NULL, 0));
        return broker_reply_error(r);
}

TEST(an_outage_is_retriable_and_holds_up_no_local_partition) {
        static const enum io_bucket_cause causes[] = { IO_BUCKET_UNREACHABLE,
                                                       IO_BUCKET_DENIED,
                                                       IO_BUCKET_NO_KEY };

        for (size_t i = 0; i < ELEMENTSOF(causes); i++) {
                Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
                struct fetch_want wants[2] = {};
                struct fetched got;
                struct node n;

                begin(&n, 1, 0);
                produce(&n, n.cold, 5, 0);
                tier(&n);
                produce(&n, n.local, 1, 0);
                sim_bucket_set_outage(n.bucket, causes[i]);

                wants[0].partition_id = le64_of(n.cold);
                wants[1].partition_id = le64_of(n.local);
                got = take(&n,
                           broker_client_send(&n.c, FRAME_FETCH, &q, wants, sizeof(wants), NULL, 0),
                           n.local,
                           0);
                ASSERT_EQ(got.n_messages, RECORDS);

                ASSERT_EQ(read_all(&n, n.cold), 0);
                ASSERT_EQ(fetch(&n, n.cold, 0).error, DRMQ_ERROR_BUSY);
                ASSERT_EQ(search_error(&n), DRMQ_ERROR_BUSY);
                ASSERT_EQ(n_findings(&n), causes[i] == IO_BUCKET_NO_KEY);
                ASSERT_LT(cache_of(&n).n_requests, 30);

                sim_bucket_set_outage(n.bucket, IO_BUCKET_OK);
                ASSERT_EQ(read_all(&n, n.cold), 5 * RECORDS);
                broker_fixture_run(&n.f, 5 * USEC_PER_SEC);
                ASSERT_EQ(n_findings(&n), 0);
                ASSERT_EQ(n.f.n_fatal, 0);
                end(&n);
        }
}

TEST(corruption_is_never_served_and_only_an_operator_declares_it_lost) {
        struct byte_writer w = {};
        struct fetched got;
        struct node n;
        uint8_t *bytes;
        size_t size;

        begin(&n, 1, 0);
        produce(&n, n.cold, 3, 0);
        tier(&n);
        bytes = sim_bucket_peek(n.bucket, n.key, &size);

        /* The second batch, and then its row. */
        for (unsigned i = 0; i < 2; i++) {
                const size_t data_bytes =
                        cold_object(shard_of(&n)->state, n.object)->info.data_bytes;
                uint8_t *p = bytes + (i == 0 ? data_bytes / 2 : data_bytes + PACK_ROW_BYTES + 20);

                broker_fixture_run(&n.f, 15 * USEC_PER_SEC);
                *p ^= 1;
                ASSERT_EQ(read_all(&n, n.cold), RECORDS);
                ASSERT_EQ(fetch(&n, n.cold, RECORDS).error, DRMQ_ERROR_BUSY);
                ASSERT_EQ(n_findings(&n), 1);
                *p ^= 1;
                ASSERT_EQ(read_all(&n, n.cold), 3 * RECORDS);
        }

        broker_fixture_run(&n.f, 15 * USEC_PER_SEC);
        bytes[size / 2] ^= 1;
        ASSERT_EQ(read_all(&n, n.cold), RECORDS);
        cold_write_lose(&w, n.object);
        log_admin(&n, &w);
        ASSERT_EQ(read_all(&n, n.cold), RECORDS);
        got = fetch(&n, n.cold, RECORDS);
        ASSERT_EQ(got.error, DRMQ_ERROR_DAMAGED);
        ASSERT_EQ(got.next_good_offset, 2 * RECORDS);
        ASSERT_EQ(fetch(&n, n.cold, 2 * RECORDS).n_messages, RECORDS);
        ASSERT_EQ(n_findings(&n), 0);
        end(&n);
}

TEST(the_scrubber_samples_the_bucket) {
        struct io_bucket_error error;
        struct node n;
        size_t size;

        begin(&n, 2, 0);
        for (unsigned i = 0; i < 3; i++) {
                produce(&n, n.cold, 2, 0);
                produce(&n, n.cold + 1, 2, 0);
                tier(&n);
                if (i == 0)
                        ASSERT_OK(io_bucket_delete(sim_bucket_io(n.bucket), n.key, &error));
        }
        sim_bucket_peek(n.bucket, n.key, &size)[3 * RECORDS * VALUE_BYTES] ^= 1;

        scrubber_request(n.f.broker->scrubber);
        broker_fixture_run(&n.f, 20 * USEC_PER_SEC);
        ASSERT_FALSE(scrubber_is_busy(n.f.broker->scrubber));
        ASSERT_EQ(n_findings(&n), 2);
        ASSERT_TRUE(!cold_sampler_status(n.f.broker->cold_sampler).failure);

        sim_bucket_set_outage(n.bucket, IO_BUCKET_DENIED);
        scrubber_request(n.f.broker->scrubber);
        broker_fixture_run(&n.f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(cold_sampler_status(n.f.broker->cold_sampler).failure != NULL);
        ASSERT_EQ(n_findings(&n), 2);
        end(&n);
}

static uint64_t find(struct node *n, Drmq__Proto__OffsetKind kind, int64_t time_ms) {
        enum drmq_error error;
        const uint64_t offset = broker_client_offset(&n->c, n->cold, kind, time_ms, &error);

        ASSERT_EQ(error, DRMQ_ERROR_NONE);
        return offset;
}

TEST(searches_by_time_find_cold_messages) {
        int64_t times[4];
        struct node n;

        begin(&n, 1, 0);
        for (unsigned i = 0; i < 4; i++) {
                broker_fixture_run(&n.f, USEC_PER_SEC);
                times[i] = io_wall_ms(n.f.broker->io);
                produce(&n, n.cold, 5, i == 2 ? 9000 : 0);
                if (i == 1 || i == 2)
                        tier(&n);
        }

        for (unsigned i = 0; i < 4; i++)
                ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME, times[i]),
                          5 * RECORDS * i);
        ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP, 225), 23);
        ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP, 700), 40);
        ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP, 0), 40);

        /* A search whose result is local needs no bucket. */
        broker_fixture_run(&n.f, 15 * USEC_PER_SEC);
        sim_bucket_set_outage(n.bucket, IO_BUCKET_UNREACHABLE);
        produce(&n, n.cold, 1, 9500);
        ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME, times[3]), 60);
        ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP, 9001), 80);
        ASSERT_EQ(find(&n, DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP, 0), 80);
        end(&n);
}

static struct group *join(struct node *n) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupSettings settings = DRMQ__PROTO__GROUP_SETTINGS__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT,
                                        *partitions = &p;

        p.partition_id = n->cold;
        settings.lease_ms = 1000;
        q.group = (char *) "g";
        q.member = MEMBER;
        q.window = 100;
        q.settings = &settings;
        q.partition = &partitions;
        q.n_partition = 1;
        broker_reply_free(broker_client_wait(
                &n->c, broker_client_send(&n->c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0)));
        return groups_find(&shard_of(n)->state->groups, n->cold, "g");
}

/* message_free() */
static Drmq__Proto__GroupFetchResponse *fetch_leased(struct node *n, const struct group *g) {
        const struct group_want want = { .partition_id = le64_of(n->cold),
                                         .group_id = le64_of(g->id) };
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.member = MEMBER;
        q.wait_ms = 5000;
        r = broker_client_wait(
                &n->c,
                broker_client_send(&n->c, FRAME_GROUP_FETCH, &q, &want, sizeof(want), NULL, 0));
        return broker_reply_message(r, FRAME_GROUP_FETCH);
}

TEST(leases_outlast_an_outage) {
        _cleanup_(message_freep) Drmq__Proto__GroupFetchResponse *m = NULL;
        struct group *g;
        struct node n;

        begin(&n, 1, 0);
        produce(&n, n.cold, 3, 0);
        tier(&n);
        sim_bucket_set_outage(n.bucket, IO_BUCKET_TIMEOUT);
        g = join(&n);
        for (unsigned i = 0; i < 10; i++) {
                m = fetch_leased(&n, g);
                ASSERT_EQ(m->n_delivery, 0);
                ASSERT_EQ(m->partition[0]->error->code, DRMQ_ERROR_BUSY);
                m = message_free(m);
        }

        sim_bucket_set_outage(n.bucket, IO_BUCKET_OK);
        for (unsigned i = 0; i < 10 && (!m || m->n_delivery == 0); i++) {
                message_free(m);
                m = fetch_leased(&n, g);
        }
        ASSERT_EQ(m->n_delivery, 1);
        ASSERT_EQ(m->delivery[0]->first_offset, 0);
        ASSERT_EQ(m->delivery[0]->last_offset, 3 * RECORDS - 1);
        ASSERT_EQ(m->delivery[0]->delivery, 1);
        ASSERT_EQ(m->delivery[0]->n_failures, 0);
        end(&n);
}

static void connect_as_node(struct broker_client *c, struct node *n) {
        Drmq__Proto__PeerHello hello = DRMQ__PROTO__PEER_HELLO__INIT;
        Drmq__Proto__PeerProof proof = DRMQ__PROTO__PEER_PROOF__INIT;
        uint8_t nonce[PEER_NONCE_BYTES] = { 1 };

        hello.cluster_id = (ProtobufCBinaryData){
                PEER_CLUSTER_ID_BYTES,
                (uint8_t *) datadir_identity(n->f.broker->datadir)->cluster_id
        };
        hello.node_id = 9;
        hello.incarnation = 900;
        hello.address = (char *) "nine:9092";
        hello.version = (char *) "1.0";
        hello.lane = PEER_BULK;
        hello.feature_level_min = FEATURE_LEVEL_FLOOR;
        hello.feature_level_max = FEATURE_LEVEL_MAX;
        hello.nonce = (ProtobufCBinaryData){ sizeof(nonce), nonce };
        broker_client_connect(c, &n->f);
        (void) broker_client_send(c, FRAME_PEER_HELLO, &hello, NULL, 0, NULL, 0);
        (void) broker_client_send(c, FRAME_PEER_PROOF, &proof, NULL, 0, NULL, 0);
}

static struct broker_reply *read_range(struct node *n, struct broker_client *c, uint64_t offset) {
        Drmq__Proto__RangeReadRequest q = DRMQ__PROTO__RANGE_READ_REQUEST__INIT;

        q.shard = 1;
        q.partition_id = n->cold;
        q.offset = offset;
        q.end_offset = offset + RECORDS;
        q.applied_index = shard_of(n)->state->index;
        return broker_client_wait(c, broker_client_send(c, FRAME_RANGE_READ, &q, NULL, 0, NULL, 0));
}

/* The other replica would take an empty response for deleted messages, and is_corrupt for lost ones. */
TEST(a_replica_that_repairs_a_pack_is_told_to_retry_an_evicted_range) {
        struct broker_reply *r;
        struct broker_client c;
        struct node n;

        begin(&n, 1, 0);
        produce(&n, n.cold, 1, 0);
        tier(&n);
        produce(&n, n.cold, 1, 0);
        connect_as_node(&c, &n);

        r = read_range(&n, &c, 0);
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_BUSY);
        broker_reply_free(r);
        r = read_range(&n, &c, RECORDS);
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        ASSERT_GT(r->frame.body.size, RECORDS * VALUE_BYTES);
        broker_reply_free(r);
        broker_client_end(&c);
        end(&n);
}

TEST(lag_counts_evicted_messages) {
        struct byte_writer w = {};
        struct node n;

        begin(&n, 1, 0);
        produce(&n, n.cold, 3, 0);
        tier(&n);
        produce(&n, n.cold, 1, 0);
        policy_write_expire(&w, 1); /* the lag then depends on the store */
        log_admin(&n, &w);
        ASSERT_EQ(shard_offset_lag(shard_of(&n), state_partition(shard_of(&n)->state, n.cold), 1),
                  4 * RECORDS - 1);
        end(&n);
}

TEST(a_tiny_cache_and_a_faulty_bucket_still_let_every_read_finish) {
        struct node n;

        begin(&n, 3, 1024);
        for (unsigned i = 0; i < 3; i++)
                produce(&n, n.cold + i, 40, 0);
        tier(&n);
        sim_bucket_set_faults(n.bucket,
                              &(struct sim_bucket_faults){ .fail = 50000, .truncate = 50000 });
        for (unsigned i = 0; i < 3; i++)
                ASSERT_EQ(read_all(&n, n.cold + i), 40 * RECORDS);
        ASSERT_LT(cache_of(&n).cached_bytes, 60 * RECORDS * VALUE_BYTES); /* about one read */
        ASSERT_EQ(n_findings(&n), 0);
        end(&n);
}

/* Returns the number of requests that it takes to read @n_partitions one after the other. */
static uint64_t count_requests(uint32_t n_partitions, unsigned n_batches) {
        struct cold_cache_status status;
        struct node n;

        begin(&n, n_partitions, 1U << 20U);
        for (uint32_t i = 0; i < n_partitions; i++)
                produce(&n, n.cold + i, n_batches, 0);
        tier(&n);
        for (uint32_t i = 0; i < n_partitions; i++) {
                ASSERT_EQ(read_all(&n, n.cold + i), n_batches * RECORDS);
                ASSERT_LE(cache_of(&n).cached_bytes, 5U << 18U);
        }
        status = cache_of(&n);
        ASSERT_LE(status.n_bytes, shard_of(&n)->state->cold.object_bytes * 5 / 4);
        end(&n);
        return status.n_requests;
}

TEST(small_partitions_share_requests) {
        const uint64_t n_large = count_requests(1, 1000);

        ASSERT_LT(n_large, 10);
        ASSERT_LE(count_requests(500, 2), 26);
}
