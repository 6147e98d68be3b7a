// TTL_count keeps the newest objects, and TTL_clock_time wakes those who wait for a delete.

#include "ttl.h"

#include "check.h"
#include <poll.h>
#include <pthread.h>

static int has_heard;

static void *wait_for_delete(void *unused) {
    mco_db_h db;
    OK(mco_db_connect("ttl", &db) || mco_async_event_wait(db, MCO_EVENT_gone));
    __atomic_store_n(&has_heard, 1, __ATOMIC_SEQ_CST);
    OK(mco_db_disconnect(db));
    return unused;
}

int main(void) {
    mco_device_t memory = {.type = MCO_MEMORY_CONV, .size = 16 << 20};
    mco_db_params_t params = {0};
    mco_db_h db;
    mco_trans_h t;
    pthread_t thread;
    Last last;
    Brief brief;
    OK(mco_db_open_dev("ttl", ttl_get_dictionary(), &memory, 1, &params));
    OK(mco_db_connect("ttl", &db) || pthread_create(&thread, NULL, wait_for_delete, NULL));
    OK(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
    for (int n = 3; n > 0; n--) {
        OK(Last_new(t, &last) || Last_n_put(&last, n));
    }
    OK(mco_trans_commit(t));
    for (int tries = 0, is_done = 0; !is_done; poll(NULL, 0, 5)) {
        CHECK(++tries < 10000);
        OK(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
        is_done = Last_by_n_find(t, 3, &last) && __atomic_load_n(&has_heard, __ATOMIC_SEQ_CST);
        OK(Last_by_n_find(t, 2, &last) || Last_by_n_find(t, 1, &last) || Brief_new(t, &brief));
        OK(mco_trans_commit(t));
    }
    return pthread_join(thread, NULL) || mco_db_disconnect(db) || mco_runtime_stop();
}
