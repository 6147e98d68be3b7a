// Linked into another test, this makes its process an unusual host before main begins. It always
// has large thread-local data, and the variable HOST chooses one more condition.

#define _POSIX_C_SOURCE 200809L

#include "check.h"
#include <fenv.h>
#include <sys/wait.h>
#include <unistd.h>

__thread char ballast[3 << 20];

static void go_on_in_a_child(void) {
    quorate_options *options;
    int status;
    OK(quorate_options_new(&options));
    if (fork()) {
        wait(&status);
        _exit(status != 0);
    }
    OK(quorate_options_set(options, "max_connections", "20"));
}

// As a program has it that is linked with -Ofast.
static void flush_to_zero(void) {
#ifdef __x86_64__
    __builtin_ia32_ldmxcsr(__builtin_ia32_stmxcsr() | 0x8040);
#else
    __builtin_aarch64_set_fpcr(__builtin_aarch64_get_fpcr() | 1 << 24);
#endif
}

__attribute__((constructor)) static void prepare(void) {
    const char *host = getenv("HOST");
    if (!strcmp(host, "closed_descriptors")) {
        for (int descriptor = 0; descriptor < 3; descriptor++) close(descriptor);
    }
    if (!strcmp(host, "rounds_upward")) fesetround(FE_UPWARD);
    if (!strcmp(host, "fast_math")) flush_to_zero();
    if (!strcmp(host, "forked")) go_on_in_a_child();
}
