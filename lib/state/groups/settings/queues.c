/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/settings/queues.h"

#include "base/text/parse.h"
#include "state/groups/group-internal.h"
#include "state/operation.h"

#define FLAG_FIFO 1u
#define FLAG_EXACT 2u
#define FLAG_PROMPT 4u

const struct topic *queue_dead_target(const struct state *metadata, const struct topic *t) {
        char name[TOPIC_NAME_MAX + 1];
        const struct topic *target;

        if (!queue_is_active(t->policy.configs) ||
            !queue_config_string(t->policy.configs, QUEUE_DEAD_TARGET, name, sizeof(name)))
                return NULL;
        target = state_topic(metadata, name);
        return target && target != t && queue_state_of(target->policy.configs) == QUEUE_CREATED
                       ? target
                       : NULL;
}

struct queue_rules queue_rules_of(const struct state *metadata, const struct topic *t) {
        const char *text = t->policy.configs;
        const uint64_t sec = queue_config_number(text, QUEUE_VISIBILITY, QUEUE_VISIBILITY_DEFAULT);
        const uint64_t tries = queue_config_number(text, QUEUE_MAX_RECEIVES, 0);

        return (struct queue_rules){
                .lease_ms = (uint32_t) MIN(sec ?: 1, (uint64_t) GROUP_LEASE_MS_MAX / 1000) * 1000,
                .tries = tries > 0 && tries < UINT32_MAX && queue_dead_target(metadata, t)
                                 ? (uint32_t) tries
                                 : QUEUE_TRIES_UNLIMITED,
                .is_fifo = queue_name_is_fifo(t->name),
                .is_exact = true,
                .is_prompt = queue_name_is_fifo(t->name),
        };
}

bool queue_rules_equal(const struct queue_rules *a, const struct queue_rules *b) {
        return a->lease_ms == b->lease_ms && a->tries == b->tries && a->is_fifo == b->is_fifo &&
               a->is_exact == b->is_exact && a->is_prompt == b->is_prompt;
}

static void write_rules(struct byte_writer *w, uint64_t id, const struct queue_rules *r) {
        byte_writer_uleb(w, id);
        byte_writer_uleb(w, r->lease_ms);
        byte_writer_uleb(w, r->tries);
        byte_writer_u8(w,
                       (r->is_fifo ? FLAG_FIFO : 0) | (r->is_exact ? FLAG_EXACT : 0) |
                               (r->is_prompt ? FLAG_PROMPT : 0));
}

void queue_write_rules(struct byte_writer *w, uint64_t partition_id, const struct queue_rules *r) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_QUEUE);
        write_rules(w, partition_id, r);
}

bool queue_rules_read(struct byte_reader *b, struct queue_rules *ret) {
        const uint64_t lease_ms = byte_reader_uleb(b), tries = byte_reader_uleb(b);
        const uint8_t flags = byte_reader_u8(b);

        *ret = (struct queue_rules){ (uint32_t) lease_ms,
                                     (uint32_t) tries,
                                     flags & FLAG_FIFO,
                                     flags & FLAG_EXACT,
                                     flags & FLAG_PROMPT };
        return !b->failed && lease_ms > 0 && lease_ms <= (uint64_t) GROUP_LEASE_MS_MAX &&
               tries > 0 && tries <= UINT32_MAX && flags <= (FLAG_FIFO | FLAG_EXACT | FLAG_PROMPT);
}

int queue_apply_rules(struct state *s, struct operation *op) {
        struct queue_rules rules;
        uint64_t position;
        struct group *g;
        int r;

        if (!queue_rules_read(op->rest, &rules))
                return -EBADMSG;
        if (state_position(s, QUEUE_GROUP, op->partition_id, &position))
                return GROUP_OTHER_MODE;
        r = group_get(s, QUEUE_GROUP, op->partition_id, /* offset= */ 0, /* flags= */ 0, &g);
        if (r < 0)
                return r;
        g->queue = rules;
        group_limits_impose(g);
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

static uint64_t count_queues(const struct state *s) {
        uint64_t n_queues = 0;

        MAP_FOREACH(&s->groups.by_id, n)
                n_queues += CONTAINER_OF(n, struct group, by_id)->queue.lease_ms > 0;
        return n_queues;
}

bool queues_are_used(const struct state *s) {
        return count_queues(s) > 0;
}

void queues_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_queues(s));
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (g->queue.lease_ms > 0)
                        write_rules(w, g->id, &g->queue);
        }
}

int queues_decode(struct state *s, struct byte_reader *b) {
        uint64_t previous = 0;

        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));

                if (!g || g->id <= previous || !queue_rules_read(b, &g->queue))
                        return -EBADMSG;
                previous = g->id;
                group_limits_impose(g);
        }
        return 0;
}
