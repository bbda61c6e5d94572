/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/broker-configs.h"

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "drmqd/core/cluster/throttle-rates.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"

#define LISTENERS_BYTES_MAX ((size_t) 64 << 10)

/* Configs that clients ask for, and that drmq.conf cannot change. */
static const char *const fixed[][2] = {
        { "transaction.partition.verification.enable", "true" },
        { "transaction.two.phase.commit.enable", "false" },
};

/* Appends "NAME://HOST:PORT", unless @address is a Unix socket. */
static int write_listener(struct byte_writer *w, const char *name, const char *address) {
        _cleanup_(address_done) struct address a = {};
        _cleanup_(mem_freep) char *text = NULL;

        if (parse_address(address, KAFKA_PORT, &a) == -ENOMEM)
                return -ENOMEM;
        if (!a.host)
                return 0;
        a.is_tls = false;
        text = format_address(&a);
        if (!text)
                return -ENOMEM;
        if (w->size > 0)
                byte_writer_u8(w, ',');
        for (const char *p = streq(name, "tls") ? "ssl" : name; *p; p++)
                byte_writer_u8(w, (uint8_t) (*p >= 'a' && *p <= 'z' ? *p - 'a' + 'A' : *p));
        byte_writer_bytes(w, "://", 3);
        byte_writer_bytes(w, text, strlen(text));
        return 0;
}

/* Lists the node's TCP sockets, or the addresses that their clients are given. Returns NULL without memory. */
static const char *list_listeners(struct kafka_call *call, bool is_advertised) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = LISTENERS_BYTES_MAX };
        bool is_listed[BROKER_LISTENERS_MAX + 1] = {};
        const struct broker *b = call->broker;

        for (size_t i = 0; b->events->bound_address; i++) {
                const char *address = b->events->bound_address(b->userdata, i);
                _cleanup_(address_done) struct address a = {};
                unsigned l;

                if (!address)
                        break;
                if (parse_address(address, KAFKA_PORT, &a) == -ENOMEM)
                        return NULL;
                l = listeners_find(b, a.port);
                if (!a.host || (is_advertised && is_listed[l]))
                        continue;
                is_listed[l] = true;
                if (is_advertised)
                        address = listeners_translate(b, l, call->conn->stream, b->advertise);
                if (write_listener(&w, l > 0 ? listeners_name(b, l) : "plaintext", address) < 0)
                        return NULL;
        }
        byte_writer_u8(&w, 0);
        return w.failed ? NULL : arena_string(&call->arena, (const char *) w.data, w.size - 1);
}

static int set_value(struct kafka_config *c, int8_t type, const char *value) {
        c->type = type;
        c->value = value;
        return value ? 1 : -ENOMEM;
}

static int set_int(struct kafka_call *call, struct kafka_config *c, uint64_t value) {
        return set_value(c,
                         KAFKA_CONFIG_INT,
                         kafka_config_number(call, (int64_t) MIN(value, (uint64_t) INT32_MAX)));
}

/* Changes @c, which describes @s, into @form. Returns 1, 0 if it is not to be listed, or -ENOMEM. */
static int translate(struct kafka_call *call,
                     const struct broker_setting *s,
                     enum alias_form form,
                     struct kafka_config *c) {
        const struct broker *b = call->broker;
        struct throttle_rates rates = { s->number, s->number };
        int64_t rate;

        switch (form) {
        case ALIAS_BOOLEAN:
                return set_value(c, KAFKA_CONFIG_BOOLEAN, s->number ? "true" : "false");
        case ALIAS_INT:
                return set_int(call, c, s->number);
        case ALIAS_LONG:
                return set_value(
                        c, KAFKA_CONFIG_LONG, kafka_config_number(call, (int64_t) s->number ?: -1));
        case ALIAS_NODE_ID:
                return set_int(call, c, datadir_identity(b->datadir)->node_id);
        case ALIAS_RACK:
                c->value = streq(s->value, "none") ? NULL : s->value;
                return 1;
        case ALIAS_REPLICAS:
                return set_int(call, c, (uint64_t) kafka_replication_factor(call, NULL));
        case ALIAS_LISTENERS:
        case ALIAS_ADVERTISED:
                return set_value(
                        c, KAFKA_CONFIG_LIST, list_listeners(call, form == ALIAS_ADVERTISED));
        case ALIAS_LEADER_RATE:
        case ALIAS_FOLLOWER_RATE:
                if (c->source == KAFKA_SOURCE_CLUSTER)
                        rates = throttle_rates_get(&broker_metadata_state(b)->cluster);
                rate = (int64_t) (form == ALIAS_LEADER_RATE ? rates.leader : rates.follower);
                c->is_read_only = false;
                return rate > 0 ? set_value(c, KAFKA_CONFIG_LONG, kafka_config_number(call, rate))
                                : 0;
        default:
                return 1;
        }
}

static struct kafka_config
make_config(const char *name, const char *value, int8_t type, const char *source) {
        const bool is_default = streq(source, "default");

        return (struct kafka_config){
                .name = name,
                .value = value,
                .type = type,
                .source = (int8_t) (is_default                 ? KAFKA_SOURCE_DEFAULT
                                    : streq(source, "cluster") ? KAFKA_SOURCE_CLUSTER
                                                               : KAFKA_SOURCE_NODE),
                .is_default = is_default,
                .is_read_only = true,
        };
}

int kafka_describe_broker_configs(struct kafka_call *call,
                                  struct kafka_item *item,
                                  struct kafka_config **ret,
                                  size_t *ret_n) {
        const struct broker *b = call->broker;
        const char *id = kafka_config_number(call, (int64_t) datadir_identity(b->datadir)->node_id);
        struct kafka_config *configs;
        size_t n = 0;

        if (!id)
                return -ENOMEM;
        if (item->name[0] && !streq(item->name, id)) {
                kafka_item_fail(call,
                                item,
                                KAFKA_INVALID_REQUEST,
                                "This is node %s. Ask each node for its own configs",
                                id);
                return 0;
        }
        configs = kafka_new(call,
                            struct kafka_config,
                            ELEMENTSOF(fixed) + b->n_settings * (1 + SETTING_ALIASES_MAX));
        if (!configs)
                return -ENOMEM;

        for (size_t i = 0; item->name[0] && i < ELEMENTSOF(fixed); i++)
                configs[n++] =
                        make_config(fixed[i][0], fixed[i][1], KAFKA_CONFIG_BOOLEAN, "default");
        for (size_t i = 0; i < b->n_settings; i++) {
                const struct broker_setting *s = b->settings + i;

                if (!item->name[0] && !streq(s->source, "cluster"))
                        continue;
                configs[n++] = make_config(s->name, s->value, KAFKA_CONFIG_STRING, s->source);
                for (size_t k = 0; k < s->n_aliases; k++) {
                        int r;

                        configs[n] = make_config(
                                s->aliases[k].name, s->value, KAFKA_CONFIG_STRING, s->source);
                        r = translate(call, s, s->aliases[k].form, configs + n);
                        if (r < 0)
                                return r;
                        n += (size_t) r;
                }
        }
        *ret = configs;
        *ret_n = n;
        return 0;
}
