// Wrong calls of typed C, on the schema of the samples.

#include "check.h"
#include "depot.h"

static void writes(quorate_con *con, const depot_Part *part) {
    depot_Delivery one = {.amount = 1};
    FAILS(depot_Part_insert(con, NULL, NULL), QUORATE_MISUSE, "null");
    FAILS(depot_Part_set_name(part, QUORATE_STR(NULL)), QUORATE_MISUSE, "null");
    EQUAL(depot_Part_set_stock(NULL, 1), QUORATE_MISUSE);
    EQUAL(depot_Part_get_stock(part, NULL), QUORATE_MISUSE);
    EQUAL(depot_Part_set_deliveries(part, (depot_Delivery_list){1, NULL}), QUORATE_MISUSE);
    EQUAL(depot_Part_set_deliveries(part, (depot_Delivery_list){SIZE_MAX, &one}),
          QUORATE_TOO_LARGE);
    FAILS(depot_Part_insert_deliveries(part, 1, one), QUORATE_BAD_VALUE, "no item 1");
    EQUAL(depot_Part_erase_deliveries(part, SIZE_MAX), QUORATE_BAD_VALUE);
    FAILS(quorate_splice(&part->raw, "name", NULL, 0, 0, 0, NULL, 0), QUORATE_BAD_VALUE, "vector");
    EQUAL(depot_Part_count_deliveries(part), 0);
}

static int insert(quorate_con *con, void *number) {
    return number ? depot_Part_insert(con, &(depot_Part_values){.number = 1}, NULL) : -1;
}

// The zero of a record that was not found is never stored.
static void empty_records(quorate_con *con) {
    for (int way = 0; way < 5; way++) {
        depot_Part part;
        depot_Part_cursor cursor;
        quorate_value wrong = quorate_string("seven");
        OK(quorate_begin(con, QUORATE_WRITE));
        OK(depot_Part_find_by_number(con, 0, &part));
        OK(depot_Part_match_by_number(con, 9, &cursor));
        CHECK(way == 0   ? depot_Part_find_by_number(con, 9, &part)
              : way == 1 ? depot_Part_cursor_next(&cursor, &part)
              : way == 2 ? depot_Part_from_handle(con, (quorate_handle){0}, &part)
              : way == 3
                  ? depot_Part_insert(con, &(depot_Part_values){0}, &part)
                  : quorate_find_many(con, &depot_Part_index_by_number, &wrong, 1, 1, &part.raw));
        EQUAL(depot_Part_stock(&part), 0);
        FAILS(quorate_commit(con), QUORATE_MISUSE, "empty");
    }
}

static void an_unchanged_text_is_kept_once(quorate_con *con) {
    static char text[5000];
    depot_Part part;
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(depot_Part_find_by_number(con, 0, &part));
    OK(depot_Part_append_deliveries(&part, (depot_Delivery){{sizeof text, text}, 1}));
    const char *first = depot_Part_deliveries_at_supplier(&part, 0).data;
    OK(depot_Part_set_stock(&part, 6));
    CHECK(depot_Part_deliveries_at_supplier(&part, 0).data == first);
    OK(quorate_rollback(con));
}

int main(void) {
    quorate_db *db;
    quorate_con *con;
    depot_Part part;
    int32_t stock;
    double weight;
    OK(depot_open(NULL, &db));
    OK(quorate_connect(db, &con));
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(depot_Part_insert(con, &(depot_Part_values){.stock = 5}, &part));
    writes(con, &part);
    EQUAL(depot_Part_get_weight(&part, &weight), QUORATE_NOT_FOUND);
    OK(quorate_commit(con));

    EQUAL(quorate_transact(con, QUORATE_READ, insert, &stock), QUORATE_READ_ONLY);
    FAILS(quorate_transact(con, 0, insert, NULL), -1, "returned -1");
    empty_records(con);
    an_unchanged_text_is_kept_once(con);

    // A getter that has no value spoils the transaction.
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(depot_Part_find_by_number(con, 0, &part));
    OK(depot_Part_delete(&part));
    EQUAL(depot_Part_stock(&part), 0);
    EQUAL(quorate_commit(con), QUORATE_GONE);

    OK(quorate_begin(con, QUORATE_READ));
    OK(depot_Part_find_by_number(con, 0, &part));
    OK(depot_Part_get_stock(&part, &stock));
    EQUAL(stock, 5);
    OK(quorate_commit(con));
    EQUAL(depot_Part_get_stock(&part, &stock), QUORATE_NO_TRANSACTION);
    EQUAL(depot_Part_stock(&part) + depot_Part_stock(NULL), 0);
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
    EQUAL(depot_Part_name(&part).size, 0);
}
