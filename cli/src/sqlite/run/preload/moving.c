/* Deleting, renaming and linking a database. The companion refuses that, or does it on all nodes.
 * Then the placeholder follows here, with the program's own rights. The mode and the owner are only
 * the placeholder's. */
#include "preload.h"

/* What is left to do, unless it is -1 for a failure. */
enum { ORDINARY, DONE };

/* The full path of a name that need not exist. Fails if the program may not change its directory.
 */
static int changeable_path(int base, const char *name, char path[PATH_MAX]) {
    const char *slash = strrchr(name, '/'), *last = slash ? slash + 1 : name;
    if (strlen(name) >= PATH_MAX - 1) return errno = ENAMETOOLONG, -1;
    strcpy(mempcpy(path, name, last - name), ".");
    if (faccessat(base, path, W_OK, AT_EACCESS)) return -1;
    int directory = NEXT(openat)(base, path, O_PATH | O_CLOEXEC);
    if (directory < 0) return -1;
    path_of(directory, path);
    NEXT(close)(directory);
    if (strlen(path) + 1 + strlen(last) >= PATH_MAX) return errno = ENAMETOOLONG, -1;
    strcat(strcat(path, "/"), last);
    return 0;
}

static int have_done(const char *verb, const char *path, const char *other) {
    int code = ask(verb, path, other, -1).code;
    if (code == NO_COMPANION) return refuse(EPERM, path, "was not changed: " COMPANION_GONE);
    if (code && code != ENOENT) return errno = code, -1;
    return code ? ORDINARY : DONE;
}

/* The companion may have moved the placeholder already. */
static int finish(int state, int code) {
    return state == DONE && code && errno == ENOENT ? 0 : code;
}

static int before_deleting(int base, const char *name) {
    char path[PATH_MAX];
    if (!is_placeholder(base, name, AT_SYMLINK_NOFOLLOW, path)) return ORDINARY;
    /* `cp -f` and Node's copyFile delete a file that they cannot overwrite. */
    if (was_spared(path)) return errno = EPERM, -1;
    return changeable_path(base, name, path) ? -1 : have_done("delete", path, "");
}

STAND_IN(int, unlinkat, int base, const char *name, int flags) {
    int state = flags ? ORDINARY : before_deleting(base, name);
    return state < 0 ? -1 : finish(state, NEXT(unlinkat)(base, name, flags));
}

STAND_IN(int, unlink, const char *name) { return our_unlinkat(AT_FDCWD, name, 0); }

STAND_IN(int, remove, const char *name) {
    int state = before_deleting(AT_FDCWD, name);
    return state < 0 ? -1 : finish(state, NEXT(remove)(name));
}

static int before_renaming(int from_base, const char *from, int to_base, const char *to,
                           unsigned flags, char source[PATH_MAX], char target[PATH_MAX]) {
    struct stat there;
    if (!from || !to) return ORDINARY;
    if (!is_placeholder(from_base, from, AT_SYMLINK_NOFOLLOW, source)) {
        if (flags & RENAME_NOREPLACE || !is_placeholder(to_base, to, AT_SYMLINK_NOFOLLOW, target)) {
            return ORDINARY;
        }
        return have_done("replace", target, "");
    }
    if (flags & ~RENAME_NOREPLACE) return errno = EINVAL, -1;
    /* The system refuses these. */
    if (!real_stat(to_base, to, &there, AT_SYMLINK_NOFOLLOW) && (flags || S_ISDIR(there.st_mode))) {
        return ORDINARY;
    }
    if (changeable_path(from_base, from, source) || changeable_path(to_base, to, target)) return -1;
    return have_done(flags ? "rename anew" : "rename", source, target);
}

static int rename_at(int from_base, const char *from, int to_base, const char *to, unsigned flags) {
    char source[PATH_MAX], target[PATH_MAX];
    int state = before_renaming(from_base, from, to_base, to, flags, source, target);
    if (state < 0) return -1;
    if (state == DONE) return finish(state, NEXT(renameat)(from_base, from, to_base, to));
    int moving, exchanged = -1, code = before_moving_directory(from_base, from, source, &moving);
    if (!code && flags & RENAME_EXCHANGE) {
        code = before_moving_directory(to_base, to, target, &exchanged);
    }
    if (!code) {
        code = flags ? NEXT(renameat2)(from_base, from, to_base, to, flags)
                     : NEXT(renameat)(from_base, from, to_base, to);
    }
    after_moving_directory(moving, source, !code);
    after_moving_directory(exchanged, target, !code);
    return code;
}

STAND_IN(int, renameat2, int from_base, const char *from, int to_base, const char *to,
         unsigned flags) {
    return rename_at(from_base, from, to_base, to, flags);
}

STAND_IN(int, renameat, int from_base, const char *from, int to_base, const char *to) {
    return rename_at(from_base, from, to_base, to, 0);
}

STAND_IN(int, rename, const char *from, const char *to) {
    return our_renameat(AT_FDCWD, from, AT_FDCWD, to);
}

STAND_IN(int, linkat, int from_base, const char *from, int to_base, const char *to, int flags) {
    char path[PATH_MAX];
    if (is_placeholder(from_base, from, flags & AT_SYMLINK_FOLLOW ? 0 : AT_SYMLINK_NOFOLLOW,
                       path)) {
        /* After this code, many programs copy the file. */
        return refuse(
            EXDEV, path,
            "was not linked: a hard link to a replicated database has no data. Copy it instead");
    }
    return NEXT(linkat)(from_base, from, to_base, to, flags);
}

STAND_IN(int, link, const char *from, const char *to) {
    return our_linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
}

/* A change of the snapshot would be lost with it. */
__attribute__((noinline)) static int change_mode(int file, mode_t mode) {
    char path[PATH_MAX];
    return snapshot_of(file, path) ? chmod(path, mode) : NEXT(fchmod)(file, mode);
}

__attribute__((noinline)) static int change_owner(int file, uid_t user, gid_t group) {
    char path[PATH_MAX];
    return snapshot_of(file, path) ? chown(path, user, group) : NEXT(fchown)(file, user, group);
}

STAND_IN(int, fchmod, int file, mode_t mode) {
    return may_be_snapshot(file) ? change_mode(file, mode) : NEXT(fchmod)(file, mode);
}

STAND_IN(int, fchown, int file, uid_t user, gid_t group) {
    return may_be_snapshot(file) ? change_owner(file, user, group)
                                 : NEXT(fchown)(file, user, group);
}
