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

/* Returns an errno. A program that only writes, or touches the file, needs none of its bytes. */
static int fill(int snapshot, const char *path, int flags) {
    int reads = (flags & O_ACCMODE) != O_WRONLY;
    struct answer answer = ask(reads ? "read" : "look", path, "", reads ? snapshot : -1);
    if (answer.code == ENOENT) return ENOENT;
    if (reads && answer.code == NO_COMPANION) say(path, "was not read: " COMPANION_GONE);
    if (reads && answer.code) return answer.code == NO_COMPANION ? EIO : answer.code;
    struct timespec times[] = {answer.time, answer.time};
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

/* For a file that was opened before it became a placeholder, or outside of the command. Returns 1
 * if it has a snapshot now, 0 if it is an ordinary file, or -1 with errno. */
__attribute__((noinline)) int swap_late(int file) {
    char path[PATH_MAX];
    struct stat found;
    int before = errno, flags = flags_of(file);
    int is_one = !real_fstat(file, &found) && may_be_placeholder(&found) && !(flags & O_PATH) &&
                 is_open_placeholder(file, path);
    if (!is_one) return errno = before, 0;
    int original = NEXT(fcntl)(file, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    int code = swap_in_snapshot(file, flags), is_swapped = snapshot_of(file, path) != 0;
    if (is_swapped) keep_beside(file, original);
    if (!is_swapped && original >= 0) NEXT(close)(original);
    errno = code ? code : before;
    return code ? -1 : is_swapped;
}

static int is_placeholders_start(const void *bytes, ssize_t length) {
    return length >= 8 && !memcmp(bytes, PLACEHOLDER, 8);
}

STAND_IN(ssize_t, read, int file, void *into, size_t room) {
    ssize_t length = NEXT(read)(file, into, room);
    int swapped = is_placeholders_start(into, length) && !is_ours(CALLER) ? swap_late(file) : 0;
    return swapped > 0 ? NEXT(read)(file, into, room) : swapped ? -1 : length;
}
STAND_IN(ssize_t, pread, int file, void *into, size_t room, off_t offset) {
    ssize_t length = NEXT(pread)(file, into, room, offset);
    int swapped = is_placeholders_start(into, length) && !is_ours(CALLER) ? swap_late(file) : 0;
    return swapped > 0 ? NEXT(pread)(file, into, room, offset) : swapped ? -1 : length;
}
ALSO(pread64, pread);

/* The seals of a snapshot refuse each change. This adds the reason. */
__attribute__((noinline)) static int explain_refusal(int file) {
    char path[PATH_MAX];
    return snapshot_of(file, path) ? refuse_overwriting(path) : (errno = EPERM, -1);
}

STAND_IN(ssize_t, write, int file, const void *from, size_t bytes) {
    ssize_t length = NEXT(write)(file, from, bytes);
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
