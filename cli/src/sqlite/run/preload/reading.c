/* Shows a program the database in place of its placeholder.
 *
 * stat gives the database's size and time. open gives a sealed file in memory, which has a snapshot
 * and cannot be written. That file's name leads back to the placeholder, so nothing here needs to
 * follow it through dup, fork or exec.
 */
#include "preload.h"
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#define PLACEHOLDER "Quorate replicates this SQLite database.\n"
#define PLACEHOLDER_BYTES 180

/* The file in memory is named "quorate:PROCESS:PATH", and its link has these around that. */
#define SNAPSHOT "quorate:"
#define LINK_START "/memfd:" SNAPSHOT
#define LINK_END " (deleted)"
#define SNAPSHOT_NAME_MAX 249

#define LINK_BYTES 32

/* The inode of a placeholder that this thread has just failed to overwrite. */
static __thread ino_t spared;

static long raw_call(long number, long a, long b, long c, long d, long e, long f);

/* Before glibc 2.33 these are no functions of the C library. */
int real_stat(int base, const char *name, struct stat *found, int flags) {
    if (NEXT(fstatat)) return NEXT(fstatat)(base, name, found, flags);
    return raw_call(SYS_newfstatat, base, (long)name, (long)found, flags, 0, 0);
}

static int real_fstat(int file, struct stat *found) {
    return NEXT(fstat) ? NEXT(fstat)(file, found)
                       : raw_call(SYS_fstat, file, (long)found, 0, 0, 0, 0);
}

static char *put_number(char *at, unsigned number) {
    if (number >= 10) at = put_number(at, number / 10);
    *at++ = '0' + number % 10;
    *at = 0;
    return at;
}

static const char *link_of(int file, char link[LINK_BYTES]) {
    put_number(stpcpy(link, "/proc/self/fd/"), file);
    return link;
}

int path_of(int file, char path[PATH_MAX]) {
    char link[LINK_BYTES];
    ssize_t length = readlink(link_of(file, link), path, PATH_MAX - 1);
    path[length < 0 ? 0 : length] = 0;
    return length > 0;
}

static int may_be_placeholder(const struct stat *found) {
    return S_ISREG(found->st_mode) && found->st_size == PLACEHOLDER_BYTES;
}

