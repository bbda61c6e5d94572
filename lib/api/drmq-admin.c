/* SPDX-License-Identifier: Apache-2.0 */

/* Administration: topics, offsets, status, configuration. Each function is a call or two, whose
 * answers become structs of drmq.h. */

#include <inttypes.h>

#include "api/api.h"
#include "api/changes.h"
#include "api/queues.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/guessed-group.h"
#include "base/text/format.h"
#include "base/text/parse.h"

/* How many topics one request makes. */
#define TOPICS_PER_REQUEST 10000u
#define REPLICAS_MAX 7u

/* Return: 0, or what the error comes to, said. */
static int client_check(drmq_client *c, const char *what, const Drmq__Proto__Error *e) {
        if (!e || e->code == DRMQ_ERROR_NONE)
                return 0;

        client_say(c, "%s: %s", what, e->text && e->text[0] ? e->text : drmq_error_text(e->code));
        return drmq_error_to_errno(e->code);
}

int client_check_topic_name(drmq_client *c, const char *name) {
        if (name && topic_name_is_valid(name))
                return 0;

        client_say(c, "\"%.249s\" is not a valid topic name: " TOPIC_NAME_RULE, name ?: "");
        return -EINVAL;
}

/* ---- Making and removing ---- */

/* Where new topics go. All zero means the default. */
struct results {
        drmq_client *client;
        const char *const *names;
        size_t n;
        bool if_missing;
        Drmq__Proto__TopicSetting **settings;
        size_t n_settings;
        int *results;
        int first; /* error */
        /* What an answer says where an attempt before, whose answer was lost, has done it; and of which
         * topics this one did. */
        enum drmq_error repetition;
        size_t *repeated;
        size_t n_repeated;
};

static void results_fail(struct results *rs, size_t i, const Drmq__Proto__Error *e) {
        if (rs->first == 0)
                rs->first = client_check(rs->client, rs->names[i], e);
        if (rs->results)
                rs->results[i] = drmq_error_to_errno(e->code);
}

static int take_results(struct results *rs, size_t n, Drmq__Proto__TopicResult *const *topics) {
        if (n != rs->n)
                return client_no_sense(rs->client);

        for (size_t i = 0; i < n; i++) {
                const Drmq__Proto__Error *e = topics[i]->error;

                if (!streq(topics[i]->name, rs->names[i]))
                        return client_no_sense(rs->client);
                if (rs->results)
                        rs->results[i] = 0;
                if (!e || e->code == DRMQ_ERROR_NONE)
                        continue;
                if (rs->client->is_in_doubt && e->code == rs->repetition)
                        rs->repeated[rs->n_repeated++] = i;
                else
                        results_fail(rs, i, e);
        }
        return 0;
}

static int on_created(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__TopicCreateResponse *m = (const void *) answer;
        struct results *rs = userdata;

        if (r < 0 && m->n_topic != rs->n)
                return r;
        r = take_results(rs, m->n_topic, m->topic);
        return r < 0 ? r : 0;
}

struct looked_up {
        struct results *results;
        uint32_t n_partitions;
};

/* Whether they are what was to be made. */
static int on_looked_up(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        Drmq__Proto__Error e = DRMQ__PROTO__ERROR__INIT;
        const struct looked_up *l = userdata;
        struct results *rs = l->results;

        if (r < 0)
                return r;
        if (m->n_topic != rs->n_repeated)
                return client_no_sense(rs->client);
        e.code = DRMQ_ERROR_TOPIC_EXISTS;
        for (size_t i = 0; i < m->n_topic; i++)
                if (!m->topic[i]->error && l->n_partitions != 0 &&
                    m->topic[i]->n_partition != l->n_partitions)
                        results_fail(rs, rs->repeated[i], &e);
        return 0;
}

static int check_repeated(struct results *rs, uint32_t n_partitions) {
        _cleanup_(mem_freep) char **names = new (char *, rs->n_repeated);
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        struct looked_up l = { .results = rs, .n_partitions = n_partitions };

        if (!names)
                return client_no_memory(rs->client);
        for (size_t i = 0; i < rs->n_repeated; i++)
                names[i] = (char *) rs->names[rs->repeated[i]];
        m.topic = names;
        m.n_topic = rs->n_repeated;
        return client_call_to(
                rs->client, ROSTER_SHARD_METADATA, FRAME_METADATA, &m, on_looked_up, &l);
}

