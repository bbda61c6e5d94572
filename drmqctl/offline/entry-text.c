/* SPDX-License-Identifier: Apache-2.0 */

/* The formats are those of state/state.h and state/groups/group.h. */

#include "drmqctl/offline/entry-text.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "batch/batch.h"
#include "drmqctl/offline/schedule-text.h"
#include "state/groups/jobs-moved.h"
#include "state/topics/topic-configs.h"
#include "state/groups/group.h"

char *partition_name(char *dest, size_t n_dest, const struct offline_node *node, uint64_t id) {
        const struct state *topics = node ? offline_node_topics(node) : NULL;
        const struct topic_partition *p = topics ? state_topic_partition(topics, id) : NULL;

        if (p)
                (void) snprintf(dest, n_dest, "%s/%" PRIu32, p->topic->name, p->number);
        else
                (void) snprintf(dest, n_dest, "partition %" PRIu64, id);
        return dest;
}

/* ---- Topics, shards, nodes ---- */

/* Topics that are made or grow; where they say it, on which shards. */
static void describe_topic(struct byte_reader *b, uint8_t op, char *line, size_t n_line) {
        const bool is_create = op == ADMIN_TOPIC_CREATE || op == ADMIN_TOPIC_CREATE_ON;
        _cleanup_(mem_freep) char *topic = byte_reader_string(b, TOPIC_NAME_MAX);
        uint64_t n = byte_reader_uleb(b), first_id = byte_reader_uleb(b);
        int at;

        at = snprintf(line,
                      n_line,
                      "%s %s: %" PRIu64 " partition(s), ids from %" PRIu64,
                      is_create ? "create" : "extend",
                      topic ?: "?",
                      n,
                      first_id);
        if (op != ADMIN_TOPIC_CREATE_ON && op != ADMIN_TOPIC_EXTEND_ON)
                return;

        n = byte_reader_uleb(b);
        for (uint64_t i = 0; i < n && !b->failed; i++) {
                uint64_t shard = byte_reader_uleb(b);

                if (at > 0 && (size_t) at < n_line)
                        at += snprintf(line + at,
                                       n_line - (size_t) at,
                                       "%s%" PRIu64,
                                       i == 0 ? ", on shards " : ",",
                                       shard);
        }
}

static void describe_cluster(struct byte_reader *b, uint8_t op, char *line, size_t n_line) {
        uint64_t id = byte_reader_uleb(b);

        if (op == ADMIN_NODE_SET) {
                uint64_t incarnation = byte_reader_le64(b);
                _cleanup_(mem_freep) char *address = byte_reader_string(b, NODE_ADDRESS_MAX);
                unsigned state = byte_reader_u8(b);
                char text[FORMAT_MAX];

                (void) snprintf(line,
                                n_line,
                                "node %" PRIu64 " at %s is %s, incarnation %s",
                                id,
                                address ?: "?",
                                node_state_name((enum node_state) state),
                                format_incarnation(text, incarnation));
        } else if (op == ADMIN_SHARD_SET) {
                uint64_t n_replicas = byte_reader_uleb(b), n_founders = byte_reader_uleb(b), n;
                int at;

                (void) byte_reader_le64(b); /* when it was founded */
                (void) byte_reader_le64(b); /* who asked for it */
                n = byte_reader_uleb(b);
                at = snprintf(line,
                              n_line,
                              "shard %" PRIu64 "%s has %" PRIu64 " replica(s), on nodes",
                              id,
                              n_founders > 0 ? " is to be created and" : "",
                              n_replicas);
                for (uint64_t i = 0; i < n && !b->failed; i++) {
                        uint64_t node = byte_reader_uleb(b);

                        if (at > 0 && (size_t) at < n_line)
                                at += snprintf(line + at, n_line - (size_t) at, " %" PRIu64, node);
                }
                for (uint64_t i = 0; i < n_founders && !b->failed; i++) {
                        (void) byte_reader_uleb(b);
                        (void) byte_reader_le64(b);
                }
        } else
                (void) snprintf(line,
                                n_line,
                                op == ADMIN_NODE_REMOVE ? "node %" PRIu64 " is removed"
                                                        : "feature level %" PRIu64,
                                id);
}

