/* The library that `quorate sqlite run` preloads into a program and its children.
 *
 * It stands in for the functions that open a SQLite database. Before the first of them runs, it
 * loads Quorate's library into that SQLite, so that a process without SQLite pays nothing.
 * A SQLite that hides its functions can load this file as an extension.
 *
 * It also guards the folder. Every SQLite locks a database before it reads or writes it, and
 * Quorate's VFS takes no such lock. So a lock in the folder comes from a SQLite that was not
 * reached, and is refused.
 */
#undef _FILE_OFFSET_BITS /* it would rename the functions that are defined here */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define VFS "quorate-folder"
#define PLACEHOLDER "Quorate replicates this SQLite database.\n"
#define SQLITE_OK 0
#define SQLITE_ERROR 1
/* SQLite locks these bytes of a database. */
#define LOCK_START 0x40000000
#define LOCK_BYTES 512

/* Declares `next`, the function that this one stands in for. */
#define NEXT(name)                                                                                 \
    static __typeof__(name) *known;                                                                \
    __typeof__(name) *next = __atomic_load_n(&known, __ATOMIC_RELAXED);                            \
    if (!next) __atomic_store_n(&known, next = dlsym(RTLD_NEXT, #name), __ATOMIC_RELAXED)

typedef int Entry(void *connection, char **message, const void *routines);

/* Copies, since a program may clear its environment. */
static char *folder, *library;

static char *setting(const char *name) {
    const char *value = getenv(name);
    return value ? strdup(value) : NULL;
}

__attribute__((constructor)) static void start(void) {
    folder = setting("QUORATE_SQLITE_FOLDER");
    library = setting("QUORATE_SQLITE_LIBRARY");
    /* Calls that fail find the next functions now, as dlsym is not safe in a signal handler. */
    fcntl(-1, F_GETFD);
    unlink("");
    unlinkat(-1, "", 0);
    rename("", "");
    errno = 0;
}

static int refuse(const char *path, const char *reason) {
    char shown[512]; /* without the bytes that would steer a terminal */
    size_t at = 0;
    for (; path[at] && at < sizeof shown - 1; at++) {
        shown[at] = (unsigned char)path[at] < ' ' || path[at] == 0x7F ? '?' : path[at];
    }
    shown[at] = 0;
    dprintf(STDERR_FILENO, "quorate: %s %s\n", shown, reason);
    errno = EPERM;
    return -1;
}

/* Reaching SQLite */

int sqlite3_quoraterun_init(void *connection, char **message, const void *routines) {
    (void)message;
    void *loaded = library ? dlopen(library, RTLD_NOW | RTLD_NODELETE) : NULL;
    if (!loaded) {
        refuse("cannot load libquorate:", library ? dlerror() : "QUORATE_SQLITE_LIBRARY is unset");
        return SQLITE_ERROR;
    }
    Entry *entry = dlsym(loaded, "sqlite3_quorate_init");
    if (!entry) entry = dlsym(loaded, "sqlite3_extension_init");
    /* SQLite always gives room for a message, so the lack of it asks for the folder's VFS. */
    return entry ? entry(connection, NULL, routines) : SQLITE_ERROR;
}

/* Another thread may open a database meanwhile, and must not fail for our reasons. */
static int load_quietly(void *connection, char **message, const void *routines) {
    sqlite3_quoraterun_init(connection, message, routines);
    return SQLITE_OK;
}

/* The loaded object that has this address. It is never unloaded from now on. */
static void *object_at(const void *address) {
    Dl_info found;
    return dladdr(address, &found) ? dlopen(found.dli_fname, RTLD_LAZY | RTLD_NOLOAD) : NULL;
}

static void add_vfs(void *sqlite) {
    void *(*find)(const char *) = dlsym(sqlite, "sqlite3_vfs_find");
    if (!find || find(VFS)) return;
    int (*add)(Entry *) = dlsym(sqlite, "sqlite3_auto_extension");
    int (*cancel)(Entry *) = dlsym(sqlite, "sqlite3_cancel_auto_extension");
    int (*open_one)(const char *, void **) = dlsym(sqlite, "sqlite3_open");
    int (*close_one)(void *) = dlsym(sqlite, "sqlite3_close");
    if (!add || !cancel || !open_one || !close_one) return;
    void *connection = NULL;
    add(load_quietly);
    open_one(":memory:", &connection);
    close_one(connection);
    cancel(load_quietly);
    if (!find(VFS)) {
        refuse(library, "was not loaded into SQLite. Check that it is from this Quorate release");
    }
}

/* The function that the caller would have got, of a SQLite that has the VFS if that is possible. */
static void *reach(const char *name, const void *caller) {
    void *function = dlsym(RTLD_NEXT, name);
    /* An interpreter's module has its SQLite to itself. A tail call hides that module. */
    void *scopes[] = {object_at(caller), dlopen("libsqlite3.so.0", RTLD_LAZY | RTLD_NOLOAD)};
    for (size_t at = 0; at < 2 && !function; at++) {
        function = scopes[at] ? dlsym(scopes[at], name) : NULL;
        if (function && object_at(function) == object_at(start)) function = NULL;
    }
    void *sqlite = function ? object_at(function) : NULL;
    if (sqlite && folder && library) add_vfs(sqlite);
    if (!function) refuse(name, "was called, but no SQLite with that function was found");
    return function;
}

int sqlite3_open_v2(const char *path, void **connection, int flags, const char *vfs) {
    __typeof__(sqlite3_open_v2) *next = reach(__func__, __builtin_return_address(0));
    *connection = NULL;
    return next ? next(path, connection, flags, vfs) : SQLITE_ERROR;
}

int sqlite3_open(const char *path, void **connection) {
    __typeof__(sqlite3_open) *next = reach(__func__, __builtin_return_address(0));
    *connection = NULL;
    return next ? next(path, connection) : SQLITE_ERROR;
}

int sqlite3_open16(const void *path, void **connection) {
    __typeof__(sqlite3_open16) *next = reach(__func__, __builtin_return_address(0));
    *connection = NULL;
    return next ? next(path, connection) : SQLITE_ERROR;
}

/* Guarding the folder */

/* Also gives the file's path. */
static int is_in_folder(int file, char path[PATH_MAX]) {
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = folder ? readlink(link, path, PATH_MAX - 1) : -1;
    if (length < 0) return 0;
    path[length] = 0;
    size_t prefix = strlen(folder);
    return strncmp(path, folder, prefix) == 0 && path[prefix] == '/';
}

static int check_lock(int file, const struct flock *lock) {
    char path[PATH_MAX];
    int is_sqlites = lock && lock->l_type != F_UNLCK && lock->l_start >= LOCK_START &&
                     lock->l_start < LOCK_START + LOCK_BYTES;
    if (!is_sqlites || !is_in_folder(file, path)) return 0;
    return refuse(path,
                  "was not read or written: this program's SQLite is statically linked or "
                  "uses its own VFS. Link it to the shared libsqlite3, or first load the "
                  "extension named by $QUORATE_SQLITE_EXTENSION");
}

int fcntl(int file, int command, ...) {
    NEXT(fcntl);
    va_list arguments;
    va_start(arguments, command);
    void *argument = va_arg(arguments, void *); /* as the C library reads it, whatever it is */
    va_end(arguments);
    int is_lock = command == F_SETLK || command == F_SETLKW || command == F_OFD_SETLK ||
                  command == F_OFD_SETLKW;
    return is_lock && check_lock(file, argument) ? -1 : next(file, command, argument);
}

int fcntl64(int file, int command, ...) __attribute__((alias("fcntl")));

/* Also gives the file's full path. */
static int is_placeholder(int base, const char *name, char path[PATH_MAX]) {
    struct stat found;
    char start[sizeof PLACEHOLDER - 1];
    if (fstatat(base, name, &found, AT_SYMLINK_NOFOLLOW) || !S_ISREG(found.st_mode)) return 0;
    if (found.st_size < (off_t)sizeof start || found.st_size >= 512) return 0;
    /* Closing a file ends the process's locks on it, unless it was opened in this way. */
    int file = openat(base, name, O_PATH | O_CLOEXEC);
    if (file < 0) return 0;
    int is_inside = is_in_folder(file, path);
    close(file);
    if (!is_inside || (file = open(path, O_RDONLY | O_CLOEXEC)) < 0) return 0;
    ssize_t length = read(file, start, sizeof start);
    close(file);
    return length == sizeof start && memcmp(start, PLACEHOLDER, sizeof start) == 0;
}

/* A program that copies a file and then deletes it, as gzip does, has copied only the placeholder.
 * So this must not delete the database, and without that the next open would find it again. */
static int check_delete(int base, const char *name) {
    char path[PATH_MAX];
    if (!is_placeholder(base, name, path)) return 0;
    return refuse(path,
                  "was not deleted: it is a placeholder for a replicated database, and holds no "
                  "data. Use `quorate sqlite export` and `quorate sqlite remove`");
}

int unlinkat(int base, const char *name, int flags) {
    NEXT(unlinkat);
    return !flags && check_delete(base, name) ? -1 : next(base, name, flags);
}

int unlink(const char *name) {
    NEXT(unlink);
    return check_delete(AT_FDCWD, name) ? -1 : next(name);
}

int remove(const char *name) {
    NEXT(remove);
    return check_delete(AT_FDCWD, name) ? -1 : next(name);
}

static int check_rename(int from_base, const char *from, int to_base, const char *to) {
    char path[PATH_MAX];
    if (!is_placeholder(from_base, from, path) && !is_placeholder(to_base, to, path)) return 0;
    return refuse(path,
                  "was not renamed or replaced: it is a placeholder for a replicated database. "
                  "Use `quorate sqlite export` and `quorate sqlite import`");
}

int renameat2(int from_base, const char *from, int to_base, const char *to, unsigned flags) {
    NEXT(renameat2);
    if (check_rename(from_base, from, to_base, to)) return -1;
    return next(from_base, from, to_base, to, flags);
}

int renameat(int from_base, const char *from, int to_base, const char *to) {
    NEXT(renameat);
    return check_rename(from_base, from, to_base, to) ? -1 : next(from_base, from, to_base, to);
}

int rename(const char *from, const char *to) {
    NEXT(rename);
    return check_rename(AT_FDCWD, from, AT_FDCWD, to) ? -1 : next(from, to);
}
