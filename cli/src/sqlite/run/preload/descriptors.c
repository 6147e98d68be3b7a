/* Keeps Quorate's library off the descriptors of the program.
 *
 * A daemon closes all descriptors, also the library's, and its own files then get their numbers. So
 * each descriptor that the library opens is marked, and the mark is checked before each use. Only
 * the library is bound to these functions; the program's calls never pass through them.
 *
 * The mark is the signal for asynchronous I/O. The kernel keeps it with the open file, also for an
 * eventfd, which fstat cannot tell from another. No signal is sent, since none is asked for.
 */
#include "preload.h"
#include <dlfcn.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>

/* The C library keeps this signal for itself, so no program uses it. */
#define MARK 33

/* Few programs reach these numbers, and they are still below the usual limit of 1024. */
#define HIGH 768

/* The kernel's usual ceiling for the limit of open files. */
#define NUMBERS (1 << 20)

/* Before a new connection, so many descriptors are checked. The others are at their next use. */
#define PROBES 32

/* A number stays taken until the library closes it, or two of its parts would share a number. */
enum { FREE, HELD, LOST };
static unsigned char *states;
static int highest, losses;

static int state_of(int file) {
    return states && 0 <= file && file < NUMBERS ? __atomic_load_n(&states[file], __ATOMIC_ACQUIRE)
                                                 : FREE;
}

void raise_to(int *maximum, int number) {
    int known = __atomic_load_n(maximum, __ATOMIC_RELAXED);
    while (known < number && !__sync_bool_compare_and_swap(maximum, known, number)) {
        known = __atomic_load_n(maximum, __ATOMIC_RELAXED);
    }
}

/* A duplicate at the first number from `start` on that is neither open nor taken, or -1. */
static int duplicate_from(int file, int start, int command) {
    for (;;) {
        int copy = NEXT(fcntl)(file, command, start);
        if (state_of(copy) == FREE) return copy;
        NEXT(close)(copy);
        start = copy + 1;
    }
}

/* A lower limit leaves the library its last quarter. */
static int first_high(void) {
    struct rlimit limit;
    int is_low = !getrlimit(RLIMIT_NOFILE, &limit) && limit.rlim_cur < HIGH / 3 * 4;
    return is_low ? limit.rlim_cur / 4 * 3 : HIGH;
}

int move_aside(int file) {
    int high = first_high();
    if (file < 0 || (file >= high && state_of(file) == FREE)) return file;
    int before = errno;
    int command = NEXT(fcntl)(file, F_GETFD) & FD_CLOEXEC ? F_DUPFD_CLOEXEC : F_DUPFD;
    int moved = duplicate_from(file, high, command);
    if (moved < 0 && file > STDERR_FILENO && state_of(file) == FREE) return errno = before, file;
    if (moved < 0) moved = duplicate_from(file, STDERR_FILENO + 1, command);
    NEXT(close)(file);
    errno = moved < 0 ? EMFILE : before;
    return moved;
}

/* Takes a descriptor that the library has just opened. Returns its new number, or -1. */
static int adopt(int file) {
    file = move_aside(file);
    if (file < 0 || file >= NUMBERS || NEXT(fcntl)(file, F_SETSIG, MARK)) return file;
    raise_to(&highest, file);
    __atomic_store_n(&states[file], HELD, __ATOMIC_RELEASE);
    return file;
}

static int has_mark(int file) { return NEXT(fcntl)(file, F_GETSIG) == MARK; }

/* Descriptors that were closed together count as one loss. */
static void note_losses(void) {
    int is_new = 0;
    for (int file = 0; file <= highest; file++) {
        if (state_of(file) != HELD || has_mark(file)) continue;
        is_new |= __sync_bool_compare_and_swap(&states[file], HELD, LOST);
    }
    __atomic_fetch_add(&losses, is_new, __ATOMIC_RELEASE);
}

static int is_lost(int file) {
    int state = state_of(file);
    if (state != HELD) return state == LOST;
    if (has_mark(file)) return 0;
    note_losses();
    return 1;
}

/* Quorate's library connects anew when this number has grown. */
EXPORTED int quorate_run_losses(void) {
    for (int file = 0, probes = 0; file <= highest && probes < PROBES; file++) {
        if (state_of(file) == HELD && !is_lost(file)) probes++;
    }
    return __atomic_load_n(&losses, __ATOMIC_ACQUIRE);
}

/* Not EBADF, which Rust takes for a bug of its own. */
static int fail(void) { return errno = EIO, -1; }

