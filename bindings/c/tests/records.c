// Transactions, records and cursors through quorate.h alone. The argument is a number of records.

#include "check.h"

static const char *const SCHEMA =
    "declare database test; enum Kind { bus, tram };"
    "struct Stop { nullable string note; string name; vector<string> tags; signed<2> zone = 7; };"
    "class Line { autoid serial; unsigned<4> number; string name; signed<1> load; float length;"
    "  Kind kind; date since; nullable Stop depot; vector<Stop> stops; unsigned<2> hours[3];"
    "  ref<Line> next; blob map; string `a.b`;"
    "  unique tree<number> by_number; tree<name, since> by_name; hash<kind> by_kind; };"
    "class Other { boolean flag; };";
static const quorate_index BY_NUMBER = {"Line", "by_number", 0};

static quorate_db *db;
static quorate_con *con;

static quorate_value get(const quorate_record *record, const char *path) {
    quorate_value value;
    OK(quorate_get(record, path, &value));
    return value;
}

static int is_text(quorate_value value, const char *text) {
    return value.kind == QUORATE_TEXT && value.size == strlen(text) &&
           memcmp(value.as.text, text, value.size) == 0;
}

static quorate_record insert(uint64_t number, const char *name) {
    quorate_field fields[] = {{"number", quorate_unsigned(number)}, {"name", quorate_string(name)}};
    quorate_record record;
    OK(quorate_insert(con, "Line", fields, 2, &record));
    return record;
}

static quorate_record find(quorate_con *in, int64_t number) {
    quorate_value key = quorate_signed(number);
    quorate_record record;
    OK(quorate_find(in, &BY_NUMBER, &key, 1, &record));
    return record;
}

static void handles(void) {
    OK(quorate_begin(con, QUORATE_WRITE));
    quorate_record one = insert(1, "ring"), two = insert(2, "river"), other, found;
    OK(quorate_insert(con, "Other", NULL, 0, &other));
    FAILS(quorate_set(&one, "next", quorate_ref(other.handle)), QUORATE_BAD_VALUE, "another class");
    OK(quorate_set(&one, "next", quorate_ref(two.handle)));
    uint64_t serial = get(&two, "serial").as.u;
    OK(quorate_commit(con));

    OK(quorate_begin(con, QUORATE_WRITE));
    insert(3, "hill"); // it has the provisional number that `one` had
    FAILS(quorate_delete(&one), QUORATE_NO_TRANSACTION, "has ended");
    FAILS(quorate_read(con, NULL, one.handle, &found), QUORATE_NO_TRANSACTION, "quorate_resolve");
    FAILS(quorate_delete(&found), QUORATE_MISUSE, "empty");
    OK(quorate_resolve(con, &one.handle));
    FAILS(quorate_read(con, "Other", one.handle, &found), QUORATE_BAD_VALUE, "Line");
    OK(quorate_read(con, "Line", one.handle, &found));
    OK(quorate_read(con, "Line", get(&found, "next").as.handle, &found));
    EQUAL(get(&found, "serial").as.u, serial);
    OK(quorate_commit(con));
    FAILS(quorate_resolve(con, &two.handle), QUORATE_MISUSE, "last commit");
}

static void text_outlives_writes(void) {
    static char map[100000];
    uint64_t mark;
    OK(quorate_begin(con, QUORATE_WRITE));
    quorate_record line = find(con, 1), same = line;
    CHECK(quorate_in_place(&line, line.layout));
    quorate_value names[3], maps[3], value;
    OK(quorate_savepoint(con, &mark));
    for (int i = 0; i < 3; i++) {
        memset(map, 'a' + i, sizeof map);
        OK(quorate_set(&line, "map", quorate_bytes(map, sizeof map)));
        OK(quorate_set(&line, "name", quorate_text(map, 2)));
        names[i] = get(&same, "name");
        maps[i] = get(&same, "map");
    }
    CHECK(!quorate_in_place(&same, same.layout));
    OK(quorate_delete(&line));
    EQUAL(quorate_get(&same, "name", &value), QUORATE_GONE);
    OK(quorate_rollback_to(con, mark));
    CHECK(is_text(get(&same, "name"), "ring") && is_text(names[0], "aa"));
    for (int i = 0; i < 3; i++) EQUAL(maps[i].as.text[sizeof map - 1], 'a' + i);
    OK(quorate_release(con, mark));
    EQUAL(quorate_rollback_to(con, mark), QUORATE_MISUSE);
    OK(quorate_rollback(con));
}

