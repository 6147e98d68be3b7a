// A small database, and helpers for the tests of the services.

#ifndef COMMON_H
#define COMMON_H

#define _GNU_SOURCE
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

#include "check.h"

#define SCHEMA                                                                                     \
    "declare database test;"                                                                       \
    "class Item { signed<8> number; string name; unique tree<number> by_number; };"

#define LOAD(place) __atomic_load_n(&(place), __ATOMIC_SEQ_CST)
#define RAISE(place) __atomic_add_fetch(&(place), 1, __ATOMIC_SEQ_CST)
#define UNTIL(truth)                                                                               \
    for (int waited = 0; !(truth); poll(NULL, 0, 2)) CHECK(++waited < 30000)
#define MISUSE(call) EQUAL(call, QUORATE_MISUSE)

// Options of names and values in turn. The name "node" adds a node.
#define OPTIONS(...) options_of((const char *[]){__VA_ARGS__, NULL})

static inline quorate_options *options_of(const char *const *words) {
    quorate_options *options;
    OK(quorate_options_new(&options));
    for (; *words; words += 2) {
        OK(strcmp(*words, "node") ? quorate_options_set(options, words[0], words[1])
                                  : quorate_options_node(options, words[1], 1));
    }
    return options;
}

static inline quorate_db *opened(quorate_options *options) {
    quorate_db *db;
    OK(quorate_open("test", SCHEMA, options, &db));
    OK(options ? quorate_options_free(options) : 0);
    return db;
}

static inline quorate_con *connected(quorate_db *db) {
    quorate_con *con;
    OK(quorate_connect(db, &con));
    return con;
}

static inline int insert(quorate_con *con, int64_t number, const char *name) {
    quorate_field fields[] = {{"number", quorate_signed(number)}, {"name", quorate_string(name)}};
    return quorate_insert(con, "Item", fields, 2, NULL);
}

static inline int store(quorate_db *db, int64_t number, const char *name) {
    quorate_con *con = connected(db);
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(insert(con, number, name));
    int result = quorate_commit(con);
    OK(quorate_disconnect(con));
    return result;
}

static inline int count_in(quorate_con *con) {
    quorate_cursor cursor;
    quorate_record record;
    int count = 0;
    OK(quorate_scan(con, "Item", &cursor));
    while (quorate_cursor_next(&cursor, &record) == QUORATE_OK) {
        count++;
    }
    return count;
}

static inline int count_of(quorate_db *db) {
    quorate_con *con = connected(db);
    OK(quorate_begin(con, QUORATE_READ));
    int count = count_in(con);
    OK(quorate_disconnect(con));
    return count;
}

static inline int run_sql(quorate_db *db, const char *statement) {
    quorate_sql *sql;
    OK(quorate_sql_open(db, &sql));
    int result = quorate_sql_run(sql, statement, NULL, 0, NULL);
    while (result == QUORATE_OK) {
        result = quorate_sql_step(sql);
    }
    OK(quorate_sql_close(sql));
    return result == QUORATE_END ? QUORATE_OK : result;
}

static inline int is_text(quorate_value value, const char *text) {
    return value.size == strlen(text) && memcmp(value.as.text, text, value.size) == 0;
}

// In main: runs this function if the first argument names it.
#define CASE(name)                                                                                 \
    if (strcmp(argv[1], #name) == 0) return name(), 0

#endif
