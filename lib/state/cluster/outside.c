/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/outside.h"

#include "state/cluster/access.h"

const char *issuer_section(unsigned issuer) {
        static const char *const sections[ISSUERS_MAX] = { "oidc", "oidc2", "oidc3", "oidc4" };

        assert(issuer < ISSUERS_MAX);
        return sections[issuer];
}

int user_issuer(const char *name) {
        for (unsigned i = 0; i < ISSUERS_MAX; i++) {
                const size_t n = strlen(issuer_section(i));

                if (strncmp(name, issuer_section(i), n) == 0 && name[n] == ':')
                        return (int) i;
        }
        return -1;
}

unsigned group_issuer(const char *name) {
        const int issuer = user_issuer(name);

        return issuer < 0 ? 0 : (unsigned) issuer;
}
