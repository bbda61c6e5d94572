/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Any bytes as a configuration file or, where the first of them is no ASCII and says which, as the
 * value of one key. What was understood can be written down and read again, and is the same then.
 */

#include "base/alloc.h"
#include "base/text/address-list.h"
#include "drmqd/config-load.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_again(const struct config *c, const struct config_key *k) {
        _cleanup_(mem_freep) char *text = NULL, *again = NULL;
        struct config other;

        if (c->origins[k - config_keys].source == CONFIG_DEFAULT)
                return;

        text = config_format(c, k);
        assert(text);
        config_init(&other);
        assert(config_assign(&other, k, text, CONFIG_FILE, "again:1") == 0);
        again = config_format(&other, k);
        assert(again && streq(text, again));
        config_done(&other);
}

/* Most of the time would go into what is said of unknown keys: so many notes, and the end of them is
 * reached. */
#define N_NOTES 2u
#define IS_VALUE 0x80u

static void fuzz_file(struct config *c, const char *text, size_t n) {
        struct config_notes notes = { .n_errors = CONFIG_NOTES_MAX - N_NOTES,
                                      .n_others = CONFIG_NOTES_MAX - N_NOTES };

        assert(config_read(c, "fuzz", text, n, &notes) == 0);
        for (size_t i = 0; i < config_n_keys; i++)
                check_again(c, config_keys + i);
        assert(config_check(c, &notes) == 0);
        for (size_t i = 0; i < notes.n; i++)
                assert(notes.notes[i].text[0] != 0);
        config_notes_done(&notes);
}

static void fuzz_value(struct config *c, const struct config_key *k, const char *bytes, size_t n) {
        _cleanup_(mem_freep) char *value = mem_strndup(bytes, n);
        int r;

        assert(value);
        r = config_assign(c, k, value, CONFIG_FILE, "fuzz:1");
        assert(r == 0 || r == -EINVAL || r == -ERANGE);
        if (r == 0)
                check_again(c, k);
}

/* As node.address_file: merging it again changes nothing, and loses no address of any kind. */
static void fuzz_addresses(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text =
                mem_asprintf("%.*s", (int) n, n > 0 ? (const char *) data : "");
        _cleanup_(mem_freep) char *once = address_list_merge("", text);
        _cleanup_(mem_freep) char *twice = address_list_merge(once, text);

        assert(streq(once, twice));
        for (enum address_kind kind = ADDRESS_PLAIN; kind <= ADDRESS_GATEWAY; kind++) {
                _cleanup_(mem_freep) char *before = address_list_select("a:1", text, kind);
                _cleanup_(mem_freep) char *after = address_list_select("a:1", once, kind);

                assert(streq(before, after) && !strchr(after, '\n'));
        }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        size_t before = mem_bytes();
        struct config c;

        fuzz_addresses(data, MIN(n, (size_t) 1024));
        config_init(&c);
        if (n > 0 && data[0] >= IS_VALUE)
                fuzz_value(&c,
                           config_keys + (data[0] - IS_VALUE) % config_n_keys,
                           (const char *) data + 1,
                           n - 1);
        else
                fuzz_file(&c, (const char *) data, n);
        config_done(&c);
        assert(mem_bytes() == before);
        return 0;
}
