/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/server/http.h"

/* The balancer's state, as GET /admin/balance returns it. Blocks. Return: 0, or as drmq_balance(). */
int balance_load(drmq_client *c, json_t **ret);
