/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the Kafka source, chooses a broker for requests that any broker can serve, and retries. */
#include "drmq-mirror/kafka/client.h"

#include "base/alloc.h"
#include "base/fs.h"
#include "cli/invisible.h"
#include "base/logging.h"
#include "drmq-mirror/kafka/keystore.h"

#define KAFKA_DEFAULT_PORT 9092u

struct kafka_broker *client_broker(struct kafka_source *k, int32_t id) {
        LIST_FOREACH(&k->brokers, b, struct kafka_broker, link)
                if (b->id == id)
                        return b;
        return NULL;
}

/* Points an idle connection at the next address: first those that the user gave, then the known brokers. */
static void move_on(struct kafka_source *k, struct connection *c, size_t *n_moves) {
        size_t i = k->n_seeds;

        connection_close(c);
        c->address = ++*n_moves < k->n_seeds ? k->seeds + *n_moves : NULL;
        LIST_FOREACH(&k->brokers, b, struct kafka_broker, link)
                if (b->is_listed && i++ == *n_moves)
                        c->address = &b->address;
        if (!c->address) {
                *n_moves = 0;
                c->address = k->seeds;
        }
}

int kafka_client_wait(struct kafka_source *k, struct connection *c, usec_t deadline_usec) {
        while (c->is_busy) {
                const int r = source_wait(deadline_usec);

                if (r < 0) {
                        connection_close(c);
                        /* An earlier failure says more than the attempt that was cut short. */
                        if (r == -ETIMEDOUT && k->source.error[0])
                                return r;
                        return source_set_error(&k->source,
                                                r,
                                                "Kafka broker %s:%u: %s",
                                                c->address->host,
                                                c->address->port,
                                                r == -ETIMEDOUT ? "it has not responded in time"
                                                                : strerrordesc_np(-r));
                }
        }
        k->source.is_drmq = k->dialer.is_drmq;
        return c->result < 0 ? source_set_error(&k->source, c->result, "%s", c->text) : 0;
}

int kafka_client_call(struct kafka_source *k,
                      enum wire_request request,
                      const struct wire_message *body,
                      usec_t deadline_usec) {
        int r;

        connection_call(&k->control, request, body, /* delay_usec= */ 0);
        r = kafka_client_wait(k, &k->control, deadline_usec);
        if (r < 0)
                move_on(k, &k->control, &k->n_control_moves);
        return r;
}

int client_retry(struct kafka_source *k,
                 int (*attempt)(struct kafka_source *k, usec_t deadline_usec, void *userdata),
                 void *userdata) {
        const usec_t deadline = usec_add(now_monotonic_usec(), k->source.timeout_usec);

        k->source.error[0] = '\0';
        for (usec_t pause = RETRY_USEC / 8;; pause = MIN(2 * pause, 2 * RETRY_USEC)) {
                int r = attempt(k, deadline, userdata);
                const usec_t until = now_monotonic_usec() + pause;

                if (r != -ENOTCONN || until >= deadline)
                        return r;
                if (!list_is_empty(&k->brokers))
                        client_locate(k);
                while ((r = source_wait(until)) >= 0)
                        ;
                if (r != -ETIMEDOUT)
                        return r;
        }
}

void client_locate(struct kafka_source *k) {
        if (!k->locator.is_busy)
                connection_call(&k->locator, WIRE_METADATA, &(struct wire_message){}, RETRY_USEC);
}

/* A broker that is cut off from its controller reports old leaders, so each attempt asks another one. */
static void on_located(struct connection *c) {
        struct kafka_source *k = CONTAINER_OF(c, struct kafka_source, locator);
        const bool is_applied = c->result >= 0 && metadata_apply(k, c->response);

        move_on(k, c, &k->n_locator_moves);
        if (!is_applied)
                client_locate(k);
        fetch_wake(&k->source);
}

