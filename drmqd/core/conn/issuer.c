/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/issuer.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/node/hooks.h"

#define RETRY_USEC (10 * USEC_PER_SEC)

static void plan_fetch(struct issuer *i) {
        const usec_t pause = i->is_wanted    ? 0
                             : i->has_failed ? MIN(RETRY_USEC, i->refresh_usec)
                                             : i->refresh_usec;

        if (!i->settings.rules.issuer[0] || io_job_is_pending(&i->job))
                return;
        /* If the timer cannot be set, the next login that lacks a key tries again. */
        (void) io_timer_set(i->broker->io,
                            &i->timer,
                            i->begun_usec == 0 ? 0 : i->begun_usec + MAX(pause, ISSUER_PAUSE_USEC));
}

static int run_fetch(struct io_job *job) {
        struct issuer *i = CONTAINER_OF(job, struct issuer, job);

        return i->broker->events->fetch_issuer(&i->fetch);
}

static void on_fetched(struct io_job *job, int result) {
        struct issuer *i = CONTAINER_OF(job, struct issuer, job);

        if (result >= 0) { /* I2 */
                mem_free(i->metadata.keys);
                i->metadata = i->fetch.result;
                i->fetch.result.keys = NULL;
        }
        if (result < 0 && !i->has_failed)
                trace(i->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_ISSUER_UNAVAILABLE,
                      /* fields= */ NULL,
                      "Cannot fetch the keys of the identity provider: %s (section %s)",
                      i->fetch.error,
                      i->fetch.section);
        else if (result >= 0 && i->has_failed)
                trace(i->broker->tracer,
                      LOG_INFO,
                      /* message_id= */ NULL,
                      /* fields= */ NULL,
                      "The keys of the identity provider are available again (section %s)",
                      i->fetch.section);
        i->has_failed = result < 0;
        i->n_ended = i->n_begun;
        plan_fetch(i);
        broker_settle(i->broker);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct issuer *i = userdata;

        if (i->is_frozen)
                return;
        i->n_begun++;
        i->begun_usec = io_now(i->broker->io);
        i->is_wanted = false;
        i->fetch.settings = i->settings;
        io_submit(i->broker->io, IO_LANE_DOWNLOAD, &i->job);
}

struct issuer *issuers_new(struct broker *b) {
        struct issuer *all = new0(struct issuer, ISSUERS_MAX);

        for (unsigned n = 0; all && n < ISSUERS_MAX; n++) {
                all[n].broker = b;
                all[n].number = n;
                all[n].fetch.section = issuer_section(n);
                all[n].timer = (struct io_timer){ .on_timer = on_timer, .userdata = all + n };
                all[n].job = (struct io_job){ .run = run_fetch, .done = on_fetched };
        }
        return all;
}

static void stop_fetching(struct issuer *i) {
        io_timer_cancel(i->broker->io, &i->timer);
        io_cancel(i->broker->io, &i->job);
        i->fetch.result.keys = mem_free(i->fetch.result.keys);
}

struct issuer *issuers_free(struct issuer *all) {
        for (unsigned n = 0; all && n < ISSUERS_MAX; n++) {
                stop_fetching(all + n);
                mem_free(all[n].metadata.keys);
        }
        return mem_free(all);
}

void issuers_freeze(struct issuer *all) {
        for (unsigned n = 0; n < ISSUERS_MAX; n++)
                all[n].is_frozen = true;
}

/* I3 */
static void end_sessions(const struct issuer *i) {
        LIST_FOREACH(&i->broker->conns, c, struct conn, link)
                if (c->principal.expires_ms != 0 && !c->protocol->is_guest &&
                    user_issuer(c->principal.name) == (int) i->number) {
                        conn_close(c, CONN_END_ACCESS);
                        conn_touch(c);
                }
}

static void copy(char dest[static OIDC_TEXT_MAX + 1], const char *value, const char *fallback) {
        (void) snprintf(dest, OIDC_TEXT_MAX + 1, "%s", value ?: fallback);
}

static void configure(struct issuer *i, const struct oidc_config *config) {
        const struct issuer_config *own = config->issuers + i->number;
        struct issuer_settings s = { .rules.omits_empty_groups = own->omits_empty_groups };

        copy(s.rules.issuer, own->issuer, "");
        copy(s.rules.audience, own->audience, "");
        copy(s.rules.audience_claim, own->audience_claim, "aud");
        copy(s.rules.user_claim, own->user_claim, "sub");
        copy(s.rules.groups_claim, own->groups_claim, "groups");
        copy(s.keys_file, own->keys_file, "");
        copy(s.ca_file, own->ca_file, "");
        if (i->number == 0) {
                copy(s.client_id, config->client_id, "");
                copy(s.scope, config->scope, "openid");
                copy(s.login_parameters, config->login_parameters, "");
        }

        if (memcmp(&s, &i->settings, sizeof(s)) != 0) {
                stop_fetching(i);
                i->begun_usec = 0;
                i->has_failed = false; /* so that the next cause is logged too */
        }
        if (!streq(s.rules.issuer, i->settings.rules.issuer)) {
                mem_free(i->metadata.keys);
                i->metadata = (struct issuer_metadata){};
        }
        if (i->settings.rules.issuer[0] &&
            memcmp(&s.rules, &i->settings.rules, sizeof(s.rules)) != 0)
                end_sessions(i);
        i->settings = s;
        i->refresh_usec = config->refresh_usec;
        plan_fetch(i);
}

void issuers_configure(struct issuer *all, const struct oidc_config *config) {
        for (unsigned n = 0; n < ISSUERS_MAX; n++)
                configure(all + n, config);
}

bool issuer_is_set(const struct broker *b) {
        for (unsigned n = 0; n < ISSUERS_MAX; n++)
                if (b->auth->issuers[n].settings.rules.issuer[0])
                        return true;
        return false;
}

const struct issuer *issuer_of_user(const struct broker *b, const char *name) {
        const int n = user_issuer(name);

        if (n >= 0 && b->trial)
                return b->trial->has_issuer[n] ? b->auth->issuers + n : NULL;
        return n >= 0 && b->auth->issuers[n].settings.rules.issuer[0] ? b->auth->issuers + n : NULL;
}

void issuer_set_groups(const struct broker *b, struct acl_client *client, const char *groups) {
        const int n = user_issuer(client->user);

        if (n < 0)
                return;
        if (!groups || !groups[0])
                client->has_unknown_groups = !b->auth->issuers[n].settings.rules.omits_empty_groups;
        else if (!streq(groups, OIDC_NO_GROUPS))
                client->groups = groups;
}

void issuer_want_keys(struct issuer *i) {
        i->is_wanted = true;
        plan_fetch(i);
}

void issuer_find_problems(const struct broker *b, struct problem_list *l) {
        for (const struct issuer *i = b->auth->issuers; i < b->auth->issuers + ISSUERS_MAX; i++)
                if (i->has_failed)
                        problem_add(l,
                                    PROBLEM_ISSUER_UNAVAILABLE,
                                    b->shard_config.node_id,
                                    PROBLEM_NO_SHARD,
                                    "the identity provider's keys cannot be fetched (%s), so %s",
                                    i->fetch.section,
                                    i->metadata.keys ? "tokens are verified with the cached keys"
                                                     : "its users cannot log in");
}
