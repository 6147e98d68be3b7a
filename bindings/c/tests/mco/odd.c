// Built with -fshort-enums, and for a database whose `Point` has a new first member.

#include "odd.h"

#include "check.h"

int main(int argc, char **argv) {
    mco_device_t memory = {.type = MCO_MEMORY_CONV, .size = 1 << 20};
    mco_db_params_t params = {0};
    mco_db_h db;
    mco_trans_h t;
    odd_oid oid = {1, 2, "ab"}, wrong = {3, 4, "\xff"};
    Shape shape;
    EQUAL(argc, 2);
    OK(mco_db_open_dev("odd", odd_get_dictionary(), &memory, 1, &params));
    OK(mco_db_connect("odd", &db));
    OK(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
    OK(Shape_new(t, &oid, &shape));
    if (!strcmp(argv[1], "moved_member")) {
        Point point;
        int4 x;
        OK(Shape_points_alloc(&shape, 1) || Shape_points_at(&shape, 0, &point));
        CHECK(!Point_x_get(&point, &x) && x == 0);
    } else if (!strcmp(argv[1], "short_enum")) {
        Level level;
        OK(Shape_level_put(&shape, high) || Shape_checkpoint(&shape));
        OK(Shape_by_level_find(t, high, &shape));
        CHECK(!Shape_level_get(&shape, &level) && level == high);
    } else if (!strcmp(argv[1], "oid_order")) {
        OK(Shape_checkpoint(&shape) || Shape_oid_find(t, &oid, &shape));
    } else {
        OK(Shape_next_put(&shape, &oid));
        FAILS(Shape_next_put(&shape, &wrong), MCO_E_ILLEGAL_PARAM, "UTF-8");
        CHECK(!Shape_next_get(&shape, &oid) && oid.major == 1);
    }
    return mco_trans_commit(t) || mco_db_disconnect(db) || mco_runtime_stop();
}
