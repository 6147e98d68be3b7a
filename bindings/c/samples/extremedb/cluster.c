// Each node adds 20 readings to one sensor. Start it once for each address, with ID from 0:
//
//     cluster ID 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003

#include <mcocluster.h>
#include <pthread.h>

#include "must.h"
#include "plant.h"

static mco_bool has_neighbours(uint2 *ids, uint2 count, void *param) {
    (void)ids, (void)param;
    return count > 0 ? MCO_YES : MCO_NO;
}

static void notify(mco_db_h db, mco_cluster_notification_t code, mco_cluster_node_info_t *node,
                   void *unused, void *context) {
    mco_cluster_node_info_t active[MCO_MAX_CLUSTER_SIZE];
    uint2 count = MCO_MAX_CLUSTER_SIZE;
    (void)unused, (void)context;
    must(mco_cluster_get_active_nodes(db, active, &count));
    printf("%s %s, %d active\n", node->addr,
           code == MCO_CLUSTER_NOTIFY_NODE_CONNECT ? "came" : "went", count);
}

static void *listener(void *unused) {
    mco_db_h db;
    must(mco_db_connect("plant", &db));
    must(mco_cluster_listen(db));
    must(mco_db_disconnect(db));
    return unused;
}

static MCO_RET add_reading(mco_db_h db) {
    mco_trans_h t;
    Sensor sensor;
    uint4 readings;
    must(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
    if (Sensor_by_id_find(t, 7, &sensor) == MCO_S_NOTFOUND) {
        must(Sensor_new(t, &sensor));
        must(Sensor_id_put(&sensor, 7));
    }
    must(Sensor_readings_get(&sensor, &readings));
    must(Sensor_readings_put(&sensor, readings + 1));
    return mco_trans_commit(t);
}

int main(int argc, char **argv) {
    mco_device_t memory = {
        .type = MCO_MEMORY_CONV, .assignment = MCO_MEMORY_ASSIGN_DATABASE, .size = 16 << 20};
    mco_db_params_t params;
    mco_cluster_node_params_t nodes[MCO_MAX_CLUSTER_SIZE];
    mco_cluster_params_t cluster;
    pthread_t thread;
    mco_db_h db;
    mco_trans_h t;
    Sensor sensor;
    uint4 readings;

    if (argc < 4 || argc - 2 > MCO_MAX_CLUSTER_SIZE) {
        fprintf(stderr, "usage: cluster ID ADDRESS ADDRESS...\n");
        return 2;
    }
    must(mco_runtime_start());
    must(mco_cluster_init());
    mco_db_params_init(&params);
    mco_cluster_params_init(&cluster);
    cluster.nodes = nodes;
    cluster.n_nodes = (uint2)(argc - 2);
    cluster.node_id = (uint2)atoi(argv[1]);
    cluster.check_quorum_func = has_neighbours;
    cluster.notifying_callback = notify;
    for (int at = 0; at < cluster.n_nodes; at++) {
        snprintf(nodes[at].addr, sizeof nodes[at].addr, "%s", argv[at + 2]);
        nodes[at].qrank = 1;
    }
    must(mco_cluster_db_open("plant", plant_get_dictionary(), &memory, 1, &params, &cluster));
    if (pthread_create(&thread, NULL, listener, NULL) != 0) {
        return 1;
    }

    must(mco_db_connect("plant", &db));
    for (int added = 0; added < 20;) {
        MCO_RET rc = add_reading(db);
        if (rc != MCO_E_CONFLICT) {
            must(rc);
            added++;
        }
    }
    must(mco_cluster_stop(db));
    pthread_join(thread, NULL);

    must(mco_trans_start(db, MCO_READ_ONLY, MCO_TRANS_FOREGROUND, &t));
    must(Sensor_by_id_find(t, 7, &sensor));
    must(Sensor_readings_get(&sensor, &readings));
    must(mco_trans_commit(t));
    printf("%u readings\n", readings);
    must(mco_db_disconnect(db));
    must(mco_db_close("plant"));
    return mco_runtime_stop();
}