static void paths(size_t count) {
    quorate_value tags[] = {quorate_string(""), quorate_string("lift")}, value;
    quorate_field stop[] = {{"name", quorate_string("zoo")}, {"tags", quorate_list(tags, 2)}};
    quorate_value *stops = calloc(count, sizeof *stops);
    for (size_t i = 0; i < count; i++) stops[i] = quorate_struct(stop, 2);
    OK(quorate_begin(con, QUORATE_WRITE));
    quorate_record line = find(con, 2);
    EQUAL(get(&line, "depot.zone").kind, QUORATE_NULL);
    quorate_field changes[] = {{"stops", quorate_list(stops, count)},
                               {"stops[1].note", quorate_string("closed")},
                               {"depot.zone", quorate_signed(-3)},
                               {"hours[2]", quorate_signed(23)},
                               {"a.b", quorate_string("dot")}};
    OK(quorate_update(&line, changes, 5));
    OK(quorate_set(&line, "depot", stops[0]));
    free(stops);
    for (int is_committed = 0; is_committed < 2; is_committed++) {
        EQUAL(get(&line, "stops").size, count);
        for (size_t at[] = {0, 1}; at[0] < count; at[0]++) {
            OK(quorate_get_at(&line, "stops[].tags[]", at, 2, &value));
            CHECK(is_text(value, "lift"));
        }
        CHECK(is_text(get(&line, "stops[1].note"), "closed") && is_text(get(&line, "a.b"), "dot"));
        EQUAL(get(&line, "stops[0].note").kind, QUORATE_NULL);
        EQUAL(get(&line, "stops[1].zone").as.i, 7);
        EQUAL(get(&line, "depot.zone").as.i, -3);
        EQUAL(get(&line, "hours[2]").as.u, 23);
        FAILS(quorate_get(&line, "hours[3]", &value), QUORATE_BAD_VALUE, "list of 3");
        OK(quorate_commit(con));
        OK(quorate_begin(con, QUORATE_READ));
        line = find(con, 2);
    }
    OK(quorate_commit(con));
}

static void refusals(void) {
    quorate_receipt before, after;
    OK(quorate_last_commit(con, &before));
    OK(quorate_begin(con, QUORATE_WRITE));
    quorate_record line = find(con, 1);
    quorate_value cycle = quorate_list(&cycle, 1);
    FAILS(quorate_set(&line, "name", quorate_string("a\xff")), QUORATE_BAD_VALUE, "UTF-8");
    FAILS(quorate_set(&line, "name", quorate_string(NULL)), QUORATE_MISUSE, "null");
    FAILS(quorate_set(&line, "name", quorate_text("", (size_t)-1)), QUORATE_TOO_LARGE, "size");
    FAILS(quorate_set(&line, "name", quorate_signed(1)), QUORATE_BAD_VALUE, "string");
    FAILS(quorate_set(&line, "load", quorate_signed(128)), QUORATE_BAD_VALUE, "128");
    FAILS(quorate_set(&line, "length", quorate_double(1e99)), QUORATE_BAD_VALUE, "float");
    FAILS(quorate_set(&line, "kind", quorate_signed(9)), QUORATE_BAD_VALUE, "member");
    FAILS(quorate_set(&line, "hours", cycle), QUORATE_BAD_VALUE, "list");
    FAILS(quorate_set(&line, "number", quorate_signed(2)), QUORATE_DUPLICATE, "by_number");
    FAILS(quorate_set(&line, "\033[2J", quorate_null()), QUORATE_UNKNOWN_NAME, "\xbd[2J");
    FAILS(quorate_insert(con, "Lime", NULL, 0, NULL), QUORATE_UNKNOWN_NAME, "Line");
    FAILS(quorate_begin(con, QUORATE_READ), QUORATE_MISUSE, "is open");
    FAILS(quorate_begin((quorate_con *)db, QUORATE_READ), QUORATE_MISUSE,
          "quorate_con is closed or invalid");
    EQUAL(quorate_close(db), QUORATE_BUSY);
    OK(quorate_commit(con));
    OK(quorate_last_commit(con, &after));
    CHECK(before.index > 0 && after.index == before.index);
}

