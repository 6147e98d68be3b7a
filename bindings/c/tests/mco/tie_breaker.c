// Two nodes share a register in a file. One is killed, and the other keeps committing.

#include "kit.h"
#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static int reads_of_a_record;

static int read_register(void *buffer, size_t room, void *path) {
    int file = open(path, O_RDWR | O_CREAT, 0600);
    OK(flock(file, LOCK_EX));
    int size = (int)read(file, buffer, room);
    close(file);
    __atomic_add_fetch(&reads_of_a_record, size > 0, __ATOMIC_SEQ_CST);
    return size;
}

static int swap_register(const void *expected, size_t expected_size, const void *wanted,
                         size_t wanted_size, void *path) {
    char content[512];
    int file = open(path, O_RDWR | O_CREAT, 0600);
    OK(flock(file, LOCK_EX));
    size_t size = (size_t)read(file, content, sizeof content);
    int same = size == expected_size && !memcmp(content, expected, size);
    CHECK(!same || (!ftruncate(file, 0) && pwrite(file, wanted, wanted_size, 0) > 0));
    close(file);
    return same;
}

static MCO_RET open_pair(const mco_cluster_params_t *cluster, int has_swap, char *path) {
    mco_device_t device = {
        .type = MCO_MEMORY_CONV, .assignment = MCO_MEMORY_ASSIGN_DATABASE, .size = 8 << 20};
    mco_db_params_t params;
    mco_db_params_init(&params);
    return quorate_mco_pair_open("shop", shop_get_dictionary(), &device, 1, &params, cluster,
                                 read_register, has_swap ? swap_register : NULL, path);
}

int main(int argc, char **argv) {
    mco_cluster_node_params_t nodes[] = {{"", 1}, {"", 1}};
    mco_cluster_params_t params = {.nodes = nodes, .n_nodes = 2};
    char *path = strdup("register");
    EQUAL(argc, 3);
    strcpy(nodes[0].addr, argv[1]);
    strcpy(nodes[1].addr, argv[2]);
    pid_t other = fork();
    CHECK(other >= 0);
    alarm(100);
    params.node_id = other != 0;
    if (!other) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
    }
    FAILS(open_pair(&params, 0, path), MCO_E_INVALID_HANDLE, "swap");
    setenv("QUORATE_OPTIONS", "arbiter=unix:arbiter", 1);
    FAILS(open_pair(&params, 1, path), MCO_E_CLUSTER_INVALID_PARAMETER, "both");
    unsetenv("QUORATE_OPTIONS");
    OK(open_pair(&params, 1, path));
    OK(mco_db_connect("shop", &db));
    // The pair adopts the register once both nodes have read its record.
    while (!other || __atomic_load_n(&reads_of_a_record, __ATOMIC_SEQ_CST) < 6) {
        poll(NULL, 0, 20);
    }
    CHECK(!kill(other, SIGKILL) && waitpid(other, NULL, 0) == other);
    uint4 id = 0;
    do {
        poll(NULL, 0, 20);
        WRITE();
        add(++id);
    } while (mco_trans_commit(t));
    close_shop();
    free(path);
    return 0;
}
