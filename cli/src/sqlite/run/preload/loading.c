/* Keeps a fork out of the loader's work.
 *
 * The program does not know that its first connection loads a library. A child that another thread
 * forked meanwhile would inherit the loader's locks, and hang when it loads anything itself.
 *
 * Both sides give up after a while, since either may hold a lock that the other needs.
 */
#include "preload.h"
#include <pthread.h>
#include <time.h>

/* Five seconds in all. */
#define PAUSES 25000
#define PAUSE_NANOSECONDS 200000

/* The threads that are loading or want to, and the forks that are under way. */
static int loading, forking;
static __thread int depth;

static void pause_briefly(void) {
    int before = errno;
    nanosleep(&(struct timespec){.tv_nsec = PAUSE_NANOSECONDS}, NULL);
    errno = before;
}

void begin_loading(void) {
    if (depth++) return;
    __atomic_fetch_add(&loading, 1, __ATOMIC_SEQ_CST);
    for (int left = PAUSES; left && __atomic_load_n(&forking, __ATOMIC_SEQ_CST); left--) {
        pause_briefly();
    }
}

void end_loading(void) {
    if (!--depth) __atomic_fetch_sub(&loading, 1, __ATOMIC_SEQ_CST);
}

static void after_fork(void) { __atomic_fetch_sub(&forking, 1, __ATOMIC_SEQ_CST); }

static void before_fork(void) {
    for (int left = PAUSES;; left--) {
        __atomic_fetch_add(&forking, 1, __ATOMIC_SEQ_CST);
        if (!left || depth || !__atomic_load_n(&loading, __ATOMIC_SEQ_CST)) return;
        after_fork();
        pause_briefly();
    }
}

static void in_child(void) {
    forking = 0;
    loading = depth > 0;
}

__attribute__((constructor)) static void watch_forks(void) {
    pthread_atfork(before_fork, after_fork, in_child);
}
