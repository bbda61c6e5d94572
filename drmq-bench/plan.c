/* SPDX-License-Identifier: Apache-2.0 */

/* The verbs and options, and their defaults. */

#include "drmq-bench/plan.h"

#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/rate.h"
#include "cli/verbs.h"

#define MESSAGE_BYTES_MAX (UINT64_C(8) << 20)
#define CONNECTIONS_MAX 10000u
#define IN_FLIGHT_MAX 1000000u
#define MEMBER_WINDOW_MAX 65536u
#define WINDOW_BYTES_DEFAULT (UINT64_C(4) << 20)
#define WINDOW_BYTES_MAX (UINT64_C(512) << 20)
#define INTERVAL_MIN_USEC (10 * USEC_PER_MSEC)

enum {
        ARG_PRODUCERS = OPTION_LONG(0),
        ARG_CONSUMERS,
        ARG_SIZE,
        ARG_RATE,
        ARG_IN_FLIGHT,
        ARG_DURATION,
        ARG_WARMUP,
        ARG_INTERVAL,
        ARG_LINGER,
        ARG_BATCH,
        ARG_NODE,
        ARG_BATCH_ACKS,
        ARG_DEADLINE,
        ARG_PROGRESS,
        ARG_NO_PROGRESS,
        ARG_JSON,
        ARG_TABLE,
        ARG_TIMEOUT,
};

static const struct option_spec options[] = {
        { 'n', "count", "N", "stop after N messages", NULL },
        { ARG_DURATION, "duration", "TIME", "stop after TIME", NULL },
        { ARG_INTERVAL, "interval", "TIME", "also report the rate of each period of TIME", NULL },
        { ARG_PROGRESS, "progress", NULL, "show progress, even if stderr is not a terminal", NULL },
        { ARG_NO_PROGRESS, "no-progress", NULL, "do not show progress", NULL },
        { ARG_JSON, "json", NULL, "print the result as one JSON object", NULL },
        { ARG_TABLE, "table", NULL, "print units, even in a pipe", NULL },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", NULL },
        OPTIONS_TLS,
        OPTIONS_LOGIN,
        { ARG_TIMEOUT,
          "timeout",
          "TIME",
          "give up after TIME without progress (default 30s)",
          NULL },
        OPTIONS_COMMON,
};

/* clang-format off */
#define OPTION_SIZE { "size", "SIZE", "the size of a message (default 100)", .id = ARG_SIZE }
#define OPTION_PRODUCERS { "producers", "N", "send on N connections (default 1)", .id = ARG_PRODUCERS }
#define OPTION_CONSUMERS { "consumers", "N", "receive on N connections", .id = ARG_CONSUMERS }
#define OPTION_RATE { "rate", "RATE", "send on a fixed schedule, such as 5000/s", .id = ARG_RATE }
#define OPTION_IN_FLIGHT { "in-flight", "N", "allow N unacknowledged messages per connection", .id = ARG_IN_FLIGHT }
#define OPTION_WARMUP { "warmup", "TIME", "run for TIME before measuring", .id = ARG_WARMUP }
#define OPTION_LINGER { "linger", "TIME", "wait up to TIME for a batch to fill", .id = ARG_LINGER }
#define OPTION_BATCH { "batch", "SIZE", "the maximum size of a batch (default 256K)", .id = ARG_BATCH }
#define OPTION_NODE { "node", "ID", "read from this node", .id = ARG_NODE }
/* clang-format on */
#define SENDING_OPTIONS OPTION_SIZE, OPTION_RATE, OPTION_IN_FLIGHT, OPTION_LINGER, OPTION_BATCH

static const struct verb_option send_options[] = {
        SENDING_OPTIONS,
        OPTION_PRODUCERS,
        OPTION_WARMUP,
        {},
};

static const struct verb_option recv_options[] = {
        OPTION_CONSUMERS,
        OPTION_NODE,
        {},
};

static const struct verb_option latency_options[] = {
        SENDING_OPTIONS, OPTION_PRODUCERS, OPTION_WARMUP, OPTION_CONSUMERS, OPTION_NODE, {},
};

static const struct verb_option queue_options[] = {
        OPTION_CONSUMERS,
        OPTION_IN_FLIGHT,
        { "batch-acks", NULL, "acknowledge once per poll, not per message", .id = ARG_BATCH_ACKS },
        {},
};

