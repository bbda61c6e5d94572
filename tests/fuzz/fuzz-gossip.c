/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as gossip from node 2 to node 1, which must stay up and pass on well-formed gossip to node 3. */

#include "drmqd/core/peer/gossip.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void on_send(_unused_ void *userdata, uint64_t node_id) {
        assert(node_id == 2 || node_id == 3);
}

static void on_change(_unused_ void *userdata, uint64_t node_id, _unused_ bool is_up) {
        assert(node_id > 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        static const struct gossip_events events = { .send = on_send, .on_change = on_change };
        _cleanup_(gossip_freep) struct gossip *g = gossip_new(1, 1, 1, &events, NULL);
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        int r;

        assert(g);
        for (uint64_t id = 2; id <= 4; id++) {
                (void) gossip_set_need(g, 0, id, GOSSIP_HUB);
                (void) gossip_on_link(g, 0, id, id < 4);
        }
        for (usec_t now = 0; now <= 6 * USEC_PER_SEC; now += 3 * USEC_PER_SEC) {
                r = gossip_read(g, now, 2, data, n);
                assert(r == 0 || r == -EBADMSG);
                gossip_tick(g, now);
                assert(gossip_deadline(g) > now);
        }
        assert(gossip_is_up(g, 1));
        gossip_write(g, 3, &w);
        r = gossip_read(g, 6 * USEC_PER_SEC, 3, w.data, w.size);
        assert(r == 0);
        return 0;
}
