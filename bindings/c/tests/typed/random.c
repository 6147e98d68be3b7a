// The frame for the calls that examples/random_calls writes.

#include "check.h"
#include "r.h"

#define SAME(a, b) CHECK(a == b)
#define SAME_BYTES(a, b) CHECK(a.size == b.size && !memcmp(a.data, b.data, a.size))
#define SAME_HANDLE(a, b) CHECK(a.id == b.id && a.creation == b.creation)

static quorate_con *con;
static quorate_handle targets[3];
static r_K k;
static r_K_cursor cursor;

static bool find(uint32_t key) { return r_K_find_by_k(con, key, &k) != QUORATE_NOT_FOUND; }

static int next(void) {
    r_K found;
    return r_K_cursor_next(&cursor, &found) == QUORATE_END ? -1 : (int)r_K_k(&found);
}

static void restart(bool commits) {
    OK(commits ? quorate_commit(con) : quorate_rollback(con));
    OK(quorate_begin(con, QUORATE_WRITE));
}

int main(void) {
    quorate_db *db;
    OK(r_open(NULL, &db));
    OK(quorate_connect(db, &con));
    restart(false);
    for (int i = 0; i < 2; i++) {
        r_T target;
        OK(r_T_insert(con, &(r_T_values){0}, &target));
        restart(true);
        targets[i] = target.raw.handle;
        OK(quorate_resolve(con, &targets[i]));
        OK(r_T_from_handle(con, targets[i], &target));
        EQUAL(r_T_autoid(&target), i + 1);
    }
#include "calls.h"
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
}
