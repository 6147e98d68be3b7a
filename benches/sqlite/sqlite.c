// The system's SQLite: sqlite URI [OPTION VALUE]... The options are those of its own database.

#include <quorate.h>
#include <sqlite3.h>

#include "contender.h"

static sqlite3 *file;
static sqlite3_stmt *statement;

static const char *reason(void) { return file ? sqlite3_errmsg(file) : quorate_message(); }
static void prepare(const char *sql) { MUST(sqlite3_prepare_v2(file, sql, -1, &statement, NULL)); }
static void finalize(void) { MUST(sqlite3_finalize(statement)); }

static int64_t execute(int64_t key) {
    int64_t value = 0;
    if (key >= 0) MUST(sqlite3_bind_int64(statement, 1, key));
    while (sqlite3_step(statement) == SQLITE_ROW) value = sqlite3_column_int64(statement, 0);
    MUST(sqlite3_reset(statement));
    return value;
}

static void status(sqlite3_context *context, int count, sqlite3_value **values) {
    char *json;
    (void)count, (void)values;
    MUST(quorate_status(sqlite3_user_data(context), &json));
    sqlite3_result_text(context, json, -1, free);
}

int main(int argc, char **argv) {
    quorate_options *options;
    quorate_db *db;
    MUST(quorate_options_new(&options));
    for (int i = 2; i + 1 < argc; i += 2) {
        MUST(strcmp(argv[i], "node") ? quorate_options_set(options, argv[i], argv[i + 1])
                                     : quorate_options_node(options, argv[i + 1], 1));
    }
    MUST(quorate_open("bench", "declare database bench;", options, &db));
    MUST(quorate_sqlite_register(db, "quorate"));
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI;
    MUST(sqlite3_open_v2(argv[1], &file, flags, NULL));
    MUST(sqlite3_busy_timeout(file, 30000));
    MUST(sqlite3_create_function(file, "status", 0, SQLITE_UTF8, db, status, NULL, NULL));
    return serve();
}
