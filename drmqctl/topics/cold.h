/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stddef.h>

/* The verbs "cold ..." (cli/verbs.h). @userdata is the struct view. */
int cold_show_status(char **args, size_t n_args, void *userdata);
int cold_run_flush(char **args, size_t n_args, void *userdata);
int cold_run_takeover(char **args, size_t n_args, void *userdata);
int cold_run_accept_loss(char **args, size_t n_args, void *userdata);
