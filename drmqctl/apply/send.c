/* SPDX-License-Identifier: Apache-2.0 */
/* Turns changes into requests. */
#include <inttypes.h>
#include <stdio.h>

#include "api/changes.h"
#include "api/groups/configured.h"
#include "api/queues.h"
#include "api/schedule-overlap.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/job-result.h"
#include "cli/connect.h"
#include "drmqctl/apply/plan.h"
#include "drmqctl/topics/topic-settings.h"

#define WANTED(p, i, key) items_find((p)->wanted, (i)->kind, (i)->name, (key))
#define NUMBER(p, i, key) items_number((p)->wanted, (i)->kind, (i)->name, (key))
#define DATA(p, i, key) items_data((p)->wanted, (i)->kind, (i)->name, (key))

static uint64_t new_number(const struct change *c) {
        return c->wanted ? c->wanted->number : 0;
}

int client_for_password(drmq_client *c, const struct item *password, drmq_client **ret) {
        return drmq_client_new_shared(c, ret)
                       ?: drmq_client_set_login(*ret, password->name, password->data);
}

/* A caller who changes its own password continues with the new one. */
static int send_user(const struct plan *p, const struct change *c, size_t n) {
        _cleanup_(drmq_client_freep) drmq_client *next = NULL;
        uint64_t limits[KEY_RULE - KEY_QUOTA] = {};
        struct user_change u = { .limits = limits };
        const char *name = c->item->name;
        const bool is_own = streq(name, p->caller);
        int r;

        for (const struct change *x = c; x < c + n; x++)
                if (x->item->key == KEY_ROLE) {
                        u.sets_role = true;
                        u.role = new_number(x);
                } else if (x->item->key >= KEY_QUOTA) {
                        u.quotas |= 1u << (x->item->key - KEY_QUOTA);
                        limits[x->item->key - KEY_QUOTA] = new_number(x);
                } else if (!(p->is_trial && is_own)) { /* a trial cannot use a new password */
                        u.sets_password = true;
                        u.password = x->item->data;
                }
        r = client_user_alter(p->view->client, name, &u);
        if (r < 0 || !is_own || !u.sets_password)
                return r;
        r = client_for_password(p->view->client, WANTED(p, c->item, KEY_PASSWORD), &next);
        if (r >= 0) {
                drmq_client *old = p->view->client;

                p->view->client = next;
                next = old;
        }
        return r;
}

static int send_access(const struct plan *p, const struct change *c) {
        const struct item *i = c->item;
        const struct drmq_rule rule = { NULL, i->number >> 32, i->acl.name, (uint32_t) i->number };
        drmq_client *client = p->view->client;

        if (i->kind == KIND_ACL)
                return (c->wanted ? drmq_acl_add : drmq_acl_remove)(client, &i->acl, 1);
        if (i->key == KEY_RULE)
                return (c->wanted ? drmq_acl_allow : drmq_acl_revoke)(client, i->name, &rule, 1);
        return c->wanted
                       ? drmq_user_add(
                                 client, i->name, DATA(p, i, KEY_PASSWORD), NUMBER(p, i, KEY_ROLE))
                       : drmq_user_remove(client, i->name);
}