static const struct verb_option failover_options[] = {
        SENDING_OPTIONS,
        { "deadline",
          "TIME",
          "count acknowledgements within TIME (default 1s)",
          .id = ARG_DEADLINE },
        {},
};

static const struct verb verbs[] = {
        [WORKLOAD_SEND] = { "send",
                            "TOPIC",
                            "measure throughput and the time to acknowledgement",
                            .example = "send bench --producers 200 --in-flight 1 --size 50",
                            .details =
                                    "Runs for 10 seconds by default. The messages stay in the topic.",
                            .options = send_options },
        [WORKLOAD_RECV] = { "recv",
                            "TOPIC",
                            "measure how fast a topic is read",
                            .example = "recv bench",
                            .details =
                                    "Each consumer reads the whole topic. Fill it with send first.",
                            .options = recv_options },
        [WORKLOAD_LATENCY] = { "latency",
                               "TOPIC",
                               "measure the time from publish to delivery",
                               .example = "latency bench --rate 5000/s",
                               .details =
                                       "Sends 1000 messages per second for 10 seconds by default. With --consumers, the members of a temporary group receive them.",
                               .options = latency_options },
        [WORKLOAD_QUEUE] = { "queue",
                             "TOPIC",
                             "measure how fast a group acknowledges a topic",
                             .example = "queue bench --consumers 8 --in-flight 100",
                             .details =
                                     "The members of a temporary group share the messages that are in the topic. Fill it with send first.",
                             .options = queue_options },
        [WORKLOAD_FAILOVER] = { "failover",
                                "TOPIC",
                                "measure stalls while you stop nodes; check for loss",
                                .example = "failover bench --duration 10min",
                                .details =
                                        "Sends 1000 messages per second for a minute by default, and then reads them back. It does not stop any node itself.",
                                .options = failover_options },
        {},
};

static const struct program program = {
        .name = "drmq-bench",
        .usage = "[OPTION]... VERB TOPIC",
        .summary =
                "Measure the throughput and latency of a cluster. Use a topic that holds\nnothing else.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .groups = &(const struct verb_group){ "Verbs", .tables = { verbs } },
        .n_groups = 1,
};

static int parse_positive_duration(const struct options *o, const char *value, usec_t *ret) {
        const int r = options_duration(o, value, ret);

        if (r >= 0 && *ret == 0)
                return options_error(o, "Option --%s must be longer than 0", o->current->name);
        return r;
}

static int parse_option(const struct options *o, int id, const char *value, struct plan *p) {
        switch (id) {
        case ARG_SIZE:
                return options_size(o, value, 0, MESSAGE_BYTES_MAX, &p->size);
        case ARG_PRODUCERS:
                return options_uint(o, value, 1, CONNECTIONS_MAX, &p->n_producers);
        case ARG_CONSUMERS:
                return options_uint(o, value, 1, CONNECTIONS_MAX, &p->n_consumers);
        case ARG_RATE:
                return options_rate(o, value, &p->rate);
        case ARG_IN_FLIGHT:
                return options_uint(o, value, 1, IN_FLIGHT_MAX, &p->in_flight);
        case ARG_WARMUP:
                return options_duration(o, value, &p->warmup_usec);
        case ARG_LINGER:
                return options_duration(o, value, &p->linger_usec);
        case ARG_BATCH:
                return options_size(o, value, 1024, MESSAGE_BYTES_MAX, &p->batch_bytes);
        case ARG_NODE:
                return options_uint(o, value, 1, UINT32_MAX, &p->node_id);
        case ARG_BATCH_ACKS:
                p->acks_in_batches = true;
                return 0;
        case ARG_DEADLINE:
                return parse_positive_duration(o, value, &p->deadline_usec);
        case 'n':
                return options_uint(o, value, 1, INT64_MAX, &p->count);
        case ARG_DURATION:
                return parse_positive_duration(o, value, &p->duration_usec);
        case ARG_INTERVAL:
                return parse_positive_duration(o, value, &p->interval_usec);
        case ARG_PROGRESS:
        case ARG_NO_PROGRESS:
                p->progress = id == ARG_PROGRESS ? PROGRESS_ALWAYS : PROGRESS_NEVER;
                return 0;
        case ARG_JSON:
        case ARG_TABLE:
                p->form = id == ARG_JSON ? OUTPUT_JSON : OUTPUT_TABLE;
                return 0;
        case 'b':
                p->brokers = value;
                return 0;
        case ARG_TIMEOUT:
                return parse_positive_duration(o, value, &p->timeout_usec);
        default:
                assert(false);
                return -EINVAL;
        }
}

