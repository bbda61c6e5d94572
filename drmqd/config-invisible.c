/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/config-invisible.h"

#include <inttypes.h>
#include <syslog.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/text.h"

/* Returns the last invisible character, or NULL. An environment file can leave a blank or a carriage return at the end. */
static char *find_last(char *value, uint32_t *ret_code) {
        char *end = value + strlen(value), *last = NULL;

        if (end > value && (uint8_t) end[-1] <= ' ') {
                *ret_code = (uint8_t) end[-1];
                return end - 1;
        }
        for (const char *p = value; (p = text_find_invisible(p, (size_t) (end - p), ret_code));
             p += utf8_sequence_length(p, (size_t) (end - p)) ?: 1)
                last = value + (p - value);
        return last;
}

static int
check_key(const struct config *c, const struct config_key *k, struct config_notes *notes) {
        _cleanup_(mem_freep) char *value = config_format(c, k);
        const char *where = c->origins[k - config_keys].where;
        const char *advice = ", which is part of the value. Type the value again without it";
        bool is_error = false;
        uint32_t code = 0;
        char *last;

        if (!value)
                return -ENOMEM;
        last = find_last(value, &code);
        if (!last)
                return 0;
        if (k->member == offsetof(struct config, data_dir)) {
                *strchrnul(last, '/') = '\0'; /* it is enough that this ancestor exists */
                is_error = access(value, F_OK) < 0 && errno == ENOENT;
                advice =
                        is_error
                                ? ", and no directory of that name exists. Type the value again without it"
                                : ". A directory of that name exists, so the node uses it. To correct the name, stop the node and rename the directory too";
        }
        /* The value is not quoted, because a URL could contain a password. */
        return config_notes_add(notes,
                                is_error ? LOG_ERR : LOG_WARNING,
                                /* file= */ NULL,
                                "%s: %s contains the invisible character U+%04" PRIX32 "%s",
                                where[0] ? where : "Cluster-wide setting",
                                k->name,
                                code,
                                advice);
}

int config_check_invisible(const struct config *c, struct config_notes *notes) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < config_n_keys; i++)
                if (config_keys[i].type >= CONFIG_NAME && c->origins[i].where)
                        r = check_key(c, config_keys + i, notes);
        return r;
}
