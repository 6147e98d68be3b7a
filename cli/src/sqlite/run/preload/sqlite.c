/* Gives each shared SQLite of the process Quorate's VFS for the folder.
 *
 * A program can call SQLite past any stand-in, by RTLD_DEEPBIND or by dlsym. So when a SQLite is
 * loaded, the methods of its own VFS are redirected for the paths in the folder. They lie in static
 * memory, which outlasts sqlite3_shutdown. Quorate's library is loaded at the first such path.
 *
 * The stand-ins for sqlite3_open cover a SQLite in a library of another name, and make Quorate's
 * VFS the default. A SQLite that hides its functions can load this file as an extension.
 */
#include "preload.h"
#include <dlfcn.h>

#define FOLDER_VFS "quorate-folder"
#define SQLITE_OK 0
#define SQLITE_ERROR 1
#define SQLITE_CANTOPEN 14
#define SQLITE_ACCESS_EXISTS 0

/* As in library.rs. */
#define OLDEST 3026000

/* The first version that resolves the symbolic links among a path's directories. */
#define RESOLVES_LINKS 3039000

/* The start of sqlite3_vfs. */
typedef struct Vfs Vfs;
struct Vfs {
    int version, file_bytes, path_bytes;
    Vfs *next;
    const char *name;
    void *data;
    int (*open)(Vfs *, const char *, void *, int, int *);
    int (*delete)(Vfs *, const char *, int);
    int (*access)(Vfs *, const char *, int, int *);
    int (*full_path)(Vfs *, const char *, int, char *);
    void *others[5];
    int (*sleep)(Vfs *, int);
};

/* The start of sqlite3_api_routines, which only ever grows. */
typedef struct {
    void *before[67];
    int (*version)(void);
    void *between[73];
    Vfs *(*find)(const char *);
} Routines;

typedef int Entry(void *connection, char **message, const Routines *routines);

/* A copy of SQLite whose methods are redirected. */
typedef struct {
    const Routines *routines;
    Vfs own;
    Vfs *folder;
} Copy;

#define COPIES_MAX 8
static Copy copies[COPIES_MAX];
static int copy_count;

static Object library;
static __thread int is_resolving;
static __thread const Routines *seen_routines;

int is_ours(const void *caller) {
    uintptr_t address = (uintptr_t)caller;
    return (library.start <= address && address < library.end) || is_resolving;
}

/* The object is never unloaded from now on. */
static void *handle_at(const void *address) {
    const char *path = object_at(address).path;
    return path ? dlopen(path, RTLD_LAZY | RTLD_NOLOAD) : NULL;
}

/* Loading Quorate's library */

static Vfs *load_library(const Routines *routines) {
    const char *path = setting("LIBRARY");
    void *loaded = path ? dlopen(path, RTLD_NOW | RTLD_NODELETE) : NULL;
    if (!loaded) {
        say("cannot load libquorate:", path ? dlerror() : "QUORATE_SQLITE_LIBRARY is unset");
        return NULL;
    }
    Entry *entry = dlsym(loaded, "sqlite3_quorate_init");
    if (!entry) entry = dlsym(loaded, "sqlite3_extension_init");
    if (entry) {
        library = object_at(entry);
        /* SQLite always gives room for a message, so the lack of it asks for the folder's VFS. */
        entry(NULL, NULL, routines);
    }
    Vfs *vfs = routines->find(FOLDER_VFS);
    if (!vfs) say(path, "was not loaded into SQLite. Check that it is from this Quorate release");
    return vfs;
}

static Vfs *load_vfs(const Routines *routines) {
    Vfs *vfs = routines->find(FOLDER_VFS);
    if (vfs || routines->version() < OLDEST) return vfs;
    begin_loading();
    vfs = load_library(routines);
    end_loading();
    return vfs;
}

static Vfs *loaded_vfs(Copy *copy) { return __atomic_load_n(&copy->folder, __ATOMIC_ACQUIRE); }

static Vfs *folder_vfs(Copy *copy) {
    if (!loaded_vfs(copy))
        __atomic_store_n(&copy->folder, load_vfs(copy->routines), __ATOMIC_RELEASE);
    return loaded_vfs(copy);
}

/* The redirected methods. Quorate's VFS calls them too, but never for a path that they redirect. */

static int open_file(Copy *copy, Vfs *vfs, const char *path, void *file, int flags, int *out) {
    if (!path || !within_folder(path)) return copy->own.open(vfs, path, file, flags, out);
    *(void **)file = NULL; /* it has no methods yet */
    if (copy->routines->version() < OLDEST) {
        say(path, "was not opened: a replicated database needs SQLite 3.26 or newer");
    }
    vfs = folder_vfs(copy);
    return vfs ? vfs->open(vfs, path, file, flags, out) : SQLITE_CANTOPEN;
}

