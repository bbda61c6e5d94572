/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The inside of the consumer, for the files of this folder named consumer-… only. A `subscription`
 * resolves a topic; a `source` is a partition that is read; a `feed` is a node that sources are
 * read from; a `chunk` is a batch that has been fetched and verified; a `fetch` is a request under
 * way.
 *
 *  I1  A source is in one of three places: its feed's `idle` (may be fetched), `delayed` (after a
 *      while), or in none, because it is being fetched, rests, or has ended. A fetch names each of its
 *      sources, and each of them names it.
 *  I2  position <= offset of what its chunks still hold < fetch_offset.
 *  I3  What was handed out by the last take stays: chunks that are done with wait in `spent` until
 *      the next one.
 *  I4  buffered_bytes is the sum of all chunks that are not spent.
 *  I5  Nothing of an answer is used that was not checked: sizes against the body, partitions
 *      against what was asked for, batches by their checksum, offsets against where the source
 *      stands.
 *  I6  A source is in `ready` if and only if it has chunks and is not paused.
 */

#include "base/map.h"
#include "base/text/parse.h"
#include "client/consumer.h"
#include "client/long-poll.h"

struct source;
struct subscription;
struct feed;

struct chunk {
        struct list link;
        struct source *source;
        struct slice bytes;
        struct batch_view view;
        struct batch_iterator iterator;
        bool has_iterator;
        uint64_t first_offset; /* the node has passed over the messages before it as deleted */
        int64_t not_before_ms, expires_at_ms;
        uint8_t priority;
};

struct fetch {
        struct list link;
        struct session_request requests[CONSUMER_CHAIN_MAX]; /* without a chain, only the first */
        unsigned n_requests;                                 /* in flight */
        uint64_t chain; /* core/service/fetch-chain.h; 0: none */
        unsigned depth; /* of a chain: the number of requests to keep in flight */
        struct consumer *consumer;
        struct feed *feed;
        struct session *session;
        usec_t due_usec;     /* it is answered by then, whatever comes */
        uint32_t session_id; /* of the node's fetch session; 0: none */
        bool is_changed;     /* a source has left or lags, so the session is not continued */
        size_t n_behind;     /* sources that are known to have more messages */
        struct list served;  /* the sources that have received batches */
        struct map by_id;    /* the sources */
        size_t n;
        size_t turn;              /* the source that the next request lists first */
        size_t last;              /* that the answer had something of */
        size_t n_allocated;
        struct source *sources[] _counted_by_(
                n_allocated); /* NULL: it is not wanted for this one any more */
};

struct feed {
        struct list link;
        struct consumer *consumer;
        uint64_t node_id; /* 0: whoever answers */
        struct list idle;
        unsigned n_fetches;
        struct long_poll poll;
        size_t response_bytes;         /* of the last response */
        struct io_timer silence_timer; /* is the node still there? */
        usec_t silence_usec;           /* when that is looked at */
        usec_t slow_until_usec;        /* the node has said that it is slow, so others come first */
};

struct source {
        struct list link;     /* consumer->sources */
        struct list of_topic; /* subscription->sources */
        struct map_node by_number;
        struct list in_state; /* idle or delayed (I1) */
        struct list in_ready; /* it has chunks */
        struct list in_taken; /* the last take handed something of it out */
        struct subscription *subscription;
        uint32_t number;
        uint64_t id;
        uint64_t shard;
        uint64_t commit_shard; /* the same when its commit was sent */
        struct feed *feed;
        usec_t failing_usec;      /* since when its one node cannot be reached; 0: it can */
        usec_t refused_usec;      /* since when it answers that others serve it; 0: it does not */
        uint64_t tried_leader;    /* by source_prefer_leader() */
        uint64_t position;        /* next to be handed out */
        uint64_t position_before; /* the same before the last take */
        uint64_t committed;
        uint64_t commit_limit; /* one more than the next commit may name; 0: no limit */
        uint64_t start_offset; /* nothing before it was handed out */
        uint64_t group_offset; /* that the group has committed, as far as known; UINT64_MAX: none */
        uint64_t fetch_offset;
        uint64_t reached_offset; /* by reading: so much was there */
        usec_t denied_usec;      /* since when a leader says that it is not; 0: none does */
        uint64_t end_offset;     /* so much there was when its leader was asked */
        uint64_t
                resume_offset; /* where to go on after `error` has been told; UINT64_MAX: nowhere */
        struct fetch *fetch;
        size_t slot;
        struct map_node in_fetch;
        struct list in_served;
        bool is_behind; /* it counts in fetch->n_behind */
        struct list chunks;
        size_t buffered_bytes;
        /* it begins here because that was the first there is, and goes with it as long as nothing
         * has been handed out; UINT64_MAX: it begins where it was told to */
        uint64_t begin_offset;
        unsigned n_refused; /* by replicas that do not serve it for now */
        /* Replicas that said that what comes next is damaged there: how many, of which offset, and the
         * first good one behind it that any of them names (0: none). */
        size_t n_damaged;
        uint64_t damaged_offset;
        uint64_t good_offset;
        bool is_resolved;
        bool has_end;    /* it is read up to there */
        bool is_ahead;   /* of the node that has just answered */
        bool is_cut_off; /* that node: nothing may come to it for a while */
        bool has_ended;
        bool is_resting;
        bool is_paused;
        bool is_deleted; /* it has no position any more */
        int error;       /* to be told */
        char *text;
};

