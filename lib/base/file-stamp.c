/* SPDX-License-Identifier: Apache-2.0 */
#include "base/file-stamp.h"

#include <sys/stat.h>

#include "base/crc32c.h"

uint32_t file_stamp(const char *const *paths, size_t n) {
        uint32_t stamp = 0;

        for (size_t i = 0; i < n; i++) {
                struct stat st;

                if (paths[i] && stat(paths[i], &st) >= 0) {
                        const int64_t values[] = { (int64_t) st.st_ino,
                                                   st.st_size,
                                                   st.st_ctim.tv_sec,
                                                   st.st_ctim.tv_nsec };

                        stamp = crc32c(stamp, values, sizeof(values));
                }
        }
        return stamp;
}
