/* SPDX-License-Identifier: Apache-2.0 */

/* Topic settings, purging, and how much each topic holds. */

#include <inttypes.h>
#include <stdlib.h>

#include "api/api.h"
#include "api/changes.h"
#include "api/queues.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/queue-config.h"

#define PARTITIONS_PER_REQUEST 4096u
/* A list of all topics waits this long for a shard, and then goes on without its numbers. */
#define LIST_USEC (2 * USEC_PER_SEC)

/* ---- Settings ---- */

int client_pack_settings(drmq_client *c,
                         const struct drmq_topic_setting *settings,
                         size_t *n_settings,
                         const char *group,
                         bool is_sender,
                         Drmq__Proto__TopicSetting ***ret) {
        const size_t n = *n_settings;
        Drmq__Proto__TopicSetting *rows = client_keep(c, (n + 2) * sizeof(*rows));
        Drmq__Proto__TopicSetting **pointers = client_keep(c, (n + 2) * sizeof(void *));

        if (!rows || !pointers)
                return client_no_memory(c);

        for (size_t i = 0; i < n; i++) {
                drmq__proto__topic_setting__init(rows + i);
                rows[i].tag = (uint32_t) settings[i].key;
                rows[i].value = settings[i].value;
                pointers[i] = rows + i;
        }
        *ret = pointers;
        if (!group)
                return 0;

        drmq__proto__topic_setting__init(rows + n);
        rows[n].config = client_keep(c, sizeof(DECLARED_GROUP "=") + strlen(group));
        if (!rows[n].config)
                return client_no_memory(c);
        (void) stpcpy(stpcpy(rows[n].config, DECLARED_GROUP "="), group);
        pointers[(*n_settings)++] = rows + n;
        if (is_sender) {
                drmq__proto__topic_setting__init(rows + n + 1);
                rows[n + 1].config = (char *) DECLARED_BY_SENDER "=1";
                pointers[(*n_settings)++] = rows + n + 1;
        }
        return 0;
}

int client_topic_alter(drmq_client *c,
                       const char *name,
                       uint64_t version,
                       uint32_t n_partitions,
                       const char *group,
                       const struct drmq_topic_setting *settings,
                       size_t n_settings) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        int r;

        assert_return(c, -EINVAL);
        assert_return(settings || n_settings == 0, -EINVAL);

        client_forget(c);
        r = client_check_topic_name(c, name);
        if (r >= 0)
                r = client_pack_settings(
                        c, settings, &n_settings, group, /* is_sender= */ false, &m.setting);
        if (r < 0)
                return r;

        m.name = (char *) name;
        m.version = version;
        m.partitions = n_partitions;
        m.n_setting = n_settings;
        m.call = client_new_call(c);
        return client_call(c,
                           FRAME_TOPIC_ALTER,
                           &m,
                           /* on_answer= */ NULL,
                           NULL);
}

_public_ int drmq_topic_alter(drmq_client *c,
                              const char *name,
                              uint32_t n_partitions,
                              const struct drmq_topic_setting *settings,
                              size_t n_settings) {
        return client_topic_alter(
                c, name, /* version= */ 0, n_partitions, /* group= */ NULL, settings, n_settings);
}

/* ---- Usage ---- */

/* One partition of one of the topics. */
struct place {
        struct drmq_topic_usage *topic;
        struct drmq_partition_info *info;
        struct drmq_partition_usage *usage;
        char **readers;
        size_t n_readers;
};

/* Further results of a usage query. The public struct cannot grow, so they are stored in front of
 * its array of partitions. */
struct usage_details {
        uint64_t settings[TOPIC_SETTINGS];
        bool has_keyed_jobs;
        size_t n_allocated;
        struct drmq_partition_usage partitions[] _counted_by_(n_allocated);
};

static struct usage_details *details_of(const struct drmq_topic_usage *u) {
        return (void *) ((char *) u->partitions - offsetof(struct usage_details, partitions));
}

