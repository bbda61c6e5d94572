/* SPDX-License-Identifier: Apache-2.0 */
#include "state/operation-text.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "state/topics/mirror-codec.h"
#include "state/topics/schedule-codec.h"
#include "state/topics/topic-configs.h"
#include "state/transactions/transactions-internal.h"

#define PARTITION_NAME_BYTES (TOPIC_NAME_MAX + 16)
/* The name is valid until the end of the block. */
#define PARTITION(t, id)                                                                           \
        state_partition_name((char[PARTITION_NAME_BYTES]){}, PARTITION_NAME_BYTES, (t)->topics, id)

char *state_partition_name(char *dest, size_t n_dest, const struct state *topics, uint64_t id) {
        const struct topic_partition *p = topics ? state_topic_partition(topics, id) : NULL;

        if (p)
                (void) snprintf(dest, n_dest, "%s/%" PRIu32, p->topic->name, p->number);
        else
                (void) snprintf(dest, n_dest, "partition %" PRIu64, id);
        return dest;
}

/* Appends as much as fits, and returns 0. */
_printf_(2, 3) static int put(struct operation_text *t, const char *format, ...) {
        const size_t n = strlen(t->line);
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(t->line + n, sizeof(t->line) - n, format, ap);
        va_end(ap);
        return 0;
}

static int put_range(struct operation_text *t, uint64_t first, uint64_t n_more) {
        put(t, "%" PRIu64, first);
        return n_more > 0 ? put(t, "-%" PRIu64, first + n_more) : 0;
}

static int put_producer(struct operation_text *t, struct producer_epoch p) {
        return put(t, "producer %" PRId64 " epoch %d", p.id, p.epoch);
}

/* ---- Templates ---- */

/* @choices: "|a|b}". */
static int put_choice(struct operation_text *t, const char *choices, uint64_t i) {
        for (; *choices == '|' && i > 0; i--)
                choices += 1 + strcspn(choices + 1, "|}");
        return *choices == '|' ? put(t, "%.*s", (int) strcspn(choices + 1, "|}"), choices + 1)
                               : put(t, "?");
}

static bool names(const char *placeholder, const char *name) {
        return strcspn(placeholder, "|}") == strlen(name) &&
               memcmp(placeholder, name, strlen(name)) == 0;
}

static int put_placeholder(struct operation_text *t,
                           const struct operand *f,
                           const struct operation *op,
                           const char *p) {
        const char *choices = p + strcspn(p, "|}");
        const void *member;

        if (names(p, "partition"))
                return put(t, "%s", PARTITION(t, op->partition_id));
        if (names(p, "range"))
                return put_range(t, op->offset, op->n_more);
        while (f->type != OPERAND_END && !names(p, f->name))
                f++;
        assert(f->type != OPERAND_END);

        member = (const uint8_t *) op + f->at;
        switch (f->type) {
        case OPERAND_PRODUCER:
                return put_producer(t, op->producer);
        case OPERAND_HASH:
                return put(t, "%016" PRIx64, be64_load(op->hash));
        case OPERAND_LE64:
                return put(t, "%016" PRIx64, *(const uint64_t *) member);
        case OPERAND_STRING:
                p = *(char *const *) member;
                return !p[0] && *choices == '|' ? put_choice(t, choices, 0) : put(t, "%s", p);
        default:
                return *choices == '|' ? put_choice(t, choices, *(const uint64_t *) member)
                                       : put(t, "%" PRIu64, *(const uint64_t *) member);
        }
}

int operation_describe(struct operation_text *t, enum entry_kind kind, struct byte_reader *b) {
        _cleanup_(operation_done) struct operation op = {};
        const struct operation_type *type, *family;
        int r = operation_decode(kind, b, &op, &type, &family);

        t->line[0] = '\0';
        if (r >= 0) {
                const char *p = type->text ?: "";

                for (const char *brace; (brace = strchr(p, '{')); p = strchr(brace, '}') + 1) {
                        put(t, "%.*s", (int) (brace - p), p);
                        put_placeholder(t, type->fields, &op, brace + 1);
                }
                put(t, "%s", p);
                t->level = MAX(t->level, type->level);
                r = type->describe ? type->describe(t, &op) : 0;
        }
        if (r < 0) {
                t->line[0] = '\0';
                put(t, "%s operation %u", type ? "unreadable" : "unknown", op.code);
        }
        return r;
}

/* ---- The cluster ---- */