/* Shows neither verifiers nor hashes. */
static void describe_access(struct byte_reader *b, char *line, size_t n_line) {
        static const char *const what[] = {
                [ACCESS_OP_USER] = "set user",
                [ACCESS_OP_USER_REMOVE] = "remove user",
                [ACCESS_OP_RULE] = "set a permission of user",
                [ACCESS_OP_TOKEN] = "create a token of user",
                [ACCESS_OP_TOKEN_LIMITED] = "create a limited token of user",
        };
        struct byte_reader head = *b;
        const uint8_t op = byte_reader_u8(&head);
        _cleanup_(mem_freep) char *user = NULL;
        struct access scratch;

        access_init(&scratch);
        if (access_apply(&scratch, b) < 0)
                b->failed = true;
        access_done(&scratch);

        if (b->failed)
                (void) snprintf(line, n_line, "malformed change of users");
        else if (op == ACCESS_OP_TOKEN_REMOVE)
                (void) snprintf(line, n_line, "revoke token %016" PRIx64, byte_reader_le64(&head));
        else {
                user = byte_reader_string(&head, USER_NAME_MAX);
                (void) snprintf(line, n_line, "%s %s", what[op], user ?: "?");
        }
}

static void describe_setting(struct byte_reader *b, char *line, size_t n_line) {
        _cleanup_(mem_freep) char *key = byte_reader_string(b, SETTING_KEY_MAX);
        _cleanup_(mem_freep) char *value = byte_reader_string(b, SETTING_VALUE_MAX);
        const bool is_set = value && value[0];

        (void) snprintf(line,
                        n_line,
                        "%s %s%s%s",
                        is_set ? "set" : "unset",
                        key ?: "?",
                        is_set ? " to " : "",
                        value ?: "");
}

static void describe_group_config(struct byte_reader *b, char *line, size_t n_line) {
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        char change[SETTING_KEY_MAX + SETTING_VALUE_MAX + 16];

        describe_setting(b, change, sizeof(change));
        (void) snprintf(line, n_line, "group %s: %s", group ?: "?", change);
}

static void describe_labels(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t id = byte_reader_uleb(b);
        _cleanup_(mem_freep) char *rack = byte_reader_string(b, NODE_RACK_MAX);

        (void) snprintf(line,
                        n_line,
                        "node %" PRIu64 " has rack %s and roles %s",
                        id,
                        rack && rack[0] ? rack : "-",
                        node_roles_name((unsigned) byte_reader_uleb(b)));
}

static void describe_class(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t shard = byte_reader_uleb(b);
        const uint64_t n_replicas = byte_reader_uleb(b);

        (void) snprintf(line,
                        n_line,
                        "shard %" PRIu64 " is for %stopics with %" PRIu64 " replica(s)",
                        shard,
                        byte_reader_uleb(b) != 0 ? "rack-aware " : "",
                        n_replicas);
}

static void describe_call(struct byte_reader *b, char *line, size_t n_line) {
        (void) snprintf(line, n_line, "idempotency key %016" PRIx64, byte_reader_le64(b));
}

static void describe_ordered(struct byte_reader *b, char *line, size_t n_line) {
        static const char *const actions[] = {
                [ORDERED_OP_JOIN] = "joins, session timeout in ms",
                [ORDERED_OP_LEAVE] = "leaves, generation",
                [ORDERED_OP_RELEASE] = "releases revoked partitions, generation",
                [ORDERED_OP_TARGET] = "is the new target, number of partitions",
                [ORDERED_OP_DETAILS] = "has details, bytes",
                [ORDERED_OP_REPLACE] = "is replaced, generation",
        };
        const uint8_t op = byte_reader_u8(b);
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        _cleanup_(mem_freep) char *member = byte_reader_string(b, TOPIC_NAME_MAX);
        const uint64_t number = byte_reader_uleb(b);
        size_t size;

        if (op == 0 || op >= ELEMENTSOF(actions))
                b->failed = true;
        if (b->failed) {
                (void) snprintf(line, n_line, "invalid operation on an ordered group");
                return;
        }
        (void) snprintf(line,
                        n_line,
                        "ordered group %s: %s %s %" PRIu64,
                        group,
                        member[0]                  ? member
                        : op == ORDERED_OP_REPLACE ? "the group"
                                                   : "nobody",
                        actions[op],
                        number);
        for (uint64_t n = op == ORDERED_OP_JOIN ? byte_reader_uleb(b) : 0; n > 0 && !b->failed; n--)
                (void) byte_reader_blob(b, &size);
        if (op == ORDERED_OP_DETAILS)
                (void) byte_reader_take(b, number);
        if (op == ORDERED_OP_REPLACE)
                (void) byte_reader_blob(b, &size);
        for (uint64_t n = op == ORDERED_OP_TARGET ? number : 0; n > 0 && !b->failed; n--)
                (void) byte_reader_uleb(b);
}