struct chunk {
        drmq_client *client;
        struct place *places;
        size_t n;
};

static int place_compare(const void *a, const void *b) {
        const struct drmq_partition_info *x = ((const struct place *) a)->info,
                                         *y = ((const struct place *) b)->info;

        return x->shard != y->shard ? CMP(x->shard, y->shard) : CMP(x->id, y->id);
}

static int take_readers(drmq_client *c, const Drmq__Proto__PartitionStatus *s, struct place *p) {
        p->readers = client_keep(c, (s->n_reader + 1) * sizeof(char *));
        if (!p->readers)
                return client_no_memory(c);
        for (p->n_readers = 0; p->n_readers < s->n_reader; p->n_readers++) {
                p->readers[p->n_readers] = client_keep_string(c, s->reader[p->n_readers]);
                if (!p->readers[p->n_readers])
                        return client_no_memory(c);
        }
        if (!s->slowest_reader[0])
                return 0;

        p->usage->pinned_by = client_keep_string(c, s->slowest_reader);
        p->usage->pinned_state = client_keep_string(c, s->slowest_state);
        p->usage->pinned_offset = s->slowest_offset;
        return p->usage->pinned_by && p->usage->pinned_state ? 0 : client_no_memory(c);
}

static int take_status(drmq_client *c, const Drmq__Proto__PartitionStatus *s, struct place *p) {
        struct drmq_partition_usage *u = p->usage;

        if (s->partition_id != p->info->id || s->first_offset > s->next_offset)
                return client_no_sense(c);
        client_take_partition(c, s, p->info);

        u->n_messages = s->n_live_messages;
        u->n_bytes = s->live_bytes;
        p->topic->n_messages += u->n_messages;
        p->topic->n_bytes += u->n_bytes;
        details_of(p->topic)->has_keyed_jobs |= s->has_keyed_jobs;
        return s->has_readers ? take_readers(c, s, p) : 0;
}

static int on_chunk(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PartitionResponse *m = (const void *) answer;
        const struct chunk *chunk = userdata;

        if (r >= 0 && m->n_partition != chunk->n)
                return client_no_sense(chunk->client);

        for (size_t i = 0; r >= 0 && i < chunk->n; i++)
                if (m->partition[i]->error && m->partition[i]->error->code != DRMQ_ERROR_NONE)
                        chunk->places[i].topic->is_complete =
                                false; /* it was just deleted or moved */
                else
                        r = take_status(chunk->client, m->partition[i], chunk->places + i);
        return r;
}

static int ask_chunk(struct chunk *chunk, bool is_list) {
        Drmq__Proto__PartitionRequest m = DRMQ__PROTO__PARTITION_REQUEST__INIT;
        uint64_t ids[PARTITIONS_PER_REQUEST];

        for (size_t i = 0; i < chunk->n; i++)
                ids[i] = chunk->places[i].info->id;
        m.partition_id = ids;
        m.n_partition_id = chunk->n;
        m.readers = !is_list &&
                    chunk->places->topic->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED;
        m.keyed_jobs = !is_list;
        return client_call_to(
                chunk->client, chunk->places->info->shard, FRAME_PARTITION, &m, on_chunk, chunk);
}

/* @places are sorted by shard. With @is_list, a shard that does not respond is left out. */
static int ask_places(drmq_client *c, struct place *places, size_t n, bool is_list) {
        const usec_t timeout_usec = c->timeout_usec;
        uint64_t silent_shard = 0;
        int r = 0;

        if (is_list)
                c->timeout_usec = MIN(timeout_usec, LIST_USEC);
        for (size_t at = 0; at < n && r >= 0;) {
                struct chunk chunk = { .client = c, .places = places + at };
                const uint64_t shard = places[at].info->shard;

                for (;
                     at < n && chunk.n < PARTITIONS_PER_REQUEST && places[at].info->shard == shard;
                     at++)
                        chunk.n++;
                r = shard == silent_shard ? -ETIMEDOUT : ask_chunk(&chunk, is_list);
                if (r >= 0 || !is_list || r == -ENOMEM || r == -ECANCELED)
                        continue;

                for (size_t i = 0; i < chunk.n; i++)
                        chunk.places[i].topic->is_complete = false;
                silent_shard = shard;
                r = 0;
        }
        c->timeout_usec = timeout_usec;
        return r;
}