int text_of_node(struct operation_text *t, struct operation *op) {
        char text[FORMAT_MAX];

        put(t, "%s", node_state_name((enum node_state) op->kind));
        return put(t, ", incarnation %s", format_incarnation(text, op->number));
}

int text_of_roles(struct operation_text *t, struct operation *op) {
        return put(t, "%s", node_roles_name((unsigned) op->kind));
}

int text_of_shard(struct operation_text *t, struct operation *op) {
        struct cluster_shard s;

        if (cluster_shard_read(op->rest, &s) < 0)
                return -EBADMSG;
        put(t, "shard %" PRIu64 "%s", s.number, s.n_founders > 0 ? " is to be created and" : "");
        put(t, " has %u replica(s), on nodes", s.n_replicas);
        for (size_t i = 0; i < s.n_nodes; i++)
                put(t, " %" PRIu64, s.nodes[i]);
        return 0;
}

int text_of_setting(struct operation_text *t, struct operation *op) {
        return op->text[0] ? put(t, "set %s to %s", op->name, op->text)
                           : put(t, "unset %s", op->name);
}

int text_of_balancing(struct operation_text *t, struct operation *op) {
        if (op->shard == 0)
                return put(t, "%s balancing", op->flag ? "pause" : "resume");
        return put(t, "%s the leader of shard %" PRIu64, op->flag ? "pin" : "unpin", op->shard);
}

/* Shows only the first field, because the others include verifiers and hashes. */
int text_of_access(struct operation_text *t, struct operation *op) {
        static const char *const what[] = {
                [ACCESS_OP_USER] = "set user",
                [ACCESS_OP_USER_REMOVE] = "remove user",
                [ACCESS_OP_RULE] = "set a permission of user",
                [ACCESS_OP_ACL] = "add an ACL of",
                [ACCESS_OP_ACL_REMOVE] = "remove an ACL of",
                [ACCESS_OP_TOKEN] = "create a token of user",
                [ACCESS_OP_KEY] = "create an access key of user",
                [ACCESS_OP_TOKEN_LIMITED] = "create a limited token of user",
        };
        struct byte_reader head = *op->rest;
        const uint8_t kind = byte_reader_u8(&head);
        struct access scratch;
        int r;

        access_init(&scratch);
        r = access_apply(&scratch, op->rest);
        access_done(&scratch);
        if (r < 0)
                return r;
        if (kind == ACCESS_OP_TOKEN_REMOVE)
                return put(t, "revoke token %016" PRIx64, byte_reader_le64(&head));
        op->name = byte_reader_string(&head, ACL_TEXT_MAX);
        return op->name ? put(t, "%s %s", what[kind], op->name) : -ENOMEM;
}

/* ---- Topics ---- */

int text_of_shards(struct operation_text *t, struct operation *op) {
        for (uint64_t i = 0; i < op->n; i++)
                put(t, "%s%" PRIu64, i == 0 ? ", on shards " : ",", byte_reader_uleb(&op->items));
        return 0;
}

int text_of_nodes(struct operation_text *t, struct operation *op) {
        for (uint64_t i = 0; i < op->n; i++)
                put(t, "%s%" PRIu64, i == 0 ? ", on nodes " : ",", byte_reader_uleb(&op->items));
        return 0;
}

int text_of_policy(struct operation_text *t, struct operation *op) {
        struct policy p;

        if (policy_decode(op->rest, &p) < 0)
                return -EBADMSG;
        put(t, "retention %" PRIu64 " ms", p.values[POLICY_RETENTION_MS]);
        put(t, ", %" PRIu64 " bytes", p.values[POLICY_RETENTION_BYTES]);
        put(t, ", cleanup %" PRIu64, p.values[POLICY_CLEANUP]);
        put(t, ", tombstones %" PRIu64 " ms", p.values[POLICY_TOMBSTONE_MS]);
        for (enum policy_setting tag = POLICY_FIRST_EXTENDED; tag < _POLICY_SETTING_MAX; tag++)
                if (p.values[tag] != 0)
                        put(t, ", %s %" PRIu64, policy_config_name(tag), p.values[tag]);
        return 0;
}

int text_of_configs(struct operation_text *t, struct operation *op) {
        if (strstr(op->text, QUEUE_STATE "="))
                return put(t, "configs and SQS attributes of %s", op->name);
        return put(t, "Kafka configs of %s", op->name);
}

