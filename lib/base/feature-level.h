/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The lowest feature level at which a node serves. A node raises older data to this level first, and clients reject a
 * cluster that is below it. */
#define FEATURE_LEVEL_FLOOR 14u
/* The highest level that this version offers. */
#define FEATURE_LEVEL_MAX 15u
