// A device on disk under a limit: reopen LIMIT MIB STEP...
//
// LIMIT is v or d as for ulimit, or lock. The steps print how many records there are.

#define _GNU_SOURCE
#include "reopen.h"

#include "check.h"
#include <mcocluster.h>
#include <sys/mman.h>
#include <sys/resource.h>

// A program with the shipped library starts with this many addresses. Other builds are larger.
enum { SHIPPED_MIB = 20, BATCH = 100, CANNOT_LOCK = 77 };

static mco_db_h db;
static mco_trans_h t;
static size_t device_mib = 8;
static mco_cluster_node_params_t node = {"", 1};

static size_t status_bytes(const char *label) {
    char line[200];
    size_t kib = 0;
    FILE *file = fopen("/proc/self/status", "r");
    while (fgets(line, sizeof line, file)) {
        if (!strncmp(line, label, strlen(label))) {
            kib = strtoul(line + strlen(label), NULL, 10);
        }
    }
    fclose(file);
    return kib << 10;
}

static void open_device(void) {
    mco_device_t devices[] = {
        {.type = MCO_MEMORY_CONV, .size = device_mib << 20},
        {.type = MCO_MEMORY_FILE, .assignment = MCO_MEMORY_ASSIGN_PERSISTENT}};
    mco_cluster_params_t cluster = {.nodes = &node, .n_nodes = 1};
    mco_dictionary_h schema = reopen_get_dictionary();
    mco_db_params_t params;
    mco_db_params_init(&params);
    params.disk_max_database_size = devices[0].size;
    strcpy(devices[1].dev.file.name, "data");
    MCO_RET rc = *node.addr ? mco_cluster_db_open("reopen", schema, devices, 2, &params, &cluster)
                            : mco_db_open_dev("reopen", schema, devices, 2, &params);
    if (rc == MCO_E_NOMEM) {
        puts(quorate_message());
        exit(0);
    }
    OK(rc);
    OK(mco_db_connect("reopen", &db));
}

static void add_tiny(uint4 id) {
    Tiny tiny;
    OK(Tiny_new(t, &tiny));
    OK(Tiny_id_put(&tiny, id));
    OK(Tiny_value_put(&tiny, id * 2654435761u));
}

static void add_named(uint4 id) {
    char name[201];
    Named named;
    snprintf(name, sizeof name, "%-200u", id * 2654435761u);
    OK(Named_new(t, &named));
    OK(Named_name_put(&named, name, sizeof name - 1));
}

static void fill(void (*add)(uint4)) {
    MCO_RET rc = MCO_S_OK;
    for (uint4 id = 0; !rc; rc = mco_trans_commit(t)) {
        OK(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
        do {
            add(id);
        } while (++id % BATCH);
    }
    EQUAL(rc, MCO_E_NOMEM);
}

static uint4 count(void) {
    mco_cursor_t cursors[2];
    uint4 records = 0;
    OK(mco_trans_start(db, MCO_READ_ONLY, MCO_TRANS_FOREGROUND, &t));
    Tiny_by_value_index_cursor(t, &cursors[0]);
    Named_by_name_index_cursor(t, &cursors[1]);
    for (mco_cursor_t *at = cursors; at < cursors + 2; at++) {
        for (MCO_RET rc = mco_cursor_first(t, at); !rc; rc = mco_cursor_next(t, at)) {
            records++;
        }
    }
    OK(mco_trans_commit(t));
    return records;
}

static void empty(void) {
    OK(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
    OK(Tiny_delete_all(t));
    OK(mco_trans_commit(t));
}

static void step(const char *name) {
    if (sscanf(name, "device=%zu", &device_mib) || sscanf(name, "node=%30s", node.addr)) {
        return;
    } else if (!strcmp(name, "close")) {
        OK(*node.addr ? mco_cluster_stop(db) : MCO_S_OK);
        OK(mco_db_disconnect(db));
        OK(mco_db_close("reopen"));
        return;
    } else if (!strcmp(name, "open")) {
        open_device();
    } else if (!strcmp(name, "empty")) {
        empty();
    } else {
        fill(strcmp(name, "names") ? add_tiny : add_named);
    }
    printf("%u\n", count());
}

int main(int argc, char **argv) {
    size_t bytes = strtoul(argv[2], NULL, 10) << 20;
    size_t with_code = bytes + status_bytes("VmSize:") - ((size_t)SHIPPED_MIB << 20);
    if (!strcmp(argv[1], "v")) {
        OK(setrlimit(RLIMIT_AS, &(struct rlimit){with_code, with_code}));
    } else if (!strcmp(argv[1], "d")) {
        OK(setrlimit(RLIMIT_DATA, &(struct rlimit){bytes, bytes}));
    } else if (!strcmp(argv[1], "lock") && mlockall(MCL_CURRENT | MCL_FUTURE)) {
        return CANNOT_LOCK;
    }
    for (int at = 3; at < argc; at++) {
        step(argv[at]);
    }
    CHECK(strcmp(argv[1], "lock") || status_bytes("VmHWM:") <= with_code);
    return 0;
}
