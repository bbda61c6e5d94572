/* SPDX-License-Identifier: Apache-2.0 */
/* The end of what a crash interrupted; the steps are those of log/recovery.h and log/install.h. */
#include "log/intent.h"

#include "log/install.h"
#include "log/recovery.h"

int intent_carry_out(
        struct io *io, const char *dir, uint64_t shard, struct io_file *file, struct hardstate *h) {
        const bool installs = h->intent == INTENT_INSTALL;
        int r;

        assert(io);
        assert(dir);
        assert(file);

        if (h->intent == INTENT_NONE)
                return 0;

        r = (installs ? install_carry_out
                      : recovery_truncate)(io, dir, shard, h->intent_index, h->intent_term);
        if (r < 0)
                return r;

        h->sequence++;
        h->intent = INTENT_NONE;
        r = hardstate_write(file, h);
        if (r >= 0 && installs)
                r = incoming_remove(io, dir);
        return r < 0 ? r : 1;
}
