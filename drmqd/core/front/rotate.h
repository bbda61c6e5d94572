/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* FRAME_ROTATE. The keys are in files, so the process layer does the work (drmqd/rotation.h). */

#include "drmqd/core/conn/request.h"

void describe_rotate(const struct broker *b, const void *message, char *dest, size_t n);
