/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/trial.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/route.h"

/* Only administrators can use the second half. Any other user can have one trial. */
#define TRIALS_MAX 8u
/* A client that waits for the trial of a dead one to end must not reach its default timeout. */
#define IDLE_USEC (15 * USEC_PER_SEC)
/* A user's trial keeps its place for this long after its end, so that copying takes a small share of the event loop. */
#define PAUSE_USEC(state_bytes) (100 * USEC_PER_MSEC + (state_bytes) / 2)

#define EXCHANGE(a, b)                                                                             \
        do {                                                                                       \
                __typeof__(a) first = (a);                                                         \
                (a) = (b);                                                                         \
                (b) = first;                                                                       \
        } while (false)

static void trial_free(struct broker *b, struct trial *t) {
        list_remove(&t->link);
        io_timer_cancel(b->io, &t->timer);
        state_free(t->state);
        reserves_clear(&t->holdings);
        mem_free(t);
}

void trial_end(struct broker *b, struct trial *t) {
        if (t->pause_usec == 0) {
                trial_free(b, t);
                return;
        }
        t->id = 0;
        /* This cannot fail, because the timer is set already. */
        (void) io_timer_set(b->io, &t->timer, usec_add(io_now(b->io), t->pause_usec));
}

void trials_free_all(struct broker *b) {
        LIST_FOREACH(&b->trials, t, struct trial, link)
                trial_free(b, t);
}

static void on_idle(struct io_timer *timer, void *userdata) {
        trial_free(userdata, CONTAINER_OF(timer, struct trial, timer));
}

struct trial *trial_find(const struct conn *c, uint64_t id) {
        LIST_FOREACH(&c->broker->trials, t, struct trial, link)
                if (t->id == id && streq(t->user, c->principal.name))
                        return t;
        return NULL;
}

int trial_new(struct conn *c, uint64_t id) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct broker *b = c->broker;
        const bool is_admin = conn_grants(c).role == ROLE_ADMIN;
        const struct state *real = broker_metadata_state(b);
        struct trial *t;
        unsigned n = 0;

        LIST_FOREACH(&b->trials, other, struct trial, link)
                if (++n == (is_admin ? TRIALS_MAX : TRIALS_MAX / 2) ||
                    (!is_admin && streq(other->user, c->principal.name)))
                        return -EBUSY;
        t = new (struct trial, 1);
        if (!t)
                return -ENOMEM;
        *t = (struct trial){
                .id = id,
                .timer = { .on_timer = on_idle, .userdata = b },
                .partitions_max = b->partitions_max,
                .batch_bytes_max = b->batch_bytes_max,
                .default_partitions = b->default_partitions,
                .default_replicas = b->default_replicas,
                .anonymous = auth_anonymous(b),
        };
        list_append(&b->trials, &t->link);
        (void) snprintf(t->user, sizeof(t->user), "%s", c->principal.name);
        for (unsigned i = 0; i < ISSUERS_MAX; i++)
                t->has_issuer[i] = b->auth->issuers[i].settings.rules.issuer[0];
        if (reserves_copy(b, &t->holdings) < 0 || state_new(&t->state) < 0 ||
            state_encode(real, &w) < 0 || state_decode(t->state, w.data, w.size) < 0 ||
            io_timer_set(b->io, &t->timer, usec_add(io_now(b->io), IDLE_USEC)) < 0) {
                trial_free(b, t);
                return -ENOMEM;
        }
        t->pause_usec = is_admin ? 0 : PAUSE_USEC(w.size);
        t->state->index = real->index;
        t->state->term = real->term;
        t->state->time_ms = real->time_ms;
        return 0;
}

static void exchange(struct broker *b, struct trial *t) {
        b->rights_version++;
        EXCHANGE(t->request->type, t->type);
        EXCHANGE(t->request->frame.header, t->request->frame.table);
        EXCHANGE(b->auth->holdings, t->holdings);
        EXCHANGE(b->auth->anonymous, t->anonymous);
        EXCHANGE(b->partitions_max, t->partitions_max);
        EXCHANGE(b->batch_bytes_max, t->batch_bytes_max);
        EXCHANGE(b->default_partitions, t->default_partitions);
        EXCHANGE(b->default_replicas, t->default_replicas);
        EXCHANGE(broker_metadata(b)->state, t->state);
}

