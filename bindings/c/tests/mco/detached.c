// Two nodes. Each extends a full cluster, and node 1 writes while it is detached.

#include "kit.h"
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TURN = 1000, DETACHED = 2000, BACK };

static mco_device_t devices[2] = {
    {.type = MCO_MEMORY_CONV, .size = 1 << 19},
    {.type = MCO_MEMORY_FILE, .assignment = MCO_MEMORY_ASSIGN_PERSISTENT, .dev.file.name = "f"}};
static mco_db_params_t params = {.disk_max_database_size = 1 << 19};

static MCO_RET put(uint4 id, uint4 size) {
    static char picture[80000];
    WRITE();
    add(id);
    OK(Item_picture_put(&o, picture, size));
    return mco_trans_commit(t);
}

static int has(uint4 id) {
    READ();
    MCO_RET rc = Item_by_id_find(t, id, &o);
    COMMIT();
    return !rc;
}

static void await(uint4 id) {
    while (!has(id)) poll(NULL, 0, 2);
}

// One of the two nodes does not lead.
static void extend_in_turn(uint4 node) {
    uint4 id = 100 * node;
    if (node) await(TURN);
    while (!put(id, 80000)) id++;
    EQUAL(put(id, 80000), MCO_E_NOMEM);
    OK(mco_db_extend_dev("shop", devices));
    OK(put(id, 80000));
    OK(put(TURN + node, 0));
    await(TURN + 1);
}

static mco_size_sig_t read_file(void *file, void *to, mco_size_t size) {
    return (mco_size_sig_t)fread(to, 1, size, file);
}

static void expect_put_aside(const char *path) {
    mco_device_t memory = {.type = MCO_MEMORY_CONV, .size = 8 << 20};
    FILE *file = fopen(path, "rb");
    CHECK(file);
    OK(mco_db_load(file, read_file, "shop", shop_get_dictionary(), &memory, 1, &params));
    fclose(file);
    OK(mco_db_connect("shop", &db));
    CHECK(has(DETACHED) && has(TURN));
    close_shop();
}

static void *await_event(void *unused) {
    OK(mco_db_connect("shop", &db));
    while (!has(DETACHED)) OK(mco_async_event_wait(db, MCO_EVENT_added));
    OK(mco_db_disconnect(db));
    return unused;
}

static void write_detached(int is_on_disk) {
    pthread_t waiter;
    mco_db_h other;
    mco_trans_h late;
    mco_cursor_t cursor;
    Note note;
    uint4 count;
    WRITE();
    OK(Note_new(t, &note) || Note_count_put(&note, 7));
    COMMIT();
    OK(pthread_create(&waiter, NULL, await_event, NULL));
    OK(mco_runtime_setoption(QUORATE_MCO_DETACHED_WRITES, 1));
    OK(mco_cluster_detach(db));
    OK(put(DETACHED, 0));
    OK(mco_cluster_detach(db));
    OK(pthread_join(waiter, NULL));
    READ();
    OK(Note_list_cursor(t, &cursor) || Note_from_cursor(t, &cursor, &note));
    CHECK(!Note_count_get(&note, &count) && count == 7);
    COMMIT();

    OK(mco_db_connect("shop", &other));
    OK(mco_trans_start(other, MCO_READ_WRITE, 0, &late) || Item_new(late, &o));
    OK(Item_id_put(&o, DETACHED + 100));
    OK(mco_cluster_attach(db, NULL));
    FAILS(mco_trans_commit(late), MCO_E_CONFLICT, "has attached");
    OK(mco_db_disconnect(other));
    CHECK(has(TURN) && !has(DETACHED));
    OK(put(BACK, 0));
    OK(mco_cluster_stop(db));
    close_shop();
    expect_put_aside(is_on_disk ? "f.quorate/detached.backup" : "shop-1.detached.backup");
}

int main(int argc, char **argv) {
    mco_cluster_node_params_t nodes[] = {{"", 1}, {"", 1}};
    mco_cluster_params_t cluster = {.nodes = nodes, .n_nodes = 2};
    int status;
    EQUAL(argc, 4);
    int is_on_disk = !strcmp(argv[1], "disk");
    if (!strcmp(argv[1], "named")) devices[0].type = MCO_MEMORY_NAMED;
    strcpy(nodes[0].addr, argv[2]);
    strcpy(nodes[1].addr, argv[3]);
    cluster.node_id = !fork();
    alarm(100);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    char folder[] = {(char)('0' + cluster.node_id), 0}, whole[200];
    CHECK(!mkdir(folder, 0700) && !chdir(folder) && getcwd(whole, sizeof whole));
    setenv("QUORATE_SHARE_DIR", whole, 1);
    OK(mco_cluster_db_open("shop", shop_get_dictionary(), devices, is_on_disk ? 2 : 1, &params,
                           &cluster));
    OK(mco_db_connect("shop", &db));
    extend_in_turn(cluster.node_id);
    if (cluster.node_id) return write_detached(is_on_disk), 0;
    await(BACK);
    CHECK(!has(DETACHED));
    OK(mco_cluster_stop(db));
    close_shop();
    return wait(&status) < 0 || status;
}