static int create_some(struct results *rs, uint32_t n_partitions, struct topic_options where) {
        _cleanup_(mem_freep) Drmq__Proto__NewTopic *topics = new (Drmq__Proto__NewTopic, rs->n);
        _cleanup_(mem_freep) Drmq__Proto__NewTopic **pointers =
                new (Drmq__Proto__NewTopic *, rs->n);
        _cleanup_(mem_freep) size_t *repeated = new (size_t, rs->n);
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        int r;

        if (!topics || !pointers || !repeated)
                return client_no_memory(rs->client);

        for (size_t i = 0; i < rs->n; i++) {
                drmq__proto__new_topic__init(&topics[i]);
                topics[i].name = (char *) rs->names[i];
                topics[i].partitions = n_partitions;
                topics[i].if_missing = rs->if_missing;
                topics[i].setting = rs->settings;
                topics[i].n_setting = rs->n_settings;
                if (where.with)
                        topics[i].with = (char *) where.with;
                topics[i].replicas = where.n_replicas;
                topics[i].is_rack_aware = where.is_rack_aware;
                pointers[i] = &topics[i];
        }
        m.topic = pointers;
        m.n_topic = rs->n;
        m.call = client_new_call(rs->client);
        rs->repetition = DRMQ_ERROR_TOPIC_EXISTS;
        rs->repeated = repeated;
        r = client_call(rs->client, FRAME_TOPIC_CREATE, &m, on_created, rs);
        return r < 0 || rs->n_repeated == 0 ? r : check_repeated(rs, n_partitions);
}

static int check_placement(drmq_client *c, struct topic_options where) {
        if (where.with)
                return client_check_topic_name(c, where.with);
        if (where.n_replicas > REPLICAS_MAX) {
                client_say(c, "a topic can have at most %u replicas", REPLICAS_MAX);
                return -EINVAL;
        }
        return 0;
}

static int on_level(int r, const ProtobufCMessage *answer, void *userdata) {
        drmq_client *c = userdata;

        if (r >= 0)
                roster_note_feature_level(
                        c->roster, ((const Drmq__Proto__MetadataResponse *) answer)->feature_level);
        return r;
}

/* Appends the config line of the guessed group (base/guessed-group.h), if the cluster supports it.
 * @packed comes from client_pack_settings(), which has left room for it. */
static int pack_guess(drmq_client *c, char *name, Drmq__Proto__TopicSetting **packed, size_t *n) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        int r = 0;

        /* If the known feature level is too low, ask again, because it may have risen since the
         * client connected. */
        m.topic = &name;
        m.n_topic = 1;
        if (roster_feature_level(c->roster) < GUESSED_GROUP_LEVEL)
                r = client_call(c, FRAME_METADATA, &m, on_level, c);
        if (r < 0 || roster_feature_level(c->roster) < GUESSED_GROUP_LEVEL)
                return r;
        packed[*n] = client_keep(c, sizeof(*packed[*n]));
        if (!packed[*n])
                return client_no_memory(c);
        drmq__proto__topic_setting__init(packed[*n]);
        packed[(*n)++]->config = (char *) GUESSED_GROUP_FIRST;
        return 0;
}

int client_topics_create(drmq_client *c,
                         const char *const *names,
                         size_t n,
                         uint32_t n_partitions,
                         bool if_missing,
                         struct topic_options where,
                         const struct drmq_topic_setting *settings,
                         size_t n_settings,
                         int *ret_results) {
        Drmq__Proto__TopicSetting **packed;
        int first = 0, r;

        assert_return(c, -EINVAL);
        assert_return(names || n == 0, -EINVAL);
        assert_return(settings || n_settings == 0, -EINVAL);

        client_forget(c);
        for (size_t i = 0; i < n; i++) {
                r = client_check_topic_name(c, names[i]);
                if (r < 0)
                        return r;
        }
        r = check_placement(c, where);
        if (r >= 0)
                r = client_pack_settings(
                        c, settings, &n_settings, where.group, where.is_sender, &packed);
        if (r >= 0 && n > 0 && where.has_tasks && !where.group)
                r = pack_guess(c, (char *) names[0], packed, &n_settings);
        if (r < 0)
                return r;

        for (size_t i = 0; i < n; i += TOPICS_PER_REQUEST) {
                struct results rs = {
                        .client = c,
                        .names = names + i,
                        .n = MIN(n - i, (size_t) TOPICS_PER_REQUEST),
                        .if_missing = if_missing,
                        .settings = packed,
                        .n_settings = n_settings,
                        .results = ret_results ? ret_results + i : NULL,
                };

                r = create_some(&rs, n_partitions, where);
                if (r >= 0)
                        r = rs.first;
                else
                        for (size_t k = 0; ret_results && k < rs.n; k++)
                                ret_results[i + k] = r;
                if (r < 0 && first == 0)
                        first = r;
        }
        return first;
}