int text_of_time(struct operation_text *t, struct operation *op) {
        char text[FORMAT_MAX];

        return put(t, "%s", format_time_ms(text, (int64_t) op->time_ms));
}

int text_of_schedule(struct operation_text *t, struct operation *op) {
        _cleanup_(schedule_freep) struct schedule *x = NULL;
        const int r = schedule_read(op->rest, &x);
        char every[FORMAT_MAX];

        if (r < 0)
                return r;
        put(t, "add schedule %016" PRIx64 " %s", x->id, x->name);
        put(t, " for %s: ", PARTITION(t, x->partition_id));
        if (x->every_ms == 0)
                return put(t, "%s %s", x->cron, x->zone[0] ? x->zone : "UTC");
        return put(t, "every %s", format_duration(every, (usec_t) x->every_ms * USEC_PER_MSEC));
}

int text_of_schedule_status(struct operation_text *t, struct operation *op) {
        struct schedule_status s;
        char next[FORMAT_MAX];

        if (schedule_read_status(op->rest, &s) < 0)
                return -EBADMSG;
        put(t, "%" PRIu64 " fired, %" PRIu64 " missed", s.n_fired, s.n_missed);
        return put(t, ", next %s", format_time_ms(next, s.next_ms));
}

int text_of_mirror(struct operation_text *t, struct operation *op) {
        _cleanup_(mirror_change_done) struct mirror_change c = {};
        const int r = mirror_change_read(op->rest, &c);

        if (r < 0)
                return r;
        put(t, "mirror %s of %s, epoch %" PRIu32, c.topic, c.mirror->label, c.mirror->epoch);
        put(t, ": %s", mirror_state_name(c.mirror->state));
        return c.mirror->error[0] ? put(t, ": %s", c.mirror->error) : 0;
}

int text_of_mirrored(struct operation_text *t, struct operation *op) {
        _cleanup_(mirror_operation_done) struct mirror_operation o = {};
        const int r = mirror_operation_read(op->rest, &o);
        const char *partition = PARTITION(t, o.partition_id);

        if (r < 0)
                return r;
        if (o.op == MIRROR_OP_GATE)
                return put(t,
                           "%s accepts %s",
                           partition,
                           o.value == GATE_WRITERS ? "no mirror" : "only its mirror");
        if (o.op == MIRROR_OP_START)
                return put(t, "mirrored %s starts at %" PRIu64, partition, o.value);
        if (o.op == MIRROR_OP_KEY)
                return put(t, "mirrored idempotency key of %s", partition);
        if (o.op == MIRROR_OP_TIME) {
                put(t, "the source had %s below offset %" PRIu64, partition, o.value);
                return put(t, " at %" PRId64 " ms", o.time_ms);
        }
        put(t, "mirrored %s %s", o.group.has_leases ? "group" : "offset of", o.group.name);
        return put(t, " at %s %" PRIu64, partition, o.group.offset);
}

int text_of_cold(struct operation_text *t, struct operation *op) {
        _cleanup_(cold_operation_done) struct cold_operation c = {};
        const int r = cold_operation_decode(op->rest, &c);

        if (r < 0)
                return r;
        switch (c.kind) {
        case COLD_OP_ADD:
        case COLD_OP_LINK:
                put(t,
                    "%s cold object %" PRIu64,
                    c.kind == COLD_OP_ADD ? "add" : "link",
                    c.objects[0]->name.id);
                put(t, ": %" PRIu64 " bytes", pack_file_bytes(&c.objects[0]->info));
                return put(t, ", %" PRIu32 " partition(s)", c.objects[0]->info.n_extents);
        case COLD_OP_SKIP:
        case COLD_OP_EVICT:
                put(t, c.kind == COLD_OP_SKIP ? "nothing more to upload of" : "evict");
                return put(t, " %s below offset %" PRIu64, PARTITION(t, c.id), c.to);
        case COLD_OP_CLAIM:
        case COLD_OP_ADVANCE:
                return put(t, "claim %" PRIu64 " to the bucket", c.id);
        case COLD_OP_REPLACE:
                return put(t, "replace %zu cold object(s) with %zu", c.n_ids, c.n_objects);
        case COLD_OP_DROP:
                return put(t, "cold object %" PRIu64 " has no live messages", c.id);
        case COLD_OP_ORPHAN:
                return put(t, "cold object %" PRIu64 " is an orphan", c.name.id);
        case COLD_OP_FORGET:
                return put(t, "cold object %" PRIu64 " has been deleted", c.id);
        case COLD_OP_FLUSH:
                return put(t, "request a flush to the bucket");
        case COLD_OP_FLUSHED:
                return put(t, "complete %" PRIu64 " request(s) for a flush", c.id);
        case COLD_OP_LOSE:
                return put(t, "cold object %" PRIu64 " is lost", c.id);
        }
        return -EBADMSG;
}

