/* SPDX-License-Identifier: Apache-2.0 */

/* The same input as a bucket URL, a credentials file, a list of objects, an error and a range. */

#include "base/alloc.h"
#include "s3/credentials.h"
#include "s3/response.h"
#include "s3/url.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_url(const char *text) {
        struct io_bucket_error error;
        struct s3_url url;

        if (s3_url_parse(&(struct s3_config){ .url = text,
                                              .endpoint = "http://127.0.0.1:1",
                                              .addressing = strlen(text) % 2 ? "virtual" : NULL },
                         &url,
                         &error) < 0)
                return;
        assert((url.directory[0] == '/') != (strncmp(url.bucket, "http", 4) == 0));
        assert(!strpbrk(url.bucket, "@?# \r\n") && !strstr(url.prefix, "/."));
}

static void check_credentials(const char *text, size_t n) {
        struct io_bucket_error error;
        struct s3_credentials c;

        if (s3_credentials_parse(text, n, "file", "default", &c, &error) < 0)
                return;
        assert(c.access_key[0] && c.secret_key[0]);
        assert(!strpbrk(c.access_key, "\r\n") && !strpbrk(c.session_token, "\r\n"));
}

static void check_listing(const void *data, size_t n) {
        static struct io_bucket_object objects[IO_BUCKET_PAGE_MAX];
        struct io_bucket_page page = { .objects = objects };
        struct s3_listing listing = { .root = "p/", .prefix = "", .after = "a", .page = &page };

        if (!s3_listing_parse(data, n, &listing))
                return;
        for (size_t i = 0; i < page.n_objects; i++) {
                assert(io_bucket_key_is_valid(objects[i].key));
                assert(strcmp(i > 0 ? objects[i - 1].key : "a", objects[i].key) <= 0);
        }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text = mem_strndup(n > 0 ? (const char *) data : "", n);
        char value[S3_VALUE_MAX];
        uint64_t pos, length, size;

        if (!text)
                return 0;

        check_url(text);
        check_credentials((const char *) data, n);
        check_listing(data, n);
        (void) s3_xml_find(data, n, "Error/Code", value);
        if (s3_range_parse(text, &pos, &length, &size))
                assert(length > 0 && pos < size && length <= size - pos);
        return 0;
}