_public_ int drmq_topics_create_configured(drmq_client *c,
                                           const char *const *names,
                                           size_t n,
                                           uint32_t n_partitions,
                                           bool if_missing,
                                           const char *with,
                                           const struct drmq_topic_setting *settings,
                                           size_t n_settings,
                                           int *ret_results) {
        const struct topic_options where = { .with = with };

        return client_topics_create(
                c, names, n, n_partitions, if_missing, where, settings, n_settings, ret_results);
}

_public_ int drmq_topics_create_replicated(drmq_client *c,
                                           const char *const *names,
                                           size_t n,
                                           uint32_t n_partitions,
                                           bool if_missing,
                                           uint32_t n_replicas,
                                           bool is_rack_aware,
                                           const struct drmq_topic_setting *settings,
                                           size_t n_settings,
                                           int *ret_results) {
        const struct topic_options where = { .n_replicas = n_replicas,
                                             .is_rack_aware = is_rack_aware };

        return client_topics_create(
                c, names, n, n_partitions, if_missing, where, settings, n_settings, ret_results);
}

_public_ int drmq_topics_create_with(drmq_client *c,
                                     const char *const *names,
                                     size_t n,
                                     uint32_t n_partitions,
                                     bool if_missing,
                                     const char *with,
                                     int *ret_results) {
        return drmq_topics_create_configured(
                c, names, n, n_partitions, if_missing, with, /* settings= */ NULL, 0, ret_results);
}

_public_ int drmq_topics_create(drmq_client *c,
                                const char *const *names,
                                size_t n,
                                uint32_t n_partitions,
                                bool if_missing,
                                int *ret_results) {
        return drmq_topics_create_with(
                c, names, n, n_partitions, if_missing, /* with= */ NULL, ret_results);
}

_public_ int
drmq_topic_create(drmq_client *c, const char *name, uint32_t n_partitions, bool if_missing) {
        return drmq_topics_create(c, &name, 1, n_partitions, if_missing, /* ret_results= */ NULL);
}

static int on_deleted(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__TopicDeleteResponse *m = (const void *) answer;
        struct results *rs = userdata;

        if (r < 0 && m->n_topic != rs->n)
                return r;
        r = take_results(rs, m->n_topic, m->topic);
        return r < 0 ? r : rs->first;
}

int client_topics_delete(
        drmq_client *c, const char *const *names, size_t n, uint64_t version, bool checks_letters) {
        Drmq__Proto__TopicDeleteRequest m = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        _cleanup_(mem_freep) size_t *repeated = new (size_t, n);
        _cleanup_(mem_freep) int *results = new0(int, n);
        struct results rs = {
                .client = c,
                .names = names,
                .n = n,
                .results = results,
                .repetition = DRMQ_ERROR_UNKNOWN_TOPIC,
                .repeated = repeated,
        };
        int r;

        assert_return(c, -EINVAL);

        client_forget(c);
        r = repeated && results ? client_check_topic_name(c, names[0]) : client_no_memory(c);
        if (r < 0)
                return r;
        m.name = (char **) names;
        m.n_name = n;
        m.version = &version;
        m.n_version = 1;
        m.checks_dead_letters = checks_letters;
        m.call = client_new_call(c);
        r = client_call(c, FRAME_TOPIC_DELETE, &m, on_deleted, &rs);
        return r == -ENOENT && rs.first == r ? results[0] : r;
}

int client_topic_delete(drmq_client *c, const char *name, uint64_t version) {
        return client_topics_delete(c, &name, 1, version, /* checks_letters= */ false);
}

_public_ int drmq_topic_delete(drmq_client *c, const char *name) {
        return client_topic_delete(c, name, /* version= */ 0);
}

_public_ int drmq_topic_set_partitions(drmq_client *c, const char *name, uint32_t n_partitions) {
        return drmq_topic_alter(c, name, n_partitions, /* settings= */ NULL, 0);
}

/* ---- Looking ---- */

/* Who is cut off may know less than others: so long somebody who knows is looked for. */
#define CURRENT_USEC USEC_PER_SEC