static bool has_reader(char *const *readers, size_t n, const char *name) {
        for (size_t i = 0; i < n; i++)
                if (streq(readers[i], name))
                        return true;
        return false;
}

/* A reader of another partition that has not come to this one keeps all of its messages. */
static int pin_absent_readers(drmq_client *c, struct place *places, size_t n) {
        _cleanup_(mem_freep) char **all = NULL;
        size_t n_all = 0, n_allocated = 0;

        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; k < places[i].n_readers; k++) {
                        if (has_reader(all, n_all, places[i].readers[k]))
                                continue;
                        if (!grow(all, n_allocated, n_all + 1))
                                return client_no_memory(c);
                        all[n_all++] = places[i].readers[k];
                }

        for (struct place *p = places; p < places + n; p++) {
                if (!p->readers || p->usage->n_messages == 0 ||
                    (n_all > 0 && p->n_readers == n_all))
                        continue;
                p->usage->pinned_offset = p->info->first_offset;
                p->usage->pinned_state = n_all > 0 ? "not-joined" : "no-group";
                for (size_t k = 0; k < n_all; k++)
                        if (!has_reader(p->readers, p->n_readers, all[k]))
                                p->usage->pinned_by = all[k];
        }
        return 0;
}

_public_ uint64_t drmq_topic_usage_setting(const struct drmq_topic_usage *u,
                                           enum drmq_setting key) {
        return u && key < TOPIC_SETTINGS ? details_of(u)->settings[key] : 0;
}

static void export_settings(const uint64_t *settings, uint64_t ret[static DRMQ_SETTINGS_MAX]) {
        for (uint32_t key = 0; key < DRMQ_SETTINGS_MAX; key++)
                ret[key] = key < TOPIC_SETTINGS ? settings[key] : 0;
}

/* Fills @ret, and appends the topic's partitions to @places. */
static int usage_init(drmq_client *c,
                      const struct topics *ts,
                      size_t i,
                      struct place *places,
                      struct drmq_topic_usage *ret) {
        const struct drmq_topic_info *t = ts->topics + i;
        struct drmq_partition_usage *partitions;
        struct usage_details *details =
                client_keep(c, sizeof(*details) + t->n_partitions * sizeof(*partitions));

        if (!details)
                return client_no_memory(c);
        memcpy(details->settings, ts->settings[i], sizeof(details->settings));
        details->has_keyed_jobs = false;
        details->n_allocated = t->n_partitions;
        partitions = details->partitions;

        *ret = (struct drmq_topic_usage){ .topic = t,
                                          .partitions = partitions,
                                          .is_complete = true };
        export_settings(ts->settings[i], ret->settings);
        for (size_t k = 0; k < t->n_partitions; k++) {
                partitions[k] = (struct drmq_partition_usage){ 0 };
                places[k] = (struct place){
                        .topic = ret,
                        .info = (struct drmq_partition_info *) t->partitions + k, /* ours */
                        .usage = partitions + k,
                };
        }
        return 0;
}

_public_ int
drmq_topic_settings(drmq_client *c, const char *name, uint64_t ret[DRMQ_SETTINGS_MAX]) {
        struct topics ts;
        int r;

        assert_return(c && name && ret, -EINVAL);

        client_forget(c);
        r = client_ask_topics(c, name, &ts);
        if (r < 0)
                return r;
        export_settings(ts.settings[0], ret);
        return 0;
}