static int send_topic(const struct plan *p, const struct change *c, size_t n) {
        const struct item *t = c->item;
        drmq_client *client = p->view->client;
        /* The changes, and whether they need --yes, follow from the topic as it was read. */
        const uint64_t version = items_number(&p->present, KIND_TOPIC, t->name, KEY_SECTION);
        const struct item *scope = items_find(
                p->wanted, KIND_TOPIC, t->name, KEY_TOPIC_SETTING + DRMQ_SETTING_DEDUP_SCOPE);
        struct topic_settings s = {};
        const char *group = NULL;
        uint32_t n_partitions = 0;
        int r;

        for (size_t k = 0; k < n; k++)
                if (c[k].item->key == KEY_PARTITIONS)
                        n_partitions = (uint32_t) new_number(c + k);
                else if (c[k].item->key == KEY_GROUP)
                        group = DATA(p, t, KEY_GROUP);
                else if (c[k].item->key >= KEY_TOPIC_SETTING)
                        s.items[s.n++] =
                                (struct drmq_topic_setting){ c[k].item->key - KEY_TOPIC_SETTING,
                                                             new_number(c + k) };
        /* The scope "user" does not appear among the changes. It is sent explicitly, because a new
         * queue would get the scope "topic" by default. */
        if (t->key == KEY_SECTION && scope && scope->number == DRMQ_DEDUP_SCOPE_USER)
                s.items[s.n++] =
                        (struct drmq_topic_setting){ DRMQ_SETTING_DEDUP_SCOPE, scope->number };
        if (t->key == KEY_SECTION && !c->wanted)
                return dead_names_delete_topic(
                        client, &p->letters, t->name, version, p->deletes_letters || p->is_trial);
        if (t->key == KEY_SECTION)
                r = client_topics_create(
                        client,
                        &t->name,
                        1,
                        n_partitions,
                        /* if_missing= */ false,
                        (struct topic_options){ .n_replicas = (uint32_t) NUMBER(p, t, KEY_REPLICAS),
                                                .is_rack_aware = NUMBER(p, t, KEY_RACK_AWARE),
                                                .group = group },
                        s.items,
                        s.n,
                        /* ret_results= */ NULL);
        else
                r = client_topic_alter(client, t->name, version, n_partitions, group, s.items, s.n);
        if (r >= 0 && group && !p->is_trial)
                await_declaration(client, t->name, group);
        return r;
}

static int send_replicas(struct plan *p, const struct change *c, size_t n) {
        const struct item *rack = WANTED(p, c->item, KEY_RACK_AWARE);
        const char **names = items_keep(&p->present, (void *) new (const char *, n));
        unsigned flags = !rack          ? 0
                         : rack->number ? DRMQ_REPLICAS_RACK_AWARE
                                        : DRMQ_REPLICAS_NOT_RACK_AWARE;
        size_t n_names = 0;

        for (size_t k = 0; k < n; k++) {
                flags |= c[k].danger ? DRMQ_REPLICAS_MAY_LOWER : 0;
                if (k == 0 || !streq(c[k].item->name, names[n_names - 1]))
                        names[n_names++] = c[k].item->name;
        }
        return drmq_topics_set_replicas(p->view->client,
                                        names,
                                        n_names,
                                        (uint32_t) NUMBER(p, c->item, KEY_REPLICAS),
                                        flags);
}

static int send_group(const struct plan *p, const struct change *c, size_t n) {
        struct drmq_group_setting s[DRMQ_GROUP_KEYS];

        for (size_t k = 0; k < n; k++)
                s[k] = (struct drmq_group_setting){ c[k].item->key - KEY_GROUP_SETTING,
                                                    (uint32_t) new_number(c + k),
                                                    new_number(c + k) >> 32 };
        return client_store_group(p->view->client, c->item->name, DRMQ_GROUP_BY_ADMIN, s, n);
}