static int take_topic(drmq_client *c, const Drmq__Proto__Topic *t, struct drmq_topic_info *ret) {
        struct drmq_partition_info *partitions;
        char *name;

        name = client_keep_string(c, t->name);
        partitions = client_keep(c, t->n_partition * sizeof(struct drmq_partition_info));
        if (!name || !partitions)
                return client_no_memory(c);

        for (size_t i = 0; i < t->n_partition; i++) {
                if (t->partition[i]->number != i)
                        return client_no_sense(c);
                partitions[i].number = t->partition[i]->number;
                partitions[i].id = t->partition[i]->id;
                partitions[i].shard = t->partition[i]->shard;
                partitions[i].leader = t->partition[i]->leader_node_id;
        }
        ret->name = name;
        ret->created_ms = (int64_t) t->created_ms;
        ret->n_partitions = t->n_partition;
        ret->partitions = partitions;
        return 0;
}

static void take_settings(const Drmq__Proto__Topic *t, uint64_t ret[static TOPIC_SETTINGS]) {
        memset(ret, 0, TOPIC_SETTINGS * sizeof(ret[0]));
        for (size_t i = 0; i < t->n_setting; i++)
                if (t->setting[i]->tag < TOPIC_SETTINGS)
                        ret[t->setting[i]->tag] = t->setting[i]->value;
}

/* Returns the complete lines of the configs, or NULL if memory ran out. */
static const char *take_configs(drmq_client *c, const Drmq__Proto__Topic *t) {
        size_t n = t->configs.len > 0 ? strnlen((const char *) t->configs.data, t->configs.len) : 0;
        char *text;

        while (n > 0 && t->configs.data[n - 1] != '\n')
                n--;
        if (n == 0)
                return "";
        text = client_keep(c, n + 1);
        if (text)
                *(char *) mempcpy(text, t->configs.data, n) = '\0';
        return text;
}

static int on_topics(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        struct topics *ts = userdata;

        if (r < 0)
                return r;

        ts->topics = client_keep(ts->client, m->n_topic * sizeof(struct drmq_topic_info));
        ts->settings = client_keep(ts->client, m->n_topic * sizeof(ts->settings[0]));
        ts->configs = client_keep(ts->client, m->n_topic * sizeof(ts->configs[0]));
        if (!ts->topics || !ts->settings || !ts->configs)
                return client_no_memory(ts->client);
        ts->n = 0;
        for (size_t i = 0; i < m->n_topic; i++) {
                if (ts->is_for_reading && m->topic[i]->is_unreadable)
                        continue;
                r = client_check(ts->client, m->topic[i]->name, m->topic[i]->error);
                if (r >= 0)
                        r = take_topic(ts->client, m->topic[i], &ts->topics[ts->n]);
                if (r < 0)
                        return r;
                ts->configs[ts->n] = (struct topic_configs){
                        .text = take_configs(ts->client, m->topic[i]),
                        .version = m->topic[i]->version,
                        .disputed_settings = m->topic[i]->disputed_settings,
                };
                if (!ts->configs[ts->n].text)
                        return client_no_memory(ts->client);
                take_settings(m->topic[i], ts->settings[ts->n++]);
        }
        ts->is_current = m->is_current;
        return 0;
}

/* All that was there before the call; where nobody can say that, what the first one knew. */
static int ask_topics(drmq_client *c,
                      Drmq__Proto__MetadataRequest *m,
                      bool is_for_reading,
                      struct topics *ret) {
        const usec_t timeout_usec = c->timeout_usec;
        struct topics ts = { .client = c, .is_for_reading = is_for_reading };
        int r;

        m->current = true;
        *ret = ts;
        r = client_call(c, FRAME_METADATA, m, on_topics, ret);
        if (r < 0 || ret->is_current)
                return r;

        c->timeout_usec = MIN(timeout_usec, CURRENT_USEC);
        r = client_call_to(c, ROSTER_SHARD_METADATA, FRAME_METADATA, m, on_topics, &ts);
        c->timeout_usec = timeout_usec;
        if (r >= 0)
                *ret = ts;
        return r == -EAGAIN || r == -ETIMEDOUT || r == -ENOTCONN ? 0 : r;
}

