/* A program with a SQLite of its own. With an argument, it first loads that extension. */
#include <sqlite3.h>
#include <stddef.h>

int main(int count, char **arguments) {
    sqlite3 *connection;
    if (count > 1) {
        sqlite3_open(":memory:", &connection);
        sqlite3_enable_load_extension(connection, 1);
        sqlite3_load_extension(connection, arguments[1], NULL, NULL);
        sqlite3_close(connection);
    }
    sqlite3_open("folder/own.db", &connection);
    int code = sqlite3_exec(connection, "CREATE TABLE t (n)", NULL, NULL, NULL);
    sqlite3_close(connection);
    return code;
}
