/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/topics/transactions.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/view.h"

static void output_transaction(struct output *o, const struct drmq_transaction_info *t) {
        output_text(o, t->id);
        output_text(o, t->state);
        if (t->is_open)
                output_number(o, t->age_usec);
        else
                output_none(o);
        output_number(o, t->timeout_usec);
        output_number(o, t->n_partitions);
        output_time(o, t->begun_ms);
        output_number(o, (uint64_t) t->producer_id);
        output_number(o, (uint64_t) t->epoch);
        output_number(o, t->shard);
}

static int transactions_list(_unused_ char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "ID", "id", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "AGE", "age_usec", OUTPUT_DURATION },
                { "TIMEOUT", "timeout_usec", OUTPUT_DURATION },
                { "PARTITIONS", "n_partitions", OUTPUT_NUMBER },
                { "BEGUN", "begun", OUTPUT_TIME },
                { NULL, "producer_id", OUTPUT_NUMBER },
                { NULL, "epoch", OUTPUT_NUMBER },
                { NULL, "shard", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct drmq_transaction_info *rows;
        const struct view *v = userdata;
        size_t n;
        const int r = drmq_transactions_list(v->client, /* id= */ NULL, &rows, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the transactions");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                output_transaction(o, rows + i);
        return view_show(v, o);
}

/* Returns NULL if there is no memory. */
static struct output *partition_rows(const struct drmq_transaction_info *t) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < t->n_named; i++) {
                output_text(o, t->partitions[i].topic);
                output_number(o, t->partitions[i].partition);
        }
        return o;
}

static int transactions_describe(char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Id", "id", OUTPUT_TEXT },
                { "State", "state", OUTPUT_TEXT },
                { "Age", "age_usec", OUTPUT_DURATION },
                { "Timeout", "timeout_usec", OUTPUT_DURATION },
                { NULL, "n_partitions", OUTPUT_NUMBER },
                { "Begun", "begun", OUTPUT_TIME },
                { "Producer", "producer_id", OUTPUT_NUMBER },
                { "Epoch", "epoch", OUTPUT_NUMBER },
                { "Shard", "shard", OUTPUT_NUMBER },
                { "Partitions", "partitions", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct drmq_transaction_info *t;
        const struct view *v = userdata;
        size_t n;
        const int r = drmq_transactions_list(v->client, args[0], &t, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot describe the transaction");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_transaction(o, t);
        output_list(o, partition_rows(t));
        return view_show(v, o);
}

static int transactions_abort(char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        const char *state;
        const int r = drmq_transactions_abort(v->client, args[0], &state);

        if (r < 0)
                return connect_error(v->client, r, "Cannot abort the transaction");
        if (r > 0)
                return 0;
        log_error("Nothing was aborted: the id has no open transaction, and its state is %s",
                  state);
        return EXIT_FAILED;
}

int transactions_explain_blocking(drmq_client *c,
                                  const char *topic,
                                  uint32_t partition,
                                  uint64_t offset,
                                  char ret[static BLOCKING_TEXT_MAX]) {
        const struct drmq_transaction_info *rows, *oldest = NULL;
        char age[FORMAT_MAX], timeout[FORMAT_MAX];
        size_t n;
        const int r = drmq_transactions_blocking(c, topic, partition, &rows, &n);

        ret[0] = '\0';
        if (r < 0)
                return connect_error(c, r, "Cannot get the open transactions of %s", topic);
        for (const struct drmq_transaction_info *t = rows; t < rows + n; t++)
                if (t->n_named > 0 && t->first_offset <= offset &&
                    (!oldest || t->age_usec > oldest->age_usec))
                        oldest = t;
        if (oldest)
                (void) snprintf(ret,
                                BLOCKING_TEXT_MAX,
                                "%s holds back partition %" PRIu32 " from offset %" PRIu64
                                " (open for %s, timeout %s)",
                                oldest->id,
                                oldest->partitions->partition,
                                oldest->first_offset,
                                format_duration(age, oldest->age_usec),
                                format_duration(timeout, oldest->timeout_usec));
        return 0;
}

const struct verb transactions_verbs[] = {
        { "transactions list",
          "",
          "list transactional ids and their state",
          transactions_list,
          .example = "transactions list" },
        { "transactions describe",
          "ID",
          "show a transaction and its partitions",
          transactions_describe,
          .example = "transactions describe billing-1",
          .completes = "TRANSACTION" },
        { "transactions abort",
          "ID",
          "abort an open transaction",
          transactions_abort,
          .example = "transactions abort billing-1",
          .completes = "TRANSACTION" },
        {},
};
