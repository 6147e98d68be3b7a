// A place that is stored in one floating-point mode is found, moved and deleted in any other.

#include "modes.h"

#include "check.h"
#include <fenv.h>

static const int ROUNDINGS[] = {FE_TONEAREST, FE_UPWARD, FE_DOWNWARD, FE_TOWARDZERO};

// No float holds these doubles, so each direction of rounding would give them another key.
static const modes_Place_values PLACE = {.id = 1, .x = 0.7, .y = -48.85, .u = 0.7f, .v = 1e-40f};

static int insert(quorate_con *con, void *unused) {
    (void)unused;
    return modes_Place_insert(con, &PLACE, NULL);
}

static int move(quorate_con *con, void *unused) {
    modes_Place place;
    modes_Place_cursor places;
    (void)unused;
    OK(modes_Place_within_by_doubles(con, (quorate_rect){0.7, -48.85, 0.7, -48.85}, &places));
    OK(modes_Place_cursor_next(&places, &place));
    return modes_Place_set_x(&place, 0.1);
}

static int delete(quorate_con *con, void *unused) {
    modes_Place place;
    (void)unused;
    OK(modes_Place_find_by_id(con, 1, &place));
    return modes_Place_delete(&place);
}

int main(void) {
    quorate_db *db;
    quorate_con *con;
    OK(modes_open(NULL, &db) || quorate_connect(db, &con));
    for (int modes = 0; modes < 4 * 4 * 4; modes++) {
        OK(fesetround(ROUNDINGS[modes % 4]) || quorate_transact(con, 0, insert, NULL));
        OK(fesetround(ROUNDINGS[modes / 4 % 4]) || quorate_transact(con, 0, move, NULL));
        OK(fesetround(ROUNDINGS[modes / 16]) || quorate_transact(con, 0, delete, NULL));
    }
    return quorate_disconnect(con) || quorate_close(db);
}
