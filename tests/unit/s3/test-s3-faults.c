/* SPDX-License-Identifier: Apache-2.0 */

/* The S3 client against a server on loopback that gives scripted responses, and a directory that fails. */

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fs.h"
#include "loop/io-loop.h"
#include "s3/s3.h"
#include "tests/lib/test.h"

#define STALL ""
#define RESPONSE(status, headers, length, body)                                                    \
        "HTTP/1.1 " status " X\r\n" headers "Content-Length: " #length "\r\n\r\n" body
#define CLOSE "Connection: close\r\n"
#define RANGE(range) "Content-Range: bytes " range "\r\n"
#define GOOD_RANGE RESPONSE("206", RANGE("2-5/10"), 4, "abcd")
#define DOCUMENT(status, xml) "HTTP/1.1 " status " X\r\n" CLOSE "\r\n" xml
#define FAILURE(status, code, message)                                                             \
        DOCUMENT(status, "<Error><Code>" code "</Code><Message>" message "</Message></Error>")

struct server {
        const char *const *responses; /* up to NULL */
        int fd;
        unsigned port, n_connections, n_requests;
        char requests[6][2048];
        sem_t stalled;
        pthread_t thread;
        struct io_bucket *bucket;
};

static struct io_bucket_error error;

static const char *directory(void) {
        static const char *path;

        return path ?: (path = test_tmpdir());
}

static bool read_request(int fd, char request[static 2048]) {
        const char *length;
        size_t n = 0;
        char body[4096];

        for (request[0] = '\0'; !strstr(request, "\r\n\r\n"); request[++n] = '\0')
                if (n == 2047 || read(fd, request + n, 1) != 1)
                        return false;
        if (strstr(request, "100-continue"))
                ASSERT_OK(fd_write_full(fd, "HTTP/1.1 100 Continue\r\n\r\n", 25));
        length = strstr(request, "Content-Length: ");
        for (n = length ? strtoul(length + 16, NULL, 10) : 0; n > 0;) {
                const ssize_t k = read(fd, body, MIN(n, sizeof(body)));

                ASSERT_GT(k, 0);
                n -= (size_t) k;
        }
        return true;
}

static void *serve(void *userdata) {
        struct server *s = userdata;

        while (s->responses[s->n_requests]) {
                _cleanup_(fd_closep) int fd = accept(s->fd, NULL, NULL);

                s->n_connections++;
                while (s->responses[s->n_requests] &&
                       read_request(fd, s->requests[s->n_requests])) {
                        const char *response = s->responses[s->n_requests++];
                        char byte;

                        (void) send(fd, response, strlen(response), MSG_NOSIGNAL);
                        if (streq(response, STALL)) {
                                sem_post(&s->stalled);
                                ASSERT_LE(read(fd, &byte, 1), 0);
                        }
                        if (strstr(response, CLOSE))
                                break;
                }
        }
        return NULL;
}

static int listen_on_loopback(unsigned *ret_port) {
        struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
        const int fd = ASSERT_OK(socket(AF_INET, SOCK_STREAM, 0));
        socklen_t n = sizeof(a);

        ASSERT_OK(bind(fd, (struct sockaddr *) &a, n));
        ASSERT_OK(listen(fd, 4));
        ASSERT_OK(getsockname(fd, (struct sockaddr *) &a, &n));
        *ret_port = ntohs(a.sin_port);
        return fd;
}

static void start(struct server *s, struct s3_config config, const char *const *responses) {
        char url[64];

        *s = (struct server){ .responses = responses };
        s->fd = listen_on_loopback(&s->port);
        sem_init(&s->stalled, 0, 0);
        ASSERT_EQ(pthread_create(&s->thread, NULL, serve, s), 0);
        (void) snprintf(url, sizeof(url), "http://127.0.0.1:%u/b/p", s->port);
        config.url = url;
        config.n_attempts = config.n_attempts ?: 1;
        ASSERT_OK(s3_open(&config, &s->bucket, &error));
}

#define SCRIPT(...) ((const char *const[]){ __VA_ARGS__, NULL })

static void stop(struct server *s) {
        s3_close(s->bucket);
        pthread_join(s->thread, NULL);
        fd_close(s->fd);
}

static enum io_bucket_cause get(struct io_bucket *b) {
        char text[4];

        if (io_bucket_get(b, "k", text, sizeof(text), 2, &error) >= 0)
                ASSERT_MEM(text, "abcd", sizeof(text));
        return error.cause;
}

