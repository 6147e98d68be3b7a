// One of three nodes in memory, whose program overlooks refusals, stops, and attaches again.

#include "kit.h"

static void put_without_checks(uint4 id) {
    WRITE();
    add(id);
    Item_name_put(&o, "caf\xe9", 4);
    FAILS(mco_trans_commit(t), MCO_E_TRANSACT, "--bytes");
    WRITE();
    add(id);
    Item_code_put(&o, "\0\x1b\x21", 3);
    FAILS(mco_trans_commit(t), MCO_E_TRANSACT, "--bytes");
    WRITE();
    add(id);
    Item_name_put(&o, "caf\xe9", 4);
    OK(Item_name_put(&o, &"abc"[id], 1));
    COMMIT();
}

int main(int argc, char **argv) {
    mco_cluster_node_params_t nodes[3] = {{.qrank = 1}, {.qrank = 1}, {.qrank = 1}};
    mco_cluster_params_t params;
    mco_cluster_params_init(&params);
    for (int at = 2; at < argc; at++) strcpy(nodes[at - 2].addr, argv[at]);
    params.nodes = nodes;
    params.n_nodes = 3;
    params.node_id = (uint2)atoi(argv[1]);
    OK(open_shop(MCO_MEMORY_CONV, &params));
    put_without_checks(params.node_id);
    OK(mco_cluster_stop(db));
    OK(mco_cluster_attach(db, &params));
    READ();
    for (int id = 0; id < 3; id++) OK(Item_by_name_find(t, &"abc"[id], 1, &o));
    COMMIT();
    OK(mco_cluster_stop(db));
    close_shop();
    return 0;
}
