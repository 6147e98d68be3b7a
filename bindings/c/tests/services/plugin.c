// Unloads the library at the given path while its threads run.

#include <assert.h>
#include <dlfcn.h>
#include <poll.h>
#include <quorate.h>

#define CALL(name) ((__typeof__(name) *)dlsym(library, #name))

int main(int argc, char **argv) {
    quorate_options *options;
    quorate_db *db;
    void *library = dlopen(argv[argc - 1], RTLD_NOW);
    assert(library && !CALL(quorate_options_new)(&options));
    assert(!CALL(quorate_options_set)(options, "folder", "data"));
    assert(!CALL(quorate_open)("test", "declare database test;", options, &db));
    assert(!dlclose(library));
    poll(NULL, 0, 50);
    library = dlopen(argv[argc - 1], RTLD_NOW);
    return CALL(quorate_close)(db) || dlclose(library);
}