enum subscription_state {
        SUBSCRIPTION_METADATA,
        SUBSCRIPTION_WAITING, /* for a topic that does not exist */
        SUBSCRIPTION_POSITIONS,
        SUBSCRIPTION_OFFSETS,
        SUBSCRIPTION_READING,
        SUBSCRIPTION_FAILED,
};

/* What is known of a partition before it is read. */
struct bounds {
        uint64_t position; /* the group's; UINT64_MAX: none */
        uint64_t begin, end, at_time;
};

struct subscription {
        struct list link;
        struct map_node by_topic; /* consumer->topics, as long as it is in the list */
        struct list sources;
        struct map by_number; /* the same sources */
        struct consumer *consumer;
        char *topic;
        uint32_t *wanted; /* NULL: all */
        size_t n_wanted;
        enum consumer_from from;
        int64_t value;
        uint64_t *starts; /* by partition number; they override the two fields above */
        size_t n_starts;
        enum subscription_state state;
        bool was_read;      /* has been READING: what comes now are later partitions */
        bool is_late;       /* was not there: it is waited for, whatever becomes of single calls */
        bool is_sure;       /* of its partitions: roster_is_sure() */
        bool is_told;       /* its result was asked for, and was not an error */
        bool wants_log_end; /* instead of the last stable offset */
        struct call call;
        struct io_timer timer;
        struct source **resolving;
        size_t n_resolving;
        struct bounds *bounds; /* of those */
        /* The call under way is about so many of them, by their places, all of one shard. */
        size_t *run;
        size_t n_run;
        uint64_t run_shard;
        int error;
        char text[CALL_TEXT_MAX];
};

struct consumer {
        struct roster *roster;
        struct io *io;
        struct consumer_config config;
        char *group;
        struct roster_watch watch;
        struct list subscriptions;
        struct map topics;
        struct list sources;
        struct list feeds;
        struct list delayed, ready, taken;
        struct list spent;
        struct list retired; /* subscriptions whose names what was handed out still borrows */
        struct list fetches;
        struct io_timer delay_timer;
        usec_t replicas_usec; /* from then on it may be asked again where replicas are */
        size_t buffered_bytes;
        unsigned n_ahead; /* requests of chains, besides the first of each */
        size_t unpacked_bytes; /* of what is spent and had to be decompressed: kept until the next take */
        struct consumer_message *messages;
        size_t n_messages, n_messages_allocated;
        bool has_released;
        struct codec_context *codec;
        struct call commit;
        struct source **committing; /* NULL: it has gone meanwhile */
        uint64_t *commit_offsets;
        size_t n_committing;
        uint64_t commit_shard; /* of the call under way: one shard after the other */
        bool commits_anyway;   /* also where somebody else has committed something since */
        int commit_result;
        struct io_timer commit_timer; /* the next automatic one */
        usec_t commit_due_usec;       /* when that is */
        usec_t committed_usec;        /* when the last one began */
        bool is_commit_told;          /* by consumer_take(), where it fails */
        int commit_error;             /* to be told */
        char commit_text[CALL_TEXT_MAX];
        struct call renewal;
        struct io_timer renew_timer;
        uint64_t renewed_shard; /* the last one of this round */
        size_t n_errors;        /* sources that have one to tell */
        size_t n_failed;        /* subscriptions whose failure is to be told by consumer_take() */
        bool is_end_told;       /* the last take had nothing but the end to say */
        int last_error;         /* told; told again where nothing is left to be read */
        char text[CALL_TEXT_MAX];
};

