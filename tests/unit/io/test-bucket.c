/* SPDX-License-Identifier: Apache-2.0 */

/* The contract of io/bucket.h, for the simulated bucket and a directory. If DRMQ_TEST_BUCKET names a bucket
 * and DRMQ_TEST_BUCKET_CREDENTIALS its credentials file, it is tested instead (tests/cold/client.bats).
 * DRMQ_TEST_BUCKET_CA names the CA of an https:// bucket. */

#include <unistd.h>

#include "base/random.h"
#include "io/io-posix.h"
#include "s3/s3.h"
#include "tests/lib/test.h"
#include "tests/sim/world/bucket.h"

#define MIB ((size_t) 1 << 20)

static struct io_bucket_error error;

static const char *directory(void) {
        static const char *path;

        return path ?: (path = test_tmpdir());
}

#define ASSERT_DONE(call)                                                                          \
        do {                                                                                       \
                if ((call) < 0)                                                                    \
                        test_fail(__FILE__, __LINE__, "%s: %s", #call, error.text);                \
        } while (0)
#define ASSERT_FAILS(call, expected)                                                               \
        do {                                                                                       \
                ASSERT_EQ(call, IO_BUCKET_FAILED);                                                 \
                if (error.cause != (expected))                                                     \
                        test_fail(__FILE__, __LINE__, "cause %d: %s", error.cause, error.text);    \
        } while (0)

static void run_real(const char *name, void (*test)(struct io_bucket *b)) {
        const char *service = getenv("DRMQ_TEST_BUCKET");
        _cleanup_(mem_freep) char *url = service ? mem_asprintf("%s/%s", service, name)
                                                 : mem_asprintf("file://%s", directory());
        const struct s3_config config = {
                .url = url,
                .credentials_file = getenv("DRMQ_TEST_BUCKET_CREDENTIALS"),
                .ca_file = getenv("DRMQ_TEST_BUCKET_CA"),
        };
        _cleanup_(s3_closep) struct io_bucket *b = NULL;

        ASSERT_DONE(s3_open(&config, &b, &error));
        test(b);
}

#define REAL(name)                                                                                 \
        static void name(struct io_bucket *b);                                                     \
        TEST(name, .timeout_sec = 300) {                                                           \
                run_real(#name, name);                                                             \
        }                                                                                          \
        static void name(struct io_bucket *b)
#define CONTRACT(name)                                                                             \
        static void name(struct io_bucket *b);                                                     \
        TEST(name, .timeout_sec = 300) {                                                           \
                _cleanup_(sim_bucket_freep) struct sim_bucket *b = sim_bucket_new(1, NULL, NULL);  \
                                                                                                   \
                name(sim_bucket_io(b));                                                            \
                run_real(#name, name);                                                             \
        }                                                                                          \
        static void name(struct io_bucket *b)

static uint8_t *make_bytes(size_t n) {
        uint8_t *p = mem_alloc(n);
        struct random random;

        random_init(&random, n);
        random_bytes(&random, p, n);
        return p;
}

static void assert_object(struct io_bucket *b, const char *key, const void *expected, size_t n) {
        _cleanup_(mem_freep) void *p = NULL;
        size_t size;

        ASSERT_DONE(io_bucket_get_all(b, key, n, &p, &size, &error));
        ASSERT_EQ(size, n);
        ASSERT_MEM(p, expected, n);
}

static void
assert_keys(struct io_bucket *b, const char *prefix, const char *after, const char *keys) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = {};
        char text[256] = "";
        size_t n = 0;

        ASSERT_DONE(io_bucket_list(b, prefix, after, &page, &error));
        ASSERT_FALSE(page.has_more);
        for (size_t i = 0; i < page.n_objects; i++)
                n += (size_t) snprintf(text + n, sizeof(text) - n, "%s ", page.objects[i].key);
        ASSERT_STREQ(text, keys);
}

CONTRACT(a_file_reads_back_in_ranges) {
        const size_t n = 5 * MIB + 17;
        const size_t ranges[][2] = {
                { 0, 1 }, { 0, n }, { 1, n - 1 }, { n - 1, 1 }, { MIB, 4096 }
        };
        _cleanup_(mem_freep) uint8_t *bytes = make_bytes(n + 5), *copy = mem_alloc(n + 1);
        _cleanup_(io_posix_freep) struct io *io = NULL;
        _cleanup_(io_file_unrefp) struct io_file *f = NULL;
        uint64_t size;

        ASSERT_OK(io_posix_new(directory(), &io));
        ASSERT_OK(io_open(io, ".staged", IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &f));
        ASSERT_OK(io_unlink(io, ".staged"));
        ASSERT_OK(io_pwrite(f, bytes, n + 5, 0));
        ASSERT_DONE(io_bucket_put(b, "c/1/7-a_b~.pack", f, n, &error));

        ASSERT_DONE(io_bucket_size(b, "c/1/7-a_b~.pack", &size, &error));
        ASSERT_EQ(size, n);
        for (size_t i = 0; i < ELEMENTSOF(ranges); i++) {
                ASSERT_DONE(io_bucket_get(
                        b, "c/1/7-a_b~.pack", copy, ranges[i][1], ranges[i][0], &error));
                ASSERT_MEM(copy, bytes + ranges[i][0], ranges[i][1]);
        }
        assert_object(b, "c/1/7-a_b~.pack", bytes, n);

        /* A source that is shorter than announced leaves no object. */
        ASSERT_FAILS(io_bucket_put(b, "short", f, n + 6, &error), IO_BUCKET_LOCAL);
        assert_keys(b, "", "", "c/1/7-a_b~.pack ");
}

CONTRACT(a_range_past_the_end_fails) {
        void *all = NULL;
        char text[16];
        size_t n;

        ASSERT_DONE(io_bucket_put_bytes(b, "a", "12345", 5, &error));
        ASSERT_FAILS(io_bucket_get(b, "a", text, 6, 0, &error), IO_BUCKET_WRONG_SIZE);
        ASSERT_FAILS(io_bucket_get(b, "a", text, 3, 3, &error), IO_BUCKET_WRONG_SIZE);
        ASSERT_FAILS(io_bucket_get(b, "a", text, 1, 5, &error), IO_BUCKET_WRONG_SIZE);
        ASSERT_FAILS(io_bucket_get(b, "a", text, 1, 99, &error), IO_BUCKET_WRONG_SIZE);
        ASSERT_FAILS(io_bucket_get_all(b, "a", 4, &all, &n, &error), IO_BUCKET_WRONG_SIZE);
}

CONTRACT(an_object_is_replaced_and_deleted) {
        uint64_t size;

        ASSERT_FAILS(io_bucket_size(b, "d/a", &size, &error), IO_BUCKET_NO_KEY);
        ASSERT_DONE(io_bucket_delete(b, "d/a", &error));
        ASSERT_DONE(io_bucket_put_bytes(b, "d/a", "first", 5, &error));
        ASSERT_DONE(io_bucket_put_bytes(b, "d/a", "2nd", 3, &error));
        assert_object(b, "d/a", "2nd", 3);
        ASSERT_DONE(io_bucket_put_bytes(b, "d/a", "", 0, &error));
        assert_object(b, "d/a", "", 0);

        ASSERT_DONE(io_bucket_delete(b, "d/a", &error));
        ASSERT_DONE(io_bucket_delete(b, "d/a", &error));
        ASSERT_FAILS(io_bucket_size(b, "d/a", &size, &error), IO_BUCKET_NO_KEY);
        assert_keys(b, "", "", "");
}

CONTRACT(an_object_is_created_only_once) {
        ASSERT_DONE(io_bucket_create(b, "d/a", "first", 5, &error));
        ASSERT_DONE(io_bucket_create(b, "d/a", "first", 5, &error));
        /* Old releases of some services ignore the condition. */
        if (strncmp(b->url, "http", 4) == 0 && io_bucket_create(b, "d/a", "", 0, &error) == 0)
                return;
        ASSERT_EQ(io_bucket_create(b, "d/a", "other", 5, &error), -EEXIST);
        ASSERT_EQ(io_bucket_create(b, "d/a", "firs", 4, &error), -EEXIST);
        assert_object(b, "d/a", "first", 5);
}

CONTRACT(a_read_only_bucket_does_not_change) {
        ASSERT_DONE(io_bucket_put_bytes(b, "a", "x", 1, &error));
        b->is_read_only = true;
        ASSERT_FAILS(io_bucket_put_bytes(b, "a", "y", 1, &error), IO_BUCKET_DENIED);
        ASSERT_FAILS(io_bucket_create(b, "b", "y", 1, &error), IO_BUCKET_DENIED);
        ASSERT_FAILS(io_bucket_delete(b, "a", &error), IO_BUCKET_DENIED);
        assert_object(b, "a", "x", 1);
}

CONTRACT(a_list_selects_by_prefix_and_position) {
        static const char *const keys[] = { "marker", "c/10/a", "c/1/b", "c/1/a", "c/2/x/y" };

        for (size_t i = 0; i < ELEMENTSOF(keys); i++)
                ASSERT_DONE(io_bucket_put_bytes(b, keys[i], "x", 1, &error));

        assert_keys(b, "", "", "c/1/a c/1/b c/10/a c/2/x/y marker ");
        assert_keys(b, "c/1/", "", "c/1/a c/1/b ");
        assert_keys(b, "c/1", "", "c/1/a c/1/b c/10/a ");
        assert_keys(b, "c/", "c/1/a", "c/1/b c/10/a c/2/x/y ");
        assert_keys(b, "", "c/10/a", "c/2/x/y marker ");
        assert_keys(b, "", "marker", "");
        assert_keys(b, "none/", "", "");
}

/* Syncing a thousand files would be slow, so a directory is filled directly. */
static void put_quickly(struct io_bucket *b, const char *key) {
        _cleanup_(mem_freep) char *first = NULL, *path = NULL;

        if (strncmp(b->url, "file:", 5) != 0 || streq(key, "p/0000")) {
                ASSERT_DONE(io_bucket_put_bytes(b, key, "xyz", 3, &error));
                return;
        }
        first = mem_asprintf("%s/p/0000", directory());
        path = mem_asprintf("%s/%s", directory(), key);
        ASSERT_OK(link(first, path));
}

CONTRACT(a_long_list_comes_in_pages) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = {};
        const unsigned n = IO_BUCKET_PAGE_MAX + 3;
        const char *after = "";
        unsigned n_listed = 0;
        char key[16];

        for (unsigned i = 0; i < n; i++) {
                (void) snprintf(key, sizeof(key), "p/%04u", i);
                put_quickly(b, key);
        }
        do {
                ASSERT_DONE(io_bucket_list(b, "p/", after, &page, &error));
                for (size_t i = 0; i < page.n_objects; i++) {
                        (void) snprintf(key, sizeof(key), "p/%04u", n_listed++);
                        ASSERT_STREQ(page.objects[i].key, key);
                        ASSERT_EQ(page.objects[i].size_bytes, 3);
                        after = page.objects[i].key;
                }
        } while (page.has_more);
        ASSERT_EQ(n_listed, n);
}

CONTRACT(invalid_keys_are_rejected) {
        static const char *const keys[] = { "", "/a", "a/", "a//b", "../a", "a/.b", "a b", "a?b" };

        for (size_t i = 0; i < ELEMENTSOF(keys); i++) {
                ASSERT_FAILS(io_bucket_put_bytes(b, keys[i], "x", 1, &error), IO_BUCKET_LOCAL);
                ASSERT_FAILS(io_bucket_delete(b, keys[i], &error), IO_BUCKET_LOCAL);
        }
        ASSERT_FAILS(io_bucket_delete(NULL, "a", &error), IO_BUCKET_NO_BUCKET);
}

REAL(a_list_has_the_time_of_the_upload) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = {};
        const int64_t before_ms = now_wall_ms();

        ASSERT_DONE(io_bucket_put_bytes(b, "a", "x", 1, &error));
        ASSERT_DONE(io_bucket_list(b, "", "", &page, &error));
        ASSERT_EQ(page.n_objects, 1);
        ASSERT_GE(page.objects[0].modified_ms, before_ms - 2000);
        ASSERT_LE(page.objects[0].modified_ms, now_wall_ms() + 2000);
}