static int is_open_placeholder(int file, char path[PATH_MAX]) {
    char start[sizeof PLACEHOLDER - 1];
    if (!path_of(file, path) || !within_folder(path)) return 0;
    int readable = NEXT(openat)(AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    if (readable < 0) return 0;
    ssize_t length = read(readable, start, sizeof start);
    NEXT(close)(readable);
    return length == sizeof start && !memcmp(start, PLACEHOLDER, sizeof start);
}

int is_placeholder(int base, const char *name, int flags, char path[PATH_MAX]) {
    struct stat found;
    int before = errno, is_one = 0;
    if (name && !real_stat(base, name, &found, flags) && may_be_placeholder(&found)) {
        /* Closing a file ends the process's locks on it, unless it was opened in this way. */
        int file = NEXT(openat)(base, name, O_PATH | O_CLOEXEC);
        is_one = file >= 0 && is_open_placeholder(file, path);
        if (file >= 0) NEXT(close)(file);
    }
    errno = before;
    return is_one;
}

pid_t snapshot_of(int file, char path[PATH_MAX]) {
    const char *folder = setting("FOLDER");
    if (!folder || !path_of(file, path) || strncmp(path, LINK_START, strlen(LINK_START))) return 0;
    char *name;
    pid_t process = strtol(path + strlen(LINK_START), &name, 10);
    size_t start = strlen(folder), length = strlen(name) - strlen(LINK_END);
    if (length > SNAPSHOT_NAME_MAX || start + length >= PATH_MAX) return 0;
    memmove(path + start, name, length);
    memcpy(path, folder, start);
    path[start] = '/'; /* in place of the colon */
    path[start + length] = 0;
    return process;
}

/* stat */

static void show(struct stat *found, int64_t bytes, struct timespec time) {
    found->st_size = bytes;
    found->st_blocks = (bytes + 511) / 512;
    found->st_mtim = found->st_ctim = time;
}

static struct timespec time_of(struct answer answer) {
    return (struct timespec){answer.seconds, answer.nanoseconds};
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
            if (!answer.code) show(found, answer.bytes, time_of(answer));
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

/* The same for programs that were built before glibc 2.33. With 64 bits there is only one version.
 */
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

/* Without dlsym, since an allocator may make a system call while dlsym allocates. */
static long raw_call(long number, long a, long b, long c, long d, long e, long f) {
#if defined(__x86_64__)
    register long r10 __asm__("r10") = d, r8 __asm__("r8") = e, r9 __asm__("r9") = f;
    long result;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
#elif defined(__aarch64__)
    register long x8 __asm__("x8") = number, x0 __asm__("x0") = a, x1 __asm__("x1") = b;
    register long x2 __asm__("x2") = c, x3 __asm__("x3") = d, x4 __asm__("x4") = e;
    register long x5 __asm__("x5") = f;
    __asm__ volatile("svc 0"
                     : "+r"(x0)
                     : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4), "r"(x5)
                     : "memory");
    long result = x0;
#else
#define KEEPS_SYSCALL
    long result = syscall(number, a, b, c, d, e, f);
    if (result == -1) return -1;
#endif
    if ((unsigned long)result <= -4096UL) return result;
    errno = -result;
    return -1;
}

#ifndef KEEPS_SYSCALL
/* Node calls statx in this way. */
STAND_IN(long, syscall, long number, long a, long b, long c, long d, long e, long f) {
    long result = raw_call(number, a, b, c, d, e, f);
    if (number == SYS_statx && !result) correct_extended(a, (char *)b, (struct statx *)e, CALLER);
    return result;
}
#endif

/* open */

static int refuse_overwriting(const char *path) {
    struct stat found;
    spared = real_stat(AT_FDCWD, path, &found, 0) ? 0 : found.st_ino;
    return refuse(EPERM, path,
                  "was not overwritten: it is a replicated database. Replace it on all nodes with "
                  "`quorate sqlite import --replace`");
}

int was_spared(const char *path) {
    struct stat found;
    ino_t inode = spared;
    spared = 0;
    return inode && !real_stat(AT_FDCWD, path, &found, 0) && found.st_ino == inode;
}

__attribute__((noinline)) static int check_truncation(int base, const char *name) {
    char path[PATH_MAX];
    if (!is_placeholder(base, name, 0, path) || ask("look", path, "", -1).code == ENOENT) return 0;
    return refuse_overwriting(path);
}

static int new_snapshot(const char *path) {
    char name[SNAPSHOT_NAME_MAX + 1];
    char *end = put_number(stpcpy(name, SNAPSHOT), getpid());
    *end++ = ':';
    *stpncpy(end, within_folder(path), name + SNAPSHOT_NAME_MAX - end) = 0;
    return memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING);
}

/* Returns an errno. A program that only writes, or touches the file, needs none of its bytes. */
static int fill(int snapshot, const char *path, int flags) {
    int reads = (flags & O_ACCMODE) != O_WRONLY;
    struct answer answer = ask(reads ? "read" : "look", path, "", reads ? snapshot : -1);
    if (answer.code == ENOENT) return ENOENT;
    if (reads && answer.code == NO_COMPANION) say(path, "was not read: " COMPANION_GONE);
    if (reads && answer.code) return answer.code == NO_COMPANION ? EIO : answer.code;
    struct timespec times[] = {time_of(answer), time_of(answer)};
    int seals = F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL;
    int has_failed = NEXT(ftruncate)(snapshot, answer.bytes) || lseek(snapshot, 0, SEEK_SET) ||
                     futimens(snapshot, times) || NEXT(fcntl)(snapshot, F_ADD_SEALS, seals);
    return has_failed ? errno : 0;
}

/* Puts a snapshot in the place of an open placeholder. Returns an errno. */
__attribute__((noinline)) static int swap_in_snapshot(int file, int flags) {
    char path[PATH_MAX], link[LINK_BYTES];
    if (!is_open_placeholder(file, path)) return 0;
    spared = 0;
    int snapshot = new_snapshot(path);
    if (snapshot < 0) return errno;
    int code = fill(snapshot, path, flags);
    /* Opened anew, since a reader gets no shared mapping of a sealed file that it could write. */
    int mode = (flags & (O_ACCMODE | O_APPEND)) | O_CLOEXEC;
    int fitting = code ? -1 : NEXT(openat)(AT_FDCWD, link_of(snapshot, link), mode);
    if (!code && (fitting < 0 || dup3(fitting, file, flags & O_CLOEXEC) < 0)) code = errno;
    if (fitting >= 0) NEXT(close)(fitting);
    NEXT(close)(snapshot);
    return code == ENOENT ? 0 : code;
}