static void client_free(struct source *s) {
        struct kafka_source *k = kafka_source_of(s);

        connection_close(&k->control);
        connection_close(&k->locator);
        for (struct kafka_broker *b; (b = list_pop(&k->brokers, struct kafka_broker, link));) {
                for (enum lane lane = 0; lane < _LANE_MAX; lane++)
                        connection_close(b->lanes + lane);
                connection_close(&b->verifier);
                address_done(&b->address);
                mem_free(b);
        }
        kafka_groups_done(k);
        source_done(s);
        io_loop_free(k->dialer.loop);
        tls_context_free(k->dialer.tls);
        kafka_properties_done(&k->dialer.properties);
        address_array_free(k->seeds, k->n_seeds);
        mem_free(k->batches.all);
        mem_free(k);
}

static int read_properties(struct kafka_properties *p, const char *path) {
        _cleanup_(mem_freep) char *text = NULL;
        size_t n;
        int r;

        r = fs_read_file(path, PROPERTIES_BYTES_MAX, &text, &n);
        if (r < 0)
                return log_error_errno(EINVAL, "Cannot read %s: %s", path, strerrordesc_np(-r));
        log_invisible_characters(path, text, n);
        r = kafka_properties_parse(p, text, n);
        explicit_bzero(text, n);
        if (r < 0)
                return r == -ENOMEM ? log_oom() : log_error_errno(r, "%s: %s", path, p->error);
        if (p->ignored[0])
                log_warning("%s: ignoring what is not a security property: %s", path, p->ignored);
        if (!keystore_checks_host(p))
                log_warning(
                        "%s: ssl.endpoint.identification.algorithm turns the check of Kafka's host names off",
                        path);
        return 0;
}

static int configure(struct kafka_source *k, const char *brokers, const char *path) {
        struct kafka_dialer *d = &k->dialer;
        char text[TLS_TEXT_MAX];
        int r;

        r = parse_address_list(brokers, KAFKA_DEFAULT_PORT, &k->seeds, &k->n_seeds);
        for (size_t i = 0; r >= 0 && i < k->n_seeds; i++)
                r = k->seeds[i].host ? 0 : -EINVAL;
        if (r < 0)
                return log_error_errno(
                        EINVAL,
                        "'%s' is not a list of Kafka brokers: use HOST:PORT,HOST:PORT",
                        brokers);
        r = path ? read_properties(&d->properties, path) : 0;
        if (r < 0)
                return r;
        for (size_t i = 0; i < k->n_seeds; i++)
                d->properties.uses_tls |= k->seeds[i].is_tls;
        k->control.address = k->locator.address = k->seeds;
        if (!d->properties.uses_tls)
                return 0;

        d->tls_stamp = keystore_stamp(&d->properties);
        if (keystore_load(&d->properties, &d->tls, text) < 0)
                return log_error_errno(EINVAL, "%s: %s", path ?: brokers, text);
        io_loop_set_client_tls(d->loop, d->tls);
        return 0;
}

int kafka_source_new(const char *brokers, const char *properties, struct source **ret) {
        static const struct source_ops ops = {
                .refresh_topics = metadata_refresh,
                .refresh_offsets = offsets_refresh,
                .list_groups = groups_list,
                .wake = fetch_wake,
                .free = client_free,
        };
        struct kafka_source *k = new0(struct kafka_source, 1);
        int r;

        if (!k)
                return log_oom();
        r = io_loop_new(/* config= */ NULL, &k->dialer.loop);
        if (r < 0) {
                mem_free(k);
                return log_error_errno(r, "Cannot create an event loop: %m");
        }
        source_init(&k->source,
                    &ops,
                    k->dialer.loop,
                    sizeof(struct kafka_topic),
                    sizeof(struct kafka_partition));
        list_init(&k->brokers);
        map_init(&k->topics_by_id, metadata_compare_id);
        kafka_groups_init(k);
        connection_init(&k->control, &k->dialer, /* address= */ NULL);
        connection_init(&k->locator, &k->dialer, /* address= */ NULL);
        k->locator.on_done = on_located;

        r = configure(k, brokers, properties);
        if (r < 0) {
                client_free(&k->source);
                return r;
        }
        *ret = &k->source;
        return 0;
}