_public_ int drmq_topics_usage(drmq_client *c,
                               const char *name,
                               const struct drmq_topic_usage **ret,
                               size_t *ret_n) {
        _cleanup_(mem_freep) struct place *places = NULL;
        struct drmq_topic_usage *usages;
        size_t n_places = 0;
        struct topics ts;
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        client_forget(c);
        r = client_ask_topics(c, name, &ts);
        if (r < 0)
                return r;

        for (size_t i = 0; i < ts.n; i++)
                n_places += ts.topics[i].n_partitions;
        usages = client_keep(c, (ts.n + 1) * sizeof(*usages));
        places = new (struct place, n_places + 1);
        if (!usages || !places)
                return client_no_memory(c);
        for (size_t i = 0, at = 0; i < ts.n; at += ts.topics[i++].n_partitions) {
                r = usage_init(c, &ts, i, places + at, usages + i);
                if (r < 0)
                        return r;
        }

        qsort(places, n_places, sizeof(*places), place_compare);
        r = ask_places(c, places, n_places, /* is_list= */ !name);
        if (r >= 0 && name)
                r = pin_absent_readers(c, places, n_places);
        if (r < 0)
                return r;
        if (name && !usages->is_complete) {
                client_say(c, "%s: the topic was deleted or moved during the request", name);
                return -EAGAIN;
        }

        *ret = usages;
        *ret_n = ts.n;
        return 0;
}

int client_check_new_partitions(drmq_client *c,
                                const char *name,
                                uint32_t n_partitions,
                                const struct drmq_topic_setting *settings,
                                size_t n_settings) {
        const struct drmq_topic_usage *u = NULL;
        uint64_t cleanup;
        size_t n;
        const int r = drmq_topics_usage(c, name, &u, &n);

        if (r < 0 || !u || n_partitions <= u->topic->n_partitions)
                return MIN(r, 0);

        cleanup = u->settings[DRMQ_SETTING_CLEANUP];
        for (size_t i = 0; i < n_settings; i++)
                if (settings[i].key == DRMQ_SETTING_CLEANUP)
                        cleanup = settings[i].value;
        if (cleanup == DRMQ_CLEANUP_COMPACT && u->n_messages > 0)
                client_say(c,
                           "most keys of this compacted topic would move to another partition, "
                           "where no new value or tombstone replaces their old values. Copy it to "
                           "a new topic, or accept that with --move-keys");
        else if (details_of(u)->has_keyed_jobs)
                client_say(c,
                           "most keys would move to another partition, where new jobs could run "
                           "beside unfinished ones in spite of a group's limit per key. Let those "
                           "finish, or accept that with --move-keys");
        else
                return 0;
        return -EBUSY;
}

/* ---- Purge ---- */

/* An append time that is further in the future came from a wrong clock. */
#define APPEND_LEAD_MS_MAX INT64_C(10000)

static int on_purged(int r, const ProtobufCMessage *answer, void *userdata) {
        if (r >= 0)
                *(uint64_t *) userdata += ((const Drmq__Proto__PurgeResponse *) answer)->n_messages;
        return r;
}

/* Purges the partitions of @t that are on the same shard as partition @first, and marks them in @is_done. */
static int purge_shard(drmq_client *c,
                       const struct drmq_topic_info *t,
                       const struct drmq_offset_info *offsets,
                       size_t first,
                       bool *is_done,
                       uint64_t *n_messages) {
        Drmq__Proto__PurgeRequest m = DRMQ__PROTO__PURGE_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *numbers = new (uint64_t, 2 * t->n_partitions);

        if (!numbers)
                return client_no_memory(c);

        m.partition_id = numbers;
        m.offset = numbers + t->n_partitions;
        for (size_t i = first; i < t->n_partitions; i++)
                if (!is_done[i] && t->partitions[i].shard == t->partitions[first].shard) {
                        m.partition_id[m.n_partition_id++] = t->partitions[i].id;
                        m.offset[m.n_offset++] = offsets[i].offset;
                        is_done[i] = true;
                }
        return client_call_to(
                c, t->partitions[first].shard, FRAME_PURGE, &m, on_purged, n_messages);
}

