/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a step may do (I3 of runner.h), and FRAME_STEP_APPROVE. A step needs the rights of the author that it names.
 * If a client has stored it who cannot vouch for that author, it also needs that client's. An approval lifts both,
 * and the hold on the steps of a restored copy.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/forgers.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/steps/internal.h"

#define hold(x, ...) ((x)->step->is_held = true, attempt_fail(x, TROUBLE_LASTING, __VA_ARGS__))

bool terms_next_word(const char **list, char word[static TOPIC_NAME_MAX + 1]) {
        const size_t n = strcspn(*list, " ");

        *(char *) mempcpy(word, *list, MIN(n, (size_t) TOPIC_NAME_MAX)) = '\0';
        *list += n + ((*list)[n] == ' ');
        return n > 0;
}

/* ---- Steps from before the claim ---- */

static bool may_write(const struct grants *g, const char *topic) {
        return grants_rights(g, RESOURCE_TOPIC, topic) & RIGHT_WRITE;
}

struct suspicion {
        const struct attempt *attempt;
        char topic[TOPIC_NAME_MAX + 1];
};

static bool lacks_right(const struct grants *g, void *userdata) {
        struct suspicion *s = userdata;
        const char *list = step_term(s->attempt->terms, STEP_TOPICS);

        for (unsigned n = 0; terms_next_word(&list, s->topic); n++)
                if (n == STEP_TOPICS_MAX || !may_write(g, s->topic))
                        return true;
        return false;
}

static bool may_be_forged(struct attempt *x) {
        struct suspicion s = { .attempt = x };
        char name[STEP_NAME_SIZE];
        const char *user =
                forger_find(x->runner->broker,
                            step_name(attempt_deleted_queue(x) ?: attempt_queue(x), name),
                            lacks_right,
                            &s);

        if (user)
                hold(x,
                     "the step is from an earlier release, so user %s could have forged it, who may not write to topic %s",
                     user,
                     s.topic);
        return user;
}

static bool set_term(struct attempt *x, enum step_term which, const char *value) {
        char *terms = step_terms_with(x->terms, which, value);

        if (!terms) {
                attempt_fail(x, TROUBLE_PASSING, "the leader is out of memory");
                return false;
        }
        mem_free(x->terms);
        x->terms = terms;
        return true;
}

bool rights_begin(struct attempt *x) {
        const struct step_key *key = &x->step->key;
        const struct state *s = x->runner->shard->state;
        const char *storer = step_storer(s, key->partition_id, key->offset);

        x->step->is_held = false;
        if (step_is_approved(s, key->partition_id, key->offset))
                return set_term(x, STEP_STORER, STEP_APPROVED) && set_term(x, STEP_COPY, "");
        if (storer)
                return set_term(x, STEP_STORER, storer);
        return key->offset >= state_partition(s, key->partition_id)->steps->claimed_end ||
               !may_be_forged(x);
}

/* ---- Authors and storers ---- */

struct party {
        const char *role; /* NULL: the step has no such party */
        struct owner owner;
        struct grants grants;
        bool is_vouched; /* only denies apply, because its host and certificate are not known */
        char *text;
};

static void party_done(struct party *p) {
        mem_free(p->text);
}

/* Looks up the rights of the step's author (STEP_CLIENT), or of the client that stored it (STEP_STORER). If an
 * allocation fails, the party is treated as a user who may not log in, so the step is held. */
static void party_load(const struct attempt *x, enum step_term which, struct party *ret) {
        const char *text = step_term(x->terms, which);

        if (streq(step_term(x->terms, STEP_STORER), STEP_APPROVED))
                return;
        if (text[0]) {
                ret->text = mem_strdup(text);
                ret->owner = owner_parse(ret->text ?: (char[]){ "" });
        } else if (which == STEP_STORER ||
                   !step_terms_owner(x->terms, &ret->owner, &ret->is_vouched))
                return;
        ret->role = which == STEP_STORER ? "storer" : "author";
        ret->grants = owner_grants(x->runner->broker, ret->owner);
}