static void describe_settings(struct byte_reader *b, const char *name, char *line, size_t n_line) {
        struct policy p;

        if (policy_decode(b, &p) < 0)
                b->failed = true;
        (void) snprintf(line,
                        n_line,
                        "settings of %s: retention %" PRIu64 " ms, %" PRIu64
                        " bytes, cleanup %" PRIu64 ", tombstones %" PRIu64 " ms",
                        name,
                        p.values[POLICY_RETENTION_MS],
                        p.values[POLICY_RETENTION_BYTES],
                        p.values[POLICY_CLEANUP],
                        p.values[POLICY_TOMBSTONE_MS]);
        for (enum policy_setting tag = POLICY_FIRST_EXTENDED; tag < _POLICY_SETTING_MAX; tag++)
                if (p.values[tag] != 0)
                        (void) snprintf(line + strlen(line),
                                        n_line - strlen(line),
                                        ", %s %" PRIu64,
                                        policy_config_name(tag),
                                        p.values[tag]);
}

static void describe_policy(struct entry_text *t, char *line, size_t n_line) {
        _cleanup_(mem_freep) char *configs = NULL;
        struct byte_reader *b = &t->bytes;
        _cleanup_(mem_freep) char *topic = NULL;
        const uint8_t op = byte_reader_u8(b);
        char name[300];
        uint64_t n;

        if ((op >= POLICY_OP_PARTITION && op <= POLICY_OP_ACKED) || op == POLICY_OP_TOMBSTONES ||
            op == POLICY_OP_REMOVED || op == POLICY_OP_AGED)
                partition_name(name, sizeof(name), t->node, byte_reader_uleb(b));

        switch (op) {
        case POLICY_OP_ENABLE:
                (void) snprintf(line, n_line, "enable policies");
                break;
        case POLICY_OP_TOPIC:
                topic = byte_reader_string(b, TOPIC_NAME_MAX);
                describe_settings(b, topic ?: "?", line, n_line);
                break;
        case POLICY_OP_PARTITION:
                describe_settings(b, name, line, n_line);
                break;
        case POLICY_OP_CONFIGS:
                topic = byte_reader_string(b, TOPIC_NAME_MAX);
                configs = byte_reader_string(b, CONFIG_ALL_MAX);
                (void) snprintf(line,
                                n_line,
                                "%s of %s",
                                configs && strstr(configs, QUEUE_STATE "=")
                                        ? "configs and SQS attributes"
                                        : "Kafka configs",
                                topic ?: "?");
                break;
        case POLICY_OP_AGED:
                (void) snprintf(line,
                                n_line,
                                "%s may be compacted below offset %" PRIu64,
                                name,
                                byte_reader_uleb(b));
                (void) byte_reader_uleb(b);
                break;
        case POLICY_OP_TRIM:
        case POLICY_OP_PURGE:
                (void) snprintf(line,
                                n_line,
                                "%s %s below offset %" PRIu64,
                                op == POLICY_OP_TRIM ? "trim" : "purge",
                                name,
                                byte_reader_uleb(b));
                if (op == POLICY_OP_TRIM)
                        (void) byte_reader_uleb(b);
                break;
        case POLICY_OP_ACKED:
                n = byte_reader_uleb(b);
                (void) snprintf(
                        line, n_line, "delete %" PRIu64 " acknowledged range(s) of %s", n, name);
                for (; n > 0 && !b->failed; n--) {
                        (void) byte_reader_uleb(b);
                        (void) byte_reader_uleb(b);
                }
                break;
        case POLICY_OP_EXPIRE:
                (void) snprintf(line,
                                n_line,
                                "delete what expired up to %s",
                                format_time_ms(name, (int64_t) byte_reader_uleb(b)));
                break;
        case POLICY_OP_COMPACT:
                (void) snprintf(line, n_line, "compact keys up to here");
                break;
        case POLICY_OP_COMPACTED:
                (void) snprintf(line,
                                n_line,
                                "all members have compacted up to index %" PRIu64,
                                byte_reader_uleb(b));
                break;
        case POLICY_OP_TOMBSTONES:
                (void) snprintf(line,
                                n_line,
                                "drop tombstones of %s below offset %" PRIu64,
                                name,
                                byte_reader_uleb(b));
                break;
        case POLICY_OP_REMOVED:
                (void) snprintf(line,
                                n_line,
                                "%" PRIu64 " message(s) of %s have been removed",
                                byte_reader_uleb(b),
                                name);
                (void) byte_reader_uleb(b);
                break;
        default:
                (void) snprintf(line, n_line, "unknown policy operation %u", op);
                b->failed = true;
        }
}

