// One of three nodes, whose program overlooks refusals, stops, and attaches again.

#include "kit.h"

#include <sys/stat.h>
#include <unistd.h>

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
    OK(Item_name_put(&o, &"abcdef"[id], 1));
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
    const char *folder = getenv("FOLDER");
    if (folder && (chdir(folder) || mkdir(argv[1], 0700) || chdir(argv[1]))) return 1;
    OK(open_shop(folder ? MCO_MEMORY_FILE : MCO_MEMORY_CONV, &params));
    put_without_checks(params.node_id);
    OK(mco_cluster_stop(db));
    OK(mco_cluster_attach(db, &params));
    READ();
    for (int id = 0; id < 3; id++) OK(Item_by_name_find(t, &"abc"[id], 1, &o));
    COMMIT();
    if (folder) {
        put_without_checks(params.node_id + 3);
        OK(mco_cluster_stop(db));
        close_shop();
        OK(open_shop(MCO_MEMORY_FILE, &params));
        READ();
        OK(Item_by_name_find(t, &"def"[params.node_id], 1, &o));
        COMMIT();
    }
    OK(mco_cluster_stop(db));
    close_shop();
    return 0;
}
