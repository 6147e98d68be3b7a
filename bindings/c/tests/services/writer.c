// writer SCHEMA|ADDRESS FIRST [OPTION VALUE]...
// A node or guest that stores each number from FIRST on once, and prints it when that is certain.

#include "common.h"

int main(int argc, char **argv) {
    CHECK(argc > 2);
    alarm(300);
    quorate_db *db;
    quorate_options *options = options_of((const char *const *)argv + 3);
    if (strchr(argv[1], ';')) {
        OK(quorate_open("test", argv[1], options, &db));
    } else {
        UNTIL(quorate_visit(argv[1], options, &db) == QUORATE_OK);
    }
    quorate_con *con = connected(db);
    for (long number = atol(argv[2]);; poll(NULL, 0, 2)) {
        quorate_receipt receipt;
        OK(quorate_begin(con, QUORATE_WRITE));
        OK(insert(con, number, "C"));
        int result = quorate_commit(con);
        if (result == QUORATE_IN_DOUBT) {
            OK(quorate_last_commit(con, &receipt));
            UNTIL((result = quorate_outcome(db, receipt.id, NULL)) >= 0 ||
                  result == QUORATE_FORGOTTEN);
        }
        if (result == QUORATE_OK) {
            dprintf(STDOUT_FILENO, "%ld\n", number);
        }
        number += result == QUORATE_OK || result == QUORATE_FORGOTTEN;
    }
}
