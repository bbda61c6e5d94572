/* SPDX-License-Identifier: Apache-2.0 */
#include "s3/http.h"

#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>
#include <dlfcn.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <strings.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/format.h"
#include "base/text/hex.h"
#include "io/portable.h"
#include "s3/backend.h"

#define IDLE_CONNECTIONS_MAX (IO_UPLOAD_THREADS + IO_DOWNLOAD_THREADS)
#define BUFFER_BYTES (256L << 10)
/* Enough for a full page of the longest keys. */
#define BODY_BYTES_MAX (8u << 20)
/* A transfer must move this much within each timeout, so that a trickle cannot hold a thread. */
#define PROGRESS_BYTES (16u << 10)
#define SHA256_BYTES 32u
#define MD5_BYTES 16u

#define CURL_FUNCTIONS(X)                                                                          \
        X(global_init)                                                                             \
        X(easy_init)                                                                               \
        X(easy_setopt)                                                                             \
        X(easy_getinfo)                                                                            \
        X(easy_reset)                                                                              \
        X(easy_strerror)                                                                           \
        X(easy_cleanup)                                                                            \
        X(multi_init)                                                                              \
        X(multi_add_handle)                                                                        \
        X(multi_perform)                                                                           \
        X(multi_poll)                                                                              \
        X(multi_info_read)                                                                         \
        X(multi_remove_handle)                                                                     \
        X(multi_cleanup)                                                                           \
        X(slist_append)                                                                            \
        X(slist_free_all)

static struct {
#define DECLARE(name) typeof(curl_##name) *(name);
        CURL_FUNCTIONS(DECLARE)
#undef DECLARE
        bool is_loaded;
} curl;

/* The multi handle keeps the socket open between requests. */
struct connection {
        CURLM *multi;
        CURL *easy;
};

struct s3_http {
        char *ca_file;
        usec_t timeout_usec;
        pthread_mutex_t mutex; /* guards the idle connections */
        struct connection idle[IDLE_CONNECTIONS_MAX];
        size_t n_idle;
};

struct transfer {
        struct s3_exchange *exchange;
        struct connection connection;
        struct curl_slist *headers;
        uint64_t sent_bytes; /* the position in the source */
        uint64_t moved_bytes;
        struct io_bucket_error *error;
        bool has_failed; /* a callback has filled in the error */
        char sha256[2 * SHA256_BYTES + 1];
        char md5[BASE64_BYTES(MD5_BYTES)]; /* may be empty */
        char curl_error[CURL_ERROR_SIZE];
};

static void load_curl(void) {
        void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);

        if (!library)
                return;
#define LOAD(name)                                                                                 \
        curl.name = (typeof(curl.name)) dlsym(library, "curl_" #name);                             \
        if (!curl.name)                                                                            \
                return;
        CURL_FUNCTIONS(LOAD)
#undef LOAD
        curl.is_loaded = curl.global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
}

int s3_http_new(const char *ca_file,
                usec_t timeout_usec,
                struct s3_http **ret,
                struct io_bucket_error *error) {
        static pthread_once_t once = PTHREAD_ONCE_INIT;
        struct s3_http *h;

        pthread_once(&once, load_curl);
        if (!curl.is_loaded)
                return io_bucket_fail(error,
                                      IO_BUCKET_LOCAL,
                                      "Cannot load libcurl.so.4: install libcurl 7.88 or later");

        h = new0(struct s3_http, 1);
        if (!h)
                return s3_out_of_memory(error);
        pthread_mutex_init(&h->mutex, NULL);
        h->timeout_usec = timeout_usec;
        h->ca_file = ca_file ? mem_strdup(ca_file) : NULL;
        if (ca_file && !h->ca_file) {
                s3_http_free(h);
                return s3_out_of_memory(error);
        }

        *ret = h;
        return 0;
}

int s3_http_check_ca(const struct s3_http *h, struct io_bucket_error *error) {
        if (h->ca_file && access(h->ca_file, R_OK) < 0)
                return io_bucket_fail(
                        error, IO_BUCKET_TLS, "Cannot read the CA file %s: %m", h->ca_file);
        return 0;
}

static void connection_close(const struct connection *c) {
        curl.easy_cleanup(c->easy);
        curl.multi_cleanup(c->multi);
}

struct s3_http *s3_http_free(struct s3_http *h) {
        if (!h)
                return NULL;

