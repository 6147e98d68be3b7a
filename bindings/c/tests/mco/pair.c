// Two nodes with a callback in place of ranks. One freezes, so a commit stays in doubt.

#include "kit.h"
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static mco_bool agree(uint2 *ids, uint2 count, void *param) {
    (void)ids, (void)count, (void)param;
    return MCO_YES;
}

int main(int argc, char **argv) {
    mco_cluster_node_params_t nodes[] = {{"", 0}, {"", 0}};
    mco_cluster_params_t params = {.nodes = nodes, .n_nodes = 2, .check_quorum_func = agree};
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
    OK(open_shop(MCO_MEMORY_CONV, &params));
    while (!other) {
        pause();
    }
    WRITE();
    add(1);
    CHECK(!kill(other, SIGSTOP) && waitpid(other, NULL, WUNTRACED) == other);
    MCO_RET rc = mco_trans_commit(t);
    // A slow machine may miss the other node before the commit begins.
    if (rc != MCO_E_CLUSTER_NOQUORUM) {
        FAILS(rc, MCO_E_IN_DOUBT, "read its data");
    }
    _exit(0);
}
