/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/macro.h"

/* Sorts @n elements of @size bytes by a number, and keeps the order of those with equal keys. It takes linear time, and
 * is several times faster than qsort() for a large array whose keys are close together.
 * Return: 0; -ENOMEM, and the array is unchanged. */
int radix_sort(void *array, size_t n, size_t size, uint64_t (*key_of)(const void *element));
