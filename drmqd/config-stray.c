/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/config-stray.h"

#include <inttypes.h>
#include <stdio.h>
#include <syslog.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/ini.h"
#include "base/text/text.h"

/* The last piece of a value that was probably not meant to be part of it. */
struct stray {
        size_t offset;
        char what[48]; /* empty if there is none */
};

/* An environment file can leave a blank or a carriage return at the end. */
static void find_character(const char *value, bool is_path, struct stray *s) {
        const size_t n = strlen(value);
        uint32_t code, invisible_code;
        const char *invisible = text_find_invisible(value, n, &invisible_code);

        for (size_t i = 0, length; i < n; i += length ?: 1) {
                length = utf8_read(value + i, n - i, &code);
                if (length == 0 && is_path)
                        (void) snprintf(s->what,
                                        sizeof(s->what),
                                        "the byte 0x%02X, which is not UTF-8",
                                        (uint8_t) value[i]);
                else if (length > 0 && (value + i == invisible || (i + 1 == n && code <= ' ')))
                        (void) snprintf(s->what,
                                        sizeof(s->what),
                                        "the invisible character U+%04" PRIX32,
                                        code);
                else
                        continue;
                s->offset = i;
                if (value + i == invisible)
                        invisible = text_find_invisible(
                                invisible + length, n - i - length, &invisible_code);
        }
}

static int find_decoration(const char *value, struct stray *s) {
        _cleanup_(mem_freep) char *plain = mem_strdup(value);

        if (!plain)
                return -ENOMEM;
        if (ini_cut_comment(plain, /* is_list= */ false))
                *s = (struct stray){ MAX(s->offset, strlen(plain)), "a comment" };
        else if (ini_cut_quotes(plain))
                *s = (struct stray){ strlen(value) - 1, "quotes" };
        return 0;
}

static int
check_key(const struct config *c, const struct config_key *k, struct config_notes *notes) {
        _cleanup_(mem_freep) char *value = config_format(c, k);
        const struct config_origin *origin = c->origins + (k - config_keys);
        /* A cluster-wide path is not checked as a path, because it may exist only on other nodes,
         * and its absence here must not make a reload fail. */
        const bool is_path = config_key_is_path(k) && origin->source != CONFIG_CLUSTER;
        const char *advice = ", which is part of the value. Type the value again without it";
        struct stray s = {};
        bool is_error = false;

        if (!value)
                return -ENOMEM;
        find_character(value, is_path, &s);
        /* On the command line, the shell has removed quotes and comments. */
        if (is_path && origin->source != CONFIG_COMMAND_LINE && find_decoration(value, &s) < 0)
                return -ENOMEM;
        if (!s.what[0])
                return 0;
        if (is_path) {
                *strchrnul(value + s.offset, '/') =
                        '\0'; /* it is enough that this ancestor exists */
                is_error = access(value, F_OK) < 0 && errno != EACCES;
                advice =
                        is_error
                                ? ", and no path of that name exists. Type the path again, with nothing else on its line"
                                : ". A path of that name exists, so the node uses it. To correct the name, stop the node and rename the path too";
        }
        /* The value is not quoted, because a URL could contain a password. */
        return config_notes_add(notes,
                                is_error ? LOG_ERR : LOG_WARNING,
                                /* file= */ NULL,
                                "%s: %s contains %s%s",
                                origin->where[0] ? origin->where : "Cluster-wide setting",
                                k->name,
                                s.what,
                                advice);
}

int config_check_stray(const struct config *c, struct config_notes *notes) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < config_n_keys; i++)
                if (config_keys[i].type >= CONFIG_NAME && c->origins[i].where)
                        r = check_key(c, config_keys + i, notes);
        return r;
}