static int ask_named(drmq_client *c, const char *name, bool with_configs, struct topics *ret) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        char *names[] = { (char *) name };
        int r;

        r = name ? client_check_topic_name(c, name) : 0;
        if (r < 0)
                return r;
        m.all = !name;
        m.configs = with_configs;
        m.topic = names;
        m.n_topic = name ? 1 : 0;
        r = ask_topics(c, &m, /* is_for_reading= */ false, ret);
        if (r >= 0 && name && (ret->n != 1 || !streq(ret->topics[0].name, name)))
                return client_no_sense(c);
        return r;
}

int client_ask_topics(drmq_client *c, const char *name, struct topics *ret) {
        return ask_named(c, name, /* with_configs= */ false, ret);
}

int client_ask_queues(drmq_client *c, const char *name, struct topics *ret) {
        return ask_named(c, name, /* with_configs= */ true, ret);
}

_public_ int
drmq_topics_readable(drmq_client *c, const struct drmq_topic_info **ret, size_t *ret_n) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        struct topics ts;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        client_forget(c);
        m.all = true;
        r = ask_topics(c, &m, /* is_for_reading= */ true, &ts);
        if (r < 0)
                return r;

        *ret = ts.topics;
        *ret_n = ts.n;
        return 0;
}

_public_ int drmq_topics_list(drmq_client *c, const struct drmq_topic_info **ret, size_t *ret_n) {
        struct topics ts;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        client_forget(c);
        r = client_ask_topics(c, /* name= */ NULL, &ts);
        if (r < 0)
                return r;

        *ret = ts.topics;
        *ret_n = ts.n;
        return 0;
}

/* One topic by name, without the numbers of its partitions. */
int client_find_topic(drmq_client *c, const char *name, struct drmq_topic_info **ret) {
        struct topics ts;
        int r;

        r = client_ask_topics(c, name ?: "", &ts);
        if (r >= 0)
                *ret = &ts.topics[0];
        return r;
}

/* Partitions of a topic that are asked about together: those of one shard, by their numbers. */
struct run {
        drmq_client *client;
        const struct drmq_topic_info *topic;
        uint64_t shard;
        size_t *numbers;
        size_t n;
        struct drmq_partition_info *partitions; /* what is to be filled in */
        struct drmq_offset_info *offsets;
        reader_visitor_t each_reader; /* may be NULL */
        void *userdata;
};

static void run_done(struct run *run) {
        mem_free(run->numbers);
}

static int run_init(struct run *run, drmq_client *c, const struct drmq_topic_info *topic) {
        *run = (struct run){
                .client = c,
                .topic = topic,
                .numbers = new (size_t, topic->n_partitions),
        };
        return run->numbers ? 0 : client_no_memory(c);
}

/* The first shard's, then those of the one behind it. Return: whether there are any. */
static bool run_next(struct run *run) {
        const struct drmq_topic_info *topic = run->topic;
        uint64_t shard = UINT64_MAX;
        bool is_first = run->n == 0;

        for (size_t i = 0; i < topic->n_partitions; i++)
                if (is_first || topic->partitions[i].shard > run->shard)
                        shard = MIN(shard, topic->partitions[i].shard);
        run->shard = shard;
        run->n = 0;
        for (size_t i = 0; i < topic->n_partitions; i++)
                if (topic->partitions[i].shard == shard)
                        run->numbers[run->n++] = i;
        return run->n > 0;
}

void client_take_partition(drmq_client *c,
                           const Drmq__Proto__PartitionStatus *s,
                           struct drmq_partition_info *p) {
        if (p->leader == 0) /* who was asked for the topic has no replica */
                p->leader = roster_leader(c->roster, p->shard);
        p->first_offset = s->first_offset;
        p->next_offset = s->next_offset;
        p->n_batches = s->n_batches;
        p->n_bytes = s->n_bytes;
        p->n_producers = s->n_producers;
        p->last_append_ms = s->last_append_ms;
}

static int on_described(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PartitionResponse *m = (const void *) answer;
        const struct run *run = userdata;

        if (r < 0)
                return r;
        if (m->n_partition != run->n)
                return client_no_sense(run->client);

        for (size_t i = 0; i < m->n_partition; i++) {
                const Drmq__Proto__PartitionStatus *s = m->partition[i];
                struct drmq_partition_info *p = &run->partitions[run->numbers[i]];

                r = client_check(run->client, run->topic->name, s->error);
                if (r < 0)
                        return r;
                if (s->partition_id != p->id)
                        return client_no_sense(run->client);
                client_take_partition(run->client, s, p);
                if (run->each_reader && !s->has_readers) {
                        client_say(run->client,
                                   "its groups are not known at the moment; try again");
                        return -EAGAIN;
                }
                for (size_t k = 0; run->each_reader && k < s->n_reader; k++)
                        run->each_reader(s->reader[k], run->userdata);
                if (run->each_reader && s->n_hidden_readers > 0)
                        run->each_reader(/* group= */ NULL, run->userdata);
        }
        return 0;
}

