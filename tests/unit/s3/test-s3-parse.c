/* SPDX-License-Identifier: Apache-2.0 */
#include "s3/credentials.h"
#include "s3/response.h"
#include "s3/s3.h"
#include "s3/url.h"
#include "tests/lib/test.h"

static struct io_bucket_error error;

TEST(urls_are_split) {
        static const char *const cases[][4] = {
                { "https://b.example.org", "https://b.example.org", "", "virtual" },
                { "https://b.example.org/p/q", "https://b.example.org", "p/q/", "virtual" },
                { "https://x.s3.amazonaws.com/b", "https://x.s3.amazonaws.com/b", "", "path" },
                { "https://s3.example.org/b", "https://s3.example.org/b", "" },
                { "HTTPS://S3.example.org/b/", "https://s3.example.org/b", "" },
                { "http://[::1]:9000/b/P/q//", "http://[::1]:9000/b", "P/q/" },
                { "s3://b/p", "http://127.0.0.1:1/b", "p/" },
                { "https://s3.eu-west-1.amazonaws.com/b/p",
                  "https://s3.eu-west-1.amazonaws.com/b",
                  "p/" },
                { "https://b.s3.eu-west-1.amazonaws.com/p",
                  "https://b.s3.eu-west-1.amazonaws.com",
                  "p/" },
                { "file:///mnt/slow%20disk/", "/mnt/slow disk", "" },
                { "file://localhost/mnt/100%", "/mnt/100%", "" },
        };
        struct s3_url u;

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                const struct s3_config config = { .url = cases[i][0],
                                                  .endpoint = "http://127.0.0.1:1/",
                                                  .addressing = cases[i][3] };

                ASSERT_OK(s3_url_parse(&config, &u, &error));
                ASSERT_STREQ(u.directory[0] ? u.directory : u.bucket, cases[i][1]);
                ASSERT_STREQ(u.prefix, cases[i][2]);
        }
}

TEST(invalid_urls_are_explained_but_not_quoted) {
        static const char *const cases[][2] = {
                { "/mnt/hidden", "must start with" },
                { "ftp://hidden/b", "must start with" },
                { "s3://hidden/p", "does not name the service" },
                { "https://key:hidden/x@host/b", "password" },
                { "https://hidden", "bucket is missing" },
                { "https:///hidden", "host" },
                { "https://hidden:99999/b", "port" },
                { "https://host/b?hidden", "must not contain" },
                { "https://host/b/../hidden", "dot" },
                { "file://hidden/cold", "absolute" },
                { "file:///hidden%00", "control" },
        };
        struct s3_url u;

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                ASSERT_EQ(s3_url_parse(&(struct s3_config){ .url = cases[i][0] }, &u, &error),
                          IO_BUCKET_FAILED);
                ASSERT_NOT_NULL(strstr(error.text, cases[i][1]));
                ASSERT_NULL(strstr(error.text, "hidden"));
        }
}

TEST(the_url_of_an_object_is_split_at_its_name) {
        static const char *const cases[][2] = {
                { "http://127.0.0.1:1/b/p/x.tar", "http://127.0.0.1:1/b/p" },
                { "http://127.0.0.1:1/b/x.tar", "http://127.0.0.1:1/b" },
                { "file:///mnt/x.tar", "file:///mnt" },
                { "file:///x.tar", "file:///" },
                { "http://127.0.0.1:1/b", NULL },
                { "file:///mnt/x/", NULL },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(s3_closep) struct io_bucket *b = NULL;
                char key[IO_BUCKET_KEY_MAX] = "x.tar";

                (void) s3_open_object(&(struct s3_config){ .url = cases[i][0] }, &b, key, &error);
                ASSERT_STREQ(b ? b->url : NULL, cases[i][1]);
                ASSERT_STREQ(key, "x.tar");
        }
}

static int parse_credentials(const char *text, const char *profile, struct s3_credentials *ret) {
        return s3_credentials_parse(text, strlen(text), "FILE", profile, ret, &error);
}

