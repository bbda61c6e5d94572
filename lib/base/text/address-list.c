/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/address-list.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"

#define SEPARATORS ", \t\r\n"

/* Advances *@p to the next address, and returns its length, or 0 at the end. */
static size_t next(const char **p) {
        *p += strspn(*p, SEPARATORS);
        return strcspn(*p, SEPARATORS);
}

static bool contains(const char *list, const char *address, size_t length) {
        for (size_t n; (n = next(&list)) > 0; list += n)
                if (n == length && memcmp(list, address, n) == 0)
                        return true;
        return false;
}

static enum address_kind kind_of(const char *address) {
        if (strncmp(address, "http://", 7) == 0 || strncmp(address, "https://", 8) == 0)
                return ADDRESS_GATEWAY;
        return strncmp(address, TLS_SCHEME, strlen(TLS_SCHEME)) == 0 ? ADDRESS_TLS : ADDRESS_PLAIN;
}

/* Appends each new address of @from, and a separator. @kind may be NULL for all. */
static void append(char *list, const char *from, const enum address_kind *kind, char separator) {
        for (size_t n; (n = next(&from)) > 0; from += n)
                if ((!kind || kind_of(from) == *kind) && !contains(list, from, n))
                        (void) snprintf(
                                list + strlen(list), n + 2, "%.*s%c", (int) n, from, separator);
}

static char *
join(const char *first, const char *more, const enum address_kind *kind, char separator) {
        char *list = mem_alloc0(strlen(first) + strlen(more) + 3);

        if (list) {
                append(list, first, NULL, separator);
                append(list, more, kind, separator);
        }
        return list;
}

char *address_list_merge(const char *text, const char *more) {
        return join(text, more, NULL, '\n');
}

char *address_list_select(const char *first, const char *text, enum address_kind kind) {
        char *list = join(first, text, &kind, ',');

        if (list && list[0])
                list[strlen(list) - 1] = '\0';
        return list;
}