        for (size_t i = 0; i < h->n_idle; i++)
                connection_close(h->idle + i);
        pthread_mutex_destroy(&h->mutex);
        mem_free(h->ca_file);
        return mem_free(h);
}

static struct connection connection_take(struct s3_http *h) {
        struct connection c = {};

        pthread_mutex_lock(&h->mutex);
        if (h->n_idle > 0)
                c = h->idle[--h->n_idle];
        pthread_mutex_unlock(&h->mutex);
        return c.easy ? c
                      : (struct connection){ .multi = curl.multi_init(), .easy = curl.easy_init() };
}

static void connection_return(struct s3_http *h, const struct connection *c) {
        bool is_kept;

        curl.easy_reset(c->easy);
        pthread_mutex_lock(&h->mutex);
        is_kept = h->n_idle < IDLE_CONNECTIONS_MAX;
        if (is_kept)
                h->idle[h->n_idle++] = *c;
        pthread_mutex_unlock(&h->mutex);
        if (!is_kept)
                connection_close(c);
}

void s3_exchange_done(struct s3_exchange *x) {
        byte_writer_done(&x->body);
        *x = (struct s3_exchange){ .method = x->method,
                                   .source = x->source,
                                   .buffer = x->buffer,
                                   .n_wanted = x->n_wanted,
                                   .pos = x->pos };
}

static size_t on_read(char *p, _unused_ size_t one, size_t n, void *userdata) {
        struct transfer *t = userdata;
        const struct io_bucket_source *source = t->exchange->source;

        n = (size_t) MIN((uint64_t) n, source->size_bytes - t->sent_bytes);
        t->has_failed = io_bucket_source_read(source, p, n, t->sent_bytes, t->error) < 0;
        t->sent_bytes += n;
        t->moved_bytes += n;
        return t->has_failed ? CURL_READFUNC_ABORT : n;
}

/* libcurl sends the request again if the service had closed the idle connection. */
static int on_seek(void *userdata, curl_off_t pos, int origin) {
        struct transfer *t = userdata;

        if (pos != 0 || origin != SEEK_SET)
                return CURL_SEEKFUNC_CANTSEEK;
        t->sent_bytes = 0;
        return CURL_SEEKFUNC_OK;
}

static void copy_header(const char *line, size_t n, const char *name, char *ret, size_t size) {
        size_t start = strlen(name);

        if (n < start || strncasecmp(line, name, start) != 0)
                return;
        while (start < n && line[start] == ' ')
                start++;
        while (n > start && (unsigned char) line[n - 1] <= ' ')
                n--;
        (void) snprintf(ret, size, "%.*s", n - start < size ? (int) (n - start) : 0, line + start);
}

static size_t on_header(char *line, _unused_ size_t one, size_t n, void *userdata) {
        struct s3_exchange *x = ((struct transfer *) userdata)->exchange;

        copy_header(line, n, "content-length:", x->content_length, sizeof(x->content_length));
        copy_header(line, n, "content-range:", x->content_range, sizeof(x->content_range));
        copy_header(line, n, "etag:", x->etag, sizeof(x->etag));
        return n;
}

static size_t on_write(char *p, _unused_ size_t one, size_t n, void *userdata) {
        struct transfer *t = userdata;
        struct s3_exchange *x = t->exchange;

        t->moved_bytes += n;
        (void) curl.easy_getinfo(t->connection.easy, CURLINFO_RESPONSE_CODE, &x->status);
        if (!x->buffer || x->status / 100 != 2) {
                byte_writer_bytes(&x->body, p, n);
                if (!x->body.failed)
                        return n;
        } else if (n <= x->n_wanted - x->n_received) {
                memcpy((char *) x->buffer + x->n_received, p, n);
                x->n_received += n;
                return n;
        }

        t->has_failed = true;
        if (x->body.no_memory)
                s3_out_of_memory(t->error);
        else
                io_bucket_fail(t->error,
                               IO_BUCKET_SERVICE,
                               "The response from %s is larger than requested",
                               x->url);
        return 0;
}

/* The signature needs SHA-256. A bucket with Object Lock also needs a checksum header, and Content-MD5 is the
 * one that all services know. It is omitted if OpenSSL is configured without MD5. */
