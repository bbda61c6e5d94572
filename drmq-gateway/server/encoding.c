/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/encoding.h"

#include <inttypes.h>
#include <zlib.h>

#include "base/alloc.h"

#include "drmq-gateway/server/server.h"

#define GZIP_WINDOW (MAX_WBITS + 16)
#define FIRST_BYTES ((size_t) 4 << 10)

struct output {
        char *data;
        size_t size, capacity; /* the capacity is charged to the request */
};

static int output_grow(struct http_request *q, struct output *o) {
        const size_t capacity = MIN(MAX(2 * o->capacity, FIRST_BYTES), q->gateway->config.max_body);
        char *data;

        if (!server_charge(q, capacity - o->capacity))
                return -ENOMEM;
        o->capacity = capacity;
        data = mem_realloc(o->data, capacity);
        if (!data)
                return -ENOMEM;
        o->data = data;
        return 0;
}

/* Return: 0; -EMSGSIZE; -EBADMSG; -ENOMEM. */
static int inflate_body(struct http_request *q, z_stream *z, struct output *o) {
        for (;;) {
                int r;

                if (o->size == o->capacity && o->capacity < q->gateway->config.max_body &&
                    output_grow(q, o) < 0)
                        return -ENOMEM;
                /* A full buffer is no error yet, because only the trailer may be left. */
                z->next_out = (Bytef *) o->data + o->size;
                z->avail_out = (uInt) MIN(o->capacity - o->size, (size_t) UINT_MAX);
                r = inflate(z, Z_NO_FLUSH);
                o->size = (size_t) ((char *) z->next_out - o->data);

                if (r == Z_STREAM_END && z->avail_in == 0)
                        return 0;
                if (r == Z_STREAM_END)
                        (void) inflateReset(z); /* another member follows */
                else if (r == Z_MEM_ERROR)
                        return -ENOMEM;
                else if (r != Z_OK)
                        return r == Z_BUF_ERROR && z->avail_in > 0 ? -EMSGSIZE : -EBADMSG;
        }
}

static int gunzip_body(struct http_request *q) {
        z_stream z = { .next_in = (Bytef *) q->body, .avail_in = (uInt) q->body_size };
        struct output o = {};
        int r;

        if (q->body_size > UINT_MAX)
                return -EMSGSIZE;
        if (inflateInit2(&z, GZIP_WINDOW) != Z_OK)
                return -ENOMEM;
        r = inflate_body(q, &z, &o);
        (void) inflateEnd(&z);
        if (r < 0 || o.size == 0) {
                mem_free(o.data);
                server_uncharge(q, o.capacity);
                o = (struct output){};
        }
        mem_free(q->body);
        server_uncharge(q, q->body_capacity);
        q->body = o.data;
        q->body_size = o.size;
        q->body_capacity = o.capacity;
        return r;
}

int encoding_decode_body(struct http_request *q) {
        const char *name = http_header(q, "Content-Encoding");
        int r;

        if (!name || !*name || q->body_size == 0 || strcasecmp(name, "identity") == 0)
                return 0;
        if (strcasecmp(name, "gzip") != 0 && strcasecmp(name, "x-gzip") != 0)
                return http_fail(
                        q,
                        415,
                        "Content-Encoding \"%.64s\" is not supported. Use gzip, or send the body uncompressed.",
                        name);
        r = gunzip_body(q);
        if (r == -EMSGSIZE)
                return http_fail(
                        q,
                        413,
                        "After decompression, the body is larger than the limit of %" PRIu64
                        " bytes (--max-body).",
                        q->gateway->config.max_body);
        if (r == -EBADMSG)
                return http_fail(
                        q,
                        400,
                        "Content-Encoding is gzip, but the body is not gzip data, or is incomplete.");
        return r < 0 ? http_fail(q, 503, HTTP_BUFFERS_FULL) : 0;
}
