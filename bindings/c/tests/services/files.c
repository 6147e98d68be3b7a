// A program that has a database, and its files in the program's own SQLite.

#include "common.h"

#include <sqlite3.h>

static int open_app(sqlite3 **app) {
    return sqlite3_open_v2("app", app, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "own");
}

static int execute(sqlite3 *app, const char *sql) { return sqlite3_exec(app, sql, 0, 0, 0); }

int main(int argc, char **argv) {
    sqlite3 *app;
    quorate_db *db = opened(OPTIONS("folder", "data", "node", argv[1], "node_id", "0"));
    if (argc > 2) { // SQLite is linked statically
        FAILS(quorate_sqlite_register(db, "own"), QUORATE_UNSUPPORTED, "sqlite3_auto_extension");
        OK(sqlite3_auto_extension((void (*)(void))sqlite3_quorate_init));
        OK(sqlite3_open(":memory:", &app));
        OK(sqlite3_close(app));
    }
    MISUSE(quorate_sqlite_register(NULL, "own"));
    MISUSE(quorate_sqlite_register(db, NULL));
    FAILS(quorate_sqlite_register(db, "unix"), QUORATE_BAD_VALUE, "invalid or in use");
    OK(quorate_sqlite_register(db, "own"));
    OK(run_sql(db, "SELECT * FROM Item")); // in the library's SQLite

    quorate_con *con = connected(db);
    EQUAL(quorate_close(db), QUORATE_BUSY);
    OK(quorate_disconnect(con));
    OK(quorate_sqlite_register(db, "own"));
    OK(open_app(&app));
    OK(execute(app, "CREATE TABLE kept (x); BEGIN; CREATE TABLE undone (x)"));
    OK(quorate_close(db));
    EQUAL(execute(app, "COMMIT"), SQLITE_IOERR);
    OK(sqlite3_close(app));
    EQUAL(open_app(&app), SQLITE_CANTOPEN);
    OK(sqlite3_close(app));

    db = opened(OPTIONS("folder", "data", "node", argv[1], "node_id", "0"));
    OK(quorate_sqlite_register(db, "own"));
    OK(open_app(&app));
    OK(execute(app, "SELECT * FROM kept; CREATE TABLE undone (x)"));
    OK(sqlite3_close(app));
    return quorate_close(db);
}
