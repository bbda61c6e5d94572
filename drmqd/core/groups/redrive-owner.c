/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/redrive-owner.h"

#include <stdio.h>

#include "base/text/base64.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/node/route.h"

/* KIND:NAME. An outside user's groups follow a space, in base64. */
#define VALUE_SIZE (sizeof("0: ") + USER_NAME_MAX + BASE64_BYTES(OIDC_GROUPS_BYTES_MAX))

static bool line_has_name(const char *line, const char *name) {
        const size_t n = strlen(name);

        return strncmp(line, name, n) == 0 && (line[n] == '=' || !line[n]);
}

bool redrive_is_owner_line(const char *line) {
        return line_has_name(line, QUEUE_DEAD_OWNER);
}

const char *redrive_set_owner(const struct broker *b,
                              struct topic_draft *d,
                              Drmq__Proto__TopicSetting *const *settings,
                              size_t n,
                              struct owner o) {
        char line[sizeof(QUEUE_DEAD_OWNER "=\n") + VALUE_SIZE], target[TOPIC_NAME_MAX + 1];
        bool has_target = false;
        size_t length;

        for (size_t i = 0; i < n; i++)
                has_target |= line_has_name(settings[i]->config, QUEUE_DEAD_TARGET);
        if (!has_target)
                return NULL;
        (void) config_text_change(d->configs, QUEUE_DEAD_OWNER);
        if (!queue_config_string(d->configs, QUEUE_DEAD_TARGET, target, sizeof(target)))
                return NULL;

        /* The name of an anonymous client can be a certificate's subject, which may contain spaces.
         * Only the "=" that marks a subject is stored, because admitted_anonymous() needs no
         * more. */
        length = (size_t) snprintf(line,
                                   sizeof(line),
                                   QUEUE_DEAD_OWNER "=%c:%.128s",
                                   '0' + (int) o.kind,
                                   o.kind != SCHEDULE_OWNER_ANONYMOUS ? o.name
                                   : strchr(o.name, '=')              ? "="
                                                                      : "");
        if (o.groups) {
                line[length++] = ' ';
                base64_write(line + length, o.groups, strlen(o.groups));
                length = strlen(line);
        }
        line[length++] = '\n';
        if (strlen(d->configs) + length > CONFIG_ALL_MAX)
                return "there are too many configs";
        memmove(d->configs + length, d->configs, strlen(d->configs) + 1);
        memcpy(d->configs, line, length);
        return owner_may(b, o, RIGHT_WRITE, target)
                       ? NULL
                       : "a redrive policy needs a user who may write to the dead-letter queue from any host";
}

struct redrive {
        const struct topic *source, *target;
        struct owner owner;
        char value[VALUE_SIZE], groups[OIDC_GROUPS_BYTES_MAX + 1];
};

/* Returns false unless the dead letters of @g follow a policy that has an owner. */
static bool find_redrive(const struct broker *b, const struct group *g, struct redrive *ret) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp =
                g->queue.lease_ms > 0 ? state_topic_partition(metadata, g->partition->id) : NULL;
        char *space;

        if (!tp ||
            !queue_config_string(
                    tp->topic->policy.configs, QUEUE_DEAD_OWNER, ret->value, sizeof(ret->value)) ||
            strlen(ret->value) < 2)
                return false;
        ret->owner = (struct owner){ .kind = (enum schedule_owner)(ret->value[0] - '0'),
                                     .name = ret->value + 2 };
        space = strchr(ret->value, ' ');
        if (space) {
                const ssize_t n = base64_read(space + 1,
                                              strlen(space + 1),
                                              (uint8_t *) ret->groups,
                                              OIDC_GROUPS_BYTES_MAX);

                *space = ret->groups[MAX(n, (ssize_t) 0)] = '\0';
                ret->owner.groups = ret->groups;
        }
        ret->source = tp->topic;
        ret->target = queue_dead_target(metadata, tp->topic);
        return ret->target;
}

static bool is_permitted(const struct broker *b, const struct redrive *p) {
        return owner_may(b, p->owner, RIGHT_READ, p->source->name) &&
               owner_may(b, p->owner, RIGHT_WRITE, p->target->name);
}

bool redrive_is_denied(const struct broker *b, const struct group *g) {
        struct redrive p;

        return find_redrive(b, g, &p) && !is_permitted(b, &p);
}

bool redrive_may_write(struct broker *b, const struct group *g) {
        struct redrive p;

        return !find_redrive(b, g, &p) ||
               (is_permitted(b, &p) && quota_allows_write(b, owner_user(b, p.owner)));
}

void redrive_charge(struct broker *b, const struct group *g, size_t n_bytes) {
        struct redrive p;

        if (find_redrive(b, g, &p))
                quota_charge_write(b, owner_user(b, p.owner), n_bytes);
}
