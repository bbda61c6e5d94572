/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and deletes the snapshots of other nodes, so that a client needs only one connection and one login. */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/backup/backup.h"
#include "drmqd/core/conn/node-call.h"

#define PROXIES_MAX 8u

struct proxy {
        struct node_call call;
        struct request *request;
};

static void on_done(struct node_call *call, struct node_response *response) {
        _cleanup_(mem_freep) struct proxy *x = CONTAINER_OF(call, struct proxy, call);
        const Drmq__Proto__Error *e = response->details;

        x->request->broker->snapshots->n_proxies--;
        if (response->error == DRMQ_ERROR_NONE)
                request_answer(
                        x->request, response->message, NULL, 0, response->body, response->n_body);
        else
                request_fail(x->request,
                             !e || e->retriable || response->needs_other_node ? DRMQ_ERROR_BUSY
                                                                              : response->error,
                             "Node %" PRIu64 ", which holds a part of the backup: %s",
                             call->node_id,
                             e ? e->text : "It cannot be reached");
}

bool backup_proxy(struct request *r, uint64_t node_id, const void *message) {
        struct broker *b = r->broker;
        struct proxy *x;

        if (node_id == 0 || node_id == b->shard_config.node_id || !r->conn)
                return false;
        if (b->snapshots->n_proxies >= PROXIES_MAX || r->conn->out.n_bytes > SNAPSHOT_CHUNK_BYTES) {
                request_fail(r, DRMQ_ERROR_BUSY, "Too many snapshot reads are queued; try again");
                return true;
        }
        x = new (struct proxy, 1);
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        *x = (struct proxy){ { .on_done = on_done }, r };
        b->snapshots->n_proxies++;
        node_call_start(b,
                        &x->call,
                        &(struct node_request){
                                .node_id = node_id,
                                .type = r->type,
                                .message = message,
                        });
        return true;
}