/* clang-format off */
/* The first argument of these is a descriptor. */
#define USING(F)                                                                                   \
    F(bind) F(connect) F(epoll_wait) F(fallocate) F(fallocate64) F(fchmod) F(fchown) F(fdatasync)  \
    F(flock) F(fsync) F(ftruncate) F(ftruncate64) F(futimens) F(getpeername) F(getsockname)        \
    F(getsockopt) F(ioctl) F(listen) F(lseek64) F(pread64) F(pwrite64) F(read) F(readv) F(recv)    \
    F(recvfrom) F(send) F(sendmsg) F(sendto) F(setsockopt) F(shutdown) F(write) F(writev)

/* These return a new descriptor. */
#define OPENING(F)                                                                                 \
    F(epoll_create1) F(eventfd) F(memfd_create) F(open) F(open64) F(openat) F(openat64) F(socket)

#define OTHERS(F)                                                                                  \
    F(accept4) F(close) F(dup2) F(epoll_ctl) F(fcntl) F(fcntl64) F(mmap) F(mmap64) F(pipe2)        \
    F(poll) F(recvmsg) F(socketpair)
/* clang-format on */

#define ALL(F) USING(F) OPENING(F) OTHERS(F)

/* All of them take up to six integers or pointers, which are passed on unseen. */
#define REAL(name) static long (*real_##name)(long, ...);
ALL(REAL)
#define CHECKED(name) static long checked_##name(long a, long b, long c, long d, long e, long f)
#define CALL(name) real_##name(a, b, c, d, e, f)

#define USE(name)                                                                                  \
    CHECKED(name) { return is_lost(a) ? fail() : CALL(name); }
USING(USE)

#define OPEN(name)                                                                                 \
    CHECKED(name) { return adopt(CALL(name)); }
OPENING(OPEN)

CHECKED(accept4) { return is_lost(a) ? fail() : adopt(CALL(accept4)); }
CHECKED(dup2) { return is_lost(a) || is_lost(b) ? fail() : CALL(dup2); }
CHECKED(epoll_ctl) { return is_lost(a) || is_lost(c) ? fail() : CALL(epoll_ctl); }
CHECKED(mmap) { return !(d & MAP_ANONYMOUS) && is_lost(e) ? fail() : CALL(mmap); }
CHECKED(mmap64) { return checked_mmap(a, b, c, d, e, f); }

CHECKED(close) {
    int file = a, was_lost = is_lost(file);
    if (state_of(file) != FREE) __atomic_store_n(&states[file], FREE, __ATOMIC_RELEASE);
    return was_lost ? 0 : CALL(close);
}

CHECKED(fcntl) {
    if (is_lost(a)) return fail();
    int duplicates = (int)b == F_DUPFD || (int)b == F_DUPFD_CLOEXEC;
    return duplicates && state_of(a) == HELD ? adopt(CALL(fcntl)) : CALL(fcntl);
}
CHECKED(fcntl64) { return checked_fcntl(a, b, c, d, e, f); }

CHECKED(poll) {
    const struct pollfd *watched = (void *)a;
    for (nfds_t at = 0; at < (nfds_t)b; at++) {
        if (is_lost(watched[at].fd)) return fail();
    }
    return CALL(poll);
}

/* If one has no room, all are closed. */
static int adopt_all(int *files, size_t count) {
    int has_failed = 0;
    for (size_t at = 0; at < count; at++) has_failed |= (files[at] = adopt(files[at])) < 0;
    if (!has_failed) return 0;
    for (size_t at = 0; at < count; at++) checked_close(files[at], 0, 0, 0, 0, 0);
    return errno = EMFILE, -1;
}

CHECKED(pipe2) { return (int)CALL(pipe2) ? -1 : adopt_all((int *)a, 2); }
CHECKED(socketpair) { return (int)CALL(socketpair) ? -1 : adopt_all((int *)d, 2); }

CHECKED(recvmsg) {
    long bytes = is_lost(a) ? fail() : CALL(recvmsg);
    if (bytes < 0) return bytes;
    struct msghdr *message = (void *)b;
    for (struct cmsghdr *it = CMSG_FIRSTHDR(message); it; it = CMSG_NXTHDR(message, it)) {
        if (it->cmsg_level != SOL_SOCKET || it->cmsg_type != SCM_RIGHTS) continue;
        if (adopt_all((int *)CMSG_DATA(it), (it->cmsg_len - CMSG_LEN(0)) / sizeof(int))) return -1;
    }
    return bytes;
}

void *checked_function(const char *wanted) {
    if (!states) {
        int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
        void *memory = mmap(NULL, NUMBERS, PROT_READ | PROT_WRITE, flags, -1, 0);
        if (memory == MAP_FAILED) return NULL;
#define FIND(name) real_##name = dlsym(RTLD_NEXT, #name);
        ALL(FIND)
        states = memory;
    }
#define CHOOSE(name)                                                                               \
    if (!strcmp(wanted, #name)) return checked_##name;
    ALL(CHOOSE)
    return NULL;
}
