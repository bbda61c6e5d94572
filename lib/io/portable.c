/* SPDX-License-Identifier: Apache-2.0 */
#include "io/portable.h"

#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static struct portable_paths paths;

static const char *find_ca_file(void) {
        static const char *const files[] = {
                "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Arch */
                "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, Red Hat */
                "/etc/ssl/ca-bundle.pem",                            /* SUSE */
                "/etc/ssl/cert.pem",
                NULL,
        };
        const char *const *file = files;
        const char *chosen = secure_getenv("SSL_CERT_FILE");

        if (chosen)
                return chosen;
        while (*file && access(*file, R_OK) < 0)
                file++;
        return *file;
}

/* The layout is that of packaging/archive.sh. */
static void find_paths(void) {
        static char provider_path[PATH_MAX + 32], zones_path[PATH_MAX + 32];
        char self[PATH_MAX];
        const char *top;

        if (!realpath("/proc/self/exe", self))
                return;
        top = dirname(dirname(self));
        (void) snprintf(
                provider_path, sizeof(provider_path), "%s/lib/drmq-portable/legacy.so", top);
        (void) snprintf(zones_path, sizeof(zones_path), "%s/share/drmq/zoneinfo", top);
        if (access(provider_path, F_OK) < 0)
                return;

        paths.legacy_provider = provider_path;
        paths.ca_file = find_ca_file();
        /* The system's zones come first, because they get updates. */
        if (access("/usr/share/zoneinfo/Europe", F_OK) < 0)
                paths.zone_directory = zones_path;
}

const struct portable_paths *portable_paths(void) {
        static pthread_once_t paths_once = PTHREAD_ONCE_INIT;

        pthread_once(&paths_once, find_paths);
        return &paths;
}