static bool
party_may_send(struct attempt *x, enum step_term which, const char *topic, const char *group) {
        _cleanup_(party_done) struct party p = {};
        const struct grants *g = &p.grants;

        party_load(x, which, &p);
        if (!p.role)
                return true;
        /* A certificate's subject can have ACLs without being a user. Its login was checked when it connected. */
        if (!g->is_admitted && !(p.is_vouched && p.owner.kind == SCHEDULE_OWNER_ANONYMOUS &&
                                 strchr(p.owner.name, '=')))
                hold(x, "its %s %s no longer exists, or may not log in", p.role, p.owner.name);
        else if (p.is_vouched ? grants_denied(g, ACL_TOPIC, topic) & RIGHT_WRITE
                              : !may_write(g, topic))
                hold(x, "its %s %s may not write to topic %s", p.role, p.owner.name, topic);
        else if (group && grants_denied(g, ACL_GROUP, group) & RIGHT_READ)
                hold(x, "its %s %s is denied group %s", p.role, p.owner.name, group);
        else
                return true;
        return false;
}

bool rights_allow_send(struct attempt *x, const char *topic, const char *group) {
        /* Check the rights before the hold on a restored copy. An approval lifts both, so the
         * person who approves the step must be shown a missing right. */
        if (!party_may_send(x, STEP_STORER, topic, group) ||
            !party_may_send(x, STEP_CLIENT, topic, group))
                return false;
        if (!step_term(x->terms, STEP_COPY)[0])
                return true;
        hold(x,
             "its queue is a restored copy, so it sends to topic %s only after drmqctl batches approve",
             topic);
        return false;
}

/* Applies the same rules as when a client asks to create the queue. */
static bool party_may_create(const struct attempt *x, enum step_term which, const char *topic) {
        const bool is_automatic = x->runner->broker->auto_create;
        _cleanup_(party_done) struct party p = {};

        party_load(x, which, &p);
        if (!p.role)
                return is_automatic || which == STEP_STORER;
        return grants_cluster_right(&p.grants, ROLE_ADMIN, RIGHT_CREATE) ||
               grants_rights(&p.grants, RESOURCE_TOPIC, topic) &
                       (RIGHT_CREATE | (is_automatic ? RIGHT_AUTO_CREATE : 0));
}

bool rights_allow_creation(const struct attempt *x, const char *topic) {
        return party_may_create(x, STEP_STORER, topic) && party_may_create(x, STEP_CLIENT, topic);
}

/* ---- FRAME_STEP_APPROVE ---- */

struct approval {
        struct group_ask ask;
        struct request *request;
        struct shard *shard;
};

static void respond(struct request *r) {
        Drmq__Proto__StepApproveResponse response = DRMQ__PROTO__STEP_APPROVE_RESPONSE__INIT;

        request_answer(r, &response, NULL, 0, NULL, 0);
}

static void on_approved(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        _cleanup_(mem_freep) struct approval *a = CONTAINER_OF(ask, struct approval, ask);
        const enum drmq_error code = error < 0 ? broker_outcome(a->shard, error) : DRMQ_ERROR_NONE;

        if (error < 0)
                request_fail_of(a->request,
                                a->shard->number,
                                code,
                                "Cannot approve the step: %s",
                                drmq_error_text(code));
        else
                respond(a->request);
}

/* Returns false if the request has ended. */
static bool
check_held(struct request *r, const struct shard *s, const Drmq__Proto__StepApproveRequest *q) {
        const struct partition *p = state_partition(s->state, q->partition_id);
        const struct map_node *n =
                map_find(&s->steps->steps, &(struct step_key){ q->partition_id, false, q->offset })
                        ?: map_find(&s->steps->steps,
                                    &(struct step_key){ q->partition_id, true, q->offset });
        const struct step *step = n ? CONTAINER_OF(n, struct step, by_key) : NULL;

        if (!p || !p->steps || q->offset >= p->next_offset ||
            offsets_has(&p->steps->finished, q->offset))
                request_fail(r,
                             DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                             "The step does not exist, or is finished");
        else if (step_is_approved(s->state, p->id, q->offset))
                respond(r);
        else if (!step || !step->group)
                request_fail(r, DRMQ_ERROR_BUSY, "The leader has not read the step yet");
        else if (!step->is_held)
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "The step is not held");
        else
                return true;
        return false;
}

void handle_step_approve(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__StepApproveRequest *q = NULL;
        struct approval *a;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__step_approve_request__descriptor, (void **) &q))
                return;
        if (!group_route(r, &q->partition_id, 1, handle_step_approve, &s) || !check_held(r, s, q))
                return;
        a = new0(struct approval, 1);
        if (!a) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        a->request = r;
        a->shard = s;
        coordinator_ask(s->coordinator, &a->ask, on_approved);
        steps_write_mark(
                coordinator_write(s->coordinator), q->partition_id, q->offset, q->offset + 1, "");
}