static void describe_cold(struct entry_text *t, char *line, size_t n_line) {
        _cleanup_(cold_operation_done) struct cold_operation op = { 0 };
        char name[300];

        if (cold_operation_decode(&t->bytes, &op) < 0) {
                (void) snprintf(line, n_line, "invalid cold storage operation %u", op.kind);
                t->bytes.failed = true;
        } else if (op.kind == COLD_OP_ADD)
                (void) snprintf(line,
                                n_line,
                                "add cold object %" PRIu64 ": %" PRIu64 " bytes, %" PRIu32
                                " partition(s)",
                                op.objects[0]->name.id,
                                pack_file_bytes(&op.objects[0]->info),
                                op.objects[0]->info.n_extents);
        else if (op.kind == COLD_OP_SKIP || op.kind == COLD_OP_EVICT)
                (void) snprintf(line,
                                n_line,
                                "%s %s below offset %" PRIu64,
                                op.kind == COLD_OP_SKIP ? "nothing more to upload of" : "evict",
                                partition_name(name, sizeof(name), t->node, op.id),
                                op.to);
        else if (op.kind == COLD_OP_CLAIM)
                (void) snprintf(line, n_line, "claim %" PRIu64 " to the bucket", op.id);
        else if (op.kind == COLD_OP_REPLACE)
                (void) snprintf(line,
                                n_line,
                                "replace %zu cold object(s) with %zu",
                                op.n_ids,
                                op.n_objects);
        else
                (void) snprintf(line,
                                n_line,
                                "cold object %" PRIu64 " %s",
                                op.kind == COLD_OP_ORPHAN ? op.name.id : op.id,
                                op.kind == COLD_OP_DROP     ? "has no live messages"
                                : op.kind == COLD_OP_ORPHAN ? "is an orphan"
                                : op.kind == COLD_OP_FORGET ? "has been deleted"
                                                            : "is lost");
}

static void describe_admin(struct entry_text *t, char *line, size_t n_line) {
        struct byte_reader *b = &t->bytes;
        _cleanup_(mem_freep) char *topic = NULL;
        const uint8_t op = byte_reader_u8(b);
        char name[300];
        uint64_t x, y;

        switch (op) {
        case ADMIN_TOPIC_CREATE:
        case ADMIN_TOPIC_EXTEND:
        case ADMIN_TOPIC_CREATE_ON:
        case ADMIN_TOPIC_EXTEND_ON:
                describe_topic(b, op, line, n_line);
                break;
        case ADMIN_TOPIC_DELETE:
                topic = byte_reader_string(b, TOPIC_NAME_MAX);
                (void) snprintf(line, n_line, "delete %s", topic ?: "?");
                break;
        case ADMIN_PARTITION_DROP:
                (void) snprintf(line,
                                n_line,
                                "drop %s",
                                partition_name(name, sizeof(name), t->node, byte_reader_uleb(b)));
                break;
        case ADMIN_LOG_START:
                x = byte_reader_uleb(b);
                y = byte_reader_uleb(b);
                (void) snprintf(line,
                                n_line,
                                "drop entries up to %" PRIu64 ", first offsets of %" PRIu64
                                " partition(s)",
                                x,
                                y);
                for (; y > 0 && !b->failed; y--) {
                        (void) byte_reader_uleb(b);
                        (void) byte_reader_uleb(b);
                }
                break;
        case ADMIN_LOSS:
                x = byte_reader_uleb(b);
                y = byte_reader_uleb(b);
                (void) snprintf(
                        line, n_line, "accepted loss of entries %" PRIu64 " to %" PRIu64, x, y);
                break;
        case ADMIN_NODE_SET:
        case ADMIN_NODE_REMOVE:
        case ADMIN_SHARD_SET:
        case ADMIN_FEATURE_LEVEL:
                describe_cluster(b, op, line, n_line);
                break;
        case ADMIN_SETTING:
                describe_setting(b, line, n_line);
                break;
        case ADMIN_NODE_LABELS:
                describe_labels(b, line, n_line);
                break;
        case ADMIN_GROUP_CONFIG:
                describe_group_config(b, line, n_line);
                break;
        case ADMIN_MIRROR:
                describe_mirror(b, line, n_line);
                break;
        case ADMIN_SCHEDULE:
                describe_schedule(b, t->node, line, n_line);
                break;
        case ADMIN_COLD:
                describe_cold(t, line, n_line);
                break;
        case ADMIN_BALANCING:
                x = byte_reader_uleb(b);
                y = byte_reader_u8(b);
                if (x == 0)
                        (void) snprintf(line, n_line, "%s balancing", y ? "pause" : "resume");
                else
                        (void) snprintf(line,
                                        n_line,
                                        "%s the leader of shard %" PRIu64,
                                        y ? "pin" : "unpin",
                                        x);
                break;
        case ADMIN_SHARD_CLASS:
                describe_class(b, line, n_line);
                break;
        case ADMIN_ACCESS:
                describe_access(b, line, n_line);
                break;
        case ADMIN_ORDERED:
                describe_ordered(b, line, n_line);
                break;
        case ADMIN_TRANSACTION_SLOT:
                x = byte_reader_uleb(b);
                y = byte_reader_uleb(b);
                (void) snprintf(line,
                                n_line,
                                "transactional ids of slot %" PRIu64 " are on shard %" PRIu64,
                                x,
                                y);
                break;
        case ADMIN_POLICY:
                describe_policy(t, line, n_line);
                break;
        case ADMIN_CALL:
                describe_call(b, line, n_line);
                break;
        default:
                (void) snprintf(line, n_line, "unknown operation %u", op);
                b->failed = true;
        }
}

