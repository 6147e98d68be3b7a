// Each process delivers ten fuses, and waits until it sees the deliveries of all.
// Standalone: stock. As a node: stock NODE_ID ADDRESS ADDRESS ADDRESS

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "depot.h"

static int check(int result) {
    if (result < 0) {
        fprintf(stderr, "%s\n", quorate_message());
        exit(1);
    }
    return result;
}

// After a conflict with another process, quorate_transact runs this again.
static int deliver(quorate_con *con, void *amount) {
    depot_Part part;
    int result = depot_Part_find_by_number(con, 7, &part);
    if (result == QUORATE_NOT_FOUND) {
        depot_Part_values fuse = {.number = 7, .name = QUORATE_STR("fuse")};
        result = depot_Part_insert(con, &fuse, &part);
    }
    if (result != QUORATE_OK) return result;
    return depot_Part_set_stock(&part, depot_Part_stock(&part) + *(int *)amount);
}

int main(int argc, char **argv) {
    quorate_options *options;
    quorate_db *db;
    quorate_con *con;
    int amount = 10, stock = 0, processes = argc > 2 ? argc - 2 : 1;

    check(quorate_options_new(&options));
    if (argc > 1) check(quorate_options_set(options, "node_id", argv[1]));
    for (int i = 2; i < argc; i++) check(quorate_options_node(options, argv[i], 1));
    check(depot_open(options, &db)); // waits for the other nodes
    check(quorate_options_free(options));
    check(quorate_connect(db, &con));

    check(quorate_transact(con, 0, deliver, &amount));

    while (stock < amount * processes) {
        depot_Part part;
        poll(NULL, 0, 10);
        check(quorate_begin(con, QUORATE_READ)); // reads this process's own memory
        check(depot_Part_find_by_number(con, 7, &part));
        stock = depot_Part_stock(&part);
        check(quorate_commit(con));
    }
    printf("fuse: %d in stock\n", stock);

    check(quorate_disconnect(con));
    if (argc > 1) check(quorate_stop(db)); // waits until all nodes are done
    return check(quorate_close(db));
}