// Its first run loses against the connection in `context`.
static int load_one(quorate_con *in, void *context) {
    quorate_record line = find(in, 1);
    int64_t load = get(&line, "load").as.i;
    if (context && load == 0) OK(quorate_transact(context, 0, load_one, NULL));
    EQUAL(quorate_commit(in), QUORATE_MISUSE);
    EQUAL(quorate_disconnect(in), QUORATE_MISUSE);
    EQUAL(quorate_transact(in, 0, load_one, NULL), QUORATE_MISUSE);
    return quorate_set(&line, "load", quorate_signed(load + 1));
}

static int give_up(quorate_con *in, void *result) {
    OK(load_one(in, NULL));
    quorate_fail(in, QUORATE_GONE, "a getter");
    return *(int *)result;
}

static void retries(void) {
    quorate_con *rival;
    OK(quorate_connect(db, &rival));
    OK(quorate_transact(con, QUORATE_SERIALIZABLE, load_one, rival));
    EQUAL(quorate_transact(con, 0, give_up, &(int){77}), 77);
    FAILS(quorate_transact(con, 0, give_up, &(int){0}), QUORATE_GONE, "a getter");
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(quorate_begin(rival, QUORATE_WRITE));
    quorate_record mine = find(con, 1), theirs = find(rival, 1);
    OK(quorate_add(&mine, "load", 10));
    OK(quorate_add(&theirs, "load", 100));
    OK(quorate_commit(con));
    OK(quorate_commit_with(rival, QUORATE_EVERYWHERE, 1000));
    OK(quorate_begin(rival, QUORATE_READ));
    theirs = find(rival, 1);
    EQUAL(get(&theirs, "load").as.i, 112);
    OK(quorate_disconnect(rival));
    CHECK(!quorate_in_place(&theirs, theirs.layout));
    FAILS(quorate_disconnect(rival), QUORATE_MISUSE, "closed");
}

static size_t rest(const quorate_cursor *cursor) {
    quorate_record some[7];
    size_t all = 0, count;
    while (quorate_cursor_fill(cursor, some, 7, &count) == QUORATE_OK) all += count;
    return all;
}

static void cursors(size_t count) {
    quorate_index by_name = quorate_index_named("Line", "by_name");
    quorate_value keys[] = {quorate_signed(2), quorate_signed(5), quorate_signed(12)};
    quorate_value start = quorate_string("ri"),
                  hill[] = {quorate_string("hill"), quorate_signed(0)};
    quorate_cursor cursor, closed;
    quorate_record line, three[3];
    OK(quorate_begin(con, QUORATE_WRITE));
    for (size_t i = 0; i < count; i++) insert(10 + i, "many");
    OK(quorate_find(con, &by_name, hill, 2, &line));
    OK(quorate_find_many(con, &BY_NUMBER, keys, 1, 3, three));
    CHECK(three[0].con && !three[1].con && get(&three[2], "number").as.u == 12);
    OK(quorate_prefix(con, &by_name, &start, 1, QUORATE_TEXT_PREFIX, &closed));
    EQUAL(rest(&closed), 2);
    quorate_cursor_close(&closed);
    OK(quorate_range(con, &BY_NUMBER, keys, 1, keys + 2, 1, QUORATE_EXCLUDE_HIGH, &cursor));
    FAILS(quorate_cursor_next(&closed, &line), QUORATE_MISUSE, "closed");
    EQUAL(rest(&cursor), 4);
    OK(quorate_cursor_seek(&cursor, keys + 1, 1, &line));
    OK(quorate_cursor_prev(&cursor, &line));
    EQUAL(get(&line, "number").as.u, 3);
    OK(quorate_commit(con));

    OK(quorate_begin(con, QUORATE_WRITE));
    EQUAL(quorate_cursor_first(&cursor, &line), QUORATE_NO_TRANSACTION);
    OK(quorate_prefix(con, &BY_NUMBER, NULL, 0, 0, &cursor));
    while (quorate_cursor_next(&cursor, &line) == QUORATE_OK)
        OK(quorate_set(&line, "number", quorate_unsigned(get(&line, "number").as.u + 2 * count)));
    OK(quorate_cursor_last(&cursor, &line));
    EQUAL(get(&line, "number").as.u, 3 * count + 9);
    OK(quorate_scan(con, "Line", &cursor));
    EQUAL(rest(&cursor), count + 3);
    OK(quorate_commit(con));
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    size_t count = strtoul(argv[1], NULL, 10);
    OK(quorate_open("test", SCHEMA, NULL, &db));
    OK(quorate_connect(db, &con));
    handles();
    text_outlives_writes();
    paths(count);
    refusals();
    retries();
    cursors(count);
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
    return 0;
}
