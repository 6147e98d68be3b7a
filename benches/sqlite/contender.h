// A process of the benchmark. It answers each line of its input with one line:
//
//   MILLISECONDS KEYS SQL   prepares SQL, and runs it for that time, at least once. Unless KEYS is
//                           0, its parameter is a random number below that. The answer is the
//                           count of runs, their seconds, and the first value of the last row.

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define MUST(call) ((call) ? (fprintf(stderr, "%s: %s\n", #call, reason()), exit(1)) : (void)0)

static const char *reason(void);
static void prepare(const char *sql);
// `key` is negative for a statement without a parameter.
static int64_t execute(int64_t key);
static void finalize(void);

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static int serve(void) {
    char sql[1000];
    long ms, keys;
    srandom(getpid());
    setlinebuf(stdout);
    puts("ready");
    while (scanf("%ld %ld %999[^\n]", &ms, &keys, sql) == 3) {
        prepare(sql);
        long runs = 0, value;
        double began = now(), took;
        do {
            value = execute(keys ? random() % keys : -1);
            runs++;
        } while ((took = now() - began) < ms / 1e3);
        finalize();
        printf("%ld %.9f %ld\n", runs, took, value);
    }
    return 0;
}
