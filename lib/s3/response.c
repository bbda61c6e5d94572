/* SPDX-License-Identifier: Apache-2.0 */
#include "s3/response.h"

#include <expat.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/parse.h"

/* Called at the end of each element. Returns false to reject the document. */
typedef bool (*element_handler_t)(void *userdata, const char *path, const char *value);

struct xml_reader {
        XML_Parser parser;
        element_handler_t handler;
        void *userdata;
        char path[256]; /* "/A/B" */
        char value[S3_VALUE_MAX];
        size_t n_value; /* may exceed the buffer */
        bool is_rejected;
};

static void reject(struct xml_reader *x) {
        x->is_rejected = true;
        XML_StopParser(x->parser, XML_FALSE);
}

static void on_start(void *userdata, const char *name, _unused_ const char **attributes) {
        struct xml_reader *x = userdata;
        const size_t n = strlen(x->path), room = sizeof(x->path) - n;

        x->n_value = 0;
        if ((size_t) snprintf(x->path + n, room, "/%s", name) >= room)
                reject(x);
}

static void on_text(void *userdata, const char *text, int n) {
        struct xml_reader *x = userdata;

        if (x->n_value + (size_t) n < sizeof(x->value))
                memcpy(x->value + x->n_value, text, (size_t) n);
        x->n_value += (size_t) n;
}

static void on_end(void *userdata, _unused_ const char *name) {
        struct xml_reader *x = userdata;

        if (x->is_rejected)
                return;

        x->value[x->n_value < sizeof(x->value) ? x->n_value : 0] = '\0';
        if (!x->handler(x->userdata, x->path + 1, x->value))
                reject(x);
        *strrchr(x->path, '/') = '\0';
        x->n_value = 0;
}

/* Without a document type, no entities can be declared. */
static void on_doctype(void *userdata,
                       _unused_ const char *name,
                       _unused_ const char *system_id,
                       _unused_ const char *public_id,
                       _unused_ int has_subset) {
        reject(userdata);
}

static bool xml_read(const char *xml, size_t n, element_handler_t handler, void *userdata) {
        struct xml_reader x = { .handler = handler, .userdata = userdata };
        bool is_valid;

        /* A service may send blanks to keep the connection alive while it works. */
        for (; n > 0 && (*xml == ' ' || *xml == '\r' || *xml == '\n'); n--)
                xml++;
        x.parser = n > 0 && n <= INT_MAX ? XML_ParserCreate(NULL) : NULL;
        if (!x.parser)
                return false;

        XML_SetUserData(x.parser, &x);
        XML_SetElementHandler(x.parser, on_start, on_end);
        XML_SetCharacterDataHandler(x.parser, on_text);
        XML_SetStartDoctypeDeclHandler(x.parser, on_doctype);
        is_valid = XML_Parse(x.parser, xml, (int) n, XML_TRUE) == XML_STATUS_OK && !x.is_rejected;
        XML_ParserFree(x.parser);
        return is_valid;
}

struct search {
        const char *path;
        char *value;
};

static bool on_searched_element(void *userdata, const char *path, const char *value) {
        const struct search *s = userdata;

        if (streq(path, s->path))
                memcpy(s->value, value, strlen(value) + 1);
        return true;
}

bool s3_xml_find(const void *xml, size_t n, const char *path, char ret[static S3_VALUE_MAX]) {
        struct search s = { .path = path, .value = ret };

        ret[0] = '\0';
        return xml_read(xml, n, on_searched_element, &s) && ret[0];
}

struct listing_reader {
        struct s3_listing *listing;
        struct io_bucket_object object; /* its key is empty if it is not wanted */
        bool has_size, has_time, has_truncation;
};

static void take_key(struct listing_reader *r, const char *key) {
        const struct s3_listing *l = r->listing;

        if (strncmp(key, l->root, strlen(l->root)) != 0)
                return;
        key += strlen(l->root);
        if (io_bucket_key_is_valid(key) && strncmp(key, l->prefix, strlen(l->prefix)) == 0 &&
            strcmp(key, l->after) > 0)
                memcpy(r->object.key, key, strlen(key) + 1);
}

static bool take_object(struct listing_reader *r) {
        struct io_bucket_page *page = r->listing->page;

        if (r->object.key[0]) {
                if (!r->has_size || !r->has_time || page->n_objects == IO_BUCKET_PAGE_MAX)
                        return false;
                page->objects[page->n_objects++] = r->object;
        }
        r->object.key[0] = '\0';
        r->has_size = r->has_time = false;
        return true;
}

static bool on_listed_element(void *userdata, const char *path, const char *value) {
        struct listing_reader *r = userdata;

        if (streq(path, "ListBucketResult/Contents/Key"))
                take_key(r, value);
        else if (streq(path, "ListBucketResult/Contents/Size"))
                r->has_size = parse_uint64(value, &r->object.size_bytes) >= 0;
        else if (streq(path, "ListBucketResult/Contents/LastModified"))
                r->has_time =
                        strchr(value, 'T') && parse_time_ms(value, 0, &r->object.modified_ms) >= 0;
        else if (streq(path, "ListBucketResult/Contents"))
                return take_object(r);
        else if (streq(path, "ListBucketResult/IsTruncated"))
                r->has_truncation = parse_bool(value, &r->listing->page->has_more) >= 0;
        else if (streq(path, "ListBucketResult/NextContinuationToken"))
                memcpy(r->listing->token, value, strlen(value) + 1);
        return true;
}

static int compare_objects(const void *a, const void *b) {
        return strcmp(((const struct io_bucket_object *) a)->key,
                      ((const struct io_bucket_object *) b)->key);
}

bool s3_listing_parse(const void *xml, size_t n, struct s3_listing *listing) {
        struct listing_reader r = { .listing = listing };
        struct io_bucket_page *page = listing->page;

        listing->token[0] = '\0';
        if (!xml_read(xml, n, on_listed_element, &r) || !r.has_truncation)
                return false;

        /* Services that store objects as files sort each directory separately. */
        qsort(page->objects, page->n_objects, sizeof(page->objects[0]), compare_objects);
        return !page->has_more || page->n_objects > 0 || listing->token[0];
}

bool s3_range_parse(const char *text, uint64_t *ret_pos, uint64_t *ret_n, uint64_t *ret_size) {
        char first[21], last[21], size[21], extra;
        uint64_t last_pos;

        if (sscanf(text, "bytes %20[0-9]-%20[0-9]/%20[0-9]%c", first, last, size, &extra) != 3 ||
            parse_uint64(first, ret_pos) < 0 || parse_uint64(last, &last_pos) < 0 ||
            parse_uint64(size, ret_size) < 0 || *ret_pos > last_pos || last_pos >= *ret_size)
                return false;

        *ret_n = last_pos - *ret_pos + 1;
        return true;
}