static void set_defaults(const struct options *o, struct plan *p) {
        const enum workload w = p->workload;

        p->is_shared = w == WORKLOAD_QUEUE || (w == WORKLOAD_LATENCY && p->n_consumers > 0);
        if (p->n_consumers == 0 && w != WORKLOAD_SEND && w != WORKLOAD_FAILOVER)
                p->n_consumers = 1;
        if (w == WORKLOAD_RECV || w == WORKLOAD_QUEUE)
                return;

        p->n_producers = MAX(p->n_producers, UINT64_C(1));
        if (p->rate == 0 &&
            (w == WORKLOAD_FAILOVER || (w == WORKLOAD_LATENCY && p->in_flight == 0)))
                p->rate = 1000;
        p->has_default_window = p->in_flight == 0;
        if (p->in_flight == 0)
                p->in_flight =
                        MAX(WINDOW_BYTES_DEFAULT / MAX(p->size, UINT64_C(100)) / p->n_producers,
                            UINT64_C(1));
        if (!options_has(o, ARG_LINGER) && w == WORKLOAD_SEND && p->rate == 0 && p->in_flight > 1)
                p->linger_usec = 5 * USEC_PER_MSEC;
        if (!options_has(o, ARG_DURATION) && !options_has(o, 'n'))
                p->duration_usec = w == WORKLOAD_FAILOVER ? USEC_PER_MINUTE : 10 * USEC_PER_SEC;
}

static int check(const struct options *o, const struct plan *p) {
        static const int exclusive[][2] = { { ARG_JSON, ARG_TABLE },
                                            { ARG_PROGRESS, ARG_NO_PROGRESS },
                                            { ARG_WARMUP, 'n' } };

        for (size_t i = 0; i < ELEMENTSOF(exclusive); i++)
                if (options_exclude(o, exclusive[i][0], exclusive[i][1]) < 0)
                        return -EINVAL;
        if (!topic_name_is_valid(p->topic))
                return options_error(
                        o, "'%s' is not a valid topic name: " TOPIC_NAME_RULE, p->topic);
        if (p->size < STAMP_BYTES &&
            (p->workload == WORKLOAD_LATENCY || p->workload == WORKLOAD_FAILOVER))
                return options_error(
                        o, "%s needs a --size of at least %u bytes", p->verb, STAMP_BYTES);
        if (p->is_shared && p->node_id > 0)
                return options_error(
                        o, "--node cannot be used with --consumers: a group reads from the leader");
        if (p->workload == WORKLOAD_QUEUE && p->in_flight > MEMBER_WINDOW_MAX)
                return options_error(
                        o, "queue allows an --in-flight of at most %u", MEMBER_WINDOW_MAX);
        if (p->n_producers > 0 && p->in_flight * p->size > WINDOW_BYTES_MAX)
                return options_error(o, "--in-flight times --size must not exceed 512M");
        if (p->interval_usec < INTERVAL_MIN_USEC)
                return options_error(o, "Option --interval must be at least 10ms");
        return 0;
}

int plan_parse(int argc, char **argv, struct plan *ret) {
        struct plan p = {
                .size = 100,
                .count = COUNT_UNLIMITED,
                .duration_usec = USEC_INFINITY,
                .interval_usec = USEC_INFINITY,
                .deadline_usec = USEC_PER_SEC,
                .timeout_usec = CONNECT_TIMEOUT_USEC,
                .progress = PROGRESS_ON_TERMINAL,
        };
        const struct verb *verb;
        const char *value;
        struct options o;
        size_t n_args;
        char **args;
        int id, r;

        options_init(&o, &program, argc, argv);
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value, &p);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;
        r = verbs_find(&o, &verb, &args, &n_args);
        if (r < 0)
                return r;

        p.workload = (enum workload)(verb - verbs);
        p.verb = verb->name;
        p.topic = args[0];
        set_defaults(&o, &p);
        *ret = p;
        return check(&o, &p);
}
