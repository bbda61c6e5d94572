/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The Kafka implementation of source.h. Each broker has one connection for fetches and one for the blocking
 * operations. One more connection finds new leaders in the background.
 *
 *  I1  Brokers are never freed before the source, so a blocking operation can keep pointers to them.
 *  I2  Only refresh_topics() adds or retires topics. The background only moves partitions between brokers.
 */

#include "drmq-mirror/kafka/connection.h"
#include "drmq-mirror/kafka/records.h"

#define RETRY_USEC (250 * USEC_PER_MSEC)
#define REQUEST_BYTES_MAX ((size_t) 64 << 20)

enum lane {
        LANE_CONTROL,
        LANE_FETCH,
        _LANE_MAX,
};

/* The offset of a partition that a lane reads next with ListOffsets. */
enum bound {
        BOUND_NONE,
        BOUND_START,
        BOUND_STABLE,
        BOUND_END,
        BOUND_DONE,
};

struct kafka_broker {
        struct list link;
        struct kafka_source *source;
        int32_t id;
        struct address address;
        bool is_listed;
        struct connection lanes[_LANE_MAX];
        enum bound asked[_LANE_MAX];
        struct list partitions;            /* led by this broker; most recently fetched last */
        int32_t session_id, session_epoch; /* epoch 0: the next fetch lists all partitions */
        enum wire_request session_request;
        bool must_reset;            /* it has lost a partition that the session may have */
        bool must_pause;            /* delay the next fetch */
        bool is_holding;            /* a response is still in use, so no fetch can start */
        struct connection verifier; /* checks the topic ids after a fetch by name */
        bool is_failing;
        usec_t fetched_usec, interval_usec; /* the last fetch response, and the time before it */
};

struct kafka_topic {
        struct source_topic topic;
        struct map_node by_id;
        struct kafka_uuid id; /* all zeroes: none */
        bool is_missing;      /* the latest metadata lacks it, or has another id */
        usec_t unlisted_usec; /* since when refresh_topics() has not found it; 0: it has */
        usec_t describe_usec; /* when its configs are due; 0: they are not known */
};

struct kafka_partition {
        struct source_partition partition;
        struct list link;
        struct kafka_broker *leader; /* NULL: none */
        int32_t leader_epoch;
        bool is_suspended;    /* not fetched until the next metadata response */
        bool was_interrupted; /* since its last messages: see source_fetch.is_doubtful */
        bool was_fetched;     /* since refresh_offsets() began */
        enum bound bounds[_LANE_MAX];
        enum kafka_error error; /* of the last ListOffsets */
        unsigned n_errors;      /* consecutive fetches with an unexpected error */

        /* The leader epoch of the batch that ends at epoch_offset. Valid only if epoch_offset > 0. */
        int32_t epoch;
        int64_t epoch_offset;

        /* The partition's state in the leader's fetch session. */
        bool is_in_session;
        int64_t sent_offset;
        int32_t sent_leader_epoch, sent_epoch;
};

struct kafka_source {
        struct source source;
        struct kafka_dialer dialer;
        struct address *seeds;
        size_t n_seeds;
        struct list brokers;
        struct map topics_by_id;
        struct map groups;
        struct connection control, locator;
        size_t n_control_moves, n_locator_moves;
        struct batch_list batches;
};

static inline struct kafka_source *kafka_source_of(struct source *s) {
        return (struct kafka_source *) s;
}
static inline struct kafka_topic *kafka_topic_of(struct source_topic *t) {
        return (struct kafka_topic *) t;
}

/* ---- client.c ---- */

/* Waits for the end of a call. Returns its result, with the reason in source.error. */
int kafka_client_wait(struct kafka_source *k, struct connection *c, usec_t deadline_usec);
/* Calls any broker on k->control, and moves to the next one after a failure. */
int kafka_client_call(struct kafka_source *k,
                      enum wire_request request,
                      const struct wire_message *body,
                      usec_t deadline_usec);
/* Repeats @attempt while it returns -ENOTCONN, until source.timeout_usec has passed. */
int client_retry(struct kafka_source *k,
                 int (*attempt)(struct kafka_source *k, usec_t deadline_usec, void *userdata),
                 void *userdata);
/* Starts to look for new leaders, unless that is in progress. */
void client_locate(struct kafka_source *k);
struct kafka_broker *client_broker(struct kafka_source *k, int32_t id);

/* ---- metadata.c ---- */

int metadata_refresh(struct source *s);
/* Updates the brokers and the leaders. Returns false if the response is not usable. */
bool metadata_apply(struct kafka_source *k, const struct wire_message *m);
int metadata_compare_id(const void *key, const struct map_node *n);
/* Finds a topic that is not gone by its name, or by its id if the name is empty. */
struct kafka_topic *metadata_topic(struct kafka_source *k, const struct wire_topic *t);
/* Returns NULL unless @t has that partition, and @b leads it or is NULL. @t may be NULL. */
struct kafka_partition *
metadata_partition(struct kafka_topic *t, int32_t number, const struct kafka_broker *b);
/* Whether both have an id, and the ids differ. During an upgrade, only some brokers report ids. */
bool metadata_is_recreated(const struct kafka_topic *t, const struct wire_topic *w);
void metadata_set_problem(struct kafka_topic *t, const char *problem);

/* ---- settings.c ---- */

/* Sets t->settings, t->configs and t->ignored. Return: 0; -ENOMEM. */
int settings_map(struct source_topic *t, const struct wire_config *configs, size_t n);

/* ---- offsets.c ---- */

/* Collects the partitions of a request under their topics. */
struct topic_list {
        struct wire_topic *topics;
        struct wire_partition *partitions;
        int32_t *numbers;
        size_t n_topics, n;
        const struct source_topic *last;
};
/* Makes room for @n partitions. */
bool topic_list_init(struct topic_list *l, struct arena *a, size_t n);
struct wire_partition *topic_list_add(struct topic_list *l, const struct kafka_partition *p);

/* Starts a ListOffsets call on the lane. Returns false if no partition needs one. */
bool offsets_ask(struct kafka_broker *b, enum lane lane);
/* Takes the response, and suspends the partitions that have failed. Returns whether any has succeeded. */
bool offsets_take(struct kafka_broker *b, enum lane lane);
int offsets_refresh(struct source *s);

/* ---- fetch.c ---- */

void fetch_init(struct kafka_broker *b);
void fetch_wake(struct source *s);

/* ---- groups.c ---- */

void kafka_groups_init(struct kafka_source *k);
void kafka_groups_done(struct kafka_source *k);
int groups_list(struct source *s, source_group_offset_t on_offset, void *userdata);