static int hash_source(struct transfer *t, struct io_bucket_error *error) {
        const struct io_bucket_source *source = t->exchange->source;
        const uint64_t size = source ? source->size_bytes : 0;
        _cleanup_(mem_freep) void *chunk =
                mem_alloc((size_t) MIN(size + 1, (uint64_t) BUFFER_BYTES));
        EVP_MD_CTX *context = EVP_MD_CTX_new(), *md5 = EVP_MD_CTX_new();
        bool has_md5 =
                md5 && streq(t->exchange->method, "PUT") && EVP_DigestInit_ex(md5, EVP_md5(), NULL);
        bool is_ok = chunk && context && EVP_DigestInit_ex(context, EVP_sha256(), NULL);
        uint8_t digest[SHA256_BYTES] = {};
        int r = 0;

        for (uint64_t pos = 0; is_ok && r >= 0 && pos < size; pos += BUFFER_BYTES) {
                const size_t n = (size_t) MIN(size - pos, (uint64_t) BUFFER_BYTES);

                r = s3_check_cancelled(error)
                            ?: io_bucket_source_read(source, chunk, n, pos, error);
                is_ok = r < 0 || EVP_DigestUpdate(context, chunk, n);
                has_md5 = has_md5 && r >= 0 && EVP_DigestUpdate(md5, chunk, n);
        }
        if (has_md5 && EVP_DigestFinal_ex(md5, digest, NULL))
                base64_write(t->md5, digest, MD5_BYTES);
        EVP_MD_CTX_free(md5);
        is_ok = is_ok && EVP_DigestFinal_ex(context, digest, NULL);
        EVP_MD_CTX_free(context);

        hex_write(t->sha256, digest, SHA256_BYTES);
        return is_ok ? r : s3_out_of_memory(error);
}

static bool add_header(struct transfer *t, const char *name, const char *value) {
        _cleanup_(mem_freep) char *line = mem_asprintf("%s: %s", name, value);
        struct curl_slist *headers = line ? curl.slist_append(t->headers, line) : NULL;

        if (headers)
                t->headers = headers;
        return headers;
}