static int check_purge(drmq_client *c,
                       const struct drmq_topic_info *t,
                       int32_t partition,
                       enum drmq_from before) {
        if (partition >= 0 && (size_t) partition >= t->n_partitions) {
                client_say(c, "topic %s has no partition %" PRIi32, t->name, partition);
                return -ENXIO;
        }
        if (before == DRMQ_FROM_OFFSET && partition < 0 && t->n_partitions > 1) {
                client_say(c,
                           "topic %s has %zu partitions, so an offset needs a partition",
                           t->name,
                           t->n_partitions);
                return -EINVAL;
        }
        return 0;
}

/* Fails if a purge by time has stopped at a message whose age is unknown. @kept: the first message that it
 * has kept. @end: the end of the partition before the purge, with the time of its last message. */
static int check_kept(drmq_client *c,
                      const struct drmq_offset_info *kept,
                      const struct drmq_offset_info *end,
                      uint64_t n_purged) {
        if (kept->offset >= end->offset ||
            (kept->append_time_ms ?: end->append_time_ms) <= io_wall_ms(c->io) + APPEND_LEAD_MS_MAX)
                return 0;
        client_say(c,
                   "partition %" PRIu32 " was kept from offset %" PRIu64
                   " on, because its append times are in the future: a clock is or was wrong. "
                   "Purge it by offset. Messages purged: %" PRIu64,
                   kept->partition,
                   kept->offset,
                   n_purged);
        return -ETIME;
}

/* Lowers @offsets to the last stable offsets, so that open transactions stay complete. They are looked up after
 * @offsets, so a message that arrives meanwhile is not taken for a transaction.
 * @ret_held: the first of the chosen partitions that was lowered, or NULL. */
static int stop_at_transactions(drmq_client *c,
                                const struct drmq_topic_info *t,
                                int32_t partition,
                                struct drmq_offset_info *offsets,
                                const struct drmq_offset_info **ret_held) {
        struct drmq_offset_info *stable;
        const int r =
                client_topic_offsets(c, t, DRMQ_FROM_END, 0, /* is_uncommitted= */ false, &stable);

        *ret_held = NULL;
        for (size_t i = 0; r >= 0 && i < t->n_partitions; i++)
                if ((partition < 0 || i == (size_t) partition) &&
                    stable[i].offset < offsets[i].offset) {
                        offsets[i].offset = stable[i].offset;
                        *ret_held = *ret_held ?: offsets + i;
                }
        return r;
}

int client_check_no_transaction(drmq_client *c, const char *name) {
        const struct drmq_offset_info *held = NULL;
        struct drmq_offset_info *ends;
        struct topics ts;
        int r;

        client_forget(c);
        r = client_ask_topics(c, name, &ts);
        if (r >= 0)
                r = client_topic_offsets(
                        c, ts.topics, DRMQ_FROM_END, 0, /* is_uncommitted= */ true, &ends);
        if (r >= 0)
                r = stop_at_transactions(c, ts.topics, /* partition= */ -1, ends, &held);
        if (r < 0 || !held)
                return r;
        client_say(c,
                   "nothing was purged, because a transaction is open in partition %" PRIu32
                   " from offset %" PRIu64 " on (see drmqctl transactions list)",
                   held->partition,
                   held->offset);
        return -EBUSY;
}