static int delete_file(Copy *copy, Vfs *vfs, const char *path, int syncs) {
    Vfs *folder = within_folder(path) ? folder_vfs(copy) : NULL;
    return folder ? folder->delete(folder, path, syncs) : copy->own.delete(vfs, path, syncs);
}

static int access_file(Copy *copy, Vfs *vfs, const char *path, int flags, int *answer) {
    Vfs *folder = flags == SQLITE_ACCESS_EXISTS && within_folder(path) ? folder_vfs(copy) : NULL;
    return folder ? folder->access(folder, path, flags, answer)
                  : copy->own.access(vfs, path, flags, answer);
}

static int full_path(Copy *copy, Vfs *vfs, const char *path, int room, char *into) {
    int needs_help = !is_resolving && copy->routines->version() < RESOLVES_LINKS;
    Vfs *folder = needs_help ? folder_vfs(copy) : NULL;
    is_resolving++;
    int code = folder ? folder->full_path(folder, path, room, into)
                      : copy->own.full_path(vfs, path, room, into);
    is_resolving--;
    return code;
}

static int sleep_for(Copy *copy, Vfs *vfs, int time) {
    Vfs *folder = loaded_vfs(copy);
    return folder ? folder->sleep(folder, time) : copy->own.sleep(vfs, time);
}

/* A method is not told which SQLite calls it, so each copy has functions of its own. */
#define FUNCTIONS(n)                                                                               \
    static int open_##n(Vfs *vfs, const char *path, void *file, int flags, int *out) {             \
        return open_file(&copies[n], vfs, path, file, flags, out);                                 \
    }                                                                                              \
    static int delete_##n(Vfs *vfs, const char *path, int syncs) {                                 \
        return delete_file(&copies[n], vfs, path, syncs);                                          \
    }                                                                                              \
    static int access_##n(Vfs *vfs, const char *path, int flags, int *answer) {                    \
        return access_file(&copies[n], vfs, path, flags, answer);                                  \
    }                                                                                              \
    static int full_path_##n(Vfs *vfs, const char *path, int room, char *into) {                   \
        return full_path(&copies[n], vfs, path, room, into);                                       \
    }                                                                                              \
    static int sleep_##n(Vfs *vfs, int time) { return sleep_for(&copies[n], vfs, time); }
