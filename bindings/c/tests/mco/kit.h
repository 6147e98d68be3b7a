// The state and the steps that the tests of mco.h share.

#define _POSIX_C_SOURCE 200809L
#include "shop.h"

#include "check.h"
#include <mcocluster.h>
#include <poll.h>
#include <pthread.h>

static __thread mco_db_h db;
static __thread mco_trans_h t;
static __thread Item o;

#define READ() OK(mco_trans_start(db, MCO_READ_ONLY, MCO_TRANS_FOREGROUND, &t))
#define WRITE() OK(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t))
#define COMMIT() OK(mco_trans_commit(t))

static inline Item add(uint4 id) {
    OK(Item_new(t, &o));
    OK(Item_id_put(&o, id));
    return o;
}

static inline MCO_RET open_shop(unsigned type, const mco_cluster_params_t *cluster) {
    mco_device_t devices[2];
    mco_db_params_t params;
    size_t count = type == MCO_MEMORY_FILE ? 2 : 1;
    memset(devices, 0xa5, sizeof devices);
    devices[0].type = type == MCO_MEMORY_FILE ? MCO_MEMORY_CONV : type;
    devices[0].assignment = MCO_MEMORY_ASSIGN_DATABASE;
    devices[0].size = 256 << 20;
    devices[1].type = MCO_MEMORY_FILE;
    devices[1].assignment = MCO_MEMORY_ASSIGN_PERSISTENT;
    devices[1].dev.file.flags = MCO_FILE_OPEN_DEFAULT;
    strcpy(devices[1].dev.file.name, "shop.dbs");
    mco_db_params_init(&params);
    MCO_RET rc = cluster ? mco_cluster_db_open("shop", shop_get_dictionary(), devices, count,
                                               &params, cluster)
                         : mco_db_open_dev("shop", shop_get_dictionary(), devices, count, &params);
    return rc ? rc : mco_db_connect("shop", &db);
}

static inline void close_shop(void) {
    OK(mco_db_disconnect(db));
    OK(mco_db_close("shop"));
}
