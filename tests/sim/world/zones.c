/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/world/zones.h"

#include "base/alloc.h"

static const char *const zones[][2] = {
        { "Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3" },
        { "America/New_York", "EST5EDT,M3.2.0,M11.1.0" },
        { "Australia/Lord_Howe", "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0" },
};

void sim_zone_write(struct byte_writer *w, const char *rule) {
        /* A header that announces one type and one character, and those seven bytes. */
        static const uint8_t block[51] = { 'T', 'Z', 'i', 'f', '2', [39] = 1, [43] = 1 };

        byte_writer_bytes(w, block, sizeof(block));
        byte_writer_bytes(w, block, sizeof(block));
        byte_writer_u8(w, '\n');
        byte_writer_bytes(w, rule, strlen(rule));
        byte_writer_u8(w, '\n');
}

int sim_read_zone(_unused_ struct io *io, const char *name, char **ret, size_t *ret_n) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        for (size_t i = 0; i < ELEMENTSOF(zones); i++)
                if (streq(name, zones[i][0]))
                        sim_zone_write(&w, zones[i][1]);
        if (w.failed || w.size == 0)
                return w.failed ? -ENOMEM : -ENOENT;
        *ret_n = w.size;
        *ret = (char *) TAKE_PTR(w.data);
        return 0;
}
