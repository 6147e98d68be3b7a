/* Locks on the files of the folder.
 *
 * Every SQLite locks a database before it reads or writes it, and Quorate's VFS takes no such lock.
 * So one in the folder comes from a SQLite that was not reached, and is refused.
 *
 * A program's own lock on a database would fall on its private snapshot. So the placeholder is
 * opened and locked, where other processes of this machine meet it. No table remembers that
 * descriptor, since the program may close it unseen. Its file offset names the snapshot instead.
 */
#include "preload.h"

/* SQLite locks the first of these bytes of a database, the second, or all the others. */
#define LOCK_START 0x40000000
#define LOCK_BYTES 512

/* No placeholder was kept at a higher number. It only bounds the search. */
static int highest;

/* The offset of a placeholder that is kept at this number for this descriptor of a snapshot. It is
 * far beyond a placeholder's end, and fits into every file system. */
static off_t offset_for(const struct stat *snapshot, int file, int kept) {
    uint64_t mixed = ((snapshot->st_ino * 1000003 + file) * 1000003 + kept) * 0x9E3779B97F4A7C15;
    return 4096 + (mixed >> 34);
}

/* The placeholder that is kept for a snapshot, or -1. */
static int kept_for(int file) {
    struct stat snapshot, found;
    if (real_fstat(file, &snapshot)) return -1;
    for (int kept = highest; kept > STDERR_FILENO; kept--) {
        if (real_fstat(kept, &found) || !may_be_placeholder(&found)) continue;
        if (lseek(kept, 0, SEEK_CUR) == offset_for(&snapshot, file, kept)) return kept;
    }
    return -1;
}

int keep_beside(int file, int placeholder) {
    struct stat snapshot;
    int kept = move_aside(placeholder);
    if (kept < 0) return -1;
    if (real_fstat(file, &snapshot) ||
        lseek(kept, offset_for(&snapshot, file, kept), SEEK_SET) < 0) {
        NEXT(close)(kept);
        return errno = ENOLCK, -1;
    }
    raise_to(&highest, kept);
    return kept;
}

void release_placeholder(int file) {
    int kept = highest && may_be_snapshot(file) ? kept_for(file) : -1;
    if (kept >= 0) NEXT(close)(kept);
}

static int open_placeholder(int file, const char *path) {
    int access = NEXT(fcntl)(file, F_GETFL) & O_ACCMODE;
    int closes = NEXT(fcntl)(file, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0;
    if (access != UNREADABLE) return NEXT(openat)(AT_FDCWD, path, access | closes);
    int writable = NEXT(openat)(AT_FDCWD, path, O_RDWR | closes);
    return writable >= 0 ? writable : NEXT(openat)(AT_FDCWD, path, O_RDONLY | closes);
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
    int target = opener ? kept_for(file) : file;
    errno = before;
    if (target >= 0) return target;
    if (opener != getpid()) {
        return refuse(ENOLCK, path,
                      "was not locked: another process has opened it. Lock a file beside the "
                      "database instead");
    }
    return keep_beside(file, open_placeholder(file, path));
}

/* The file that is to get the lock, or -1. */
static int lock_target(int file, int is_sqlites) {
    return is_sqlites || may_be_snapshot(file) ? check_lock(file, is_sqlites) : file;
}

static int is_sqlites_range(const struct flock *lock) {
    off_t bytes = lock->l_start == LOCK_START + 2 ? LOCK_BYTES - 2 : 1;
    return LOCK_START <= lock->l_start && lock->l_start <= LOCK_START + 2 && lock->l_len == bytes;
}

/* A range that starts at the snapshot's offset must not start at the placeholder's. */
static int lock_placeholder(int file, int placeholder, int command, struct flock *lock) {
    if (lock->l_whence != SEEK_CUR) return NEXT(fcntl)(placeholder, command, lock);
    struct flock absolute = *lock;
    absolute.l_whence = SEEK_SET;
    absolute.l_start += lseek(file, 0, SEEK_CUR);
    int code = NEXT(fcntl)(placeholder, command, &absolute);
    if (!code && (command == F_GETLK || command == F_OFD_GETLK)) *lock = absolute;
    return code;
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
        int is_sqlites = is_lock && lock->l_type != F_UNLCK && is_sqlites_range(lock);
        int target = lock_target(file, is_sqlites);
        if (target != file) return target < 0 ? -1 : lock_placeholder(file, target, command, lock);
    }
    return NEXT(fcntl)(file, command, lock);
}
ALSO(fcntl64, fcntl);

STAND_IN(int, flock, int file, int operation) {
    if (file >= 0 && (file = lock_target(file, 0)) < 0) return -1;
    return NEXT(flock)(file, operation);
}

STAND_IN(int, lockf, int file, int command, off_t bytes) {
    int target = file < 0 ? file : lock_target(file, 0);
    if (target == file) return NEXT(lockf)(file, command, bytes);
    if (target < 0) return -1;
    struct flock lock = {.l_whence = SEEK_CUR, .l_len = bytes};
    if (command != F_TEST) {
        lock.l_type = command == F_ULOCK ? F_UNLCK : F_WRLCK;
        return lock_placeholder(file, target, command == F_LOCK ? F_SETLKW : F_SETLK, &lock);
    }
    lock.l_type = F_RDLCK;
    if (lock_placeholder(file, target, F_GETLK, &lock)) return -1;
    return lock.l_type == F_UNLCK ? 0 : (errno = EACCES, -1);
}
ALSO(lockf64, lockf);
