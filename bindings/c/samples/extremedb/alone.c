// Stores three sensors, and lists them by name.

#include "must.h"
#include "plant.h"

int main(void) {
    const char *names[] = {"pump", "boiler", "valve"};
    mco_device_t memory = {
        .type = MCO_MEMORY_CONV, .assignment = MCO_MEMORY_ASSIGN_DATABASE, .size = 16 << 20};
    mco_db_params_t params;
    mco_db_h db;
    mco_trans_h t;
    mco_cursor_t cursor;
    Sensor sensor;

    must(mco_runtime_start());
    mco_db_params_init(&params);
    must(mco_db_open_dev("plant", plant_get_dictionary(), &memory, 1, &params));
    must(mco_db_connect("plant", &db));

    must(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
    for (uint4 id = 0; id < 3; id++) {
        must(Sensor_new(t, &sensor));
        must(Sensor_id_put(&sensor, id));
        must(Sensor_name_put(&sensor, names[id], (uint2)strlen(names[id])));
    }
    must(mco_trans_commit(t));

    must(mco_trans_start(db, MCO_READ_ONLY, MCO_TRANS_FOREGROUND, &t));
    must(Sensor_by_name_index_cursor(t, &cursor));
    for (MCO_RET rc = mco_cursor_first(t, &cursor); !rc; rc = mco_cursor_next(t, &cursor)) {
        char name[32];
        uint2 length;
        must(Sensor_from_cursor(t, &cursor, &sensor));
        must(Sensor_name_get(&sensor, name, sizeof name, &length));
        printf("%.*s\n", length, name);
    }
    must(mco_trans_commit(t));

    must(mco_db_disconnect(db));
    must(mco_db_close("plant"));
    return mco_runtime_stop();
}