int client_topic_describe(drmq_client *c,
                          const char *name,
                          reader_visitor_t each_reader,
                          void *userdata,
                          const struct drmq_topic_info **ret) {
        Drmq__Proto__PartitionRequest m = DRMQ__PROTO__PARTITION_REQUEST__INIT;
        _cleanup_(run_done) struct run run = { 0 };
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        struct drmq_topic_info *topic;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        r = client_find_topic(c, name, &topic);
        if (r < 0)
                return r;
        r = run_init(&run, c, topic);
        if (r < 0)
                return r;
        run.partitions = (void *) topic->partitions; /* ours, kept above */
        run.each_reader = each_reader;
        run.userdata = userdata;
        m.readers = each_reader != NULL;

        ids = new (uint64_t, topic->n_partitions);
        if (!ids)
                return client_no_memory(c);
        m.partition_id = ids;
        while (run_next(&run)) {
                for (size_t i = 0; i < run.n; i++)
                        ids[i] = topic->partitions[run.numbers[i]].id;
                m.n_partition_id = run.n;
                r = client_call_to(c, run.shard, FRAME_PARTITION, &m, on_described, &run);
                if (r < 0)
                        return r;
        }

        *ret = topic;
        return 0;
}

_public_ int
drmq_topic_describe(drmq_client *c, const char *name, const struct drmq_topic_info **ret) {
        return client_topic_describe(c, name, /* each_reader= */ NULL, /* userdata= */ NULL, ret);
}

static int on_offsets(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__OffsetsResponse *m = (const void *) answer;
        const struct run *run = userdata;

        if (r < 0)
                return r;
        if (m->n_answer != run->n)
                return client_no_sense(run->client);

        for (size_t i = 0; i < m->n_answer; i++) {
                const struct drmq_partition_info *p = &run->topic->partitions[run->numbers[i]];

                r = client_check(run->client, run->topic->name, m->answer[i]->error);
                if (r < 0)
                        return r;
                if (m->answer[i]->partition_id != p->id)
                        return client_no_sense(run->client);
                run->offsets[run->numbers[i]] = (struct drmq_offset_info){
                        .partition = p->number,
                        .offset = m->answer[i]->offset,
                        .append_time_ms = m->answer[i]->append_time_ms,
                };
        }
        return 0;
}

static int offset_kind(enum drmq_from from) {
        switch (from) {
        case DRMQ_FROM_BEGINNING:
                return DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING;
        case DRMQ_FROM_END:
                return DRMQ__PROTO__OFFSET_KIND__OFFSET_END;
        case DRMQ_FROM_TIME:
                return DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME;
        default:
                return -EINVAL;
        }
}

int client_topic_offsets(drmq_client *c,
                         const struct drmq_topic_info *topic,
                         enum drmq_from from,
                         int64_t value,
                         bool is_uncommitted,
                         struct drmq_offset_info **ret) {
        Drmq__Proto__OffsetsRequest m = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        _cleanup_(mem_freep) Drmq__Proto__OffsetQuery **pointers = NULL;
        _cleanup_(mem_freep) Drmq__Proto__OffsetQuery *queries = NULL;
        _cleanup_(run_done) struct run run = { 0 };
        const int kind = offset_kind(from);
        int r;

        r = run_init(&run, c, topic);
        if (r < 0)
                return r;

        run.offsets = client_keep(c, topic->n_partitions * sizeof(struct drmq_offset_info));
        queries = new (Drmq__Proto__OffsetQuery, topic->n_partitions);
        pointers = new (Drmq__Proto__OffsetQuery *, topic->n_partitions);
        if (!run.offsets || !queries || !pointers)
                return client_no_memory(c);
        m.query = pointers;
        while (run_next(&run)) {
                for (size_t i = 0; i < run.n; i++) {
                        drmq__proto__offset_query__init(&queries[i]);
                        queries[i].partition_id = topic->partitions[run.numbers[i]].id;
                        queries[i].kind = (Drmq__Proto__OffsetKind) kind;
                        queries[i].time_ms = value;
                        queries[i].uncommitted = is_uncommitted;
                        pointers[i] = &queries[i];
                }
                m.n_query = run.n;
                r = client_call_to(c, run.shard, FRAME_OFFSETS, &m, on_offsets, &run);
                if (r < 0)
                        return r;
        }

        *ret = run.offsets;
        return 0;
}

