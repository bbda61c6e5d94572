/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/position-metadata.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/operation.h"

static struct position *find(const struct state *s, const char *group, uint64_t partition_id) {
        struct map_node *n = state_position_from(s, partition_id, group);
        struct position *p = n ? CONTAINER_OF(n, struct position, by_key) : NULL;

        return p && p->partition_id == partition_id && streq(p->group, group) ? p : NULL;
}

const char *position_metadata(const struct state *s, const char *group, uint64_t partition_id) {
        const struct position *p = find(s, group, partition_id);

        return p && p->metadata ? p->metadata : "";
}

static void write_item(struct byte_writer *w, const char *group, uint64_t id, const char *text) {
        byte_writer_string(w, group);
        byte_writer_uleb(w, id);
        byte_writer_string(w, text);
}

void position_metadata_write(struct byte_writer *w,
                             const char *group,
                             uint64_t partition_id,
                             const char *text) {
        byte_writer_u8(w, 0); /* an empty name marks an operation */
        byte_writer_u8(w, GROUP_OP_METADATA);
        write_item(w, group, partition_id, text);
}

static void clear_text(struct state *s, struct position *p) {
        if (p->metadata)
                s->position_metadata_bytes -= strlen(p->metadata);
        p->metadata = mem_free(p->metadata);
}

static bool has_extras(struct position_extras x) {
        return x.epoch != 0 || x.negative != 0;
}

static void set_extras(struct state *s, struct position *p, struct position_extras x) {
        s->n_position_extras -= has_extras(p->extras);
        s->n_position_extras += has_extras(x);
        p->extras = x;
}

void position_metadata_clear(struct state *s, struct position *p) {
        clear_text(s, p);
        set_extras(s, p, (struct position_extras){});
}

int position_metadata_apply(struct state *s, struct operation *op) {
        struct position *p;

        p = find(s, op->group, op->partition_id);
        if (!p || !op->text[0])
                return 0;
        clear_text(s, p);
        s->position_metadata_bytes += strlen(op->text);
        p->metadata = TAKE_PTR(op->text);
        return 0;
}

bool position_metadata_is_used(const struct state *s) {
        return s->position_metadata_bytes > 0;
}

void position_metadata_encode(const struct state *s, struct byte_writer *w) {
        uint64_t count = 0;

        MAP_FOREACH(&s->positions, n)
                count += CONTAINER_OF(n, struct position, by_key)->metadata != NULL;
        byte_writer_uleb(w, count);
        MAP_FOREACH(&s->positions, n) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);

                if (p->metadata)
                        write_item(w, p->group, p->partition_id, p->metadata);
        }
}

int position_metadata_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = operation_restore(s, group_operations.rows + GROUP_OP_METADATA, b);
        return r;
}

struct position_extras
position_extras(const struct state *s, const char *group, uint64_t partition_id) {
        const struct position *p = find(s, group, partition_id);

        return p ? p->extras : (struct position_extras){};
}

static void
write_extras(struct byte_writer *w, const char *group, uint64_t id, struct position_extras x) {
        byte_writer_string(w, group);
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, x.epoch);
        byte_writer_uleb(w, x.negative);
}

void position_extras_write(struct byte_writer *w,
                           const char *group,
                           uint64_t partition_id,
                           struct position_extras extras) {
        if (!has_extras(extras))
                return;
        byte_writer_u8(w, 0);
        byte_writer_u8(w, GROUP_OP_EXTRAS);
        write_extras(w, group, partition_id, extras);
}

int position_extras_apply(struct state *s, struct operation *op) {
        struct position *p;

        if (op->epoch > UINT32_MAX)
                return -EBADMSG;
        p = find(s, op->group, op->partition_id);
        if (p)
                set_extras(s, p, (struct position_extras){ (uint32_t) op->epoch, op->number });
        return 0;
}

bool position_extras_are_used(const struct state *s) {
        return s->n_position_extras > 0;
}

void position_extras_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->n_position_extras);
        MAP_FOREACH(&s->positions, n) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);

                if (has_extras(p->extras))
                        write_extras(w, p->group, p->partition_id, p->extras);
        }
}

int position_extras_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = operation_restore(s, group_operations.rows + GROUP_OP_EXTRAS, b);
        return r;
}