/* ---- Groups ---- */

static void describe_join(struct entry_text *t, char *line, size_t n_line) {
        struct byte_reader *b = &t->bytes;
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        const uint64_t partition_id = byte_reader_uleb(b);
        const uint64_t offset = byte_reader_uleb(b), member = byte_reader_le64(b);
        _cleanup_(mem_freep) char *name = byte_reader_string(b, MEMBER_NAME_MAX);
        const uint64_t window = byte_reader_uleb(b);
        char partition[300];

        for (unsigned i = 0; i < 4; i++) /* settings */
                (void) byte_reader_uleb(b);
        (void) snprintf(line,
                        n_line,
                        "%s (%016" PRIx64 ") joins %s at %s, from offset %" PRIu64 ", "
                        "window %" PRIu64,
                        name ?: "?",
                        member,
                        group ?: "?",
                        partition_name(partition, sizeof(partition), t->node, partition_id),
                        offset,
                        window);
}

static void describe_leave(struct byte_reader *b, char *line, size_t n_line) {
        static const char *const how[] = {
                [LEAVE_GONE] = "is lost",
                [LEAVE_CLEAN] = "leaves",
                [LEAVE_DEPARTED] = "leaves and keeps its leases",
                [LEAVE_UNSEEN] = "leaves and returns messages that were not used",
        };
        const uint64_t group_id = byte_reader_uleb(b), member = byte_reader_le64(b);
        const unsigned i = byte_reader_u8(b);

        (void) snprintf(line,
                        n_line,
                        "group %" PRIu64 ": %016" PRIx64 " %s",
                        group_id,
                        member,
                        i < ELEMENTSOF(how) ? how[i] : "?");
}

/* "3-5", or "3". */
static const char *range_text(char dest[static 48], uint64_t first, uint64_t last) {
        const int n = snprintf(dest, 48, "%" PRIu64, first);

        if (last != first)
                (void) snprintf(dest + n, 48 - (size_t) n, "-%" PRIu64, last);
        return dest;
}

static void describe_settle(struct byte_reader *b, char *line, size_t n_line) {
        static const char *const outcomes[_OUTCOME_MAX] = {
                [OUTCOME_ACK] = "acknowledged",
                [OUTCOME_RELEASE] = "released",
                [OUTCOME_NACK] = "failed",
                [OUTCOME_REJECT] = "rejected",
                [OUTCOME_ABANDON] = "abandoned",
                [OUTCOME_RECALL] = "never sent",
                [OUTCOME_DEFER] = "not due yet",
                [OUTCOME_EXPIRE] = "expired",
                [OUTCOME_BURY] = "dead-lettered",
                [OUTCOME_LOSE] = "cannot be read",
                [OUTCOME_LAPSE] = "held until the deadline",
                [OUTCOME_SKIP] = "skipped: aborted or a marker",
                [OUTCOME_DELETE] = "deleted",
        };
        const unsigned outcome = byte_reader_u8(b);
        const uint64_t group_id = byte_reader_uleb(b);
        const uint64_t n_resets = byte_reader_uleb(b), first = byte_reader_uleb(b);
        const uint64_t n_more = byte_reader_uleb(b), delivery = byte_reader_uleb(b);
        char range[48], under[48] = "";

        (void) n_resets;
        (void) byte_reader_uleb(b); /* the delay */
        if (delivery > 0)           /* what is buried was nobody's any more */
                (void) snprintf(under, sizeof(under), ", delivery %" PRIu64, delivery);
        (void) snprintf(line,
                        n_line,
                        "group %" PRIu64 ": %s %s%s",
                        group_id,
                        range_text(range, first, first + n_more),
                        outcome < _OUTCOME_MAX && outcomes[outcome] ? outcomes[outcome] : "?",
                        under);
}

