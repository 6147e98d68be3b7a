/* The library that `quorate sqlite run` preloads into a program and its children.
 *
 *   start.c        the command's settings, and the C library's own functions
 *   objects.c      learns of each library that is loaded, and binds it to the stand-ins
 *   sqlite.c       gives each shared SQLite the VFS
 *   loading.c      keeps a fork out of the loader's work
 *   descriptors.c  keeps Quorate's library off the program's descriptors
 *   ask.c          asks the companion about a database
 *   files.c        recognises placeholders and snapshots
 *   sizes.c        stat
 *   reading.c      open, which gives a snapshot, and refuses to overwrite
 *   locking.c      locks, and refuses that of a SQLite without the VFS
 *   closing.c      close
 *   moving.c       delete, rename, link, and a change of mode or owner
 *   directories.c  the rename of a directory
 *   uploads.c      notes the SQLite files that are written as ordinary files
 *
 * Programs call the file functions in signal handlers and after a fork. So those take no lock,
 * start no thread and allocate nothing, and the companion does their work on a database.
 */
#undef _FILE_OFFSET_BITS /* these would rename the functions that are defined here */
#undef _FORTIFY_SOURCE
#define __NO_INLINE__ 1 /* or the headers of glibc before 2.33 would define stat themselves */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

/* Begins the function that stands in for the C library's. Its name in C differs, so that no
 * header's declaration applies to it. */
#define STAND_IN(type, name, ...)                                                                  \
    EXPORTED type our_##name(__VA_ARGS__) __asm__(#name);                                          \
    type our_##name(__VA_ARGS__)

/* A second name for a stand-in. */
#define ALSO(other, name)                                                                          \
    EXPORTED __typeof__(our_##name) our_##other __asm__(#other) __attribute__((alias(#name)))

#define CALLER __builtin_return_address(0)

/* start.c */

/* clang-format off */
#define NEXT_FUNCTIONS(F)                                                                          \
    F(openat) F(fopen) F(freopen) F(fclose) F(close) F(read) F(pread) F(write) F(fstat) F(fstatat) \
    F(statx) F(truncate) F(ftruncate) F(fcntl) F(flock) F(lockf) F(unlinkat) F(remove) F(renameat) \
    F(renameat2) F(linkat) F(fchmod) F(fchown)
/* clang-format on */
#define NUMBER(name) NEXT_##name,
enum { NEXT_FUNCTIONS(NUMBER) NEXT_COUNT };

/* The function that ours stands in for. */
#define NEXT(name) ((__typeof__(name) *)next_function(NEXT_##name))
void *next_function(int number);

/* A setting of the command, such as "FOLDER", as it was at the process's start. */
const char *setting(const char *name);

/* The part of a full path that is within the folder, or null. */
const char *within_folder(const char *path);

/* Prints a line, without the bytes that would steer a terminal. `second` may be null. */
void say(const char *first, const char *second);

/* Prints a reason, and returns -1 with this errno. */
int refuse(int code, const char *path, const char *reason);

/* objects.c */

/* A loaded executable or library. */
typedef struct {
    uintptr_t start, end;
    const char *path;
    uintptr_t base;
    const ElfW(Phdr) * headers;
    int header_count;
} Object;

/* Its path is null if no object has this address. */
Object object_at(const void *address);

/* sqlite.c */

/* Redirects the SQLite of an object that nobody has used yet, if it has one. */
void meet_new_sqlite(Object object);

/* True for Quorate's own code, and while SQLite resolves a path. Both need the files as they are.
 */
int is_ours(const void *caller);

/* loading.c */

/* Between these, a fork of another thread waits. They may be nested. */
void begin_loading(void);
void end_loading(void);

/* descriptors.c */

/* What Quorate's library is to call in place of the C library's function, or null. */
void *checked_function(const char *name);

/* Moves a new descriptor away from the numbers that the program gets. Returns it, or -1. */
int move_aside(int file);

/* An atomic maximum. */
void raise_to(int *maximum, int number);

/* ask.c */

/* As `Answer` in service.rs. */
struct answer {
    int64_t code; /* an errno; ENOENT if there is no such database */
    int64_t bytes;
    struct timespec time;
    int64_t text_bytes;
};

/* The code of a companion that cannot be reached, about which nothing was printed. */
#define NO_COMPANION ESRCH
#define COMPANION_GONE                                                                             \
    "the companion of `quorate sqlite run` is not running. It ends with the first process, so "    \
    "run the application in the foreground"

/* Prints the companion's text, and writes the database to `into` unless that is -1. */
struct answer ask(const char *verb, const char *path, const char *other, int into);

/* files.c */

/* As in folder.rs. */
#define PLACEHOLDER                                                                                \
    "Quorate replicates this SQLite database.\n"                                                   \
    "This file only marks its path, and a copy of it is no backup.\n"                              \
    "Open it under `quorate sqlite run`, or copy it with `quorate sqlite export`.\n"
#define PLACEHOLDER_BYTES ((ssize_t)sizeof PLACEHOLDER - 1)

/* Linux's access mode for neither reading nor writing. A snapshot without the data has it. */
#define UNREADABLE O_ACCMODE

#define LINK_BYTES 32

long raw_call(long number, long a, long b, long c, long d, long e, long f);
int real_stat(int base, const char *name, struct stat *found, int flags);
int real_fstat(int file, struct stat *found);

/* The path of an open file in /proc. */
const char *link_of(int file, char link[LINK_BYTES]);

/* The full path of an open file. */
int path_of(int file, char path[PATH_MAX]);

int may_be_placeholder(const struct stat *found);

/* True for a placeholder that Quorate made, unlike its copies. */
int is_signed(const struct stat *found);

int is_open_placeholder(int file, char path[PATH_MAX]);

/* Also gives the file's full path. `flags` is 0 or AT_SYMLINK_NOFOLLOW. */
int is_placeholder(int base, const char *name, int flags, char path[PATH_MAX]);

/* False for most other files, without a look at a path. */
int may_be_snapshot(int file);

/* For a file that stands for a database: its placeholder's path, and the process that opened it. */
pid_t snapshot_of(int file, char path[PATH_MAX]);

/* An empty snapshot for the placeholder at this full path. */
int new_snapshot(const char *path);

/* reading.c */

int swap_late(int file, ssize_t bytes_read);

/* True once, if this thread's last use of a placeholder was a failed attempt to overwrite this. */
int was_spared(const char *path);

/* locking.c */

/* Keeps a placeholder open, and with it its locks, until `file` is closed. Returns it, or -1. */
int keep_beside(int file, int placeholder);

/* Closes the placeholder that is kept for `file`, if there is one. */
void release_placeholder(int file);

/* closing.c */

void before_closing(int file);

/* directories.c */

/* Returns -1 for a refusal. It fills `path` and `moving` for the next function. */
int before_moving_directory(int base, const char *name, char path[PATH_MAX], int *moving);
void after_moving_directory(int moving, const char *path, int has_moved);

/* uploads.c */

/* After a `write`. */
void note_written_bytes(int file, const void *bytes, ssize_t length);

/* Before a descriptor is closed. */
void note_written_file(int file);