#define METHODS(n)                                                                                 \
    {.open = open_##n,                                                                             \
     .delete = delete_##n,                                                                         \
     .access = access_##n,                                                                         \
     .full_path = full_path_##n,                                                                   \
     .sleep = sleep_##n},
#define EACH_COPY(F) F(0) F(1) F(2) F(3) F(4) F(5) F(6) F(7)

EACH_COPY(FUNCTIONS)
static const Vfs methods[COPIES_MAX] = {EACH_COPY(METHODS)};

/* It takes no lock, which a thread in dlopen could wait for. If two threads race, the methods of
 * one call those of the other. */
static void redirect(const Routines *routines) {
    Vfs *unix_vfs = routines->find("unix");
    for (int at = 0; unix_vfs && at < COPIES_MAX; at++) {
        if (unix_vfs->open == methods[at].open) return;
    }
    int number = unix_vfs ? __atomic_fetch_add(&copy_count, 1, __ATOMIC_RELAXED) : COPIES_MAX;
    if (number >= COPIES_MAX) return;
    copies[number] = (Copy){.routines = routines, .own = *unix_vfs};
    __atomic_thread_fence(__ATOMIC_RELEASE);
    /* Its variants, such as unix-none, have the same methods. */
    for (Vfs *vfs = routines->find(NULL); vfs; vfs = vfs->next) {
        if (vfs->open != copies[number].own.open || strncmp(vfs->name, "unix", 4)) continue;
        vfs->delete = methods[number].delete;
        vfs->access = methods[number].access;
        vfs->full_path = methods[number].full_path;
        vfs->sleep = methods[number].sleep;
        vfs->open = methods[number].open;
    }
}

/* Finding SQLite */

EXPORTED int sqlite3_quoraterun_init(void *connection, char **message, const Routines *routines) {
    (void)connection, (void)message;
    if (!routines) return SQLITE_ERROR;
    redirect(routines);
    return load_vfs(routines) ? SQLITE_OK : SQLITE_ERROR;
}

static int see_routines(void *connection, char **message, const Routines *routines) {
    (void)connection, (void)message;
    seen_routines = routines;
    return SQLITE_OK;
}

/* SQLite shows them only to an extension. It is initialised afterwards. */
static const Routines *routines_of(void *sqlite) {
    int (*add)(Entry *) = dlsym(sqlite, "sqlite3_auto_extension");
    int (*cancel)(Entry *) = dlsym(sqlite, "sqlite3_cancel_auto_extension");
    int (*open_one)(const char *, void **) = dlsym(sqlite, "sqlite3_open");
    int (*close_one)(void *) = dlsym(sqlite, "sqlite3_close");
    if (!add || !cancel || !open_one || !close_one) return NULL;
    void *connection = NULL;
    seen_routines = NULL;
    add(see_routines);
    open_one(":memory:", &connection);
    close_one(connection);
    cancel(see_routines);
    return seen_routines;
}

void meet_new_sqlite(Object object) {
    const char *name = object.path ? strrchr(object.path, '/') : NULL;
    int is_likely = name && (strcasestr(name, "sqlite") || strcasestr(name, "sqlcipher"));
    void *sqlite = is_likely ? handle_at((void *)object.start) : NULL;
    if (!sqlite) return;
    int (*begin)(void) = dlsym(sqlite, "sqlite3_initialize");
    int (*end)(void) = dlsym(sqlite, "sqlite3_shutdown");
    if (begin && end && object_at(begin).start == object.start && begin() == SQLITE_OK) {
        const Routines *routines = routines_of(sqlite);
        if (routines) redirect(routines);
        end(); /* the program may want to call sqlite3_config */
    } else {
        dlclose(sqlite);
    }
}

/* The function that the caller would have got, of a SQLite that has the VFS if that is possible. */
static void *resolve(const char *name, const void *caller) {
    void *function = dlsym(RTLD_NEXT, name);
    /* An interpreter's module has its SQLite to itself. A tail call hides that module. */
    void *scopes[] = {handle_at(caller), dlopen("libsqlite3.so.0", RTLD_LAZY | RTLD_NOLOAD)};
    for (size_t at = 0; at < 2 && !function; at++) {
        function = scopes[at] ? dlsym(scopes[at], name) : NULL;
        if (function && object_at(function).start == object_at(resolve).start) function = NULL;
    }
    if (!function) say(name, "was called, but no SQLite with that function was found");
    void *sqlite = function && setting("FOLDER") ? handle_at(function) : NULL;
    Vfs *(*find)(const char *) = sqlite ? dlsym(sqlite, "sqlite3_vfs_find") : NULL;
    if (find && !find(FOLDER_VFS)) sqlite3_quoraterun_init(NULL, NULL, routines_of(sqlite));
    return function;
}

/* What each call in the program's code has led to. Both objects stay loaded, so that never changes.
 * An entry counts once it has its caller. */
#define CALLS_MAX 256
static struct {
    const void *caller;
    const char *name;
    void *function;
} calls[CALLS_MAX];
static int call_count;

/* Only a first call takes the loader's locks, which would hold up the program's forks. */
static void *reach(const char *name, const void *caller) {
    int count = __atomic_load_n(&call_count, __ATOMIC_RELAXED);
    for (int at = 0; at < count && at < CALLS_MAX; at++) {
        int is_same = __atomic_load_n(&calls[at].caller, __ATOMIC_ACQUIRE) == caller;
        if (is_same && calls[at].name == name) return calls[at].function;
    }
    begin_loading();
    void *function = resolve(name, caller);
    end_loading();
    if (!function || count >= CALLS_MAX) return function;
    int at = __atomic_fetch_add(&call_count, 1, __ATOMIC_RELAXED);
    if (at >= CALLS_MAX) return function;
    calls[at].name = name;
    calls[at].function = function;
    __atomic_store_n(&calls[at].caller, caller, __ATOMIC_RELEASE);
    return function;
}

STAND_IN(int, sqlite3_open_v2, const char *path, void **connection, int flags, const char *vfs) {
    __typeof__(our_sqlite3_open_v2) *next = reach("sqlite3_open_v2", CALLER);
    *connection = NULL;
    return next ? next(path, connection, flags, vfs) : SQLITE_ERROR;
}

STAND_IN(int, sqlite3_open, const char *path, void **connection) {
    __typeof__(our_sqlite3_open) *next = reach("sqlite3_open", CALLER);
    *connection = NULL;
    return next ? next(path, connection) : SQLITE_ERROR;
}

STAND_IN(int, sqlite3_open16, const void *path, void **connection) {
    __typeof__(our_sqlite3_open16) *next = reach("sqlite3_open16", CALLER);
    *connection = NULL;
    return next ? next(path, connection) : SQLITE_ERROR;
}
