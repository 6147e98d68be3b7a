// Calls in random order with random arguments, most of them wrong. None may crash or panic, each
// error has a message, and an error changes no data. The arguments are a seed and a count.

#include "check.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define ANY(array) (array)[below(COUNT(array))]
#define MAYBE(pointer) (below(30) ? (pointer) : NULL)

static const char *const SCHEMA =
    "declare database test; enum E { x, y }; struct S { nullable signed<1> n; vector<string> t; };"
    "class A { autoid id; unsigned<1> k; signed<4> n; char<3> t; nullable S s; vector<S> v;"
    "  ref<A> r; vector<ref<A>> rs; E e; float f; time h; binary<2> b[2]; unique tree<k> k_;"
    "  tree<t desc, s.n> t_; hash<e, h> e_; tree<r> r_; unique hash<id> id_; };"
    "local class B { signed<4> n; ref<A> r; };";
static const char *const CLASSES[] = {"A", "A", "A", "A", "B", "C", "\xff", NULL};
static const char *const PATHS[] = {
    "id", "k",     "k", "n", "n", "t",    "s",  "s.n",   "s.t[0]",       "v", "v[]", "v[].t[]", "r",
    "rs", "rs[0]", "e", "f", "h", "b[1]", "v[", "v[-1]", "v[0]\xc3\xa4", "",  NULL};
static const quorate_index INDEXES[] = {{"A", "k_", 0}, {"A", "k_", 5}, {"A", "t_", 0},
                                        {"A", "e_", 0}, {"A", "r_", 6}, {"A", "id_", 0},
                                        {"B", "k_", 7}, {"A", NULL, 0}, {NULL, NULL, 8}};

static uint64_t state, marks[4];
static quorate_db *db;
static quorate_con *cons[2], *closed;
static quorate_record records[4];
static quorate_cursor cursors[3];
static quorate_value values[8];
static quorate_field fields[6];

static uint32_t below(size_t limit) {
    state = state * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)((state >> 33) % limit);
}

static quorate_value any_value(void) {
    static const char *const texts[] = {"", "a", "ab", "long", "\xc3", NULL};
    switch (below(14)) {
    case 0:
        return quorate_null();
    case 1:
        return quorate_signed(below(2) ? -1 : INT64_MIN);
    case 2:
        return quorate_double(below(2) ? 1e300 : 0.5);
    case 3:
    case 4:
        return quorate_string(ANY(texts));
    case 5:
        return quorate_bytes(MAYBE("abc"), below(4));
    case 6:
        return quorate_ref(ANY(records).handle);
    case 7:
        return quorate_list(MAYBE(values + below(4)), below(3));
    case 8:
        return quorate_struct(MAYBE(fields + below(4)), below(3));
    case 9:
        return quorate_of_kind(below(2) ? QUORATE_BOOLEAN : 99, 0);
    default:
        return quorate_unsigned(below(20) ? below(6) : UINT64_MAX);
    }
}

// A sum of the data that a connection's transaction shows; 0 if it has none.
static uint64_t sum(quorate_con *con) {
    static const char *const paths[] = {"k", "n", "t", "s.n", "v", "rs", "e"};
    quorate_cursor all;
    quorate_record one;
    quorate_value value;
    uint64_t total = 1;
    if (quorate_scan(con, "A", &all) != QUORATE_OK) return 0;
    while (quorate_cursor_next(&all, &one) == QUORATE_OK)
        for (size_t i = 0; i < COUNT(paths); i++) {
            OK(quorate_get(&one, paths[i], &value));
            total = total * 31 + value.size + (value.kind == QUORATE_TEXT ? 1 : value.as.u);
        }
    quorate_cursor_close(&all);
    return total;
}

static int step(void);

static int some_steps(quorate_con *con, void *context) {
    (void)con, (void)context;
    while (below(4)) step();
    return (int)below(2);
}

static int reconnect(quorate_con **con) {
    int result = quorate_disconnect(*con);
    if (result != QUORATE_OK) return result;
    closed = *con;
    return quorate_connect(db, con);
}

enum { ENDINGS = 4, CALLS = 29 };

