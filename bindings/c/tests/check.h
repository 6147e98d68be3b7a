// Assertions for the test programs.

#ifndef CHECK_H
#define CHECK_H

#include <quorate.h>
#include <stdio.h>
#include <stdlib.h>

static inline void check_equal(long long got, long long wanted, const char *what, int line) {
    if (got != wanted) {
        fprintf(stderr, "line %d: %s is %lld, not %lld\nlast message: %s\n", line, what, got,
                wanted, quorate_message());
        _Exit(1);
    }
}

#define EQUAL(got, wanted) check_equal((long long)(got), (long long)(wanted), #got, __LINE__)
#define CHECK(truth) check_equal(!!(truth), 1, #truth, __LINE__)
#define OK(call) check_equal((call), 0, #call, __LINE__)
// The call gives this result, and a message with these words.
#define FAILS(call, result, words) (EQUAL(call, result), CHECK(strstr(quorate_message(), words)))

#endif