static void describe_change(struct entry_text *t, char *line, size_t n_line) {
        static const char *const changes[] = {
                [GROUP_CHANGE_PAUSE] = "pause",           [GROUP_CHANGE_RESUME] = "resume",
                [GROUP_CHANGE_DELETE] = "delete",         [GROUP_CHANGE_RESET] = "reset",
                [GROUP_CHANGE_START] = "create or reset",
        };
        struct byte_reader *b = &t->bytes;
        const unsigned change = byte_reader_u8(b);
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        const uint64_t partition_id = byte_reader_uleb(b), offset = byte_reader_uleb(b);
        char partition[300], to[32] = "";

        if (change == GROUP_CHANGE_RESET || change == GROUP_CHANGE_START)
                (void) snprintf(to, sizeof(to), " to %" PRIu64, offset);
        (void) snprintf(line,
                        n_line,
                        "%s %s at %s%s",
                        change < ELEMENTSOF(changes) ? changes[change] : "?",
                        group ?: "?",
                        partition_name(partition, sizeof(partition), t->node, partition_id),
                        to);
}

static void describe_pass(struct byte_reader *b, bool is_skip, char *line, size_t n_line) {
        const uint64_t group_id = byte_reader_uleb(b), n_resets = byte_reader_uleb(b);
        const uint64_t first = byte_reader_uleb(b), n_more = byte_reader_uleb(b);
        const uint64_t due_ms = byte_reader_uleb(b);
        char range[48];

        (void) n_resets;
        (void) snprintf(line,
                        n_line,
                        "group %" PRIu64 ": %s skipped: %s",
                        group_id,
                        range_text(range, first, first + n_more),
                        is_skip      ? "aborted or a marker"
                        : due_ms > 0 ? "not due yet"
                                     : "expired");
}

static void describe_ready(struct byte_reader *b, bool is_admit, char *line, size_t n_line) {
        const uint64_t group_id = byte_reader_uleb(b), n_resets = byte_reader_uleb(b);
        const uint64_t first = byte_reader_uleb(b), n = byte_reader_uleb(b);
        const char *what = is_admit            ? "admitted by key"
                           : byte_reader_u8(b) ? "skipped"
                                               : "skipped: expired";
        char range[48];

        (void) n_resets;
        for (uint64_t i = 0; is_admit && i < n && !b->failed; i++)
                (void) byte_reader_le64(b);
        (void) snprintf(line,
                        n_line,
                        "group %" PRIu64 ": %s %s",
                        group_id,
                        range_text(range, first, is_admit ? first + n - 1 : first + n),
                        what);
}

static void describe_metadata(struct byte_reader *b, char *line, size_t n_line) {
        size_t size = 0;

        (void) byte_reader_blob(b, &size);
        (void) byte_reader_uleb(b);
        (void) byte_reader_blob(b, &size);
        (void) snprintf(line, n_line, "with %zu bytes of metadata", size);
}

static void describe_extras(struct byte_reader *b, char *line, size_t n_line) {
        size_t size = 0;
        int32_t epoch;
        uint64_t negative;

        (void) byte_reader_blob(b, &size);
        (void) byte_reader_uleb(b);
        epoch = (int32_t) (byte_reader_uleb(b) - 1);
        negative = byte_reader_uleb(b);
        if (negative != 0)
                (void) snprintf(line, n_line, "committed as -%" PRIu64, negative);
        else
                (void) snprintf(line, n_line, "with leader epoch %" PRIi32, epoch);
}

static void describe_queue(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t partition_id = byte_reader_uleb(b);
        struct queue_rules r;

        if (!queue_rules_read(b, &r)) {
                b->failed = true;
                return;
        }
        (void) snprintf(line,
                        n_line,
                        "rules of the SQS queue on partition %" PRIu64 ": lease %u ms, tries %u%s",
                        partition_id,
                        r.lease_ms,
                        r.tries,
                        r.is_fifo ? ", FIFO" : "");
}