#define SET(option, value)                                                                         \
        (curl.easy_setopt(t->connection.easy, CURLOPT_##option, value) == CURLE_OK)

static bool set_signature(struct transfer *t, const struct s3_credentials *c) {
        char provider[sizeof(c->region) + sizeof("aws:amz::s3")];

        /* libcurl 7.88 does not add the hash that S3 requires, but signs with it if it is there. */
        (void) snprintf(provider, sizeof(provider), "aws:amz:%s:s3", c->region);
        return add_header(t, "x-amz-content-sha256", t->sha256) &&
               (!t->md5[0] || add_header(t, "Content-MD5", t->md5)) &&
               (!c->session_token[0] || add_header(t, "x-amz-security-token", c->session_token)) &&
               SET(HTTPHEADER, t->headers) &&
               (!c->access_key[0] || (SET(AWS_SIGV4, provider) && SET(USERNAME, c->access_key) &&
                                      SET(PASSWORD, c->secret_key)));
}

static bool set_request(struct transfer *t) {
        const struct s3_exchange *x = t->exchange;
        char range[48];

        (void) snprintf(
                range, sizeof(range), "%" PRIu64 "-%" PRIu64, x->pos, x->pos + x->n_wanted - 1);
        if (x->buffer && !SET(RANGE, range))
                return false;
        if (x->source &&
            !(SET(UPLOAD, 1L) && SET(INFILESIZE_LARGE, (curl_off_t) x->source->size_bytes) &&
              SET(READFUNCTION, on_read) && SET(READDATA, t) && SET(SEEKFUNCTION, on_seek) &&
              SET(SEEKDATA, t)))
                return false;
        if (x->source && x->source->is_exclusive && !add_header(t, "If-None-Match", "*"))
                return false;
        if (x->form && !SET(POSTFIELDS, x->form))
                return false;
        if (x->user && !(SET(USERNAME, x->user) && SET(PASSWORD, x->password)))
                return false;
        return SET(URL, x->url) && SET(CUSTOMREQUEST, x->method) && SET(WRITEFUNCTION, on_write) &&
               SET(WRITEDATA, t) && SET(HEADERFUNCTION, on_header) && SET(HEADERDATA, t);
}

static bool set_transport(struct transfer *t, const struct s3_http *h) {
        const char *ca_file = h->ca_file ?: portable_paths()->ca_file;

#if LIBCURL_VERSION_NUM >= 0x075700
        /* Without this, an abandoned request waits for the name server. */
        (void) SET(QUICK_EXIT, 1L);
#endif
        /* The empty proxy overrides the environment. libcurl follows no redirect by default. */
        return SET(PROXY, "") && SET(NOSIGNAL, 1L) && SET(ERRORBUFFER, t->curl_error) &&
               SET(HTTP_VERSION, (long) CURL_HTTP_VERSION_1_1) &&
               SET(SSLVERSION, (long) CURL_SSLVERSION_TLSv1_2) &&
               SET(USERAGENT, "drmq/" DRMQ_VERSION) && SET(BUFFERSIZE, BUFFER_BYTES) &&
               SET(UPLOAD_BUFFERSIZE, BUFFER_BYTES) &&
               (!ca_file || (SET(CAINFO, ca_file) && SET(CAPATH, NULL)));
}

static int transfer_failed(struct transfer *t, CURLcode code) {
        enum io_bucket_cause cause;

        switch (code) {
        case CURLE_OPERATION_TIMEDOUT:
                cause = IO_BUCKET_TIMEOUT;
                break;
        case CURLE_SSL_CONNECT_ERROR:
        case CURLE_PEER_FAILED_VERIFICATION:
        case CURLE_SSL_CACERT_BADFILE:
                cause = IO_BUCKET_TLS;
                break;
        default:
                cause = IO_BUCKET_UNREACHABLE;
        }
        t->exchange->is_broken = cause != IO_BUCKET_TLS || code == CURLE_SSL_CONNECT_ERROR;
        return io_bucket_fail(t->error,
                              cause,
                              "%s %.*s failed: %s",
                              t->exchange->method,
                              (int) strcspn(t->exchange->url, "?"),
                              t->exchange->url,
                              t->curl_error[0] ? t->curl_error : curl.easy_strerror(code));
}

static int transfer_run(struct transfer *t, usec_t timeout_usec) {
        CURLM *multi = t->connection.multi;
        usec_t deadline_usec = usec_add(now_monotonic_usec(), timeout_usec);
        const CURLMsg *message;
        int n;

        while (curl.multi_perform(multi, &n) == CURLM_OK && n > 0) {
                char duration[FORMAT_MAX];

                if (s3_check_cancelled(t->error) < 0)
                        return IO_BUCKET_FAILED;
                if (t->moved_bytes >= PROGRESS_BYTES) {
                        t->moved_bytes = 0;
                        deadline_usec = usec_add(now_monotonic_usec(), timeout_usec);
                } else if (now_monotonic_usec() >= deadline_usec) {
                        (void) snprintf(t->curl_error,
                                        sizeof(t->curl_error),
                                        "No progress for %s",
                                        format_duration(duration, timeout_usec));
                        return transfer_failed(t, CURLE_OPERATION_TIMEDOUT);
                }
                if (curl.multi_poll(multi, NULL, 0, S3_CANCEL_CHECK_MS, NULL) != CURLM_OK)
                        break;
        }

        message = curl.multi_info_read(multi, &n);
        if (t->has_failed)
                return IO_BUCKET_FAILED;
        if (!message)
                return s3_out_of_memory(t->error);
        if (message->data.result != CURLE_OK)
                return transfer_failed(t, message->data.result);
        (void) curl.easy_getinfo(t->connection.easy, CURLINFO_RESPONSE_CODE, &t->exchange->status);
        return 0;
}

int s3_http_exchange(struct s3_http *h,
                     const struct s3_credentials *credentials,
                     struct s3_exchange *x,
                     struct io_bucket_error *error) {
        struct transfer t = { .exchange = x, .error = error };
        const struct connection *c = &t.connection;
        int r;

        byte_writer_init(&x->body, BODY_BYTES_MAX);
        r = hash_source(&t, error);
        if (r < 0)
                return r;

        t.connection = connection_take(h);
        if (c->multi && c->easy && set_transport(&t, h) && set_request(&t) &&
            set_signature(&t, credentials) &&
            curl.multi_add_handle(c->multi, c->easy) == CURLM_OK) {
                r = transfer_run(&t, h->timeout_usec);
                (void) curl.multi_remove_handle(c->multi, c->easy);
        } else
                r = io_bucket_fail(
                        error,
                        IO_BUCKET_LOCAL,
                        "Cannot prepare a request: out of memory, or libcurl is too old");

        /* A new connection also reads the CA file again. */
        if (r < 0)
                connection_close(c);
        else
                connection_return(h, c);
        curl.slist_free_all(t.headers);
        return r;
}
