/* Locks on the files of the folder.
 *
 * Every SQLite locks a database before it reads or writes it, and Quorate's VFS takes no such lock.
 * So one in the folder comes from a SQLite that was not reached, and is refused.
 *
 * A program's own lock on a database would fall on its private snapshot. It is moved to the
 * placeholder, where other processes of this machine meet it.
 */
#include "preload.h"
#include <pthread.h>

/* SQLite locks these bytes of a database. */
#define LOCK_START 0x40000000
#define LOCK_BYTES 512

#define LOCKED_MAX 64

/* The locked snapshots, each with its open placeholder. A number is the descriptor plus one. */
static struct {
    int snapshot, placeholder;
} locked[LOCKED_MAX];

/* The process whose descriptors those are, or 0. A child of vfork shares the table, but not them.
 */
static pid_t owner;

static void inherit(void) {
    if (owner) owner = getpid();
}

__attribute__((constructor)) static void watch_forks(void) { pthread_atfork(NULL, NULL, inherit); }

static int place_of(int file) {
    for (int at = 0; owner && file >= 0 && at < LOCKED_MAX; at++) {
        if (locked[at].snapshot == file + 1 && owner == getpid()) return at;
    }
    return -1;
}

int keep_beside(int file, int placeholder) {
    if (placeholder < 0) return -1;
    if (!owner) owner = getpid();
    for (int at = 0; at < LOCKED_MAX; at++) {
        if (!__sync_bool_compare_and_swap(&locked[at].snapshot, 0, file + 1)) continue;
        locked[at].placeholder = placeholder + 1;
        return placeholder;
    }
    NEXT(close)(placeholder);
    return errno = ENOLCK, -1;
}

static void before_closing(int file) {
    int at = place_of(file);
    if (at < 0) return;
    NEXT(close)(locked[at].placeholder - 1);
    __atomic_store_n(&locked[at].snapshot, 0, __ATOMIC_RELEASE);
}

__attribute__((noinline)) static int check_lock(int file, int is_sqlites) {
    char path[PATH_MAX];
    int before = errno;
    pid_t opener = snapshot_of(file, path);
    if (is_sqlites && (opener || (path_of(file, path) && within_folder(path)))) {
        return refuse(EPERM, path,
                      "was not read or written: this program's SQLite is statically linked or uses "
                      "its own VFS, so it cannot be replicated. Use a build with the shared "
                      "libsqlite3, or keep its data outside of --folder");
    }
    errno = before;
    if (!opener) return file;
    if (place_of(file) >= 0) return locked[place_of(file)].placeholder - 1;
    if (opener != getpid()) {
        return refuse(ENOLCK, path,
                      "was not locked: another process has opened it. Lock a file beside the "
                      "database instead");
    }
    int access = NEXT(fcntl)(file, F_GETFL) & O_ACCMODE;
    int closes = NEXT(fcntl)(file, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0;
    return keep_beside(file, NEXT(openat)(AT_FDCWD, path, access | closes));
}

/* The file that is to get the lock, or -1. */
static int lock_target(int file, int is_sqlites) {
    /* Only a file in memory has seals, so most locks need no look at a path. */
    int before = errno, may_be_snapshot = NEXT(fcntl)(file, F_GET_SEALS) > F_SEAL_SEAL;
    errno = before;
    return is_sqlites || may_be_snapshot ? check_lock(file, is_sqlites) : file;
}

STAND_IN(int, fcntl, int file, int command, ...) {
    va_list arguments;
    va_start(arguments, command);
    struct flock *lock = va_arg(arguments, void *); /* as the C library reads it, whatever it is */
    va_end(arguments);
    int is_lock = command == F_SETLK || command == F_SETLKW || command == F_OFD_SETLK ||
                  command == F_OFD_SETLKW;
    int is_question = command == F_GETLK || command == F_OFD_GETLK;
    if ((is_lock || is_question) && lock && file >= 0) {
        int is_sqlites = lock->l_start >= LOCK_START && lock->l_start < LOCK_START + LOCK_BYTES;
        if ((file = lock_target(file, is_sqlites && is_lock && lock->l_type != F_UNLCK)) < 0)
            return -1;
    }
    return NEXT(fcntl)(file, command, lock);
}
ALSO(fcntl64, fcntl);

STAND_IN(int, flock, int file, int operation) {
    if (file >= 0 && (file = lock_target(file, 0)) < 0) return -1;
    return NEXT(flock)(file, operation);
}

STAND_IN(int, lockf, int file, int command, off_t bytes) {
    if (file >= 0 && (file = lock_target(file, 0)) < 0) return -1;
    return NEXT(lockf)(file, command, bytes);
}
ALSO(lockf64, lockf);

STAND_IN(int, close, int file) {
    before_closing(file);
    return NEXT(close)(file);
}

STAND_IN(int, fclose, FILE *stream) {
    if (owner) before_closing(fileno(stream));
    return NEXT(fclose)(stream);
}
