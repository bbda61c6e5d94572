/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-send/atomic.h"

#include "api/denial.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-send/sender.h"
#include "input/input.h"

/* An abort that takes longer is left to the transaction's timeout. */
#define ABORT_USEC (5 * USEC_PER_SEC)

/* In the file, the topic's name follows. */
struct noted_delivery {
        uint64_t base_offset, n_messages;
        uint32_t partition, topic_size;
};

void atomic_done(struct atomic *a) {
        if (a->deliveries)
                (void) fclose(a->deliveries);
        mem_free(a->obstacle);
}

/* Whether only the limits of one request have caused the error @r. */
static bool needs_transaction(const struct drmq_outgoing *m, int r) {
        size_t n_bytes = m->key_size + m->value_size;

        for (size_t i = 0; i < m->n_headers; i++)
                n_bytes += strlen(m->headers[i].name) + m->headers[i].value_size;
        return r == -EXDEV || (r == -EMSGSIZE && n_bytes <= MESSAGE_BYTES_MAX) ||
               (r == -EINVAL && topic_name_is_valid(m->topic));
}

int atomic_retry(struct sender *s, const struct drmq_outgoing *m, int r) {
        _cleanup_(mem_freep) char *reason = NULL;
        struct atomic *a = &s->atomic;

        if (a->is_transaction || !needs_transaction(m, r))
                return r;
        reason = mem_strdup(drmq_client_error(s->client));
        if (!reason)
                return -ENOMEM;

        r = drmq_producer_set_transactional(s->producer, /* id= */ NULL, a->timeout_usec);
        if (r >= 0)
                r = drmq_producer_begin(s->producer);
        a->is_transaction = r >= 0;
        if (r >= 0)
                r = drmq_producer_send(s->producer, m);
        if (r < 0)
                a->obstacle = mem_asprintf("%s. It cannot be sent as a transaction either: %s%s",
                                           reason,
                                           drmq_client_error(s->client),
                                           client_exceeds_transaction_timeout(s->client)
                                                   ? ". Lower --transaction-timeout"
                                                   : "");
        return r;
}

int atomic_note(struct atomic *a, const struct drmq_delivery *d) {
        const struct noted_delivery noted = {
                .base_offset = d->base_offset,
                .n_messages = d->n_messages,
                .partition = d->partition,
                .topic_size = (uint32_t) strlen(d->topic),
        };

        if (!a->deliveries)
                a->deliveries = tmpfile();
        if (!a->deliveries || fwrite(&noted, sizeof(noted), 1, a->deliveries) != 1 ||
            fwrite(d->topic, noted.topic_size, 1, a->deliveries) != 1 || fflush(a->deliveries) != 0)
                return errno > 0 ? -errno : -EIO;
        return 0;
}

static int print_noted(struct sender *s) {
        FILE *f = s->atomic.deliveries;
        struct noted_delivery noted;

        if (!f)
                return 0;
        if (fseek(f, 0, SEEK_SET) < 0)
                return -errno;
        while (s->offsets.error == 0 && fread(&noted, sizeof(noted), 1, f) == 1) {
                char topic[TOPIC_NAME_MAX + 1] = "";

                if (noted.topic_size > TOPIC_NAME_MAX || fread(topic, noted.topic_size, 1, f) != 1)
                        return -EIO;
                sender_print_offsets(s,
                                     &(struct drmq_delivery){
                                             .topic = topic,
                                             .partition = noted.partition,
                                             .base_offset = noted.base_offset,
                                             .n_messages = (uint32_t) noted.n_messages,
                                     });
        }
        return ferror(f) ? -EIO : s->offsets.error;
}

static int abort_transaction(struct sender *s, int r) {
        if (interrupt_count() < 2)
                drmq_client_resume(s->client);
        (void) drmq_client_set_timeout(s->client, ABORT_USEC);
        if (drmq_producer_abort(s->producer) < 0)
                log_warning(
                        "Readers wait until the transaction times out, because the cluster could not be notified: %s",
                        drmq_client_error(s->client));
        /* Nobody else has the generated id, so the producer cannot have been fenced by another. */
        if (r == -ESTALE || r == -ETIME)
                log_error("If the input needs more time, raise --transaction-timeout");
        log_error("The transaction was aborted, and none of its messages will be delivered");
        resume_on_total_failure(s->resume, /* n_in_doubt= */ 0);
        return r == -ESTALE || r == -ETIME ? EXIT_TIMED_OUT : exit_code_of(r);
}

static int await_deliveries(struct sender *s) {
        const int r = s->error < 0 ? 0 : drmq_producer_flush(s->producer);

        progress_clear(&s->progress);
        if (s->error < 0)
                return log_error_errno(s->error, "%s", s->error_text ?: strerror(-s->error));
        return r < 0 ? connect_error(s->client, r, "Cannot send") : 0;
}

int atomic_finish(struct sender *s, int r) {
        if (r >= 0)
                r = await_deliveries(s);
        progress_clear(&s->progress);
        interrupt_hold(true); /* the first signal no longer changes the outcome */
        if (r >= 0 && interrupt_count() > 0)
                r = log_error_errno(-ECANCELED, "Interrupted");
        if (r < 0)
                return abort_transaction(s, r);

        r = drmq_producer_commit(s->producer);
        if (r < 0)
                (void) connect_error(s->client, r, "Cannot commit");
        if (r == -EINPROGRESS || r == -ENOTRECOVERABLE) {
                log_error("Either all of the messages will be delivered, or none");
                resume_on_total_failure(s->resume, s->resume->n_stored);
                return interrupt_count() > 1 ? EXIT_FAILED : EXIT_TIMED_OUT;
        }
        if (r < 0)
                return abort_transaction(s, r);

        sender_finish_progress(s);
        r = print_noted(s);
        if (r >= 0 || r == -EPIPE)
                return EXIT_DONE;
        (void) log_error_errno(
                r, "All messages are committed, but their offsets cannot be printed: %m");
        return EXIT_PARTLY;
}