static const char *write_file(const char *name, const char *text) {
        static char path[256];
        _cleanup_(fd_closep) int fd = -EBADF;

        (void) snprintf(path, sizeof(path), "%s/%s", directory(), name);
        fd = ASSERT_OK(open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600));
        ASSERT_OK(fd_write_full(fd, text, strlen(text)));
        return path;
}

TEST(each_bad_response_has_its_cause) {
        static const struct {
                const char *response;
                enum io_bucket_cause cause;
        } cases[] = {
                { GOOD_RANGE, IO_BUCKET_OK },
                { RESPONSE("206", CLOSE RANGE("2-5/10"), 4, "ab"), IO_BUCKET_UNREACHABLE },
                { "HTTP/1.1 206 X\r\n" CLOSE RANGE("2-5/10") "\r\nab", IO_BUCKET_UNREACHABLE },
                { RESPONSE("206", RANGE("2-3/10"), 2, "ab"), IO_BUCKET_SERVICE },
                { RESPONSE("206", RANGE("0-3/10"), 4, "wxab"), IO_BUCKET_SERVICE },
                { RESPONSE("206", RANGE("2-5/10"), 5, "abcde"), IO_BUCKET_SERVICE },
                { RESPONSE("200", "", 4, "wxab"), IO_BUCKET_SERVICE },
                { RESPONSE("206", RANGE("2-3/4"), 2, "ab"), IO_BUCKET_WRONG_SIZE },
                { FAILURE("404", "NoSuchKey", ""), IO_BUCKET_NO_KEY },
                { FAILURE("404", "NoSuchBucket", ""), IO_BUCKET_NO_BUCKET },
                { DOCUMENT("404", "<html>Not found</html>"), IO_BUCKET_SERVICE },
                { FAILURE("403", "AccessDenied", ""), IO_BUCKET_DENIED },
                { FAILURE("400", "ExpiredToken", ""), IO_BUCKET_DENIED },
                { FAILURE("503", "SlowDown", ""), IO_BUCKET_SERVICE },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct server s;

                start(&s, (struct s3_config){}, SCRIPT(cases[i].response));
                if (get(s.bucket) != cases[i].cause)
                        test_fail(__FILE__, __LINE__, "case %zu: %s", i, error.text);
                stop(&s);
        }
}

TEST(only_a_temporary_failure_is_retried) {
        static const char *const temporary[] = {
                FAILURE("503", "SlowDown", ""),
                FAILURE("400", "RequestTimeout", ""),
                FAILURE("409", "ConditionalRequestConflict", ""),
                DOCUMENT("429", ""),
                DOCUMENT("502", "<html>Bad gateway</html>"),
                RESPONSE("206", CLOSE RANGE("2-5/10"), 4, "xy"),
                "HTTP/1.1 206 X\r\n" CLOSE RANGE("2-5/10") "\r\nxy",
        };
        const struct s3_config config = { .n_attempts = 2 };
        struct server s;

        for (size_t i = 0; i < ELEMENTSOF(temporary); i++) {
                const char *const *script = SCRIPT(temporary[i], GOOD_RANGE);

                start(&s, config, script);
                ASSERT_EQ(get(s.bucket), IO_BUCKET_OK);
                stop(&s);
        }

        start(&s, config, SCRIPT(temporary[0], temporary[0], DOCUMENT("403", ""), GOOD_RANGE));
        ASSERT_EQ(get(s.bucket), IO_BUCKET_SERVICE);
        ASSERT_EQ(get(s.bucket), IO_BUCKET_DENIED);
        ASSERT_EQ(get(s.bucket), IO_BUCKET_OK);
        stop(&s);
}

TEST(a_web_server_does_not_pass_for_a_bucket) {
        struct server s;

        start(&s, (struct s3_config){}, SCRIPT(DOCUMENT("200", "Hello"), DOCUMENT("404", "")));
        ASSERT_EQ(io_bucket_put_bytes(s.bucket, "k", "x", 1, &error), IO_BUCKET_FAILED);
        ASSERT_EQ(io_bucket_delete(s.bucket, "k", &error), IO_BUCKET_FAILED);
        stop(&s);
}

