/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/filter.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/node/route.h"

#define TICKET_NAME_BYTES 80u

/* A count or a pointer of the message, and its original value. */
struct filter_edit {
        void *where;
        uint8_t value[sizeof(size_t)];
};
static_assert(sizeof(size_t) == sizeof(void *), "one edit holds either");

struct view {
        struct filter *filter;
        const struct state *state;
        struct grants grants;
};

static bool remember(struct filter *f, void *where) {
        if (!grow(f->edits, f->n_allocated, f->n_edits + 1)) {
                f->failed = true;
                return false;
        }
        f->edits[f->n_edits].where = where;
        memcpy(f->edits[f->n_edits++].value, where, sizeof(size_t));
        return true;
}

static void set_string(struct filter *f, char **field, const char *value) {
        if (remember(f, (void *) field))
                *field = (char *) value;
}

void filter_undo(struct filter *f) {
        for (; f->n_edits > 0; f->n_edits--)
                memcpy(f->edits[f->n_edits - 1].where,
                       f->edits[f->n_edits - 1].value,
                       sizeof(size_t));
        mem_free(f->edits);
        mem_free(f->text);
        *f = (struct filter){ 0 };
}

/* Moves the visible rows of a repeated field to its front, and shortens it. */
#define KEEP_ROWS(v, message, field, row, is_visible)                                              \
        do {                                                                                       \
                size_t n_kept = 0;                                                                 \
                                                                                                   \
                for (size_t at = 0; at < (message)->n_##field; at++) {                             \
                        __auto_type(row) = (message)->field[at];                                   \
                                                                                                   \
                        if (is_visible) {                                                          \
                                (message)->field[at] = (message)->field[n_kept];                   \
                                (message)->field[n_kept++] = (row);                                \
                        }                                                                          \
                }                                                                                  \
                if (n_kept < (message)->n_##field && remember((v)->filter, &(message)->n_##field)) \
                        (message)->n_##field = n_kept;                                             \
        } while (false)

static bool sees(const struct view *v, enum access_resource resource, const char *name) {
        return grants_rights(&v->grants, resource, name) & RIGHT_DESCRIBE;
}

static bool sees_group_on(const struct view *v, const char *group, uint64_t partition_id) {
        const struct topic_partition *tp = state_topic_partition(v->state, partition_id);

        return tp && sees(v, RESOURCE_TOPIC, tp->topic->name) &&
               grants_group_rights(&v->grants, group, tp->topic->name) & RIGHT_DESCRIBE;
}

bool filter_shows_group(struct conn *c, const char *group, uint64_t partition_id) {
        const struct view v = { .state = broker_metadata_state(c->broker),
                                .grants = conn_grants(c) };

        return v.grants.rights & RIGHT_DESCRIBE || sees_group_on(&v, group, partition_id);
}

bool filter_denies_group(struct conn *c, const char *group) {
        const struct grants grants = c ? conn_grants(c) : (struct grants){};

        return grants_denied(&grants, ACL_GROUP, group) & (RIGHT_READ | RIGHT_DESCRIBE);
}

bool filter_hides_group(struct conn *c, const char *group, uint64_t partition_id) {
        return c && (!filter_shows_group(c, group, partition_id) || filter_denies_group(c, group));
}

bool filter_shows_content(struct conn *c, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(c->broker), partition_id);
        const struct grants grants = conn_grants(c);

        return tp && grants_rights(&grants, RESOURCE_TOPIC, tp->topic->name) & RIGHT_READ;
}

static bool mark_topic(const struct view *v, Drmq__Proto__Topic *t) {
        const unsigned rights = grants_rights(&v->grants, RESOURCE_TOPIC, t->name);

        t->is_unreadable = !(rights & RIGHT_READ);
        return rights & RIGHT_DESCRIBE;
}

static void filter_topics(const struct view *v, Drmq__Proto__MetadataResponse *m) {
        KEEP_ROWS(v, m, topic, t, mark_topic(v, t));
}

/* A lease does not name its group, so it is shown only if all groups of the response are. */
static void filter_groups(const struct view *v, Drmq__Proto__GroupsResponse *m) {
        const size_t n_groups = m->n_group;

        KEEP_ROWS(v, m, group, g, sees_group_on(v, g->group, g->partition_id));
        if (m->n_group < n_groups && remember(v->filter, &m->n_lease))
                m->n_lease = 0;
}

static void filter_positions(const struct view *v, Drmq__Proto__GroupsResponse *m) {
        KEEP_ROWS(v, m, position, p, sees_group_on(v, p->group, p->partition_id));
}

static bool sees_member(const struct view *v, const Drmq__Proto__OrderedMember *m) {
        for (size_t i = 0; i < m->n_topic; i++)
                if (!sees(v, RESOURCE_TOPIC, m->topic[i]))
                        return false;
        for (size_t i = 0; i < m->n_partition; i++)
                if (m->partition[i]->topic[0] && !sees(v, RESOURCE_TOPIC, m->partition[i]->topic))
                        return false;
        return sees(v, RESOURCE_GROUP, m->group);
}

static void filter_members(const struct view *v, Drmq__Proto__OrderedGroupsResponse *m) {
        KEEP_ROWS(v, m, member, member, sees_member(v, member));
        if (!m->next_group[0] || sees(v, RESOURCE_GROUP, m->next_group))
                return;

        /* The next page begins at the first group that the client may see. */
        for (struct map_node *n = map_find_ge(&v->state->ordered.by_name, m->next_group); n;
             n = map_next(n)) {
                const char *name = CONTAINER_OF(n, struct ordered_group, by_name)->name;

                if (sees(v, RESOURCE_GROUP, name)) {
                        set_string(v->filter, &m->next_group, name);
                        return;
                }
        }
        set_string(v->filter, &m->next_group, "");
}

