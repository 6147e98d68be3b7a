// SQLite at its fastest: in memory, without a mutex, by rowid, with one prepared statement each.

#include <sqlite3.h>

#include "contender.h"

static sqlite3 *db;
static sqlite3_stmt *reading, *updating;

static sqlite3_stmt *prepare(const char *sql) {
    sqlite3_stmt *statement;
    MUST(sqlite3_prepare_v2(db, sql, -1, &statement, NULL));
    return statement;
}

static void change(sqlite3_stmt *statement, uint64_t key) {
    MUST(sqlite3_bind_int64(statement, 1, (sqlite3_int64)key));
    MUST(sqlite3_step(statement) != SQLITE_DONE || sqlite3_changes(db) != 1);
    MUST(sqlite3_reset(statement));
}

void sqlite_load(uint64_t records) {
    const char *table = "CREATE TABLE record (number INTEGER PRIMARY KEY, balance INT, note TEXT)";
    MUST(sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0));
    MUST(sqlite3_open_v2(":memory:", &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL));
    MUST(sqlite3_exec(db, table, NULL, NULL, NULL) || sqlite3_exec(db, "BEGIN", NULL, NULL, NULL));
    sqlite3_stmt *inserting = prepare("INSERT INTO record VALUES (?1, ?1, ?2)");
    MUST(sqlite3_bind_text(inserting, 2, note, NOTE_BYTES, SQLITE_STATIC));
    for (uint64_t at = 0; at < records; at++) change(inserting, key_of(at));
    MUST(sqlite3_exec(db, "COMMIT", NULL, NULL, NULL));
    reading = prepare("SELECT balance FROM record WHERE number = ?");
    updating = prepare(
        "UPDATE record SET balance = iif(balance < 0, ?1, ?1 | (1 << 63)) WHERE number = ?1");
}

uint64_t sqlite_read(uint64_t key) {
    MUST(sqlite3_bind_int64(reading, 1, (sqlite3_int64)key) || sqlite3_step(reading) != SQLITE_ROW);
    uint64_t balance = (uint64_t)sqlite3_column_int64(reading, 0);
    MUST(sqlite3_reset(reading));
    return balance;
}

// RETURNING would be slow.
uint64_t sqlite_update(uint64_t key) {
    change(updating, key);
    return key;
}
