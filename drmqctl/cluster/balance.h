/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* drmqctl balance: the balancer's plan, and its pause. */

#include "drmqctl/view.h"

int balance_show(char **args, size_t n_args, void *userdata);
int balance_pause(char **args, size_t n_args, void *userdata);
int balance_resume(char **args, size_t n_args, void *userdata);