_public_ int drmq_topic_offsets(drmq_client *c,
                                const char *name,
                                enum drmq_from from,
                                int64_t value,
                                const struct drmq_offset_info **ret,
                                size_t *ret_n) {
        struct drmq_offset_info *offsets;
        struct drmq_topic_info *topic;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);
        assert_return(offset_kind(from) >= 0, -EINVAL);

        client_forget(c);
        r = client_find_topic(c, name, &topic);
        if (r >= 0)
                r = client_topic_offsets(
                        c, topic, from, value, /* is_uncommitted= */ false, &offsets);
        if (r < 0)
                return r;

        *ret = offsets;
        *ret_n = topic->n_partitions;
        return 0;
}

/* ---- Status ---- */

struct status {
        drmq_client *client;
        struct drmq_node_info *info;
};

static int
take_shards(drmq_client *c, const Drmq__Proto__StatusResponse *m, struct drmq_node_info *info) {
        struct drmq_shard_info *shards =
                client_keep(c, m->n_shard * sizeof(struct drmq_shard_info));

        if (!shards)
                return client_no_memory(c);

        for (size_t i = 0; i < m->n_shard; i++) {
                const Drmq__Proto__ShardStatus *s = m->shard[i];

                shards[i] = (struct drmq_shard_info){
                        .shard = s->shard,
                        .role = client_keep_string(c, s->role),
                        .leader = s->leader_node_id,
                        .term = s->term,
                        .first_index = s->first_index,
                        .last_index = s->last_index,
                        .durable_index = s->durable_index,
                        .commit_index = s->commit_index,
                        .applied_index = s->applied_index,
                        .checkpoint_index = s->checkpoint_index,
                        .n_segments = s->n_segments,
                        .log_bytes = s->log_bytes,
                        .n_groups = s->n_groups,
                        .n_syncs = s->n_syncs,
                        .n_damaged_regions = s->n_damaged_regions,
                        .n_replayed = s->n_replayed,
                        .last_sync_usec = s->last_sync_usec,
                        .pending_bytes = s->pending_bytes,
                        .n_producers = s->n_producers,
                        .n_positions = s->n_positions,
                        .log_start_index = s->log_start_index,
                        .is_writable = s->is_writable,
                        .is_short_of_space = s->is_short_of_space,
                        .differs = s->differs,
                };
                if (!shards[i].role)
                        return client_no_memory(c);
        }
        info->shards = shards;
        info->n_shards = m->n_shard;
        return 0;
}

static int on_status(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__StatusResponse *m = (const void *) answer;
        struct status *st = userdata;
        drmq_client *c = st->client;
        struct drmq_node_info *info;
        char *address;

        if (r < 0)
                return r;
        if (m->cluster_id.len != sizeof(info->cluster_id) ||
            m->incarnation.len != sizeof(info->incarnation))
                return client_no_sense(c);

        info = client_keep(c, sizeof(*info));
        address = format_address(session_address(roster_main(c->roster)));
        if (!info || !address) {
                mem_free(address);
                return client_no_memory(c);
        }
        *info = (struct drmq_node_info){
                .node_id = m->node_id,
                .name = client_keep_string(c, m->node_name),
                .version = client_keep_string(c, m->version),
                .data_dir = client_keep_string(c, m->data_dir),
                .sync = client_keep_string(c, m->sync),
                .address = client_keep_string(c, address),
                .uptime_usec = m->uptime_usec,
                .ready_usec = m->ready_usec,
                .disk_free_bytes = m->disk_free_bytes,
                .disk_total_bytes = m->disk_total_bytes,
                .memory_bytes = m->memory_bytes,
                .resident_bytes = m->resident_bytes,
                .anonymous = streq(m->anonymous, "none")   ? "none"
                             : streq(m->anonymous, "data") ? "data"
                                                           : "admin",
                .is_open = m->is_open,
                .security_problem = client_keep_string(c, m->security_problem),
                .n_connections = m->n_connections,
                .n_topics = m->n_topics,
                .n_partitions = m->n_partitions,
                .request_bytes_used = m->request_bytes_used,
                .request_bytes_limit = m->request_bytes_limit,
                .pid = m->pid,
                .auto_create = m->auto_create,
                .n_snapshots = m->n_snapshots,
                .snapshot_bytes = m->snapshot_bytes,
        };
        mem_free(address);
        if (!info->name || !info->version || !info->data_dir || !info->sync || !info->address ||
            !info->security_problem)
                return client_no_memory(c);
        memcpy(info->cluster_id, m->cluster_id.data, sizeof(info->cluster_id));
        memcpy(info->incarnation, m->incarnation.data, sizeof(info->incarnation));

        st->info = info;
        return take_shards(c, m, info);
}