/* Returns 0, or -1 with errno. */
static int after_opening(int file, int flags) {
    struct stat found;
    int before = errno;
    int is_likely = !real_fstat(file, &found) && may_be_placeholder(&found);
    int code = is_likely ? swap_in_snapshot(file, flags) : 0;
    errno = code ? code : before;
    return code ? -1 : 0;
}

static int open_at(int base, const char *name, int flags, mode_t mode, const void *caller) {
    int is_watched = !(flags & (O_PATH | O_DIRECTORY)) && !is_ours(caller);
    if (is_watched && flags & O_TRUNC && check_truncation(base, name)) return -1;
    int file = NEXT(openat)(base, name, flags, mode);
    if (file < 0 || !is_watched || !after_opening(file, flags)) return file;
    NEXT(close)(file);
    return -1;
}

/* The mode is passed on as the C library would read it, whatever it is. */
STAND_IN(int, openat, int base, const char *name, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = va_arg(arguments, mode_t);
    va_end(arguments);
    return open_at(base, name, flags, mode, CALLER);
}
STAND_IN(int, open, const char *name, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = va_arg(arguments, mode_t);
    va_end(arguments);
    return open_at(AT_FDCWD, name, flags, mode, CALLER);
}
STAND_IN(int, creat, const char *name, mode_t mode) {
    return open_at(AT_FDCWD, name, O_WRONLY | O_CREAT | O_TRUNC, mode, CALLER);
}
ALSO(openat64, openat);
ALSO(open64, open);
ALSO(creat64, creat);

/* The same for programs that were built with _FORTIFY_SOURCE. */
STAND_IN(int, __open_2, const char *name, int flags) {
    return open_at(AT_FDCWD, name, flags, 0, CALLER);
}
STAND_IN(int, __openat_2, int base, const char *name, int flags) {
    return open_at(base, name, flags, 0, CALLER);
}
ALSO(__open64_2, __open_2);
ALSO(__openat64_2, __openat_2);

/* The C library opens the file of a stream past the stand-ins above. */
static int check_stream(FILE *stream) {
    int file = fileno(stream), flags = NEXT(fcntl)(file, F_GETFL);
    return after_opening(file, flags | (NEXT(fcntl)(file, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0));
}

STAND_IN(FILE *, fopen, const char *name, const char *mode) {
    if (*mode == 'w' && check_truncation(AT_FDCWD, name)) return NULL;
    FILE *stream = NEXT(fopen)(name, mode);
    if (!stream || !check_stream(stream)) return stream;
    NEXT(fclose)(stream);
    return NULL;
}
STAND_IN(FILE *, freopen, const char *name, const char *mode, FILE *stream) {
    /* A name that cannot be opened closes the stream, as any failure must. */
    int has_failed = *mode == 'w' && check_truncation(AT_FDCWD, name);
    if (!has_failed && !NEXT(freopen)(name, mode, stream)) return NULL;
    if (!has_failed && !check_stream(stream)) return stream;
    int code = errno;
    NEXT(freopen)("", "r", stream);
    errno = code;
    return NULL;
}
ALSO(fopen64, fopen);
ALSO(freopen64, freopen);

STAND_IN(int, truncate, const char *name, off_t bytes) {
    return check_truncation(AT_FDCWD, name) ? -1 : NEXT(truncate)(name, bytes);
}
STAND_IN(int, ftruncate, int file, off_t bytes) {
    int code = NEXT(ftruncate)(file, bytes);
    if (code && errno == EPERM) {
        char path[PATH_MAX];
        if (snapshot_of(file, path)) return refuse_overwriting(path);
        errno = EPERM;
    }
    return code;
}
ALSO(truncate64, truncate);
ALSO(ftruncate64, ftruncate);
