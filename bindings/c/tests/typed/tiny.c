// Subnormal numbers stay apart as keys and come back bit for bit, and a print reaches no file.

#include "tiny.h"

#include "check.h"

static const float LEVELS[] = {1e-40f, 2e-40f, -1e-40f, 0.0f, 0.1f};

static void visit(quorate_con *con, const float *level, bool inserts) {
    tiny_Score score;
    OK(quorate_begin(con, QUORATE_WRITE));
    if (inserts) OK(tiny_Score_insert(con, &(tiny_Score_values){*level, {1, level}}, NULL));
    OK(tiny_Score_find_by_level(con, *level, &score));
    float found[] = {tiny_Score_level(&score), tiny_Score_past_at(&score, 0)};
    CHECK(!memcmp(found, level, sizeof *level) && !memcmp(found + 1, level, sizeof *level));
    if (!inserts) OK(tiny_Score_delete(&score));
    OK(quorate_commit(con));
}

static int insert_and_end(quorate_con *con, void *values) {
    OK(tiny_Score_insert(con, values, NULL));
    return QUORATE_END;
}

int main(void) {
    quorate_options *options;
    OK(quorate_options_new(&options) || quorate_options_set(options, "folder", "data"));
    for (int round = 0; round < 2; round++) {
        quorate_db *db;
        quorate_con *con;
        OK(tiny_open(options, &db) || quorate_connect(db, &con));
        for (int at = 0; at < 5; at++) visit(con, &LEVELS[at], round == 0);
        tiny_Score_values seven = {.level = 7};
        FAILS(quorate_transact(con, 0, insert_and_end, &seven), QUORATE_MISUSE, "QUORATE_END");
        printf("%9000s", "");
        OK(quorate_disconnect(con) || quorate_close(db));
    }
    return 0;
}
