/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/rate.h"

#include "base/text/parse.h"

int options_rate(const struct options *o, const char *value, double *ret_per_second) {
        static const struct {
                const char *unit;
                double seconds;
        } units[] = { { "", 1 }, { "/s", 1 }, { "/min", 60 }, { "/h", 3600 } };
        const size_t n = strcspn(value, "/");
        char number[24];
        uint64_t v;

        if (n < sizeof(number)) {
                memcpy(number, value, n);
                number[n] = '\0';
                for (size_t i = 0; i < ELEMENTSOF(units); i++)
                        if (word_is(value + n, units[i].unit) &&
                            parse_uint64_range(number, 1, UINT32_MAX, &v) >= 0) {
                                *ret_per_second = (double) v / units[i].seconds;
                                return 0;
                        }
        }
        return options_error(
                o, "Option --rate: '%s' is not a rate, such as 100/s, 30/min or 5/h", value);
}
