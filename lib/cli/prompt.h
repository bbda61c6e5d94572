/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Asks for a password on the terminal, without echo. */

#include "auth/password.h"

/* Whether a person can be asked. */
bool prompt_is_possible(void);
/* Return: 0; a negative errno, logged. */
int prompt_password(char ret[static PASSWORD_BYTES_MAX + 1], const char *format, ...)
        _printf_(2, 3);