int client_queue_check_reset(drmq_client *c, const struct queue_info *q) {
        Drmq__Proto__GroupChangePartition row = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT;
        Drmq__Proto__GroupChangeRequest m = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        int r;

        /* The node checks the permissions, and then finds that a reset does not apply to a committed offset. */
        row.partition_id = q->topic->partitions[0].id;
        row.is_position = true;
        m.change = DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET;
        m.group = (char *) QUEUE_GROUP;
        m.partition = &(Drmq__Proto__GroupChangePartition *){ &row };
        m.n_partition = 1;
        r = client_call_to(c,
                           q->topic->partitions[0].shard,
                           FRAME_GROUP_CHANGE,
                           &m,
                           /* on_answer= */ NULL,
                           NULL);
        return r == -ENOENT ? 0 : r;
}

static int purge(drmq_client *c,
                 const char *name,
                 int32_t partition,
                 enum drmq_from before,
                 int64_t value,
                 bool fails_if_held,
                 uint64_t *ret_n_messages) {
        _cleanup_(mem_freep) bool *is_done = NULL;
        struct drmq_offset_info *offsets, *ends = NULL;
        const struct drmq_offset_info *held = NULL;
        uint64_t n_messages = 0;
        struct topics ts;
        int r;

        assert_return(c, -EINVAL);
        assert_return(name, -EINVAL);
        assert_return(before == DRMQ_FROM_END || before == DRMQ_FROM_TIME ||
                              (before == DRMQ_FROM_OFFSET && value >= 0),
                      -EINVAL);

        client_forget(c);
        r = client_ask_topics(c, name, &ts);
        if (r >= 0)
                r = check_purge(c, ts.topics, partition, before);
        if (r >= 0 && before == DRMQ_FROM_TIME)
                r = client_topic_offsets(
                        c, ts.topics, DRMQ_FROM_END, 0, /* is_uncommitted= */ true, &ends);
        if (r >= 0)
                r = client_topic_offsets(c,
                                         ts.topics,
                                         before == DRMQ_FROM_TIME ? before : DRMQ_FROM_END,
                                         value,
                                         /* is_uncommitted= */ true,
                                         &offsets);
        if (r >= 0 && before != DRMQ_FROM_OFFSET)
                r = stop_at_transactions(c, ts.topics, partition, offsets, &held);
        if (r < 0)
                return r;

        is_done = new (bool, ts.topics->n_partitions);
        if (!is_done)
                return client_no_memory(c);
        for (size_t i = 0; i < ts.topics->n_partitions; i++) {
                is_done[i] = partition >= 0 && i != (size_t) partition;
                if (before == DRMQ_FROM_OFFSET)
                        offsets[i].offset = (uint64_t) value;
        }
        for (size_t i = 0; i < ts.topics->n_partitions && r >= 0; i++)
                if (!is_done[i])
                        r = purge_shard(c, ts.topics, offsets, i, is_done, &n_messages);
        if (r >= 0 && held && fails_if_held) {
                client_say(
                        c,
                        "partition %" PRIu32 " was kept from offset %" PRIu64
                        " on, because a transaction is open there (see drmqctl transactions list). "
                        "Earlier messages were purged: %" PRIu64,
                        held->partition,
                        held->offset,
                        n_messages);
                r = -EBUSY;
        }
        for (size_t i = 0; ends && i < ts.topics->n_partitions && r >= 0; i++)
                if (partition < 0 || i == (size_t) partition)
                        r = check_kept(c, offsets + i, ends + i, n_messages);

        if (ret_n_messages)
                *ret_n_messages = n_messages;
        return r;
}

_public_ int drmq_topic_purge(drmq_client *c,
                              const char *name,
                              int32_t partition,
                              enum drmq_from before,
                              int64_t value,
                              uint64_t *ret_n_messages) {
        return purge(c, name, partition, before, value, /* fails_if_held= */ true, ret_n_messages);
}

int client_purge_stable(drmq_client *c, const char *name, uint64_t *ret_n_messages) {
        return purge(c, name, -1, DRMQ_FROM_END, 0, /* fails_if_held= */ false, ret_n_messages);
}
