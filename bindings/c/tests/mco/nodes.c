// One of three nodes. Node 2 leaves and returns; then node 0 is killed while the others count.

#include "kit.h"
#include <signal.h>
#include <unistd.h>

static uint4 rank_of(uint4 id) {
    uint4 rank = 0;
    READ();
    if (!Item_by_id_find(t, id, &o)) {
        OK(Item_rank_get(&o, &rank));
    }
    COMMIT();
    return rank;
}

static void await_rank(uint4 id, uint4 rank) {
    while (rank_of(id) < rank) {
        poll(NULL, 0, 2);
    }
}

// A commit that is reported as failed must not count, and any other counts once.
static void count_up(uint4 id) {
    uint4 before = rank_of(id), rank;
    for (MCO_RET rc = MCO_E_CONFLICT; rc; rc = mco_trans_commit(t)) {
        CHECK(rc == MCO_E_CONFLICT || rc == MCO_E_CLUSTER_NOQUORUM);
        READ();
        OK(mco_trans_upgrade(t));
        if (Item_by_id_find(t, id, &o)) {
            add(id);
        }
        OK(Item_rank_get(&o, &rank) || Item_rank_put(&o, rank + 1));
    }
    EQUAL(rank_of(id), before + 1);
}

int main(int argc, char **argv) {
    mco_cluster_node_params_t nodes[] = {{"", 1}, {"", 1}, {"", 1}};
    mco_cluster_params_t params = {.nodes = nodes, .n_nodes = 3, .node_id = 3, .cl_sndbuf = 100};
    uint2 id = (uint2)atoi(argv[1]);
    alarm(100);
    for (int at = 2; at < argc; at++) {
        strcpy(nodes[at - 2].addr, argv[at]);
    }
    EQUAL(open_shop(MCO_MEMORY_CONV, &params), MCO_E_CLUSTER_INVALID_PARAMETER);
    params.node_id = id;
    OK(open_shop(MCO_MEMORY_CONV, &params));
    count_up(id);
    if (id == 2) {
        await_rank(0, 1);
        await_rank(1, 1);
        OK(mco_cluster_detach(db));
        OK(mco_cluster_listen(db));
        EQUAL(mco_trans_start(db, MCO_READ_WRITE, 0, &t), MCO_E_CLUSTER_STOPPED);
        OK(mco_cluster_attach(db, &params));
        count_up(2);
    }
    await_rank(2, id == 0 ? 20 : 2);
    if (id == 0) {
        raise(SIGKILL);
    }
    while (rank_of(id) < 200) {
        count_up(id);
    }
    await_rank(3u - id, 200);
    OK(mco_cluster_stop(db));
    close_shop();

    // A node may close without a stop.
    params.nodes += id, params.n_nodes = 1, params.node_id = 0;
    OK(open_shop(MCO_MEMORY_CONV, &params));
    count_up(0);
    EQUAL(mco_trans_set_default_isolation_level(db, MCO_SERIALIZABLE), MCO_REPEATABLE_READ);
    READ();
    EQUAL(mco_trans_upgrade(t), MCO_E_UPGRADE_FAILED);
    close_shop();
    return 0;
}
