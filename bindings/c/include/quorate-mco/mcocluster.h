// Clusters for applications that use mco.h. For a size or time, 0 chooses Quorate's default.

#ifndef QUORATE_MCOCLUSTER_H
#define QUORATE_MCOCLUSTER_H

#include "mco.h"

#ifdef __cplusplus
extern "C" {
#endif

#define MCO_MAX_CLUSTER_SIZE 32
#define MCO_MAX_NODE_ADDRLEN 256

enum { MCO_CLUSTER_MODE_EARLY_DATA_SEND = 1, MCO_CLUSTER_MODE_DEBUG_OUTPUT = 2 };
typedef int mco_cluster_notification_t;
enum { MCO_CLUSTER_NOTIFY_NODE_CONNECT, MCO_CLUSTER_NOTIFY_NODE_DISCONNECT };

typedef struct {
    char addr[MCO_MAX_NODE_ADDRLEN];
    uint4 qrank;
} mco_cluster_node_params_t;

typedef struct {
    char addr[MCO_MAX_NODE_ADDRLEN];
    uint4 qrank;
    uint2 node_id;
} mco_cluster_node_info_t;

typedef struct {
    uint4 bsize;
    uint4 length;
    timer_unit timeout;
} mco_cluster_window_t;

typedef struct {
    uint4 so_sndbuf;
    uint4 so_rcvbuf;
    timer_unit connect_timeout;
    timer_unit connect_interval;
    timer_unit keepalive_time; // seconds; all other times are milliseconds
    uint4 keepalive_probes;
    int socket_domain;
    int compression_level;
    void *ssl_params; // refused: TLS comes from QUORATE_OPTIONS
} mco_clnw_tcp_params_t;

// Runs in a thread of the library. MCO_NO keeps this node from committing.
typedef mco_bool (*mco_cluster_check_quorum_f)(uint2 *neighbours, uint2 count, void *param);
// Runs inside of mco_cluster_listen, and gets its connection.
typedef void (*mco_cluster_notifying)(mco_db_h db, mco_cluster_notification_t code,
                                      mco_cluster_node_info_t *node, void *unused, void *context);

typedef struct {
    mco_cluster_node_params_t *nodes;
    uint2 n_nodes;
    uint2 node_id;
    uint2 conn_pool_factor;
    uint4 sync_msg_objects;
    uint4 sync_msg_size;
    mco_cluster_check_quorum_f check_quorum_func;
    void *check_quorum_param;
    mco_cluster_notifying notifying_callback;
    void *notifying_context;
    mco_cluster_window_t window;
    uint4 cl_sndbuf;
    uint4 cl_rcvbuf;
    uint4 mode_mask;
    union {
        mco_clnw_tcp_params_t tcp;
    } nw;
} mco_cluster_params_t;

#define mco_cluster_db_open quorate_mco_cluster_db_open
#define mco_cluster_listen quorate_mco_cluster_listen
#define mco_cluster_stop quorate_mco_cluster_stop
#define mco_cluster_detach quorate_mco_cluster_detach
#define mco_cluster_attach quorate_mco_cluster_attach
#define mco_cluster_get_active_nodes quorate_mco_cluster_get_active_nodes

MCO_RET mco_cluster_db_open(const char *name, mco_dictionary_h dictionary,
                            const mco_device_t *devices, mco_size_t count,
                            const mco_db_params_t *params, const mco_cluster_params_t *cluster);
// Quorate's own: mco_cluster_db_open with a tie-breaker, so that either of two nodes can continue
// alone. The functions are those of quorate_options_tie_breaker in quorate.h. A thread of the
// library calls them until mco_db_close returns, also after mco_cluster_attach.
MCO_RET quorate_mco_pair_open(const char *name, mco_dictionary_h dictionary,
                              const mco_device_t *devices, mco_size_t count,
                              const mco_db_params_t *params, const mco_cluster_params_t *cluster,
                              int (*on_read)(void *buffer, size_t room, void *context),
                              int (*on_swap)(const void *expected, size_t expected_size,
                                             const void *wanted, size_t wanted_size, void *context),
                              void *context);
// Blocks until this node has stopped or is detached.
MCO_RET mco_cluster_listen(mco_db_h db);
// Blocks until all live nodes have called it.
MCO_RET mco_cluster_stop(mco_db_h db);
// Afterwards the node only reads, unless QUORATE_MCO_DETACHED_WRITES is set.
MCO_RET mco_cluster_detach(mco_db_h db);
// A null `cluster` reuses the previous parameters.
MCO_RET mco_cluster_attach(mco_db_h db, const mco_cluster_params_t *cluster);
// `count` gives the room in `nodes`, and gets the number written. This node is among them.
MCO_RET mco_cluster_get_active_nodes(mco_db_h db, mco_cluster_node_info_t *nodes, uint2 *count);

static inline MCO_RET mco_cluster_init(void) { return MCO_S_OK; }

static inline MCO_RET mco_cluster_params_init(mco_cluster_params_t *params) {
    if (!params) {
        return quorate_mco_null("params");
    }
    memset(params, 0, sizeof *params);
    return MCO_S_OK;
}

#ifdef __cplusplus
}
#endif

#endif
