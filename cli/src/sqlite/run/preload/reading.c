/* open gives a snapshot in place of a placeholder, and nothing can overwrite either. */
#include "preload.h"

/* The inode of a placeholder that this thread has just failed to overwrite. */
static __thread ino_t spared;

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

/* Returns an errno. A program that only writes, or touches the file, needs none of its bytes. If
 * they cannot be had but the open is to succeed, `access` becomes UNREADABLE. */
static int fill(int snapshot, const char *path, const struct stat *placeholder, int *access) {
    int reads = *access != O_WRONLY;
    struct answer answer = ask(reads ? "read" : "look", path, "", reads ? snapshot : -1);
    int is_gone = answer.code == NO_COMPANION;
    int is_left_over = answer.code == ENOENT && is_signed(placeholder);
    if (reads && is_gone && setting("STRICT")) {
        say(path, "was not read: " COMPANION_GONE);
        return EIO;
    } else if (reads && (is_gone || is_left_over)) {
        say(path, is_gone ? "was opened, but cannot be read: " COMPANION_GONE
                          : "was opened, but cannot be read: it is a placeholder, and no "
                            "replicated database has that name");
        *access = UNREADABLE;
        /* A program would not even try to read an empty file. */
        answer = (struct answer){.bytes = placeholder->st_size, .time = placeholder->st_mtim};
    } else if (answer.code == ENOENT || (reads && answer.code)) {
        return answer.code;
    }
    struct timespec times[] = {answer.time, answer.time};
    int seals = F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL;
    int has_failed = NEXT(ftruncate)(snapshot, answer.bytes) || lseek(snapshot, 0, SEEK_SET) ||
                     futimens(snapshot, times) || NEXT(fcntl)(snapshot, F_ADD_SEALS, seals);
    return has_failed ? errno : 0;
}

/* Puts a snapshot in the place of an open placeholder. Returns an errno. */
__attribute__((noinline)) static int swap_in_snapshot(int file, int flags) {
    char path[PATH_MAX], link[LINK_BYTES];
    struct stat placeholder;
    if (!is_open_placeholder(file, path) || real_fstat(file, &placeholder)) return 0;
    spared = 0;
    int snapshot = new_snapshot(path);
    if (snapshot < 0) return errno;
    int access = flags & O_ACCMODE;
    int code = fill(snapshot, path, &placeholder, &access);
    /* Opened anew, since a reader gets no shared mapping of a sealed file that it could write. */
    int mode = access | (flags & O_APPEND) | O_CLOEXEC;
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

static int flags_of(int file) {
    return NEXT(fcntl)(file, F_GETFL) | (NEXT(fcntl)(file, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0);
}

/* The C library opens the file of a stream past the stand-ins above. */
static int check_stream(FILE *stream) {
    return after_opening(fileno(stream), flags_of(fileno(stream)));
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

/* True if the open file has a lock. */
static int is_locked(int file) {
    char link[LINK_BYTES], name[2 * LINK_BYTES], text[256];
    strcpy(stpcpy(name, "/proc/self/fdinfo"), strrchr(link_of(file, link), '/'));
    int info = NEXT(openat)(AT_FDCWD, name, O_RDONLY | O_CLOEXEC);
    if (info < 0) return 0;
    ssize_t length = NEXT(read)(info, text, sizeof text);
    NEXT(close)(info);
    return length > 0 && memmem(text, length, "\nlock:", strlen("\nlock:"));
}

__attribute__((noinline)) static int swap_placeholder(int file, ssize_t bytes_read) {
    char path[PATH_MAX];
    int flags = flags_of(file);
    if (flags & O_PATH || !is_open_placeholder(file, path)) return 0;
    ask("hooked", path, "", -1); /* or the companion would warn of the read */
    off_t offset = lseek(file, -bytes_read, SEEK_CUR);
    int original = is_locked(file) ? NEXT(fcntl)(file, F_DUPFD_CLOEXEC, STDERR_FILENO + 1) : -1;
    int code = swap_in_snapshot(file, flags), is_swapped = snapshot_of(file, path) != 0;
    if (!code) lseek(file, is_swapped ? offset : offset + bytes_read, SEEK_SET);
    if (is_swapped) keep_beside(file, original);
    if (!is_swapped && original >= 0) NEXT(close)(original);
    return code ? (errno = code, -1) : is_swapped;
}

/* For a file that was opened before it became a placeholder, or outside of the command. Returns 1
 * if it has a snapshot now, 0 if it is an ordinary file, or -1 with errno. */
int swap_late(int file, ssize_t bytes_read) {
    struct stat found;
    int before = errno;
    int is_likely = !real_fstat(file, &found) && may_be_placeholder(&found);
    int swapped = is_likely ? swap_placeholder(file, bytes_read) : 0;
    if (swapped >= 0) errno = before;
    return swapped;
}

/* The system has refused to read a file that is not open for reading. This adds the reason. */
__attribute__((noinline)) static int explain_unreadable(int file) {
    char path[PATH_MAX];
    int is_snapshot = (flags_of(file) & O_ACCMODE) == UNREADABLE && snapshot_of(file, path);
    if (!is_snapshot) return errno = EBADF, -1;
    return refuse(EIO, path, "was not read: it was opened without its data");
}

/* Returns as swap_late. Most reads are cleared by their bytes, without a system call. */
static int check_read(int file, const void *bytes, ssize_t length, int has_advanced) {
    if (length < 0) return errno == EBADF ? explain_unreadable(file) : 0;
    if (!memmem(PLACEHOLDER, PLACEHOLDER_BYTES, bytes, length)) return 0;
    return swap_late(file, has_advanced ? length : 0);
}

STAND_IN(ssize_t, read, int file, void *into, size_t room) {
    ssize_t length = NEXT(read)(file, into, room);
    int swapped = is_ours(CALLER) ? 0 : check_read(file, into, length, 1);
    if (!swapped) return length;
    length = swapped < 0 ? -1 : NEXT(read)(file, into, room);
    return swapped > 0 && length < 0 && errno == EBADF ? explain_unreadable(file) : length;
}
STAND_IN(ssize_t, pread, int file, void *into, size_t room, off_t offset) {
    ssize_t length = NEXT(pread)(file, into, room, offset);
    int swapped = is_ours(CALLER) ? 0 : check_read(file, into, length, 0);
    if (!swapped) return length;
    length = swapped < 0 ? -1 : NEXT(pread)(file, into, room, offset);
    return swapped > 0 && length < 0 && errno == EBADF ? explain_unreadable(file) : length;
}
ALSO(pread64, pread);

/* The seals of a snapshot refuse each change. This adds the reason. */
__attribute__((noinline)) static int explain_refusal(int file) {
    char path[PATH_MAX];
    return snapshot_of(file, path) ? refuse_overwriting(path) : (errno = EPERM, -1);
}

STAND_IN(ssize_t, write, int file, const void *from, size_t bytes) {
    ssize_t length = NEXT(write)(file, from, bytes);
    note_written_bytes(file, from, length);
    return length < 0 && errno == EPERM ? explain_refusal(file) : length;
}

STAND_IN(int, truncate, const char *name, off_t bytes) {
    return check_truncation(AT_FDCWD, name) ? -1 : NEXT(truncate)(name, bytes);
}
STAND_IN(int, ftruncate, int file, off_t bytes) {
    int code = NEXT(ftruncate)(file, bytes);
    return code && errno == EPERM ? explain_refusal(file) : code;
}
ALSO(truncate64, truncate);
ALSO(ftruncate64, ftruncate);
