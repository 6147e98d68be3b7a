/* Recognises placeholders and snapshots.
 *
 * A snapshot is a sealed file in memory. Its name leads back to the placeholder, so nothing needs
 * to follow it through dup, fork or exec.
 */
#include "preload.h"
#include <sys/mman.h>
#include <sys/syscall.h>

/* The file in memory is named "quorate:PROCESS:PATH", and its link has these around that. */
#define SNAPSHOT "quorate:"
#define LINK_START "/memfd:" SNAPSHOT
#define LINK_END " (deleted)"
#define SNAPSHOT_NAME_MAX 249

/* Without dlsym, since an allocator may make a system call while dlsym allocates. */
long raw_call(long number, long a, long b, long c, long d, long e, long f) {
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
    long result = syscall(number, a, b, c, d, e, f);
    if (result == -1) return -1;
#endif
    if ((unsigned long)result <= -4096UL) return result;
    errno = -result;
    return -1;
}

/* Before glibc 2.33 these are no functions of the C library. */
int real_stat(int base, const char *name, struct stat *found, int flags) {
    if (NEXT(fstatat)) return NEXT(fstatat)(base, name, found, flags);
    return raw_call(SYS_newfstatat, base, (long)name, (long)found, flags, 0, 0);
}

int real_fstat(int file, struct stat *found) {
    return NEXT(fstat) ? NEXT(fstat)(file, found)
                       : raw_call(SYS_fstat, file, (long)found, 0, 0, 0, 0);
}

static char *put_number(char *at, unsigned number) {
    if (number >= 10) at = put_number(at, number / 10);
    *at++ = '0' + number % 10;
    *at = 0;
    return at;
}

const char *link_of(int file, char link[LINK_BYTES]) {
    put_number(stpcpy(link, "/proc/self/fd/"), file);
    return link;
}

int path_of(int file, char path[PATH_MAX]) {
    char link[LINK_BYTES];
    ssize_t length = readlink(link_of(file, link), path, PATH_MAX - 1);
    path[length < 0 ? 0 : length] = 0;
    return length > 0;
}

int may_be_placeholder(const struct stat *found) {
    return S_ISREG(found->st_mode) && found->st_size == PLACEHOLDER_BYTES;
}

/* As Folder::is_signed. */
int is_signed(const struct stat *found) {
    return may_be_placeholder(found) &&
           (ino_t)found->st_mtim.tv_nsec == found->st_ino % 999999999 + 1;
}

int is_open_placeholder(int file, char path[PATH_MAX]) {
    char text[PLACEHOLDER_BYTES];
    struct stat found;
    if (real_fstat(file, &found) || !path_of(file, path) || !within_folder(path)) return 0;
    if (is_signed(&found)) return 1;
    /* The file is not opened again, since closing that would end the process's locks on it. */
    ssize_t length = NEXT(pread)(file, text, sizeof text, 0);
    if (length < 0) return !ask("recognise", path, "", -1).code;
    return length == sizeof text && !memcmp(text, PLACEHOLDER, sizeof text);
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

/* Only a file in memory has seals. */
int may_be_snapshot(int file) {
    int before = errno, seals = NEXT(fcntl)(file, F_GET_SEALS);
    errno = before;
    return seals > F_SEAL_SEAL;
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

int new_snapshot(const char *path) {
    char name[SNAPSHOT_NAME_MAX + 1];
    char *end = put_number(stpcpy(name, SNAPSHOT), getpid());
    *end++ = ':';
    *stpncpy(end, within_folder(path), name + SNAPSHOT_NAME_MAX - end) = 0;
    return memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING);
}