TEST(a_conditional_write_reports_each_outcome) {
        struct server s;

        start(&s,
              (struct s3_config){},
              SCRIPT(FAILURE("412", "PreconditionFailed", ""),
                     RESPONSE("206", RANGE("0-3/4"), 4, "mine"),
                     FAILURE("412", "PreconditionFailed", ""),
                     RESPONSE("206", RANGE("0-3/4"), 4, "hers"),
                     FAILURE("501", "NotImplemented", "")));
        ASSERT_OK(io_bucket_create(s.bucket, "k", "mine", 4, &error));
        ASSERT_EQ(io_bucket_create(s.bucket, "k", "mine", 4, &error), -EEXIST);
        ASSERT_EQ(io_bucket_create(s.bucket, "k", "mine", 4, &error), -EOPNOTSUPP);
        stop(&s);
        ASSERT_NOT_NULL(strstr(s.requests[0], "If-None-Match: *\r\n"));
}

TEST(no_proxy_or_redirect_is_used) {
        char url[64], redirect[200];
        unsigned port;
        _cleanup_(fd_closep) int other = listen_on_loopback(&port);
        struct server s;

        (void) snprintf(url, sizeof(url), "http://127.0.0.1:%u", port);
        (void) snprintf(
                redirect, sizeof(redirect), RESPONSE("307", "Location: %s\r\n", 0, ""), url);
        ASSERT_OK(setenv("http_proxy", url, 1) | unsetenv("no_proxy") | unsetenv("NO_PROXY"));

        start(&s, (struct s3_config){}, SCRIPT(redirect));
        ASSERT_EQ(get(s.bucket), IO_BUCKET_SERVICE);
        ASSERT_NOT_NULL(strstr(error.text, "redirects are not followed"));
        stop(&s);
        ASSERT_EQ(poll(&(struct pollfd){ .fd = other, .events = POLLIN }, 1, 0), 0);
}

TEST(one_connection_carries_requests_with_the_current_credentials) {
        const char *path =
                write_file("keys", "aws_access_key_id=OLD\naws_secret_access_key=secret");
        struct server s;

        start(&s,
              (struct s3_config){ .credentials_file = path },
              SCRIPT(RESPONSE("200", "ETag: \"1\"\r\n", 0, ""),
                     FAILURE("400", "InvalidToken", "Bad TOKEN1")));
        ASSERT_OK(io_bucket_put_bytes(s.bucket, "k", "abc", 3, &error));
        write_file("keys", "aws_access_key_id=NEW");
        ASSERT_EQ(get(s.bucket), IO_BUCKET_DENIED);
        write_file("keys",
                   "aws_access_key_id=NEW\naws_secret_access_key=secret\naws_session_token=TOKEN1\n"
                   "region=eu-west-1");
        ASSERT_EQ(get(s.bucket), IO_BUCKET_DENIED);
        ASSERT_NULL(strstr(error.text, "TOKEN1"));
        stop(&s);

        ASSERT_EQ(s.n_connections, 1);
        ASSERT_NOT_NULL(strstr(s.requests[0], "PUT /b/p/k "));
        ASSERT_NOT_NULL(strstr(s.requests[0], "Credential=OLD/"));
        ASSERT_NOT_NULL(strstr(s.requests[0], "sha256: ba7816bf8f01cfea414140de5dae2223b00361a3"));
        ASSERT_NOT_NULL(strstr(s.requests[1], "Credential=NEW/"));
        ASSERT_NOT_NULL(strstr(s.requests[1], "/eu-west-1/s3/"));
        ASSERT_NOT_NULL(strstr(s.requests[1], ";x-amz-security-token"));
        ASSERT_NULL(strstr(s.requests[1], "secret"));
}

TEST(a_list_continues_after_an_empty_page) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = {};
        struct server s;

        start(&s,
              (struct s3_config){},
              SCRIPT(DOCUMENT(
                             "200",
                             "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>"
                             "a/b=</NextContinuationToken></ListBucketResult>"),
                     DOCUMENT(
                             "200",
                             "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")));
        ASSERT_OK(io_bucket_list(s.bucket, "c/", "c/1", &page, &error));
        ASSERT_FALSE(page.has_more);
        stop(&s);
        ASSERT_NOT_NULL(strstr(s.requests[0], "&prefix=p%2Fc%2F&start-after=p%2Fc%2F1 "));
        ASSERT_NOT_NULL(strstr(s.requests[1], "/b?continuation-token=a%2Fb%3D&list-type=2&"));
}

