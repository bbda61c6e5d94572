/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqctl/cluster/meter.h"

#include "base/alloc.h"
#include "base/text/parse.h"

struct name {
        const char *p;
        size_t n;
};

static int compare(const void *key, const struct map_node *n) {
        const struct meter *meter = CONTAINER_OF(n, struct meter, by_name);
        const struct name *name = key;
        int r = strncmp(name->p, meter->name, name->n);

        return r != 0 ? r : -(meter->name[name->n] != '\0');
}

void meters_init(struct meters *m) {
        assert(m);

        *m = (struct meters){};
        map_init(&m->by_name, compare);
}

static void forget(struct meters *m, struct map_node *n) {
        map_remove(&m->by_name, n);
        mem_free(CONTAINER_OF(n, struct meter, by_name));
}

void meters_done(struct meters *m) {
        MAP_FOREACH(&m->by_name, n)
                forget(m, n);
}

void meters_begin(struct meters *m, usec_t now) {
        assert(m);

        m->passed_usec = m->at_usec > 0 ? usec_sub(now, m->at_usec) : 0;
        m->at_usec = now;
        MAP_FOREACH(&m->by_name, n) {
                struct meter *meter = CONTAINER_OF(n, struct meter, by_name);

                memcpy(meter->before, meter->counts, sizeof(meter->before));
                memset(meter->counts, 0, sizeof(meter->counts));
                meter->is_seen = meter->is_new = false;
        }
}

const struct meter *
meters_count(struct meters *m, const char *name, size_t n_name, enum meter_kind kind, uint64_t n) {
        const struct name key = { name, n_name };
        struct map_node *found;
        struct meter *meter;

        assert(m);
        assert(name);

        found = map_find(&m->by_name, &key);
        if (found)
                meter = CONTAINER_OF(found, struct meter, by_name);
        else {
                meter = mem_alloc0(sizeof(*meter) + n_name + 1);
                if (!meter)
                        return NULL;
                memcpy(meter->name, name, n_name);
                meter->is_new = true;
                (void) map_insert(&m->by_name, &key, &meter->by_name, /* ret_existing= */ NULL);
        }
        meter->counts[kind] += n;
        meter->is_seen = true;
        return meter;
}

void meters_end(struct meters *m) {
        MAP_FOREACH(&m->by_name, n)
                if (!CONTAINER_OF(n, struct meter, by_name)->is_seen)
                        forget(m, n);
}

double meter_rate(const struct meters *m, const struct meter *meter, enum meter_kind kind) {
        uint64_t now = meter->counts[kind], before = meter->before[kind];

        if (m->passed_usec == 0 || now < before)
                return 0;
        return (double) (now - before) * USEC_PER_SEC / (double) m->passed_usec;
}

/* ---- What a node counts ---- */

/* "{topic="orders",partition="0"} 4711", or " 4711" where it is of what has no name; not what was deleted.
 * Return: whether it is one of these. */
static bool read_sample(const char *p, struct name *ret_topic, uint64_t *ret) {
        static const char label[] = "{topic=\"";
        struct name topic = { p, 0 };
        const char *value = p;
        char number[24];
        size_t n;

        if (*p == '{') {
                if (strncmp(p, label, sizeof(label) - 1) != 0)
                        return false;
                topic.p = p + sizeof(label) - 1;
                topic.n = strcspn(topic.p, "\"\n");
                value = strchr(topic.p, '}');
                if (!value)
                        return false;
                value++;
        }
        if (*value != ' ')
                return false;
        value++;
        n = strcspn(value, "\n");
        if (n >= sizeof(number))
                return false;
        memcpy(number, value, n);
        number[n] = '\0';
        if (parse_uint64(number, ret) < 0)
                return false;
        *ret_topic = topic;
        return true;
}

int meters_read(struct meters *m, const char *text, usec_t now) {
        static const char *const families[] = {
                [METER_MESSAGES_IN] = "drmq_messages_produced_total",
                [METER_BYTES_IN] = "drmq_bytes_produced_total",
                [METER_MESSAGES_OUT] = "drmq_messages_consumed_total",
                [METER_BYTES_OUT] = "drmq_bytes_consumed_total",
        };

        assert(m);
        assert(text);

        meters_begin(m, now);
        for (const char *line = text, *end; (end = strchr(line, '\n')); line = end + 1)
                for (size_t i = 0; i < ELEMENTSOF(families); i++) {
                        size_t n = strlen(families[i]);
                        struct name topic;
                        uint64_t value;

                        if (strncmp(line, families[i], n) != 0 ||
                            !read_sample(line + n, &topic, &value))
                                continue;
                        if (!meters_count(m, topic.p, topic.n, (enum meter_kind) i, value))
                                return -ENOMEM;
                        break;
                }
        meters_end(m);
        return 0;
}

uint64_t metrics_node_id(const char *text) {
        static const char label[] = "node_id=\"";
        const char *line = strstr(text, "\ndrmq_node_info{");
        const char *id = line ? strstr(line, label) : NULL;
        char number[24];
        uint64_t v;
        size_t n;

        if (!id)
                return 0;
        id += sizeof(label) - 1;
        n = strcspn(id, "\"");
        if (n >= sizeof(number))
                return 0;
        memcpy(number, id, n);
        number[n] = '\0';
        return parse_uint64(number, &v) >= 0 ? v : 0;
}