static void describe_limits(struct byte_reader *b, char *line, size_t n_line) {
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        struct group_rules r;

        if (!group_rules_read(b, &r)) {
                b->failed = true;
                return;
        }
        (void) snprintf(line,
                        n_line,
                        "settings of group %s: lease %u ms, tries %u, back-off %u to %u ms, "
                        "breaker %u, per key %u, concurrency %u, %u/%u of a rate of %u in %u ms",
                        group,
                        r.lease_ms,
                        r.tries,
                        r.backoff_min_ms,
                        r.backoff_max_ms,
                        r.breaker,
                        r.per_key,
                        r.concurrency,
                        r.weight,
                        r.total_weight,
                        r.rate,
                        r.period_ms);
}

static void describe_job(unsigned op, struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t id = byte_reader_uleb(b), offset = byte_reader_uleb(b);

        (void) snprintf(line,
                        n_line,
                        "%s %" PRIu64 ": %" PRIu64 " %s",
                        op == GROUP_OP_CANCEL || op == GROUP_OP_DISCARD ? "partition" : "group",
                        id,
                        offset,
                        op == GROUP_OP_CANCEL    ? "is cancelled"
                        : op == GROUP_OP_RUN     ? "is due now"
                        : op == GROUP_OP_DISCARD ? "is no longer a dead letter"
                                                 : "is a retried dead letter");
}

static void describe_moved(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t id = byte_reader_uleb(b), offset = byte_reader_uleb(b);
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);

        (void) snprintf(line,
                        n_line,
                        "partition %" PRIu64 ": %" PRIu64 " has moved for group %s",
                        id,
                        offset,
                        group ?: "?");
}

static void describe_hold(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t group_id = byte_reader_uleb(b), n_resets = byte_reader_uleb(b);
        const uint64_t offset = byte_reader_uleb(b), delivery = byte_reader_uleb(b);
        const uint64_t lease_ms = byte_reader_uleb(b);

        (void) n_resets;
        (void) byte_reader_le64(b); /* the member */
        (void) snprintf(line,
                        n_line,
                        "group %" PRIu64 ": %" PRIu64 " held for %" PRIu64 " ms, delivery %" PRIu64,
                        group_id,
                        offset,
                        lease_ms,
                        delivery);
}

static void describe_key(struct byte_reader *b, char *line, size_t n_line) {
        const uint8_t *hash = byte_reader_take(b, sizeof(struct key_hash));
        uint64_t n_results;

        (void) byte_reader_le64(b); /* the fingerprint */
        (void) byte_reader_uleb(b); /* the partition count */
        n_results = byte_reader_uleb(b);
        for (uint64_t i = 0; i < n_results && !b->failed; i++) {
                (void) byte_reader_uleb(b);
                (void) byte_reader_uleb(b);
        }
        (void) snprintf(line, n_line, "idempotency key %016" PRIx64, hash ? be64_load(hash) : 0);
}

static void describe_key_window(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t n_max = byte_reader_uleb(b), age_ms = byte_reader_uleb(b);

        (void) byte_reader_uleb(b); /* the time of the settings */
        (void) snprintf(line, n_line, "remember %" PRIu64 " ids for %" PRIu64 " ms", n_max, age_ms);
}

static void describe_failures(struct byte_reader *b, char *line, size_t n_line) {
        const uint64_t n = byte_reader_uleb(b);
        size_t n_bytes = 0;

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                size_t size = 0;

                (void) byte_reader_uleb(b); /* the offsets */
                (void) byte_reader_uleb(b);
                (void) byte_reader_u8(b);   /* the kind */
                (void) byte_reader_uleb(b); /* the exit status */
                (void) byte_reader_blob(b, &size);
                n_bytes += size;
        }
        (void) snprintf(line,
                        n_line,
                        "error texts for the next operation: %" PRIu64 ", of %zu bytes",
                        n,
                        n_bytes);
}