TEST(credentials_are_read_as_people_write_them) {
        static const char *const cases[][3] = {
                { "[default]\naws_access_key_id=ID\naws_secret_access_key=a/b=",
                  "default",
                  "a/b=" },
                { "\xef\xbb\xbf[default] # main\r\n aws_access_key_id = ID # new\r\n"
                  "aws_secret_access_key = a #b\r\n",
                  "default",
                  "a #b" },
                { "AWS_ACCESS_KEY_ID=\"ID\"\nAWS_SECRET_ACCESS_KEY=\"s\"\n", "default", "s" },
                { "aws_access_key_id=ID\naws_secret_access_key='s'\n", "default", "'s'" },
                { "[default]\naws_access_key_id=X\naws_session_token=T\n"
                  "[profile p]\naws_access_key_id=ID\noutput=json\naws_secret_access_key=s\n",
                  "p",
                  "s" },
        };
        struct s3_credentials c;

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                ASSERT_OK(parse_credentials(cases[i][0], cases[i][1], &c));
                ASSERT_STREQ(c.access_key, "ID");
                ASSERT_STREQ(c.secret_key, cases[i][2]);
                ASSERT_STREQ(c.session_token, "");
        }
}

TEST(bad_credentials_are_explained_but_not_quoted) {
        static const char *const cases[][2] = {
                { "[other]\naws_access_key_id=hidden\n", "no section [default]" },
                { "[default]\naws_access_key_id=hidden\n", "needs aws_access_key_id and" },
                { "[default]\nID:hidden\n", "FILE:2:" },
                { "[default]\n\naws_session_token=hidden\rHost: x\n", "FILE:3:" },
        };
        struct s3_credentials c;

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                ASSERT_EQ(parse_credentials(cases[i][0], "default", &c), IO_BUCKET_FAILED);
                ASSERT_NOT_NULL(strstr(error.text, cases[i][1]));
                ASSERT_NULL(strstr(error.text, "hidden"));
        }
}

#define OBJECT(key, size)                                                                          \
        "<Contents><Key>" key "</Key><LastModified>1970-01-01T00:00:01.500Z</LastModified>"        \
        "<Size>" size "</Size></Contents>"
#define LISTING(truncated, rest)                                                                   \
        "<ListBucketResult><IsTruncated>" truncated "</IsTruncated>" rest "</ListBucketResult>"

TEST(a_listing_keeps_only_the_requested_keys) {
        static const char xml[] =
                LISTING("true",
                        OBJECT("root/p/c", "3") OBJECT("root/p/a", "1") OBJECT("root/p/b", "2")
                                OBJECT("root/p/d e", "4") OBJECT("root/q", "5") OBJECT("p/z", "6"));
        struct io_bucket_object objects[2];
        struct io_bucket_page page = { .objects = objects };
        struct s3_listing l = { .root = "root/", .prefix = "p/", .after = "p/a", .page = &page };

        ASSERT_TRUE(s3_listing_parse(xml, strlen(xml), &l));
        ASSERT_TRUE(page.has_more);
        ASSERT_EQ(page.n_objects, 2);
        ASSERT_STREQ(objects[0].key, "p/b");
        ASSERT_EQ(objects[0].size_bytes, 2);
        ASSERT_EQ(objects[0].modified_ms, 1500);
        ASSERT_STREQ(objects[1].key, "p/c");
}

TEST(a_doubtful_listing_is_not_an_empty_one) {
        static const char *const cases[] = {
                "",
                "<html><body>Welcome</body></html>",
                "<ListBucketResult><IsTruncated>false</IsTruncated>",
                "<!DOCTYPE x []>" LISTING("false", ""),
                LISTING("true", ""),
                LISTING("false", OBJECT("a", "-1")),
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct io_bucket_object object;
                struct io_bucket_page page = { .objects = &object };
                struct s3_listing l = { .root = "", .prefix = "", .after = "", .page = &page };

                ASSERT_FALSE(s3_listing_parse(cases[i], strlen(cases[i]), &l));
        }
}
