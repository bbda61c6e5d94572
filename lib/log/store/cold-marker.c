/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/cold-marker.h"

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/hex.h"

#define HEADER "drmq-cold 1\n"
#define HEADER_BYTES (sizeof(HEADER) - 1)
#define LINE_BYTES 33u
#define MARKER_BYTES_MAX (HEADER_BYTES + (size_t) COLD_MARKER_IDS_MAX * LINE_BYTES)

static bool parse_line(const char line[static LINE_BYTES], uint8_t id[static 16]) {
        return hex_read(line, id, 16) && line[LINE_BYTES - 1] == '\n';
}

int cold_marker_parse(const char *text, size_t n, struct cold_marker *ret) {
        struct cold_marker m = { 0 };

        if (n <= HEADER_BYTES || n > MARKER_BYTES_MAX || (n - HEADER_BYTES) % LINE_BYTES != 0 ||
            memcmp(text, HEADER, HEADER_BYTES) != 0)
                return -EBADMSG;
        for (size_t at = HEADER_BYTES; at < n; at += LINE_BYTES)
                if (!parse_line(text + at, m.ids[m.n_ids++]))
                        return -EBADMSG;
        *ret = m;
        return 0;
}

bool cold_marker_lists(const struct cold_marker *m, const uint8_t id[static 16]) {
        for (size_t i = 0; i < m->n_ids; i++)
                if (memcmp(m->ids[i], id, sizeof(m->ids[i])) == 0)
                        return true;
        return false;
}

int cold_marker_load(struct io_bucket *b, struct cold_marker *ret, struct io_bucket_error *error) {
        _cleanup_(mem_freep) void *text = NULL;
        size_t n;
        int r;

        r = io_bucket_get_all(b, COLD_MARKER_KEY, MARKER_BYTES_MAX, &text, &n, error);
        if (r < 0 && error->cause == IO_BUCKET_NO_KEY)
                return io_bucket_fail(error,
                                      IO_BUCKET_NO_KEY,
                                      "%s has no object \"" COLD_MARKER_KEY
                                      "\": it is the wrong place, is not mounted, or was emptied",
                                      b->url);
        if (r < 0)
                return r;
        if (cold_marker_parse(text, n, ret) < 0)
                return io_bucket_fail(error,
                                      IO_BUCKET_SERVICE,
                                      "%s/" COLD_MARKER_KEY
                                      " is corrupt, or was not written by this version of DRMQ",
                                      b->url);
        return 0;
}

int cold_marker_save(struct io_bucket *b,
                     const struct cold_marker *m,
                     struct io_bucket_error *error) {
        char text[MARKER_BYTES_MAX] = HEADER, id[FORMAT_MAX];
        size_t n = HEADER_BYTES;

        assert(m->n_ids > 0 && m->n_ids <= COLD_MARKER_IDS_MAX);

        for (size_t i = 0; i < m->n_ids; i++, n += LINE_BYTES) {
                memcpy(text + n, format_id128(id, m->ids[i]), LINE_BYTES - 1);
                text[n + LINE_BYTES - 1] = '\n';
        }
        return io_bucket_put_bytes(b, COLD_MARKER_KEY, text, n, error);
}

int cold_marker_check(struct io_bucket *b,
                      const uint8_t cluster_id[static 16],
                      struct cold_marker *ret,
                      struct io_bucket_error *error) {
        struct cold_marker m = { 0 };
        char id[FORMAT_MAX];
        const int r = cold_marker_load(b, &m, error);

        if (r < 0)
                return r;
        if (ret)
                *ret = m;
        if (memcmp(m.ids[0], cluster_id, sizeof(m.ids[0])) == 0)
                return 0;
        return io_bucket_fail(
                error,
                IO_BUCKET_DENIED,
                "%.120s belongs to another cluster. Use another prefix or, if that cluster is gone for good, run: drmqctl cold takeover %s",
                b->url,
                format_id128(id, m.ids[0]));
}
