/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Any bytes as a size, a time, a position, a list of addresses, a job and a secret. A rejected text leaves
 * the result alone, and an accepted address can be printed in a form that is read back the same.
 */

#include "auth/auth.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "cli/where.h"
#include "dlq/job-text.h"

#define UNTOUCHED 0x5ca1ab1e

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_result(int r, bool is_untouched) {
        assert(r == 0 || ((r == -EINVAL || r == -ERANGE) && is_untouched));
}

static void fuzz_numbers(const char *text) {
        static const int64_t nows[] = { INT64_MIN, 0, INT64_C(1795168800000), INT64_MAX };
        uint64_t n_bytes = UNTOUCHED;
        int64_t value = UNTOUCHED;
        enum drmq_from from;
        int r;

        r = parse_size(text, &n_bytes);
        check_result(r, n_bytes == UNTOUCHED);
        r = where_parse(text, &from, &value);
        check_result(r, value == UNTOUCHED);
        for (size_t i = 0; i < ELEMENTSOF(nows); i++) {
                value = UNTOUCHED;
                r = parse_time_ms(text, nows[i], &value);
                check_result(r, value == UNTOUCHED);
        }
}

/* Only a list may have "tls://": parse_address() keeps schemes out of stored addresses. */
static void check_printed_tls(const struct address *a, const char *printed) {
        _cleanup_(address_done) struct address single = {};
        struct address *again;
        size_t n;

        assert(parse_address(printed, 1, &single) == -EINVAL);
        assert(parse_address_list(printed, 1, &again, &n) == 0);
        assert(n == 1 && again->is_tls && again->port == a->port);
        assert(again->host && a->host && streq(again->host, a->host));
        address_array_free(again, n);
}

static void fuzz_addresses(const char *text) {
        struct address *list = NULL;
        size_t n = 0;
        int r;

        r = parse_address_list(text, 9092, &list, &n);
        check_result(r, list == NULL);
        if (r < 0)
                return;

        assert(list && n > 0);
        for (size_t i = 0; i < n; i++) {
                _cleanup_(mem_freep) char *printed = format_address(list + i);
                _cleanup_(address_done) struct address again = {};

                if (list[i].host && streq(list[i].host, "unix"))
                        memcpy(list[i].host, "UNIX", sizeof("UNIX")); /* as it is printed */
                assert(printed);
                if (list[i].is_tls) {
                        check_printed_tls(list + i, printed);
                        continue;
                }
                assert(parse_address(printed, 1, &again) == 0);
                assert(again.port == list[i].port);
                if (list[i].path)
                        assert(again.path && streq(again.path, list[i].path));
                else
                        assert(again.host && list[i].host && streq(again.host, list[i].host));
        }
        address_array_free(list, n);
}

static void fuzz_jobs(const char *text) {
        struct drmq_job_cursor cursor, same_cursor;
        struct drmq_job_id id, same_id;
        char printed[JOB_CURSOR_SIZE];

        if (job_id_parse(text, &id) == 0 && id.partition != DRMQ_PARTITION_ANY) {
                assert(job_id_parse(job_id_format(id, printed), &same_id) == 0);
                assert(same_id.partition == id.partition && same_id.offset == id.offset);
        }
        if (job_cursor_parse(text, &cursor) == 0) {
                assert(job_cursor_parse(job_cursor_format(&cursor, printed), &same_cursor) == 0);
                assert(same_cursor.partition == cursor.partition &&
                       same_cursor.due_ms == cursor.due_ms && same_cursor.offset == cursor.offset);
        }
}

static void fuzz_secret(const uint8_t *data, size_t n) {
        size_t offset;
        const size_t n_trimmed = auth_secret_trim(data, n, &offset);

        assert(offset + n_trimmed <= n);
        assert(n_trimmed == n || n_trimmed >= AUTH_SECRET_BYTES_MIN);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const size_t before = mem_bytes();
        char *text = mem_strndup((const char *) data, n);

        assert(text);
        fuzz_numbers(text);
        fuzz_addresses(text);
        fuzz_jobs(text);
        fuzz_secret(data, n);
        mem_free(text);
        assert(mem_bytes() == before);
        return 0;
}
