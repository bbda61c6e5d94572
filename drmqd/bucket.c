/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/bucket.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/logging.h"
#include "base/messages.h"

int bucket_open(const struct config *c, struct io_bucket **ret) {
        const char *directory = getenv("CREDENTIALS_DIRECTORY");
        struct s3_config config = {
                .url = c->cold.url,
                .region = c->cold.region,
                .credentials_file = c->cold.credentials_file,
                .profile = c->cold.profile,
                .ca_file = c->cold.ca_file,
                .timeout_usec = c->cold.timeout_usec,
        };
        struct io_bucket_error error;
        char path[PATH_MAX];

        if (!config.url) {
                if (config.credentials_file)
                        log_event(
                                LOG_WARNING,
                                DRMQ_MESSAGE_CONFIG_PROBLEM,
                                /* fields= */ NULL,
                                "cold.credentials_file has no effect, because cold.url is not set");
                return EX_OK;
        }

        if (!config.credentials_file && directory) {
                (void) snprintf(path, sizeof(path), "%s/cold-credentials", directory);
                config.credentials_file = access(path, F_OK) < 0 ? NULL : path;
        }
        if (s3_open(&config, ret, &error) >= 0)
                return EX_OK;

        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  /* fields= */ NULL,
                  "Cannot use cold.url: %s",
                  error.text);
        return EX_CONFIG;
}
