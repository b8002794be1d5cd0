/* The part of `lookups.c` that only the SDK calls. */
#ifndef MILLRACE_ROWS_H
#define MILLRACE_ROWS_H

#include "cJSON.h"

/* Hands over the rows that were read since the last call, as an array, or NULL if there are
 * none. */
cJSON *mr_take_rows(void);

#endif