REAL(a_writer_publishes_only_a_finished_object) {
        /* Less than a part, exactly one, and more. */
        const size_t sizes[] = { 1000, 16 * MIB, 17 * MIB + 1 };
        _cleanup_(mem_freep) uint8_t *bytes = make_bytes(sizes[2]);
        struct s3_writer *w;

        ASSERT_DONE(s3_writer_new(b, "discarded", &w, &error));
        ASSERT_DONE(s3_writer_write(w, bytes, sizes[2], &error));
        s3_writer_free(w);

        for (size_t i = 0; i < ELEMENTSOF(sizes); i++) {
                ASSERT_DONE(s3_writer_new(b, "backup.tar", &w, &error));
                ASSERT_DONE(s3_writer_write(w, bytes, 7, &error));
                ASSERT_DONE(s3_writer_write(w, bytes + 7, sizes[i] - 7, &error));
                assert_keys(b, "", "", "");
                ASSERT_DONE(s3_writer_finish(w, &error));
                s3_writer_free(w);
                assert_object(b, "backup.tar", bytes, sizes[i]);
                ASSERT_DONE(io_bucket_delete(b, "backup.tar", &error));
        }
}

static void assert_all_fail(const struct s3_config *config, enum io_bucket_cause cause) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = {};
        _cleanup_(s3_closep) struct io_bucket *b = NULL;
        uint64_t size;

        ASSERT_DONE(s3_open(config, &b, &error));
        ASSERT_FAILS(io_bucket_list(b, "", "", &page, &error), cause);
        ASSERT_FAILS(io_bucket_size(b, "a", &size, &error), cause);
        ASSERT_FAILS(io_bucket_delete(b, "a", &error), cause);
        /* Some services create a missing bucket for a put. */
        if (cause != IO_BUCKET_NO_BUCKET || !getenv("DRMQ_TEST_BUCKET"))
                ASSERT_FAILS(io_bucket_put_bytes(b, "a", "x", 1, &error), cause);
}

TEST(a_wrong_configuration_is_reported) {
        const char *service = getenv("DRMQ_TEST_BUCKET");
        _cleanup_(mem_freep) char *url = service ? mem_asprintf("%s-missing", service)
                                                 : mem_asprintf("file://%s/missing", directory());
        struct s3_config config = { .url = service };

        assert_all_fail(
                &(struct s3_config){
                        .url = url,
                        .credentials_file = getenv("DRMQ_TEST_BUCKET_CREDENTIALS"),
                        .ca_file = getenv("DRMQ_TEST_BUCKET_CA"),
                },
                IO_BUCKET_NO_BUCKET);
        if (!service)
                return;

        /* Only a service has credentials and a certificate. */
        config.ca_file = getenv("DRMQ_TEST_BUCKET_CA");
        assert_all_fail(&config, IO_BUCKET_DENIED);
        config.access_key = "test-access-key";
        config.secret_key = "wrong";
        assert_all_fail(&config, IO_BUCKET_DENIED);
        if (config.ca_file)
                assert_all_fail(&(struct s3_config){ .url = service }, IO_BUCKET_TLS);
}