static int call(uint32_t which, quorate_con *con) {
    quorate_record *record = MAYBE(&ANY(records));
    quorate_cursor *cursor = MAYBE(&ANY(cursors));
    const quorate_index *index = MAYBE(&ANY(INDEXES));
    const quorate_value *key = MAYBE(values + below(2));
    size_t at[] = {below(2), below(9) ? 0 : SIZE_MAX}, count = below(3);
    uint32_t flags = below(4) ? 0 : 1u << below(9);
    quorate_value value;
    switch (which) {
    case 0:
        return below(2) ? quorate_commit(con) : quorate_commit_with(con, flags, below(2));
    case 1:
        return quorate_rollback(con);
    case 2:
        return quorate_transact(con, flags, below(9) ? some_steps : NULL, NULL);
    case 3:
        return below(2) ? reconnect(&ANY(cons)) : quorate_disconnect(closed);
    case 4:
        return quorate_begin(con, flags | (below(5) ? QUORATE_WRITE : QUORATE_READ));
    case 5:
        return quorate_savepoint(con, MAYBE(&ANY(marks)));
    case 6:
        return quorate_rollback_to(con, ANY(marks));
    case 7:
        return quorate_release(con, ANY(marks));
    case 8:
        return quorate_find(con, index, key, count, record);
    case 9:
        return quorate_find_many(con, index, key, count, below(3), MAYBE(records));
    case 10:
        return quorate_read(con, ANY(CLASSES), ANY(records).handle, record);
    case 11:
        return quorate_get(record, ANY(PATHS), MAYBE(&value));
    case 12:
        return quorate_get_at(record, ANY(PATHS), MAYBE(at), count, &value);
    case 13:
        return quorate_insert(con, ANY(CLASSES), MAYBE(fields), count, record);
    case 14:
        return quorate_update(record, MAYBE(fields), count);
    case 15:
        return quorate_set(record, ANY(PATHS), any_value());
    case 16:
        return quorate_set_at(record, ANY(PATHS), MAYBE(at), count, any_value());
    case 17:
        return quorate_add(record, ANY(PATHS), below(2) ? 1 : INT64_MIN);
    case 18:
        return quorate_delete(below(3) ? NULL : record);
    case 19:
        return quorate_scan(con, ANY(CLASSES), cursor);
    case 20:
        return quorate_prefix(con, index, key, count, flags, cursor);
    case 21:
        return quorate_range(con, index, key, count, values, below(2), flags, cursor);
    case 22:
        return quorate_cursor_next(cursor, record);
    case 23:
        return quorate_cursor_prev(cursor, record);
    case 24:
        return (below(2) ? quorate_cursor_first : quorate_cursor_last)(cursor, record);
    case 25:
        return quorate_cursor_seek(cursor, key, count, record);
    case 26:
        return quorate_cursor_fill(cursor, MAYBE(records), count, MAYBE(at));
    case 27:
        return quorate_splice(record, ANY(PATHS), at, below(2), at[1], below(2), key, count);
    default: {
        quorate_handle handle = ANY(records).handle;
        if (!below(4)) quorate_cursor_close(cursor);
        return quorate_resolve(con, MAYBE(&handle));
    }
    }
}

static unsigned succeeded[CALLS], failed[CALLS];

static int step(void) {
    quorate_con *wrong[] = {NULL, closed, (quorate_con *)db};
    uint32_t which = below(60) ? ENDINGS + below(CALLS - ENDINGS) : below(ENDINGS);
    quorate_field field = {ANY(PATHS), any_value()};
    quorate_value value = any_value();
    ANY(fields) = field;
    ANY(values) = value;
    // Failures empty the records, so that few calls would get a live one.
    quorate_cursor all;
    quorate_scan(ANY(cons), "A", &all);
    if (below(2)) quorate_cursor_fill(&all, records + below(3), 2, &value.size);
    quorate_cursor_close(&all);

    uint64_t before = sum(cons[0]) ^ sum(cons[1]) << 1;
    quorate_fail(NULL, QUORATE_INTERNAL, "");
    int result = call(which, below(20) ? ANY(cons) : ANY(wrong));
    CHECK(result != QUORATE_INTERNAL);
    (result < 0 ? failed : succeeded)[which]++;
    if (result < 0) CHECK(quorate_last_error() == result && *quorate_message());
    if (result < 0 && which >= ENDINGS) EQUAL(sum(cons[0]) ^ sum(cons[1]) << 1, before);
    return result;
}

int main(int argc, char **argv) {
    CHECK(argc == 3);
    state = strtoull(argv[1], NULL, 10);
    OK(quorate_open("test", SCHEMA, NULL, &db));
    for (int i = 0; i < 2; i++) OK(quorate_connect(db, &cons[i]));
    for (long left = atol(argv[2]); left > 0; left--) step();
    for (int i = 0; i < CALLS; i++) EQUAL(succeeded[i] && failed[i] ? -1 : i, -1);
    for (int i = 0; i < 2; i++) OK(quorate_disconnect(cons[i]));
    OK(quorate_close(db));
    return 0;
}