void trial_enter(struct trial *t,
                 struct request *r,
                 uint16_t type,
                 void (*resume)(struct request *r)) {
        struct broker *b = r->broker;

        assert(!b->trial); /* I1 */

        /* This cannot fail, because the timer is set already. */
        (void) io_timer_set(b->io, &t->timer, usec_add(io_now(b->io), IDLE_USEC));
        r->awaited |= AWAITED_METADATA; /* I3 */
        t->request = r;
        t->type = type;
        t->resume = resume;
        t->principal = r->conn->principal;
        /* This makes auth_anonymous() use the value from follow_settings(). */
        t->state->cluster.n_setting_changes = b->n_setting_changes;
        exchange(b, t);
        b->trial = t;
}

void trial_leave(struct broker *b) {
        struct trial *t = TAKE_PTR(b->trial);

        if (!t)
                return;
        exchange(b, t);
        t->request->conn->principal = t->principal;
}

/* Returns the value that the node would use, or NULL if its own configuration decides. */
static const char *setting_text(const struct broker *b, const char *key) {
        const struct cluster_setting *stored =
                cluster_setting(&broker_metadata_state(b)->cluster, key);

        for (const struct broker_setting *s = b->settings; s < b->settings + b->n_settings; s++)
                if (streq(s->name, key) &&
                    (streq(s->source, "default") || streq(s->source, "cluster")))
                        return stored ? stored->value : s->default_value;
        return NULL;
}

static uint64_t setting_number(const struct broker *b, const char *key, uint64_t now) {
        const char *text = setting_text(b, key) ?: "";
        uint64_t n;

        return parse_size(text, &n) >= 0 ? n : word_is(text, "auto") ? 0 : now;
}

/* Gives the broker those settings of the copy that the validation of a change depends on. */
static void follow_settings(struct broker *b) {
        static const char *const issuers[ISSUERS_MAX] = {
                "oidc.issuer", "oidc2.issuer", "oidc3.issuer", "oidc4.issuer"
        };
        const char *text = setting_text(b, ANONYMOUS_KEY);

        if (text)
                b->auth->anonymous = word_is(text, "admin")  ? ANONYMOUS_ADMIN
                                     : word_is(text, "data") ? ANONYMOUS_DATA
                                     : word_is(text, "auto") ? ANONYMOUS_UNSET
                                                             : ANONYMOUS_NONE;
        b->partitions_max = setting_number(b, "limits.partitions", b->partitions_max);
        b->batch_bytes_max = setting_number(b, "limits.batch_size", b->batch_bytes_max);
        b->default_partitions =
                (uint32_t) setting_number(b, "topics.partitions", b->default_partitions);
        b->default_replicas = (unsigned) setting_number(b, "topics.replicas", b->default_replicas);
        for (unsigned i = 0; i < ISSUERS_MAX; i++)
                if ((text = setting_text(b, issuers[i])))
                        b->trial->has_issuer[i] = !word_is(text, "none");
}

int trial_apply(struct broker *b, const uint8_t *body, size_t n) {
        struct state *s = broker_metadata(b)->state;
        const struct entry e = { .index = s->index + 1,
                                 .term = s->term,
                                 .append_time_ms = s->time_ms,
                                 .kind = ENTRY_ADMIN,
                                 .body = body,
                                 .body_bytes = (uint32_t) n };
        const int r = n > 0 ? state_apply(s, &e) : 0;

        if (r < 0)
                b->trial->id = 0; /* the copy is unusable, and no request can find it any more */
        else if (b->trial->request->type == FRAME_CONFIG_CHANGE)
                follow_settings(b);
        return r;
}

bool trial_rejects_shard(struct request *r, uint64_t shard) {
        if (!r->broker->trial || shard == SHARD_METADATA)
                return false;
        request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "A trial can concern only shard 0");
        return true;
}
