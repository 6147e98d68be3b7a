/* Renaming a directory. Its databases stay at their old paths, so their placeholders must not move.
 */
#include "preload.h"
#include <dirent.h>
#include <sys/syscall.h>

/* A database's name has 255 bytes, and each directory takes at least four of them. */
#define DEPTH_MAX 64

/* With a `path` for its own use, it returns true at the first placeholder. Without, it deletes all
 * that Quorate made. */
static int walk(int base, const char *name, char *path, int depth) {
    int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    int directory = depth < DEPTH_MAX ? NEXT(openat)(base, name, flags) : -1;
    if (directory < 0) return 0;
    _Alignas(struct dirent64) char entries[512];
    int is_found = 0;
    long at = 0, end = 0;
    while (!is_found) {
        if (at == end) {
            at = 0;
            end = raw_call(SYS_getdents64, directory, (long)entries, sizeof entries, 0, 0, 0);
            if (end <= 0) break;
        }
        const struct dirent64 *entry = (void *)(entries + at);
        const char *inner = entry->d_name;
        at += entry->d_reclen;
        struct stat found;
        if (!strcmp(inner, ".") || !strcmp(inner, "..")) continue;
        if (real_stat(directory, inner, &found, AT_SYMLINK_NOFOLLOW)) continue;
        if (S_ISDIR(found.st_mode)) {
            is_found = walk(directory, inner, path, depth + 1);
        } else if (path && may_be_placeholder(&found)) {
            /* A copy of a placeholder is an ordinary file. */
            is_found = is_placeholder(directory, inner, AT_SYMLINK_NOFOLLOW, path) &&
                       (is_signed(&found) || ask("look", path, "", -1).code != ENOENT);
        } else if (is_signed(&found)) {
            NEXT(unlinkat)(directory, inner, 0);
        }
    }
    NEXT(close)(directory);
    return is_found;
}

/* Opens the part of the folder that would move with a directory, or returns -1. */
static int open_moving_part(int base, const char *name, char path[PATH_MAX]) {
    const int flags = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    const char *folder = setting("FOLDER");
    int directory = folder ? NEXT(openat)(base, name, flags) : -1;
    if (directory < 0) return -1;
    int has_path = path_of(directory, path) && strlen(path) < PATH_MAX - 1;
    if (has_path && within_folder(strcat(path, "/"))) return directory;
    NEXT(close)(directory);
    int is_above = has_path && !strncmp(folder, path, strlen(path));
    return is_above ? NEXT(openat)(AT_FDCWD, folder, flags) : -1;
}

int before_moving_directory(int base, const char *name, char path[PATH_MAX], int *moving) {
    int before = errno, part = open_moving_part(base, name, path);
    *moving = -1;
    if (part >= 0 && walk(part, ".", path, 0) && path_of(part, path)) {
        if (ask("hooked", path, "", -1).code || !setting("STRICT")) {
            *moving = part;
            return errno = before, 0;
        }
        NEXT(close)(part);
        return refuse(EPERM, path,
                      "was not renamed: it contains replicated databases. Rename them one by one, "
                      "with --allow-delete");
    }
    if (part >= 0) NEXT(close)(part);
    return errno = before, 0;
}

void after_moving_directory(int moving, const char *path, int has_moved) {
    if (moving < 0) return;
    int before = errno;
    if (has_moved) {
        walk(moving, ".", NULL, 0);
        say(path, "was renamed, but it contains replicated databases, which stay at their old "
                  "paths. Those directories are created again. To move the databases, rename them "
                  "one by one, with --allow-delete");
    }
    NEXT(close)(moving);
    errno = before;
}
