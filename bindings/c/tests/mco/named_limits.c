// An owner and a worker of named memory, of which one has a limit.

#include "kit.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define MIB(count) ((size_t)(count) << 20)

static char picture[1 << 16];
static int from_peer, to_peer;

static size_t status(const char *name) {
    char line[200];
    size_t kib = 0;
    FILE *file = fopen("/proc/self/status", "r");
    while (fgets(line, sizeof line, file)) {
        if (!strncmp(line, name, strlen(name))) {
            kib = strtoul(line + strlen(name), NULL, 10);
        }
    }
    fclose(file);
    return kib << 10;
}

static void allow_more(int kind, size_t bytes) {
    size_t now = status(kind == RLIMIT_AS ? "VmSize:" : "VmData:");
    OK(setrlimit(kind, &(struct rlimit){now + bytes, RLIM_INFINITY}));
}

static void limit(const char *kind) {
    if (!strcmp(kind, "addresses")) {
        allow_more(RLIMIT_AS, MIB(600)); // most of it goes to the arenas of glibc
    } else if (!strcmp(kind, "data")) {
        allow_more(RLIMIT_DATA, MIB(64));
    } else if (!strcmp(kind, "locked")) {
        OK(mlockall(MCL_FUTURE));
    }
}

static void await_turn(void) {
    char byte;
    EQUAL(read(from_peer, &byte, 1), 1);
}

static void give_turn(void) { EQUAL(write(to_peer, "", 1), 1); }

static void open_device(unsigned type, size_t size) {
    mco_db_params_t params;
    mco_db_params_init(&params);
    mco_device_t device = {.type = type, .size = size};
    OK(mco_db_open_dev("shop", shop_get_dictionary(), &device, 1, &params));
    OK(mco_db_connect("shop", &db));
}

static void extend(size_t size) {
    OK(mco_db_extend_dev("shop", &(mco_device_t){.type = MCO_MEMORY_NAMED, .size = size}));
}

// Each transaction has 4 MiB.
static void add_pictures(uint4 id, uint4 end) {
    while (id < end) {
        WRITE();
        do {
            add(id);
            OK(Item_picture_put(&o, picture, sizeof picture));
        } while (++id % 64 && id < end);
        COMMIT();
    }
}

static MCO_RET find(uint4 id) {
    READ();
    MCO_RET found = Item_by_id_find(t, id, &o);
    COMMIT();
    return found;
}

static void owner(void) {
    open_device(MCO_MEMORY_NAMED, MIB(1));
    give_turn(), await_turn();
    add_pictures(0, 640);
    give_turn(), await_turn();
    OK(find(703));
    close_shop();
    open_device(MCO_MEMORY_NAMED, MIB(40));
    add_pictures(1024, 1664);
    give_turn(), await_turn();
    close_shop();
}

static void run_short(void) {
    quorate_db *other;
    FAILS(mco_trans_start(db, MCO_READ_ONLY, MCO_TRANS_FOREGROUND, &t), MCO_E_NOMEM, "ulimit -v");
    FAILS(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t), MCO_E_NOMEM, "ulimit -v");
    FAILS(quorate_attach("shop", NULL, &other), QUORATE_NOT_OPENED, "ulimit -v");
    OK(mco_db_disconnect(db));
    FAILS(mco_db_connect("shop", &db), MCO_E_NOMEM, "ulimit -v");
    allow_more(RLIMIT_AS, MIB(400));
    OK(mco_db_connect("shop", &db));
}

static void worker(int is_short) {
    await_turn();
    OK(mco_db_connect("shop", &db));
    extend(MIB(48));
    if (is_short) {
        allow_more(RLIMIT_AS, MIB(20));
    }
    give_turn(), await_turn();
    if (is_short) {
        run_short();
    }
    OK(find(639));
    add_pictures(640, 704);
    if (is_short) {
        OK(find(703));
        allow_more(RLIMIT_AS, MIB(20)); // the next owner's data fits only in place of this
    }
    give_turn(), await_turn();
    while (find(1663)) {
        poll(NULL, 0, 10);
    }
    give_turn();
    OK(mco_db_disconnect(db));
}

static void alone(void) {
    open_device(MCO_MEMORY_CONV, MIB(1)); // glibc keeps the arena of the thread that opens
    close_shop();
    size_t before = status("VmSize:");
    open_device(MCO_MEMORY_NAMED, MIB(1));
    add_pictures(0, 12);
    CHECK(status("VmSize:") < before + MIB(32));
    close_shop();

    open_device(MCO_MEMORY_CONV, MIB(32));
    add_pictures(0, 512);
    before = status("VmRSS:");
    extend(MIB(1));
    CHECK(status("VmRSS:") < before + MIB(8));
    close_shop();
}

int main(int argc, char **argv) {
    int up[2], down[2], ended;
    if (argc < 3) {
        return alone(), 0;
    }
    OK(pipe(up) || pipe(down));
    int is_owner = fork() != 0;
    alarm(100);
    from_peer = (is_owner ? up : down)[0], to_peer = (is_owner ? down : up)[1];
    close((is_owner ? up : down)[1]);
    limit(argv[is_owner ? 1 : 2]);
    if (is_owner) {
        owner();
        CHECK(wait(&ended) > 0 && !ended);
    } else {
        worker(!strcmp(argv[2], "short"));
    }
    return 0;
}
