/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The portable archive carries Debian's libraries, which look for their files in Debian's places.
 * These paths replace those places. All are NULL unless the program runs from the archive. */
struct portable_paths {
        const char *ca_file;         /* this system's trusted certificates, if it has any */
        const char *zone_directory;  /* the archive's time zones, if this system has none */
        const char *legacy_provider; /* the OpenSSL module that fits the archive's libcrypto */
};

const struct portable_paths *portable_paths(void);
