/* What the process had at its start: the command's settings, and the C library's functions. */
#include "preload.h"
#include <dlfcn.h>
#include <sys/mman.h>

#define PREFIX "QUORATE_SQLITE_"
#define NAME(name) #name,

static const char *const names[] = {NEXT_FUNCTIONS(NAME)};
static void *functions[NEXT_COUNT];

/* Stands for a function that this C library lacks. */
static char missing;

/* Copies of Quorate's variables, one after the other. An empty one ends them. */
static const char *kept;

void *next_function(int number) {
    void *function = __atomic_load_n(&functions[number], __ATOMIC_RELAXED);
    if (!function) {
        function = dlsym(RTLD_NEXT, names[number]);
        if (!function) {
            dlerror(); /* or the program would find our error */
            function = &missing;
        }
        __atomic_store_n(&functions[number], function, __ATOMIC_RELAXED);
    }
    return function == &missing ? NULL : function;
}

static int is_quorates(const char *variable) {
    return !strncmp(variable, "QUORATE_", 8) || !strncmp(variable, "XDG_RUNTIME_DIR=", 16);
}

/* A program may clear its environment, or overwrite it with the title that `ps` shows. */
static void keep_variables(void) {
    size_t bytes = 1;
    for (char **at = environ; at && *at; at++) bytes += is_quorates(*at) ? strlen(*at) + 1 : 0;
    char *copy = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (copy == MAP_FAILED) return;
    char *end = copy;
    for (char **at = environ; at && *at; at++) {
        if (is_quorates(*at)) end = stpcpy(end, *at) + 1;
    }
    kept = copy;
}

static const char *kept_variable(const char *prefix, const char *name) {
    if (!kept && environ) keep_variables(); /* another library's constructor may come first */
    size_t start = strlen(prefix), end = start + strlen(name);
    for (const char *at = kept; at && *at; at += strlen(at) + 1) {
        if (!strncmp(at, prefix, start) && !strncmp(at + start, name, end - start) &&
            at[end] == '=') {
            return at + end + 1;
        }
    }
    return NULL;
}

const char *setting(const char *name) { return kept_variable(PREFIX, name); }

/* Only Quorate's library gets what the program has removed, which may be a secret. */
STAND_IN(char *, getenv, const char *name) {
    char *value = secure_getenv(name);
    return value || !is_ours(CALLER) ? value : (char *)kept_variable("", name);
}

/* dlsym is not safe in a signal handler, so it must not be left to the first call. */
__attribute__((constructor)) static void start(void) {
    int before = errno;
    setting("FOLDER");
    for (int number = 0; number < NEXT_COUNT; number++) next_function(number);
    errno = before;
}

const char *within_folder(const char *path) {
    const char *folder = setting("FOLDER");
    size_t length = folder ? strlen(folder) : 0;
    return length && !strncmp(path, folder, length) && path[length] == '/' ? path + length + 1
                                                                           : NULL;
}

void say(const char *first, const char *second) {
    char line[1024] = "quorate:";
    size_t at = strlen(line);
    const char *parts[] = {first, second};
    for (int part = 0; part < 2 && parts[part]; part++) {
        /* A long path leaves room for the reason. */
        size_t end = second && part == 0 ? sizeof line / 2 : sizeof line - 1;
        line[at++] = ' ';
        for (const char *byte = parts[part]; *byte && at < end; byte++) {
            line[at++] = (unsigned char)*byte < ' ' || *byte == 0x7F ? '?' : *byte;
        }
    }
    line[at++] = '\n';
    if (NEXT(write)(STDERR_FILENO, line, at) < 0) return; /* there is no other place to tell */
}

int refuse(int code, const char *path, const char *reason) {
    say(path, reason);
    errno = code;
    return -1;
}