/* ---- Groups ---- */

int text_of_outcome(struct operation_text *t, struct operation *op) {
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
                [OUTCOME_DECLINE] = "declined",
                [OUTCOME_SNOOZE] = "snoozed",
        };
        const unsigned kind = op->kind & ~OUTCOME_FOR_BATCHES;

        put(t,
            "%s%s",
            kind < _OUTCOME_MAX && outcomes[kind] ? outcomes[kind] : "?",
            kind != op->kind ? " and counted for batches" : "");
        return op->delivery > 0 ? put(t, ", delivery %" PRIu64, op->delivery) : 0;
}

int text_of_change(struct operation_text *t, struct operation *op) {
        return op->kind >= GROUP_CHANGE_RESET ? put(t, " to %" PRIu64, op->offset) : 0;
}

int text_of_pass(struct operation_text *t, struct operation *op) {
        return put(t, op->time_ms > 0 ? "not due yet" : "expired");
}

int text_of_admit(struct operation_text *t, struct operation *op) {
        put_range(t, op->offset, op->n - 1);
        return put(t, " admitted by key");
}

int text_of_metadata(struct operation_text *t, struct operation *op) {
        return put(t, "with %zu bytes of metadata", strlen(op->text));
}

int text_of_extras(struct operation_text *t, struct operation *op) {
        if (op->number != 0)
                return put(t, "committed as -%" PRIu64, op->number);
        return put(t, "with leader epoch %" PRIi32, (int32_t) (op->epoch - 1));
}

int text_of_limits(struct operation_text *t, struct operation *op) {
        struct group_rules r;

        if (!group_rules_read(op->rest, &r))
                return -EBADMSG;
        put(t, "lease %u ms, tries %u, ", r.lease_ms, r.tries);
        put(t, "back-off %u to %u ms, ", r.backoff_min_ms, r.backoff_max_ms);
        put(t, "breaker %u, per key %u, concurrency %u, ", r.breaker, r.per_key, r.concurrency);
        return put(
                t, "%u/%u of a rate of %u in %u ms", r.weight, r.total_weight, r.rate, r.period_ms);
}

int text_of_failures(struct operation_text *t, struct operation *op) {
        struct failure_report report;
        size_t n_bytes = 0;

        for (uint64_t i = 0; i < op->n; i++) {
                if (!failure_report_read(op->rest, &report))
                        return -EBADMSG;
                n_bytes += report.failure.n_text;
        }
        return put(t, ", of %zu bytes", n_bytes);
}

int text_of_queue(struct operation_text *t, struct operation *op) {
        struct queue_rules r;

        if (!queue_rules_read(op->rest, &r))
                return -EBADMSG;
        return put(t,
                   "lease %u ms, tries %u%s%s%s",
                   r.lease_ms,
                   r.tries,
                   r.is_fifo ? ", FIFO" : "",
                   r.is_exact ? ", exact" : "",
                   r.is_prompt ? ", prompt" : "");
}

/* ---- Transactions ---- */

int text_of_transaction(struct operation_text *t, struct operation *op) {
        struct transaction_status s;

        if (transaction_status_read(op->rest, &s) < 0)
                return -EBADMSG;
        put(t, "transaction %" PRIu64 " of %s: ", s.number, op->name);
        put(t, "%s, ", transaction_phase_name(s.phase));
        put_producer(t, s.current);
        return put(t, ", timeout %" PRIu32 " ms", s.timeout_ms);
}

int text_of_pending_offset(struct operation_text *t, struct operation *op) {
        _cleanup_(operation_done) struct operation position = {};

        /* Replay does not check the offset before the commit either. */
        (void) operation_read(&position_operation, &op->items, &position);
        return put(t,
                   "%" PRIu64 " if producer %" PRId64 " commits",
                   position.offset,
                   (int64_t) op->id);
}

int text_of_dependency(struct operation_text *t, struct operation *op) {
        if (op->shard == 0)
                return put(t, "no other shard");
        return put(t, "shard %" PRIu64 " up to index %" PRIu64, op->shard, op->index);
}