static void filter_readers(const struct view *v, Drmq__Proto__PartitionStatus *p) {
        const size_t n_readers = p->n_reader;

        KEEP_ROWS(v, p, reader, name, sees_group_on(v, name, p->partition_id));
        if (p->n_reader < n_readers && remember(v->filter, &p->n_hidden_readers))
                p->n_hidden_readers = n_readers - p->n_reader;
        if (p->slowest_reader[0] && !sees_group_on(v, p->slowest_reader, p->partition_id))
                set_string(v->filter, &p->slowest_reader, "(hidden)");
}

/* Whether the client may see the value of the label, if the sample has that label. @start is the name of the
 * label with its opening quote. A quote inside a value is escaped, so @start cannot occur there. */
static bool sees_label(const struct view *v,
                       const char *line,
                       size_t n,
                       const char *start,
                       enum access_resource resource) {
        const char *p = memmem(line, n, start, strlen(start)), *end = line + n;
        char name[TOPIC_NAME_MAX + 1];
        size_t length = 0;

        if (!p)
                return true;
        for (p += strlen(start); p < end && *p != '"' && length < TOPIC_NAME_MAX; p++) {
                p += *p == '\\' && p + 1 < end;
                name[length++] = *p;
        }
        name[length] = '\0';
        return sees(v, resource, name);
}

/* A sample of a quota is shown only to its user. */
static bool sees_user(const struct view *v, const char *line, size_t n) {
        char own[USER_NAME_MAX + 16];

        if (v->grants.role_rights & RIGHT_DESCRIBE ||
            !memmem(line, n, "{user=\"", strlen("{user=\"")))
                return true;
        (void) snprintf(
                own, sizeof(own), "{user=\"%s\"", v->grants.user ? v->grants.user->name : "");
        return memmem(line, n, own, strlen(own));
}

/* Whether the sample counts all topics or partitions, of which the client may see only some. */
static bool counts_topics(const char *line) {
        static const char *const starts[] = { "drmq_topics ",
                                              "drmq_partitions ",
                                              "drmq_limit_used{limit=\"limits.partitions\"" };

        for (size_t i = 0; i < ELEMENTSOF(starts); i++)
                if (strncmp(line, starts[i], strlen(starts[i])) == 0)
                        return true;
        return false;
}

static void filter_metrics(const struct view *v, Drmq__Proto__MetricsResponse *m) {
        char *out = v->filter->text = mem_alloc(strlen(m->text) + 1);

        if (!out) {
                v->filter->failed = true;
                return;
        }
        for (const char *line = m->text; *line;) {
                size_t n = strcspn(line, "\n");

                n += line[n] == '\n';
                if (!counts_topics(line) && sees_user(v, line, n) &&
                    sees_label(v, line, n, "topic=\"", RESOURCE_TOPIC) &&
                    sees_label(v, line, n, "group=\"", RESOURCE_GROUP)) {
                        memcpy(out, line, n);
                        out += n;
                }
                line += n;
        }
        *out = '\0';
        set_string(v->filter, &m->text, v->filter->text);
}

/* See front/login.h. */
static void add_ticket(struct filter *f, struct conn *c, Drmq__Proto__MetadataResponse *m) {
        const struct broker *b = c->broker;

        if (!c->stream->is_local || c->principal.has_logged_in || !b->auth->has_secret ||
            m->n_node < 2 ||
            (!auth_is_in_use(b) && !auth_rejects_remote(b) && !b->auth->requires_certificate))
                return;

        f->text = mem_alloc(TICKET_NAME_BYTES + TICKET_PASSWORD_BYTES);
        if (f->text)
                (void) snprintf(f->text,
                                TICKET_NAME_BYTES,
                                "ticket/%s/%" PRId64 "/%.32s", /* the name is uid:NUMBER */
                                c->principal.kind == PRINCIPAL_OWNER ? "owner" : "local",
                                io_wall_ms(b->io) + TICKET_LIFETIME_MS,
                                c->principal.name);
        if (!f->text ||
            auth_ticket_password(b->auth->ticket_keys[0], f->text, f->text + TICKET_NAME_BYTES) <
                    0) {
                f->failed = true;
                return;
        }
        set_string(f, &m->ticket_user, f->text);
        set_string(f, &m->ticket_password, f->text + TICKET_NAME_BYTES);
}

static void filter_names(const struct view *v, uint16_t type, void *message) {
        const Drmq__Proto__PartitionResponse *partitions = message;

        switch (type) {
        case FRAME_GROUPS:
                filter_groups(v, message);
                filter_positions(v, message);
                break;
        case FRAME_ORDERED_GROUPS:
                filter_members(v, message);
                break;
        case FRAME_PARTITION:
                for (size_t i = 0; i < partitions->n_partition; i++)
                        filter_readers(v, partitions->partition[i]);
                break;
        case FRAME_METRICS:
                filter_metrics(v, message);
                break;
        default:
                break;
        }
}

int filter_apply(struct filter *f, struct conn *c, uint16_t type, const void *message) {
        struct view v = { .filter = f };

        if (type != FRAME_METADATA && type != FRAME_GROUPS && type != FRAME_ORDERED_GROUPS &&
            type != FRAME_PARTITION && type != FRAME_METRICS)
                return 0;

        v.state = broker_metadata_state(c->broker);
        v.grants = conn_grants(c);
        if (type == FRAME_METADATA) {
                if (!(v.grants.rights & RIGHT_READ))
                        filter_topics(&v, (void *) message);
                if (v.grants.is_admitted)
                        add_ticket(f, c, (void *) message);
        } else if (!(v.grants.rights & RIGHT_DESCRIBE))
                filter_names(&v, type, (void *) message);
        return f->failed ? -ENOMEM : 0;
}
