/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the files with the cluster, and validates the result before anything changes. */
#include "drmqctl/apply/plan.h"

#include <stdlib.h>

#include "api/changes.h"
#include "api/denial.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "cli/connect.h"
#include "drmqctl/access/acls.h"
#include "state/cluster/acl-words.h"
#include "drmqctl/topics/topic-settings.h"
#include "io/zone-file.h"
#include "state/cluster/access.h"

#define reject(p, item, format, ...)                                                               \
        ((p)->error = log_error_errno(                                                             \
                 -EINVAL, "%s: " format, (item)->where ?: "--prune", ##__VA_ARGS__))

void plan_done(struct plan *p) {
        items_done(&p->present);
        dead_names_done(&p->letters);
        mem_free(p->changes);
}

/* Whether a present item that the files omit is removed. A schedule is always replaced as a whole. */
static bool is_removed(const struct plan *p, const struct item *i) {
        if (i->is_implied || item_def(i).is_kept || is_internal(i->kind, i->name))
                return false;
        return p->prunes ||
               (i->kind == KIND_SCHEDULE && items_find(p->wanted, i->kind, i->name, KEY_SECTION));
}

/* Returns the item that the cluster has after the changes, or NULL. */
static const struct item *
outcome(const struct plan *p, enum kind kind, const char *name, enum key key) {
        const struct item *i = items_find(&p->present, kind, name, key);

        return items_find(p->wanted, kind, name, key) ?: i && !is_removed(p, i) ? i : NULL;
}

static uint64_t topic_outcome(const struct plan *p, const char *name, enum key key) {
        const struct item *i = outcome(p, KIND_TOPIC, name, key);

        return i ? i->number : 0;
}

static bool is_compacted(const struct plan *p, const char *topic) {
        return topic_outcome(p, topic, KEY_TOPIC_SETTING + DRMQ_SETTING_CLEANUP) ==
               DRMQ_CLEANUP_COMPACT;
}

/* A limit of the cluster that is absent or off is infinite. */
static uint64_t cluster_limit(const struct item *i) {
        uint64_t n = 0;

        if (i)
                (void) (item_def(i).type == VALUE_SIZE ? parse_size : parse_duration)(i->data, &n);
        return n ?: UINT64_MAX;
}

/* A setting of a topic that is added or removed counts as shorter, because the limits of the nodes apply in its absence. */
static const char *find_danger(const struct plan *p, const struct change *c) {
        const struct item *i = c->item;
        const struct setting_def *d = topic_setting_def(i->key - KEY_TOPIC_SETTING);
        const uint64_t before = c->present ? c->present->number : 0,
                       after = c->wanted ? c->wanted->number : 0;

        if (i->kind == KIND_CLUSTER && p->present.has_kind[KIND_TOPIC])
                return cluster_limit(c->wanted) < cluster_limit(c->present) ? item_def(i).if_lowered
                                                                            : NULL;
        if (i->kind != KIND_TOPIC || !items_find(&p->present, KIND_TOPIC, i->name, KEY_SECTION))
                return NULL;
        if (i->key == KEY_SECTION)
                return p->deletes_letters ? "deletes the topic, its messages and its dead letters"
                                          : "deletes the topic and its messages";
        if (item_def(i).if_lowered && after < before)
                return item_def(i).if_lowered;
        if (item_def(i).needs_bucket && after == 0 && p->prunes)
                return "can delete messages";
        if (!d || !(d->flags & SETTING_DELETION) ||
            (after == DRMQ_RETENTION_FOREVER && (d->flags & SETTING_FOREVER)))
                return NULL;
        return d->choices || before == 0 || after < before ? "can delete messages" : NULL;
}

static bool is_demoted(const struct plan *p, const char *user) {
        const struct item *role = outcome(p, KIND_USER, user, KEY_ROLE);

        return items_number(&p->present, KIND_USER, user, KEY_ROLE) == DRMQ_ROLE_ADMIN &&
               !(role && role->number == DRMQ_ROLE_ADMIN);
}

static unsigned find_phase(const struct plan *p, const struct change *c) {
        const struct item *i = c->item,
                          *rack = items_find(p->wanted, i->kind, i->name, KEY_RACK_AWARE);

        if (i->key == KEY_DENY)
                return c->wanted ? PHASE_DENY : PHASE_UNDENY;
        if ((i->key == KEY_REPLICAS || i->key == KEY_RACK_AWARE) &&
            items_find(&p->present, i->kind, i->name, KEY_SECTION))
                return PHASE_REPLICAS +
                       3 * (unsigned) items_number(p->wanted, i->kind, i->name, KEY_REPLICAS) +
                       (rack ? 1 + (unsigned) rack->number : 0);
        if (i->key == KEY_SECTION && !c->wanted)
                return i->kind == KIND_TOPIC ? PHASE_DELETE : PHASE_REMOVE;
        if (is_user_attribute(i))
                return is_demoted(p, i->name) ? PHASE_REMOVE : PHASE_ADD;
        return c->wanted || (i->kind != KIND_USER && i->kind != KIND_ACL) ? PHASE_ADD
                                                                          : PHASE_REMOVE;
}

static void add_change(struct plan *p, const struct item *wanted, const struct item *present) {
        struct change c = { .item = wanted ?: present, .wanted = wanted, .present = present };

        /* The cluster, ACLs and groups consist of their items alone. */
        if (c.item->key == KEY_SECTION && (c.item->kind == KIND_CLUSTER ||
                                           c.item->kind == KIND_ACL || c.item->kind == KIND_GROUP))
                return;
        c.phase = find_phase(p, &c);
        c.danger = find_danger(p, &c);
        if (grow(p->changes, p->n_allocated, p->n_changes + 1))
                p->changes[p->n_changes++] = c;
        else
                p->error = log_oom();
}

/* Only a login can tell. Setting the same password again would close the user's connections. */
static bool has_password(struct plan *p, const struct item *i) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const int r = client_for_password(p->view->client, i, &c) ?: client_await_login(c);

        if (r < 0 && r != -EACCES)
                p->error = connect_error(c ?: p->view->client, r, "%s: Cannot log in", i->where);
        return r != -EACCES;
}

static bool is_present(struct plan *p, const struct item *i, const struct item *present) {
        if (!present)
                return key_def(i->key).type < VALUE_TEXT && i->number == 0;
        if (item_def(i).only_grows && is_internal(KIND_TOPIC, i->name))
                return i->number <= present->number; /* such a topic grows by itself */
        if (i->key == KEY_PASSWORD)
                return p->error < 0 || has_password(p, i);
        return i->key == KEY_SECTION || streq(i->text, present->text);
}

static void check_topic(struct plan *p, const struct item *t) {
        struct topic_settings s = { .n = TOPIC_SETTINGS };
        const char *conflict;

        /* The node drops the settings of a compaction that ends. */
        SETTING_FOREACH(d, topic_setting_defs) {
                const enum key k = KEY_TOPIC_SETTING + d->key;

                s.items[d->key].key = d->key;
                if (!(d->flags & SETTING_COMPACTION) || is_compacted(p, t->name) ||
                    items_find(p->wanted, KIND_TOPIC, t->name, k))
                        s.items[d->key].value = topic_outcome(p, t->name, k);
        }
        conflict = topic_settings_conflict(&s, /* is_new= */ true);
        SETTING_FOREACH(d, topic_setting_defs)
                if ((d->flags & SETTING_BUCKET) && s.items[d->key].value > 0 &&
                    s.items[DRMQ_SETTING_CLEANUP].value != DRMQ_CLEANUP_DELETE)
                        conflict = items_printf(&p->present, "%s needs cleanup = delete", d->name);
        if (topic_name_is_reserved(t->name) && !items_match(&p->present, t))
                conflict = TOPIC_NAME_RESERVED_ERROR;
        if (conflict)
                reject(p, t, "Topic %s: %s", t->name, conflict);
        else if (topic_request_warning(s.items, s.n))
                log_warning("Topic %s: %s", t->name, topic_request_warning(s.items, s.n));
}

/* A machine without any zones leaves the decision to the nodes. */
static bool zone_is_unknown(const char *name) {
        _cleanup_(mem_freep) char *zone = NULL, *utc = NULL;
        size_t n;

        return zone_file_read(/* io= */ NULL, name, &zone, &n) < 0 &&
               zone_file_read(/* io= */ NULL, "Europe/Berlin", &utc, &n) >= 0;
}

static void check_schedule(struct plan *p, const struct item *x) {
        const struct item *v[KEY_TOPIC_SETTING];
        size_t n_bytes = 0;

        for (enum key k = KEY_TOPIC; k < KEY_TOPIC_SETTING; k++) {
                v[k] = items_find(p->wanted, KIND_SCHEDULE, x->name, k);
                if (v[k] && k >= KEY_KEY && k != KEY_TOMBSTONE)
                        n_bytes += v[k]->size + strlen(v[k]->header ?: "");
        }
        if (!v[KEY_TOPIC] || !v[KEY_CRON] == !v[KEY_EVERY] || (v[KEY_ZONE] && !v[KEY_CRON])) {
                reject(p, x, "A schedule needs a topic, and either every or cron and its zone");
                return;
        }
        const char *topic = v[KEY_TOPIC]->data;
        const uint64_t n_partitions = topic_outcome(p, topic, KEY_PARTITIONS);

        if (!outcome(p, KIND_TOPIC, topic, KEY_SECTION))
                reject(p, v[KEY_TOPIC], "There would be no topic %s. Add [topic %s]", topic, topic);
        if (v[KEY_PARTITION] && v[KEY_PARTITION]->number >= MAX(n_partitions, UINT64_C(1)))
                reject(p, v[KEY_PARTITION], "Topic %s would have no such partition", topic);
        if (v[KEY_OWNER] && p->is_admin && !user_is_outside(v[KEY_OWNER]->data) &&
            !outcome(p, KIND_USER, v[KEY_OWNER]->data, KEY_SECTION))
                reject(p, v[KEY_OWNER], "There would be no user %s", v[KEY_OWNER]->text);
        if (v[KEY_ZONE] && zone_is_unknown(v[KEY_ZONE]->data))
                reject(p, v[KEY_ZONE], "The time zone %s is not known", v[KEY_ZONE]->text);
        if (v[KEY_VALUE] && v[KEY_TOMBSTONE] && v[KEY_TOMBSTONE]->number)
                reject(p, v[KEY_VALUE], "A tombstone has no value");
        if (n_bytes > SCHEDULE_MESSAGE_BYTES_MAX)
                reject(p, x, "The key, value and headers of a schedule may have 64 KiB in total");
        if (!v[KEY_KEY] && !items_match(&p->present, x) && is_compacted(p, topic))
                reject(p, x, "The schedule needs a key, because topic %s is compacted", topic);
}

/* Returns why an ACL that the node would accept cannot work, or NULL. */
static const char *find_acl_mistake(const struct drmq_acl *a) {
        return find_deny_mistake(a)
                       ?: acl_mistake(a->principal,
                                      a->host,
                                      streq(a->resource, "topic") ? a->name : NULL);
}

static void check_deletion(struct plan *p, const struct item *t) {
        drmq_client *c = p->view->client;
        int r = p->letters.names ? 0 : dead_names_load(c, &p->letters);

        if (r >= 0 && !p->deletes_letters)
                r = dead_names_check(c, &p->letters, t->name);
        if (r < 0)
                p->error = plan_report(p, t, r);
}

static void check_new_partitions(struct plan *p, const struct item *i) {
        const struct drmq_topic_setting cleanup = {
                DRMQ_SETTING_CLEANUP,
                topic_outcome(p, i->name, KEY_TOPIC_SETTING + DRMQ_SETTING_CLEANUP),
        };
        const int r = client_check_new_partitions(
                p->view->client, i->name, (uint32_t) i->number, &cleanup, 1);

        /* If the topic has just been deleted, the next round sees that. */
        if (r < 0 && r != -ENOENT && r != -EAGAIN)
                p->error = plan_report(p, i, r);
}

static void check_change(struct plan *p, const struct change *c) {
        const struct item *i = c->item;
        const size_t n_section = strcspn(item_def(i).name ?: "", ".");
        const struct drmq_cluster_info *cluster;

        if (item_def(i).only_grows && c->present && i->number < c->present->number)
                reject(p,
                       i,
                       "The topic has %s %s, and cannot shrink",
                       c->present->text,
                       item_def(i).name);
        if (i->key == KEY_PARTITIONS && c->present && !p->moves_keys && p->error == 0)
                check_new_partitions(p, i);
        if (item_def(i).defines_logins && strncmp(p->caller, item_def(i).name, n_section) == 0 &&
            p->caller[n_section] == ':')
                reject(p,
                       i,
                       "Changing %s could lock out %s, who applies the files. Log in as another administrator",
                       i->header,
                       p->caller);
        if (i->kind == KIND_ACL && c->wanted && find_acl_mistake(&i->acl))
                reject(p, i, "%s", find_acl_mistake(&i->acl));
        else if (i->kind == KIND_ACL && c->wanted)
                warn_if_mistaken(&i->acl);
        if (c->phase == PHASE_DELETE)
                check_deletion(p, i);
        if (i->key == KEY_PASSWORD && user_is_outside(i->name))
                reject(p, i, "A user of the identity provider cannot have a password");
        /* The nodes may be about to join, so this is no error of the file. */
        if (i->key == KEY_REPLICAS && i->number > 1 && p->error == 0 &&
            drmq_nodes(p->view->client, &cluster) >= 0 && i->number > cluster->n_nodes)
                p->error = log_error_errno(
                        -ENODEV, "%s: The cluster has fewer than %s nodes", i->where, i->text);
}

static void check_admins(struct plan *p) {
        const struct item *lost = NULL;
        bool has_admin = false;

        ITEMS_FOREACH(i, p->wanted)
                has_admin |= i->key == KEY_ROLE && i->number == DRMQ_ROLE_ADMIN &&
                             !is_internal(KIND_USER, i->name);
        ITEMS_FOREACH(i, &p->present) {
                if (i->key != KEY_ROLE || i->number != DRMQ_ROLE_ADMIN || i->is_implied)
                        continue;
                const struct item *role = outcome(p, KIND_USER, i->name, KEY_ROLE);

                if (role && role->number == DRMQ_ROLE_ADMIN)
                        has_admin = true;
                else if (!lost || !streq(lost->name, p->caller))
                        lost = items_match(p->wanted, i) ?: i;
        }
        if (lost && (!has_admin || streq(lost->name, p->caller)))
                reject(p,
                       lost,
                       "User %s is %s, and must keep that role. Give it role = admin in [user %s]",
                       lost->name,
                       has_admin ? "the administrator who applies the files"
                                 : "the last administrator",
                       lost->name);
}

static int change_compare(const void *a, const void *b) {
        const struct change *x = a, *y = b;

        return CMP(x->phase, y->phase) ?: item_compare(x->item, &y->item->node);
}

int plan_make(struct plan *p) {
        const char *checked = NULL;

        ITEMS_FOREACH(i, p->wanted) {
                if (i->kind == KIND_SCHEDULE && i->key == KEY_SECTION)
                        check_schedule(p, i);
                if (!is_present(p, i, items_match(&p->present, i)))
                        add_change(p, i, items_match(&p->present, i));
        }
        ITEMS_FOREACH(i, &p->present) {
                const bool is_named = items_find(p->wanted, i->kind, i->name, KEY_SECTION);

                if (items_match(p->wanted, i))
                        continue;
                if (is_removed(p, i) && (is_named || i->key == KEY_SECTION || i->kind == KIND_ACL ||
                                         i->kind == KIND_GROUP))
                        add_change(p, /* wanted= */ NULL, i);
                else if (is_named && !i->is_implied && !item_def(i).is_kept &&
                         !is_internal(i->kind, i->name))
                        p->n_unlisted++;
        }
        if (p->n_changes > 0)
                qsort(p->changes, p->n_changes, sizeof(*p->changes), change_compare);

        /* A topic that stays as it is may have settings that only other interfaces allow. */
        for (size_t k = 0; k < p->n_changes; k++) {
                const struct item *i = p->changes[k].item;

                check_change(p, p->changes + k);
                if (i->kind == KIND_TOPIC && p->changes[k].phase == PHASE_ADD &&
                    !streq(checked ?: "", i->name))
                        check_topic(
                                p,
                                items_find(p->wanted, KIND_TOPIC, checked = i->name, KEY_SECTION));
        }
        check_admins(p);
        return p->error;
}
