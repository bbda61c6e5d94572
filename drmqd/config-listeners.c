/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/config-listeners.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/cluster/cluster.h"

static int parse_item(char *item, struct broker_listener *ret) {
        _cleanup_(address_done) struct address address = {};
        char *colon = strchr(item, ':'), *equals = colon ? strchr(colon, '=') : NULL;
        uint64_t port;
        int r;

        if (!equals)
                return -EINVAL;
        *colon = *equals = 0;
        r = parse_uint64_range(colon + 1, 1, UINT16_MAX, &port);
        if (r >= 0)
                r = parse_address(equals + 1, /* default_port= */ 0, &address);
        if (r < 0)
                return r;
        if (!topic_name_is_valid(item) || !address.host || address.port == 0 ||
            address_is_any(&address) || strlen(equals + 1) > NODE_ADDRESS_MAX)
                return -EINVAL;

        *ret = (struct broker_listener){ item, (uint16_t) port, equals + 1 };
        return 0;
}

int config_listeners_parse(const char *value, struct config_listeners *ret) {
        char *rest = NULL;

        *ret = (struct config_listeners){ .text = mem_strdup(value && !streq(value, "none") ? value
                                                                                            : "") };
        if (!ret->text)
                return -ENOMEM;

        for (char *item = strtok_r(ret->text, ", \t", &rest); item;
             item = strtok_r(NULL, ", \t", &rest)) {
                struct broker_listener *l = ret->items + ret->n;
                const int r = ret->n < BROKER_LISTENERS_MAX ? parse_item(item, l) : -ERANGE;

                if (r < 0)
                        return r;
                for (const struct broker_listener *other = ret->items; other < l; other++)
                        if (other->port == l->port || streq(other->name, l->name))
                                return -EINVAL;
                ret->n++;
        }
        return 0;
}

void config_listeners_done(struct config_listeners *l) {
        l->text = mem_free(l->text);
}