static int send_definition(const struct plan *p, const struct item *x) {
        const struct item *key = WANTED(p, x, KEY_KEY), *value = WANTED(p, x, KEY_VALUE), *h;
        const char *old_topic = items_data(&p->present, KIND_SCHEDULE, x->name, KEY_TOPIC);
        struct drmq_header headers[SCHEDULE_HEADERS_MAX + 2];
        char ttl[24];
        struct drmq_schedule s = {
                .name = x->name,
                .topic = DATA(p, x, KEY_TOPIC),
                .partition = WANTED(p, x, KEY_PARTITION) ? (uint32_t) NUMBER(p, x, KEY_PARTITION)
                                                         : DRMQ_PARTITION_ANY,
                .cron = DATA(p, x, KEY_CRON),
                .zone = DATA(p, x, KEY_ZONE),
                .every_usec = NUMBER(p, x, KEY_EVERY) * USEC_PER_MSEC,
                .key = key ? key->data : NULL,
                .key_size = key ? key->size : 0,
                .value = NUMBER(p, x, KEY_TOMBSTONE) ? NULL
                         : value                     ? value->data
                                                     : "",
                .value_size = value ? value->size : 0,
                .headers = headers,
                .priority = (uint32_t) NUMBER(p, x, KEY_PRIORITY),
        };

        while (s.n_headers < SCHEDULE_HEADERS_MAX && (h = WANTED(p, x, KEY_HEADER + s.n_headers)))
                headers[s.n_headers++] = (struct drmq_header){ h->header, h->data, h->size };
        (void) snprintf(ttl, sizeof(ttl), "%" PRIu64, NUMBER(p, x, KEY_TTL));
        if (NUMBER(p, x, KEY_TTL) > 0)
                headers[s.n_headers++] =
                        (struct drmq_header){ SCHEDULE_HEADER_TTL, ttl, strlen(ttl) };
        headers[s.n_headers++] = schedule_overlap_header(NUMBER(p, x, KEY_NO_OVERLAP));
        /* Declaring cannot move a schedule to another topic. */
        return (old_topic && !streq(old_topic, s.topic)
                        ? drmq_schedule_alter
                        : drmq_schedule_declare)(p->view->client, &s);
}

static int send_schedule(const struct plan *p, const struct change *c, size_t n) {
        const struct item *x = c->item;
        int r = x->key == KEY_SECTION && !c->wanted ? drmq_schedule_remove(p->view->client, x->name)
                                                    : send_definition(p, x);

        for (size_t k = 0; r >= 0 && k < n; k++)
                if (c[k].item->key == KEY_PAUSED)
                        r = (new_number(c + k) ? drmq_schedule_pause
                                               : drmq_schedule_resume)(p->view->client, x->name);
                else if (c[k].item->key == KEY_OWNER)
                        r = drmq_schedule_take_over(p->view->client, x->name, c[k].item->data);
        return MIN(r, 0);
}

static bool is_same_request(const struct change *first, const struct change *c) {
        const struct item *a = first->item, *b = c->item;

        if (c->phase != first->phase || c->phase >= PHASE_REPLICAS)
                return c->phase == first->phase;
        return a->kind == b->kind && streq(a->name, b->name) &&
               (a->kind >= KIND_TOPIC || (is_user_attribute(a) && is_user_attribute(b)) ||
                (a->key == KEY_SECTION && b->key <= KEY_PASSWORD));
}

int plan_report(const struct plan *p, const struct item *i, int error) {
        if (error == -ENOTEMPTY)
                return log_error_errno(
                        error,
                        "--prune: Cannot delete topic %s. %s. Retry or delete them first, or add --dead-letters",
                        i->name,
                        drmq_client_error(p->view->client));
        return connect_error(p->view->client,
                             error,
                             "%s: Cannot change %s %s",
                             i->where ?: "--prune",
                             i->name[0] ? kind_names[i->kind] : "setting",
                             i->name[0] ? i->name : i->header);
}

int plan_send(struct plan *p, const struct change *c, size_t *ret_n) {
        const enum kind kind = c->item->kind;
        size_t n = 1;

        while (c + n < p->changes + p->n_changes && is_same_request(c, c + n))
                n++;
        *ret_n = n;
        if (kind == KIND_CLUSTER)
                return drmq_config_set(
                        p->view->client, c->item->header, c->wanted ? c->wanted->data : NULL);
        if (is_user_attribute(c->item))
                return send_user(p, c, n);
        if (kind == KIND_TOPIC)
                return c->phase >= PHASE_REPLICAS ? send_replicas(p, c, n) : send_topic(p, c, n);
        return kind < KIND_TOPIC ? send_access(p, c)
                                 : (kind == KIND_GROUP ? send_group : send_schedule)(p, c, n);
}
