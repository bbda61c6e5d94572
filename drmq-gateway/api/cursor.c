/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/api/cursor.h"

#include "base/alloc.h"
#include "base/text/parse.h"

void cursor_done(struct cursor *c) {
        mem_free(c->offsets);
        *c = (struct cursor){};
}

static int cursor_append(struct cursor *c, uint64_t offset) {
        if (c->n == CURSOR_PARTITIONS_MAX)
                return -EXDEV;
        if (!grow(c->offsets, c->n_allocated, c->n + 1))
                return -ENOMEM;
        c->offsets[c->n++] = offset;
        return 0;
}

int cursor_parse(struct cursor *c, const char *text) {
        _cleanup_(mem_freep) char *copy = mem_strdup(text);
        uint64_t offset;

        if (!copy)
                return -ENOMEM;
        for (char *rest = copy, *part; (part = strsep(&rest, ","));) {
                if (c->n == CURSOR_PARTITIONS_MAX ||
                    parse_uint64_range(part, 0, INT64_MAX, &offset) < 0)
                        return -EINVAL;
                if (cursor_append(c, offset) < 0)
                        return -ENOMEM;
        }
        return 0;
}

void cursor_put(struct writer *w, const struct cursor *c) {
        for (size_t i = 0; i < c->n; i++) {
                if (i > 0)
                        writer_put_byte(w, ',');
                writer_put_uint(w, c->offsets[i]);
        }
}

int cursor_load(struct cursor *c, drmq_consumer *k, const char *topic, size_t first) {
        uint64_t offset;
        int r = 0;

        for (size_t i = first;
             r >= 0 && drmq_consumer_position(k, topic, (uint32_t) i, &offset) >= 0;
             i++)
                if (i < c->n)
                        c->offsets[i] = offset;
                else
                        r = cursor_append(c, offset);
        return r;
}