TEST(a_writer_repeats_a_part_and_aborts_after_a_late_error) {
        const size_t n = 20000000;
        _cleanup_(mem_freep) void *zeroes = mem_alloc0(n);
        struct s3_writer *w;
        struct server s;

        start(&s,
              (struct s3_config){ .n_attempts = 2 },
              SCRIPT(DOCUMENT("200",
                              "<InitiateMultipartUploadResult><UploadId>7</UploadId>"
                              "</InitiateMultipartUploadResult>"),
                     FAILURE("503", "SlowDown", ""),
                     RESPONSE("200", "ETag: \"1\"\r\n", 0, ""),
                     FAILURE("200", "ExpiredToken", ""),
                     RESPONSE("204", "", 0, "")));
        ASSERT_OK(s3_writer_new(s.bucket, "k", &w, &error));
        s3_writer_expect(w, UINT64_C(9000) * n);
        ASSERT_OK(s3_writer_write(w, zeroes, n, &error));
        ASSERT_EQ(s3_writer_finish(w, &error), IO_BUCKET_FAILED);
        s3_writer_free(w);
        stop(&s);
        ASSERT_NOT_NULL(strstr(s.requests[2], "PUT /b/p/k?partNumber=1&uploadId=7 "));
        ASSERT_NOT_NULL(strstr(s.requests[2], "Content-Length: 20000000"));
        ASSERT_NOT_NULL(strstr(s.requests[4], "DELETE /b/p/k?uploadId=7 "));
}

TEST(a_silent_service_times_out) {
        unsigned port;
        const int fd = listen_on_loopback(&port);
        _cleanup_(mem_freep) char *url = mem_asprintf("http://127.0.0.1:%u/b", port);
        _cleanup_(s3_closep) struct io_bucket *b = NULL;

        ASSERT_OK(s3_open(&(struct s3_config){ .url = url, .timeout_usec = 50000 }, &b, &error));
        ASSERT_EQ(get(b), IO_BUCKET_TIMEOUT);
        fd_close(fd);
}

static int run_get(struct io_job *job) {
        return (int) get(job->io->bucket);
}

static void never_done(_unused_ struct io_job *job, _unused_ int r) {
        test_fail(__FILE__, __LINE__, "a cancelled job completed");
}

TEST(cancelling_a_job_ends_its_request) {
        struct io_job job = { .run = run_get, .done = never_done };
        _cleanup_(io_loop_freep) struct io_loop *loop = NULL;
        struct server s;

        start(&s, (struct s3_config){ .timeout_usec = USEC_PER_HOUR }, SCRIPT(STALL));
        ASSERT_OK(io_loop_new(NULL, &loop));
        io_loop_io(loop)->bucket = s.bucket;
        io_submit(io_loop_io(loop), IO_LANE_DOWNLOAD, &job);
        ASSERT_OK(sem_wait(&s.stalled));
        io_cancel(io_loop_io(loop), &job);
        ASSERT_EQ(error.cause, IO_BUCKET_CANCELLED);
        stop(&s);
}

TEST(a_directory_loses_only_stale_temporary_files) {
        _cleanup_(mem_freep) char *url = mem_asprintf("file://%s", directory());
        _cleanup_(mem_freep) char *stale = mem_strdup(write_file(".drmq-upload-1", "x"));
        _cleanup_(mem_freep) char *other = mem_strdup(write_file(".other", "x"));
        const char *fresh = write_file(".drmq-upload-2", "x");
        _cleanup_(s3_closep) struct io_bucket *b = NULL;

        ASSERT_OK(utimensat(AT_FDCWD, stale, (struct timespec[2]){}, 0));
        ASSERT_OK(utimensat(AT_FDCWD, other, (struct timespec[2]){}, 0));
        ASSERT_OK(s3_open(&(struct s3_config){ .url = url }, &b, &error));
        ASSERT_OK(io_bucket_put_bytes(b, "k", "x", 1, &error));
        ASSERT_EQ(access(stale, F_OK), -1);
        ASSERT_OK(access(fresh, F_OK));
        ASSERT_OK(access(other, F_OK));
}

/* Opening a FIFO blocks as a file on an unreachable server does. */
TEST(a_directory_that_hangs_times_out) {
        _cleanup_(mem_freep) char *url = mem_asprintf("file://%s", directory());
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/k", directory());
        _cleanup_(s3_closep) struct io_bucket *b = NULL;
        size_t n_before;

        ASSERT_OK(mkfifo(path, 0600));
        ASSERT_OK(s3_open(&(struct s3_config){ .url = url, .timeout_usec = 50000 }, &b, &error));
        n_before = mem_bytes();
        ASSERT_EQ(get(b), IO_BUCKET_TIMEOUT);

        /* The abandoned thread cleans up once its call returns. */
        fd_close(ASSERT_OK(open(path, O_WRONLY)));
        while (mem_bytes() != n_before)
                sched_yield();
}
