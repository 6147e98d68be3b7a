/* stat gives a database's size and time, and shows a snapshot as the file at its path. */
#include "preload.h"
#include <sys/syscall.h>
#include <sys/sysmacros.h>

static void show(struct stat *found, int64_t bytes, struct timespec time) {
    found->st_size = bytes;
    found->st_blocks = (bytes + 511) / 512;
    found->st_mtim = found->st_ctim = time;
}

/* Not inlined, so that the usual call needs no room for a path on its stack. A failure leaves the
 * placeholder's data, since a program would take any error for a missing file. */
__attribute__((noinline)) static void correct(int base, const char *name, struct stat *found) {
    char path[PATH_MAX];
    struct stat placeholder;
    int before = errno;
    if (name && *name) {
        if (is_placeholder(base, name, 0, path)) {
            struct answer answer = ask("size", path, "", -1);
            if (!answer.code) show(found, answer.bytes, answer.time);
        }
    } else if (snapshot_of(base, path) && !real_stat(AT_FDCWD, path, &placeholder, 0)) {
        /* cp checks that it has opened the file that it meant. */
        show(&placeholder, found->st_size, found->st_mtim);
        *found = placeholder;
    }
    errno = before;
}

static int needs_correction(const char *name, const struct stat *found, const void *caller) {
    int is_unnamed = S_ISREG(found->st_mode) && found->st_nlink == 0;
    return (name && *name ? may_be_placeholder(found) : is_unnamed) && !is_ours(caller);
}

static int stat_at(int base, const char *name, struct stat *found, int flags, const void *caller) {
    int code = real_stat(base, name, found, flags);
    if (!code && needs_correction(name, found, caller)) correct(base, name, found);
    return code;
}

static int stat_open(int file, struct stat *found, const void *caller) {
    int code = real_fstat(file, found);
    if (!code && may_be_placeholder(found) && !is_ours(caller)) {
        code = swap_late(file, 0) < 0 ? -1 : real_fstat(file, found);
    }
    if (!code && needs_correction(NULL, found, caller)) correct(file, NULL, found);
    return code;
}

STAND_IN(int, stat, const char *name, struct stat *found) {
    return stat_at(AT_FDCWD, name, found, 0, CALLER);
}
STAND_IN(int, lstat, const char *name, struct stat *found) {
    return stat_at(AT_FDCWD, name, found, AT_SYMLINK_NOFOLLOW, CALLER);
}
STAND_IN(int, fstatat, int base, const char *name, struct stat *found, int flags) {
    return stat_at(base, name, found, flags, CALLER);
}
STAND_IN(int, fstat, int file, struct stat *found) { return stat_open(file, found, CALLER); }
ALSO(stat64, stat);
ALSO(lstat64, lstat);
ALSO(fstatat64, fstatat);
ALSO(fstat64, fstat);

/* The same for programs that were built before glibc 2.33. With 64 bits there is one version. */
#define VERSION int version __attribute__((unused))
STAND_IN(int, __xstat, VERSION, const char *name, struct stat *found) {
    return stat_at(AT_FDCWD, name, found, 0, CALLER);
}
STAND_IN(int, __lxstat, VERSION, const char *name, struct stat *found) {
    return stat_at(AT_FDCWD, name, found, AT_SYMLINK_NOFOLLOW, CALLER);
}
STAND_IN(int, __fxstatat, VERSION, int base, const char *name, struct stat *found, int flags) {
    return stat_at(base, name, found, flags, CALLER);
}
STAND_IN(int, __fxstat, VERSION, int file, struct stat *found) {
    return stat_open(file, found, CALLER);
}
ALSO(__xstat64, __xstat);
ALSO(__lxstat64, __lxstat);
ALSO(__fxstatat64, __fxstatat);
ALSO(__fxstat64, __fxstat);

static void correct_extended(int base, const char *name, struct statx *found, const void *caller) {
    struct stat plain = {
        .st_dev = makedev(found->stx_dev_major, found->stx_dev_minor),
        .st_ino = found->stx_ino,
        .st_mode = found->stx_mode,
        .st_nlink = found->stx_nlink,
        .st_uid = found->stx_uid,
        .st_gid = found->stx_gid,
        .st_size = found->stx_size,
        .st_blocks = found->stx_blocks,
        .st_mtim = {found->stx_mtime.tv_sec, found->stx_mtime.tv_nsec},
    };
    if (!needs_correction(name, &plain, caller)) return;
    correct(base, name, &plain);
    if (plain.st_ino == found->stx_ino && (uint64_t)plain.st_size == found->stx_size) return;
    found->stx_dev_major = major(plain.st_dev);
    found->stx_dev_minor = minor(plain.st_dev);
    found->stx_ino = plain.st_ino;
    found->stx_mode = plain.st_mode;
    found->stx_nlink = plain.st_nlink;
    found->stx_uid = plain.st_uid;
    found->stx_gid = plain.st_gid;
    found->stx_size = plain.st_size;
    found->stx_blocks = plain.st_blocks;
    found->stx_mtime.tv_sec = found->stx_ctime.tv_sec = plain.st_mtim.tv_sec;
    found->stx_mtime.tv_nsec = found->stx_ctime.tv_nsec = plain.st_mtim.tv_nsec;
}

STAND_IN(int, statx, int base, const char *name, int flags, unsigned mask, struct statx *found) {
    int code = NEXT(statx)(base, name, flags, mask, found);
    if (!code) correct_extended(base, name, found, CALLER);
    return code;
}

#if defined(__x86_64__) || defined(__aarch64__)
/* Node calls statx and close in this way. */
STAND_IN(long, syscall, long number, long a, long b, long c, long d, long e, long f) {
    if (number == SYS_close) before_closing(a);
    long result = raw_call(number, a, b, c, d, e, f);
    if (number == SYS_statx && !result) correct_extended(a, (char *)b, (struct statx *)e, CALLER);
    return result;
}
#endif
