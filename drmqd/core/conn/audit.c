/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/audit.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/messages.h"
#include "base/text/text.h"
#include "drmqd/core/conn/auth.h"

#define WINDOW_USEC (10 * USEC_PER_SEC)
#define ENTRIES_PER_WINDOW 50u
#define SUFFIX_MAX 64u

static const char *printable(char *dest, size_t n, const char *text) {
        (void) snprintf(dest, n, "%s", text);
        for (char *p = dest; *p; p++)
                if (*p < ' ' || *p > '~')
                        *p = '?';
        return dest;
}

/* Returns whether another entry may be logged. @suffix then counts those that were left out. */
static bool take_turn(struct broker *b, struct audit_window *w, char suffix[static SUFFIX_MAX]) {
        const usec_t now = io_now(b->io);

        if (now >= w->end_usec) {
                w->end_usec = usec_add(now, WINDOW_USEC);
                w->n_logged = 0;
        }
        if (w->n_logged >= ENTRIES_PER_WINDOW) {
                w->n_suppressed++;
                return false;
        }

        w->n_logged++;
        suffix[0] = '\0';
        if (w->n_suppressed > 0)
                (void) snprintf(suffix,
                                SUFFIX_MAX,
                                " (%" PRIu64 " earlier ones were not logged)",
                                w->n_suppressed);
        w->n_suppressed = 0;
        return true;
}

void audit_change(struct conn *c, const char *operation, const char *what) {
        char text[1024];

        trace(c->broker->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_AUDIT_CHANGE,
              FIELDS(FIELD_USER(c->principal.name),
                     FIELD_PEER(conn_address(c)),
                     FIELD_OPERATION(operation)),
              "User %s (%s) requested to %s",
              c->principal.name,
              conn_address(c),
              printable(text, sizeof(text), what));
}

void audit_denial(struct conn *c, const char *operation, const char *what) {
        char text[1024], suffix[SUFFIX_MAX], note[CERTIFICATE_NOTE_MAX], origin[768];

        (void) conn_certificate_note(c, note);
        (void) snprintf(origin,
                        sizeof(origin),
                        "%s%s%s%.600s",
                        c->forwarded[0] ? ". The gateway's caller is " : "",
                        c->forwarded,
                        conn_subject(c)[0] ? ". The certificate's subject is " : "",
                        conn_subject(c));
        if (take_turn(c->broker, &c->broker->auth->denials, suffix))
                trace(c->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_ACCESS_DENIED,
                      FIELDS(FIELD_USER(c->principal.name),
                             FIELD_PEER(conn_address(c)),
                             FIELD_OPERATION(operation)),
                      "Denied: user %s (%s) may not %s%s%s%s%s",
                      c->principal.name,
                      conn_address(c),
                      printable(text, sizeof(text), what),
                      note[0] ? ". " : "",
                      note,
                      text_blank_controls(origin),
                      suffix);
}

void audit_failed_login(struct conn *c, const char *user, const char *mechanism, const char *why) {
        char name[USER_NAME_MAX + 1], suffix[SUFFIX_MAX];

        (void) printable(name, sizeof(name), user[0] ? user : "unknown");
        if (take_turn(c->broker, &c->broker->auth->failed_logins, suffix))
                trace(c->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_LOGIN_FAILED,
                      FIELDS(FIELD_USER(name),
                             FIELD_PEER(conn_address(c)),
                             FIELD_OPERATION("login")),
                      "Login of user %s (%s) with %s failed: %s%s",
                      name,
                      conn_address(c),
                      mechanism,
                      why,
                      suffix);
}

void audit_transaction_limit(struct conn *c,
                             const char *operation,
                             const char *id,
                             const char *why) {
        char name[256], suffix[SUFFIX_MAX];

        if (take_turn(c->broker, &c->broker->auth->denials, suffix))
                trace(c->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_TRANSACTION_LIMIT,
                      FIELDS(FIELD_USER(c->principal.name),
                             FIELD_PEER(conn_address(c)),
                             FIELD_OPERATION(operation)),
                      "Rejected %s for transactional id \"%s\" from %s: %s%s",
                      operation,
                      printable(name, sizeof(name), id),
                      conn_address(c),
                      why,
                      suffix);
}

void audit_commit_past_end(struct broker *b,
                           const char *group,
                           const struct topic_partition *tp,
                           uint64_t offset,
                           uint64_t end_offset) {
        char name[TOPIC_NAME_MAX + 1], suffix[SUFFIX_MAX];

        (void) printable(name, sizeof(name), group);
        if (take_turn(b, &b->auth->commits_past_end, suffix))
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_COMMIT_PAST_END,
                      FIELDS(FIELD_TOPIC(tp->topic->name),
                             FIELD_PARTITION(tp->number),
                             FIELD_GROUP(name)),
                      "Offset %" PRIu64 " of group %s was not committed: it is past the end of "
                      "%s/%" PRIu32 ", which is offset %" PRIu64
                      ", and the topic deletes acknowledged messages%s",
                      offset,
                      name,
                      tp->topic->name,
                      tp->number,
                      end_offset,
                      suffix);
}

void audit_reset_past_end(struct broker *b,
                          const char *group,
                          const struct topic_partition *tp,
                          uint64_t offset,
                          uint64_t first_offset) {
        char name[TOPIC_NAME_MAX + 1], suffix[SUFFIX_MAX];

        (void) printable(name, sizeof(name), group);
        if (take_turn(b, &b->auth->commits_past_end, suffix))
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_COMMIT_PAST_END,
                      FIELDS(FIELD_TOPIC(tp->topic->name),
                             FIELD_PARTITION(tp->number),
                             FIELD_GROUP(name)),
                      "Resetting offset %" PRIu64 " of group %s to %" PRIu64
                      ": it is past the end of %s/%" PRIu32
                      ", and the topic deletes acknowledged messages%s",
                      offset,
                      name,
                      first_offset,
                      tp->topic->name,
                      tp->number,
                      suffix);
}

void audit_expiry(struct conn *c) {
        char suffix[SUFFIX_MAX];

        if (take_turn(c->broker, &c->broker->auth->denials, suffix))
                trace(c->broker->tracer,
                      LOG_INFO,
                      /* message_id= */ NULL,
                      FIELDS(FIELD_USER(c->principal.name), FIELD_PEER(conn_address(c))),
                      "The session of user %s (%s) has ended because its token expired%s",
                      c->principal.name,
                      conn_address(c),
                      suffix);
}
