/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/macro.h"

/* The words for the numbers of acls.h. Each list ends with NULL, and its first word has this number. */
#define ACL_FIRST_WORD 2u
extern const char *const acl_resource_words[],
        *const acl_pattern_words[], *const acl_permission_words[], *const acl_operation_words[];

/* Also accepts Kafka's spellings, AlterConfigs and ALTER_CONFIGS. Returns 0 for an unknown word. */
uint8_t acl_word_number(const char *const *words, const char *text);

/* Whether a principal lacks "User:" before an outside user or a uid, or has "Group:" in another case or without a name.
 * Such an ACL matches nobody, although a list shows it like one that works. */
bool acl_principal_is_misspelled(const char *principal);
#define ACL_MISSPELLED                                                                             \
        "This ACL would match nobody. Write User:oidc:NAME, User:uid:NUMBER or Group:NAME"

/* Returns why a valid ACL can match nobody or nothing, or NULL. @topic is NULL for another type of resource. */
const char *acl_mistake(const char *principal, const char *host, const char *topic);
/* Also finds the mistakes that are accepted in an allow, such as a * within a principal. */
const char *deny_mistake(const char *principal, const char *host, const char *topic);
