/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/acl-words.h"

#include "state/cluster/access.h"
#include "state/cluster/acls.h"

const char *const acl_resource_words[] = {
        "topic", "group", "cluster", "transactional-id", "delegation-token", "user", NULL
};
const char *const acl_pattern_words[] = { "match", "literal", "prefixed", NULL };
const char *const acl_permission_words[] = { "deny", "allow", NULL };
const char *const acl_operation_words[] = { "all",
                                            "read",
                                            "write",
                                            "create",
                                            "delete",
                                            "alter",
                                            "describe",
                                            "cluster-action",
                                            "describe-configs",
                                            "alter-configs",
                                            "idempotent-write",
                                            "create-tokens",
                                            "describe-tokens",
                                            "two-phase-commit",
                                            NULL };
static_assert(ELEMENTSOF(acl_operation_words) - 1 + ACL_FIRST_WORD == _ACL_OPERATION_MAX,
              "each has a word");

uint8_t acl_word_number(const char *const *words, const char *text) {
        for (unsigned i = 0; words[i]; i++)
                for (const char *w = words[i], *t = text;; w++, t++) {
                        if (*w == '-') {
                                w++;
                                t += *t == '-' || *t == '_';
                        }
                        if (*w != (*t >= 'A' && *t <= 'Z' ? *t - 'A' + 'a' : *t))
                                break;
                        if (!*w)
                                return (uint8_t) (i + ACL_FIRST_WORD);
                }
        return 0;
}

bool acl_principal_is_misspelled(const char *principal) {
        const size_t n = strlen(ACL_GROUP_PREFIX);
        size_t i = 0;

        /* strncasecmp() depends on the locale, which replicated state must not. */
        while (i < n && (principal[i] | 0x20) == (ACL_GROUP_PREFIX[i] | 0x20))
                i++;
        if (i == n)
                return strncmp(principal, ACL_GROUP_PREFIX, n) != 0 || !principal[n];
        return user_is_outside(principal) || strncmp(principal, "uid:", strlen("uid:")) == 0;
}
