// Ends a sample at its first error.

#include <mco.h>
#include <stdio.h>
#include <stdlib.h>

static inline void must(MCO_RET rc) {
    if (rc != MCO_S_OK) {
        fprintf(stderr, "%s: %s\n", mco_strerror(rc), quorate_message());
        exit(1);
    }
}