/* The words of consumer_error(). */
void consumer_say(struct consumer *k, const char *format, ...) _printf_(2, 3);

/* consumer-source.c: partitions, and the chunks of them. */

/* @p: what the node says of it. */
struct source *source_new(struct subscription *sub, const Drmq__Proto__Partition *p);
void source_free(struct source *s);
int source_compare_number(const void *key, const struct map_node *n);
/* NULL: there is none. */
struct source *source_find(const struct consumer *k, const char *topic, uint32_t number);
/* Reads from @offset on; what was fetched of it is of no use. */
void source_start(struct source *s, uint64_t offset);
/* Puts it where it belongs (I1). */
void source_place(struct source *s);
void source_delay(struct source *s);
void source_leave_fetch(struct source *s);
/* Puts it into `ready`, or takes it out (I6). */
void source_set_ready(struct source *s);
/* Not there: @offset. Where that is no error it goes on from somewhere else. */
void source_on_out_of_range(struct source *s, uint64_t offset, uint64_t begin, uint64_t end);
/* A batch that ends at @offset is done with. */
void source_pass(struct source *s, uint64_t offset);
/* It rests. @resume_offset: where to go on when that has been told; UINT64_MAX: nowhere. */
void source_fail(struct source *s, int error, uint64_t resume_offset, const char *format, ...)
        _printf_(4, 5);
void source_clear_error(struct source *s);
void source_drop_chunks(struct source *s);

/* Hands out of one chunk, up to @n_max messages in all. Return: 1 it is used up; 0 more is in it;
 * negative: it is bad. */
int chunk_take(struct chunk *c, size_t n_max);
/* Done with, but what it held may have been handed out (I3). */
void chunk_spend(struct chunk *c);
void chunk_free(struct chunk *c);

/* consumer-subscription.c: from topics to partitions and offsets. */

int subscription_compare_topic(const void *key, const struct map_node *n);

/* Begins to resolve it. Return: 0; -ENOMEM. */
int subscription_new(struct consumer *k,
                     const char *topic,
                     const uint32_t *partitions,
                     size_t n,
                     enum consumer_from from,
                     int64_t value);
void subscription_free(struct subscription *s);
struct subscription *subscription_find(const struct consumer *k, const char *topic);
/* Are its partitions still what they were? Nothing happens where something is being asked
 * already. */
void subscription_ask_metadata(struct subscription *s, uint64_t target);

/* consumer-feed.c: which node a source is read from. */

/* Gives it a feed, where it has none or @is_other. Return: 0; -ENOMEM; -EAGAIN there is none now. */
int source_choose(struct source *s, bool is_other);
/* Its node cannot be asked, or does not want to be: it goes on elsewhere, or after a while. */
void source_move(struct source *s);
/* It has caught up with its distant node. Moves it to the leader, unless that was tried or is not wanted. */
void source_prefer_leader(struct source *s);
/* Moves the sources whose node only relays their fetches. Such a node never refuses them. */
void subscription_leave_relays(struct subscription *sub);
/* How many nodes it may be read from. */
size_t source_n_choices(const struct source *s);
/* Moves the sources that had to leave the consumer's rack back to it, if a replica there works.
 * Returns true if one there is still failing. A connection to it is then being attempted. */
bool subscription_return_to_rack(struct subscription *sub);
/* Whether it is read from one node only, which has a replica. */
bool source_keeps_node(const struct source *s);
/* Nodes come and go: all sources whose node cannot be reached move. */
void consumer_look(struct consumer *k);
/* Where it reads from now. NULL: not yet. */
struct session *feed_session(struct feed *f, bool *ret_is_failing);
void feed_free(struct feed *f);

/* consumer-fetch.c: requests. */

void on_feed_silence(struct io_timer *t, void *userdata);

/* Asks for all that may be asked for, of each node in one request. */
void consumer_pump(struct consumer *k);
void consumer_drop_fetches(struct consumer *k);

/* consumer-commit.c: positions. */

void consumer_init_commit(struct consumer *k);
void consumer_drop_commit(struct consumer *k);
/* Positions have moved: an automatic commit is due some time. */
void consumer_plan_commit(struct consumer *k);
void consumer_forget_commit_of(struct source *s);

/* consumer-renew.c: keeps the committed offsets from expiring. */

void consumer_renew_start(struct consumer *k);
void consumer_renew_stop(struct consumer *k);
