// upgrade NODE_ID ADDRESS ADDRESS. Node 0 has the code for the schema of the samples, and the
// majority. Node 1 leaves, and returns with a newer schema. They take turns by the stock of part 1.

#include <poll.h>

#include "check.h"
#include "depot.h"

static const char newer[] =
    "declare database depot;"
    "struct Delivery { string supplier; uint8 amount; string truck = 'none'; };"
    "class Part { uint8 number; nullable string title was name; int8 stock; uint2 pack = 12;"
    "  nullable double weight; vector<Delivery> deliveries; string shelf = 'new';"
    "  unique hash<number> by_number; tree<title> by_name; };";

static quorate_db *db;
static quorate_con *con;
static depot_Part part;

static void join(const char *schema, char **argv) {
    quorate_options *options;
    OK(quorate_options_new(&options));
    OK(quorate_options_set(options, "node_id", argv[1]));
    OK(quorate_options_node(options, argv[2], 2));
    OK(quorate_options_node(options, argv[3], 1));
    OK(quorate_open("depot", schema, options, &db));
    OK(quorate_options_free(options));
    OK(quorate_connect(db, &con));
}

static void await_turn(int turn) {
    for (int tries = 0;; tries++, poll(NULL, 0, 10)) {
        CHECK(tries < 6000);
        OK(quorate_begin(con, QUORATE_WRITE));
        if (!depot_Part_find_by_number(con, 1, &part) && depot_Part_stock(&part) == turn) return;
        OK(quorate_commit(con));
    }
}

static void give_turn(int turn) {
    OK(depot_Part_set_stock(&part, turn));
    OK(quorate_commit(con));
}

static bool has(const char *path, const char *text) {
    quorate_value got;
    OK(quorate_get(&part.raw, path, &got));
    return got.size == strlen(text) && !memcmp(got.as.text, text, got.size);
}

static void old_program(void) {
    depot_Part wide;
    quorate_str name;
    depot_Delivery delivery = {QUORATE_STR("Volta"), 3};
    depot_Part_values fuse = {
        .number = 1, .name = QUORATE_STR("fuse"), .deliveries = {1, &delivery}};
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(depot_Part_insert(con, &fuse, &part));
    give_turn(-1);

    await_turn(-2);
    OK(depot_Part_find_by_number(con, 2, &wide));
    FAILS(depot_Part_get_name(&wide, &name), QUORATE_BAD_VALUE, "holds a null");
    OK(depot_Part_set_stock(&wide, depot_Part_stock(&wide) + 1));
    FAILS(quorate_commit(con), QUORATE_BAD_VALUE, "stock holds a value");

    await_turn(-2);
    CHECK(depot_Part_name(&part).size == 4 && depot_Part_pack(&part) == 12);
    CHECK(depot_Part_weight_is_null(&part) && depot_Part_deliveries_at_amount(&part, 0) == 3);
    OK(depot_Part_set_name(&part, QUORATE_STR("relay")));
    OK(depot_Part_set_deliveries_at(&part, 0, delivery));
    OK(depot_Part_append_deliveries(&part, delivery));
    OK(depot_Part_insert(con, &(depot_Part_values){.number = 3}, NULL));
    give_turn(-3);
}

static void new_program(char **argv) {
    quorate_field wide[] = {{"number", quorate_signed(2)}, {"stock", quorate_signed(1ll << 31)}};
    await_turn(-1);
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
    join(newer, argv);

    await_turn(-1);
    OK(quorate_set(&part.raw, "shelf", quorate_string("top")));
    OK(quorate_set(&part.raw, "deliveries[0].truck", quorate_string("red")));
    OK(quorate_insert(con, "Part", wide, 2, NULL));
    give_turn(-2);

    await_turn(-3);
    CHECK(has("title", "relay") && has("shelf", "top"));
    CHECK(has("deliveries[0].truck", "red") && has("deliveries[1].truck", "none"));
    OK(depot_Part_find_by_number(con, 3, &part));
    CHECK(has("shelf", "new"));
    // This node's schema has no such field.
    EQUAL(depot_Part_name(&part).size, 0);
    EQUAL(quorate_commit(con), QUORATE_UNKNOWN_NAME);
}

int main(int argc, char **argv) {
    EQUAL(argc, 4);
    join(depot_schema, argv);
    if (*argv[1] == '0')
        old_program();
    else
        new_program(argv);
    OK(quorate_disconnect(con));
    OK(quorate_stop(db));
    OK(quorate_close(db));
}
