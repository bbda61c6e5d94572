/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/conn/request.h"

/* Responds to a Config request with the result of a TCP connection to @address. Nothing is sent over it. */
void reach_check(struct request *r, const char *address);