static void describe_group(struct entry_text *t, char *line, size_t n_line) {
        struct byte_reader *b = &t->bytes;
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        char partition[300];
        uint8_t op;

        if (group && *group) {
                const uint64_t partition_id = byte_reader_uleb(b), offset = byte_reader_uleb(b);

                (void) snprintf(line,
                                n_line,
                                "%s at %s %" PRIu64,
                                group,
                                partition_name(partition, sizeof(partition), t->node, partition_id),
                                offset);
                return;
        }

        op = byte_reader_u8(b);
        switch (op) {
        case GROUP_OP_JOIN:
        case GROUP_OP_SHARE:
                describe_join(t, line, n_line);
                break;
        case GROUP_OP_LEAVE:
                describe_leave(b, line, n_line);
                break;
        case GROUP_OP_SETTLE:
                describe_settle(b, line, n_line);
                break;
        case GROUP_OP_TICK:
                (void) snprintf(line, n_line, "redeliver due messages");
                break;
        case GROUP_OP_CHANGE:
                describe_change(t, line, n_line);
                break;
        case GROUP_OP_KEY:
                describe_key(b, line, n_line);
                break;
        case GROUP_OP_KEY_WINDOW:
                describe_key_window(b, line, n_line);
                break;
        case GROUP_OP_FAILURES:
                describe_failures(b, line, n_line);
                break;
        case GROUP_OP_CANCEL:
        case GROUP_OP_RUN:
        case GROUP_OP_DISCARD:
        case GROUP_OP_RETRIED:
                describe_job(op, b, line, n_line);
                break;
        case GROUP_OP_MOVED:
                describe_moved(b, line, n_line);
                break;
        case GROUP_OP_HOLD:
                describe_hold(b, line, n_line);
                break;
        case GROUP_OP_PASS:
        case GROUP_OP_SKIP:
                describe_pass(b, op == GROUP_OP_SKIP, line, n_line);
                break;
        case GROUP_OP_TRANSACTION:
                describe_transaction(t, line, n_line);
                break;
        case GROUP_OP_METADATA:
                describe_metadata(b, line, n_line);
                break;
        case GROUP_OP_EXTRAS:
                describe_extras(b, line, n_line);
                break;
        case GROUP_OP_CLOCK:
                (void) snprintf(line,
                                n_line,
                                "the log is %" PRIu64 " ms ahead of the clock",
                                byte_reader_uleb(b));
                break;
        case GROUP_OP_SCHEDULE:
        case GROUP_OP_UNSCHEDULE:
                describe_schedule_status(b, op == GROUP_OP_SCHEDULE, line, n_line);
                break;
        case GROUP_OP_MIRROR:
                describe_mirror_operation(b, t->node, line, n_line);
                break;
        case GROUP_OP_QUEUE:
                describe_queue(b, line, n_line);
                break;
        case GROUP_OP_LIMITS:
                describe_limits(b, line, n_line);
                break;
        case GROUP_OP_INDEX_PRIORITIES:
                (void) snprintf(line, n_line, "enable priorities");
                break;
        case GROUP_OP_ADMIT:
        case GROUP_OP_EXPIRE_READY:
                describe_ready(b, op == GROUP_OP_ADMIT, line, n_line);
                break;
        case GROUP_OP_INDEX_DELAYS:
                (void) snprintf(line, n_line, "enable the delay index");
                break;
        case GROUP_OP_CALL:
                describe_call(b, line, n_line);
                break;
        default:
                (void) snprintf(line, n_line, "unknown operation %u", op);
                b->failed = true;
        }
}

/* ---- Both ---- */

void entry_text_init(struct entry_text *t, const struct offline_node *node, const struct entry *e) {
        *t = (struct entry_text){ .node = node, .kind = e->kind };
        byte_reader_init(&t->bytes, e->body, e->body_bytes);
}

int entry_text_init_outcomes(struct entry_text *t,
                             const struct offline_node *node,
                             const struct entry_slice *slice) {
        struct batch_iterator it;
        struct batch_view v;
        struct record record;
        int r;

        assert(slice->partition_id == PARTITION_OUTCOMES);

        if (batch_view_init(slice->batch, slice->batch_bytes, &v) != 0 || batch_verify(&v) < 0)
                return -EBADMSG;
        r = batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_BYTES_MAX);
        if (r < 0)
                return r;
        r = batch_iterator_next(&it, &record);
        if (r > 0) {
                *t = (struct entry_text){ .node = node, .kind = ENTRY_GROUP };
                t->copy = mem_dup(record.value, record.value_size);
                byte_reader_init(&t->bytes, t->copy, record.value_size);
        }
        batch_iterator_done(&it);
        return r <= 0 ? -EBADMSG : t->copy ? 0 : -ENOMEM;
}

void entry_text_done(struct entry_text *t) {
        t->copy = mem_free(t->copy);
}

bool entry_text_next(struct entry_text *t, char *line, size_t n_line) {
        if ((t->kind != ENTRY_ADMIN && t->kind != ENTRY_GROUP) || t->bytes.failed ||
            byte_reader_left(&t->bytes) == 0)
                return false;

        if (t->kind == ENTRY_ADMIN)
                describe_admin(t, line, n_line);
        else
                describe_group(t, line, n_line);
        return true;
}