_public_ int drmq_status(drmq_client *c, const struct drmq_node_info **ret) {
        Drmq__Proto__StatusRequest m = DRMQ__PROTO__STATUS_REQUEST__INIT;
        struct status st = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        r = client_call(c, FRAME_STATUS, &m, on_status, &st);
        if (r < 0)
                return r;

        *ret = st.info;
        return 0;
}

/* ---- Metrics ---- */

struct metrics {
        drmq_client *client;
        const char *text;
};

static int on_metrics(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetricsResponse *m = (const void *) answer;
        struct metrics *ms = userdata;

        if (r < 0)
                return r;

        ms->text = client_keep_string(ms->client, m->text);
        return ms->text ? 0 : client_no_memory(ms->client);
}

_public_ int drmq_metrics(drmq_client *c, const char **ret_text) {
        Drmq__Proto__MetricsRequest m = DRMQ__PROTO__METRICS_REQUEST__INIT;
        struct metrics ms = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret_text, -EINVAL);

        client_forget(c);
        r = client_call(c, FRAME_METRICS, &m, on_metrics, &ms);
        if (r < 0)
                return r;

        *ret_text = ms.text;
        return 0;
}

/* ---- Configuration ---- */

struct config_list {
        drmq_client *client;
        struct drmq_config_key *keys;
        size_t n;
};

static int on_config(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ConfigResponse *m = (const void *) answer;
        struct config_list *l = userdata;
        drmq_client *c = l->client;

        if (r < 0)
                return r;

        l->keys = client_keep(c, (m->n_key + 1) * sizeof(l->keys[0]));
        if (!l->keys)
                return client_no_memory(c);
        for (size_t i = 0; i < m->n_key; i++) {
                const Drmq__Proto__ConfigKey *k = m->key[i];

                l->keys[i] = (struct drmq_config_key){
                        .name = client_keep_string(c, k->name),
                        .value = client_keep_string(c, k->value),
                        .default_value = client_keep_string(c, k->default_value),
                        .source = client_keep_string(c, k->source),
                        .where = client_keep_string(c, k->where),
                        .pending = client_keep_string(c, k->pending),
                        .can_reload = k->can_reload,
                };
                if (!l->keys[i].name || !l->keys[i].value || !l->keys[i].default_value ||
                    !l->keys[i].source || !l->keys[i].where || !l->keys[i].pending)
                        return client_no_memory(c);
        }
        l->n = m->n_key;
        return 0;
}

static int
list_config(drmq_client *c, bool of_cluster, const struct drmq_config_key **ret, size_t *ret_n) {
        Drmq__Proto__ConfigRequest m = DRMQ__PROTO__CONFIG_REQUEST__INIT;
        struct config_list l = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);
        assert_return(ret_n, -EINVAL);

        client_forget(c);
        m.of_cluster = of_cluster;
        r = client_call(c, FRAME_CONFIG, &m, on_config, &l);
        if (r < 0)
                return r;

        *ret = l.keys;
        *ret_n = l.n;
        return 0;
}

_public_ int drmq_config_list(drmq_client *c, const struct drmq_config_key **ret, size_t *ret_n) {
        return list_config(c, /* of_cluster= */ false, ret, ret_n);
}

int client_cluster_settings(drmq_client *c, const struct drmq_config_key **ret, size_t *ret_n) {
        return list_config(c, /* of_cluster= */ true, ret, ret_n);
}

_public_ int drmq_config_set(drmq_client *c, const char *key, const char *value) {
        Drmq__Proto__ConfigChangeRequest m = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;

        assert_return(c, -EINVAL);
        assert_return(key, -EINVAL);
        assert_return(!value || value[0], -EINVAL);

        client_forget(c);
        m.key = (char *) key;
        m.value = (char *) (value ?: "");
        m.call = client_new_call(c);
        return client_call(c,
                           FRAME_CONFIG_CHANGE,
                           &m,
                           /* on_answer= */ NULL,
                           /* userdata= */ NULL);
}
