// mco.h without a cluster. The argument names a test.

#include "kit.h"
#include <sys/wait.h>
#include <unistd.h>

static mco_cursor_t c;
static Spot spot;
static char text[16];
static uint2 length;
static uint4 number;
static int2 small[3];
static int misuses;

static uint4 at(mco_cursor_t *cursor) {
    OK(Item_from_cursor(t, cursor, &o));
    OK(Item_id_get(&o, &number));
    return number;
}

static void expect_fields(void) {
    float weight;
    mco_bool sold;
    Colour colour;
    uint1 has;
    CHECK(!Item_name_get(&o, text, sizeof text, &length) && length == 4 && !strcmp(text, "fuse"));
    CHECK(!Item_name_get(&o, text + 14, 2, &length) && length == 2);
    CHECK(!Item_code_get(&o, text, sizeof text) && !strcmp(text, "ab"));
    CHECK(!Item_kind_get(&o, small) && small[0] == -3);
    CHECK(!Item_weight_get(&o, &weight) && weight == 1.5f);
    CHECK(!Item_sold_get(&o, &sold) && sold && !Item_colour_get(&o, &colour) && colour == green);
    CHECK(!Item_made_get(&o, &number) && number == 4000000000u);
    CHECK(!Item_rank_indicator_get(&o, &has) && !has && !Item_rank_get(&o, &number) && !number);
    CHECK(!Item_sizes_get_range(&o, 0, 3, small) && small[0] == 0 && small[2] == -9);
    EQUAL(Item_sizes_at(&o, 3, small), MCO_E_INDEXLIMIT);
    CHECK(!Item_spots_at(&o, 1, &spot) && !Spot_marks_at(&spot, 1, &number) && number == 77);
    CHECK(!Item_home_read_handle(&o, &spot) && !Spot_label_size(&spot, &length) && length == 3);
    CHECK(!Item_picture_get(&o, 2, text, 16, &number) && number == 3 && !memcmp(text, "cde", 3));
}

static void fields(void) {
    WRITE();
    add(1);
    OK(Item_name_put(&o, "fuse", 4) || Item_code_put(&o, "ab\0\xff", 4) || Item_kind_put(&o, -3));
    OK(Item_weight_put(&o, 1.5f) || Item_sold_put(&o, MCO_YES) || Item_colour_put(&o, green));
    OK(Item_made_put(&o, 4000000000u) || Item_sizes_put_range(&o, 1, 2, (int2[]){8, -9}));
    OK(Item_spots_alloc(&o, 2) || Item_spots_put(&o, 1, &spot));
    OK(Spot_marks_alloc(&spot, 2) || Spot_marks_put(&spot, 1, 77));
    EQUAL(Item_home_read_handle(&o, &spot), MCO_E_EMPTYOPTIONAL);
    OK(Item_home_write_handle(&o, &spot) || Spot_label_put(&spot, "top", 3));
    OK(Item_picture_put(&o, "abc", 3) || Item_picture_append(&o, "de", 2));
    FAILS(Item_name_put(&o, "\xff", 1), MCO_E_ILLEGAL_PARAM, "UTF-8");
    FAILS(Item_code_put(&o, "123456789", 9), MCO_E_ILLEGAL_PARAM, "at most 8");
    FAILS(Item_colour_put(&o, (Colour)2), MCO_E_ILLEGAL_PARAM, "no member");
    EQUAL(Note_new(t, &(Note){{0}}), MCO_E_UNSUPPORTED);
    expect_fields();
    OK(Item_checkpoint(&o));
    expect_fields();
    COMMIT();
    READ();
    EQUAL(Item_by_code_find(t, "longer than 8", 13, 1.5f, &o), MCO_S_NOTFOUND);
    OK(Item_by_name_find(t, "fuse", 4, &o) || Item_of_kind_find(t, -3, &o));
    OK(Item_by_code_find(t, "ab", 3, 1.5f, &o));
    expect_fields();
    EQUAL(Item_home_erase(&o), MCO_E_ACCESS);
    OK(mco_trans_upgrade(t) || Item_home_erase(&o) || Item_picture_append(&o, "f", 1));
    COMMIT();
    READ();
    CHECK(!Item_by_id_find(t, 1, &o) && !Item_picture_size(&o, &number) && number == 6);
    EQUAL(Item_home_read_handle(&o, &spot), MCO_E_EMPTYOPTIONAL);
}

static void drafts(void) {
    autoid_t first = 0, second = 0;
    shop_oid oid = {7, "ab"}, read;
    Owner owner;
    WRITE();
    Item a = add(1), b = add(1);
    CHECK(!Item_autoid_get(&b, &second) && !Item_autoid_get(&a, &first) && first < second);
    EQUAL(Item_by_id_find(t, 1, &o), MCO_S_NOTFOUND);
    OK(Item_id_put(&b, 2) || Item_checkpoint(&b) || Item_by_id_find(t, 2, &o));
    OK(Owner_new(t, &oid, &owner) || Item_owner_put(&a, &oid));
    add(3);
    COMMIT();
    WRITE();
    OK(Item_autoid_find(t, first, &a) || Item_autoid_find(t, second, &b));
    OK(Item_owner_get(&a, &read) || Owner_oid_find(t, &read, &owner));
    EQUAL(Owner_new(t, &oid, &owner), MCO_S_DUPLICATE);
    OK(Item_id_put(&a, 2) || Item_id_put(&b, 1));
    CHECK(!Item_by_id_find(t, 1, &o) && !Item_id_get(&o, &number) && number == 2);
    COMMIT();
    WRITE();
    add(2);
    FAILS(mco_trans_commit(t), MCO_S_DUPLICATE, "by_id");
    OK(mco_trans_rollback(t));
    WRITE();
    add(2);
    EQUAL(mco_trans_checkpoint(t), MCO_S_DUPLICATE);
    EQUAL(mco_get_last_error(t), MCO_S_DUPLICATE);
    EQUAL(Item_new(t, &o), MCO_E_TRANSACT);
    EQUAL(mco_trans_commit(t), MCO_E_TRANSACT);
    WRITE();
    CHECK(!Item_by_id_find(t, 2, &a) && !Item_autoid_get(&a, &second) && first == second);
    b = add(9);
    OK(Item_delete_all(t));
    CHECK(Item_id_get(&a, &number) == MCO_E_DELETED && Item_id_put(&b, 1) == MCO_E_DELETED);
    COMMIT();
    READ();
    CHECK(!Item_list_cursor(t, &c) && mco_cursor_first(t, &c) == MCO_S_CURSOR_END);
}

static void cursors(void) {
    const uint4 found[] = {0, 40, 50, 50, 50, 60};
    int order, count = 0;
    WRITE();
    for (uint4 id = 10; id < 100; id += 10) {
        add(id);
        OK(Item_kind_put(&o, (int2)(id % 20)));
    }
    OK(mco_trans_checkpoint(t) || Item_ordered_index_cursor(t, &c));
    COMMIT();
    READ();
    CHECK(!mco_cursor_check(t, &c) && at(&c) == 10 && !mco_cursor_next(t, &c) && at(&c) == 20);
    for (int op = MCO_LT; op <= MCO_GT; op++) {
        CHECK(!Item_ordered_search(t, &c, op, 50) && at(&c) == found[op]);
        CHECK(!Item_ordered_compare(t, &c, 50, &order) && 50 + order * 10 == (int)found[op]);
        CHECK(!mco_cursor_next(t, &c) && at(&c) == found[op] + 10);
        mco_cursor_t copy = c;
        CHECK(!mco_cursor_next(t, &c) && !mco_cursor_prev(t, &copy) && at(&copy) == found[op]);
    }
    EQUAL(Item_ordered_search(t, &c, MCO_EQ, 55), MCO_S_NOTFOUND);
    EQUAL(mco_cursor_check(t, &c), MCO_E_CURSOR_INVALID);
    CHECK(!Item_ordered_locate(t, &c, &o) && !mco_cursor_prev(t, &c) && at(&c) == 50);
    for (MCO_RET rc = Item_of_kind_search(t, &c, MCO_EQ, 0); !rc; rc = mco_cursor_next(t, &c)) {
        EQUAL(at(&c), 20 * ++count);
    }
    EQUAL(count, 4);
    EQUAL(Owner_from_cursor(t, &c, &(Owner){{0}}), MCO_E_CURSOR_MISMATCH);
    CHECK(!mco_cursor_close(t, &c) && mco_cursor_check(t, &c) == MCO_E_CURSOR_CLOSED);
    COMMIT();
    MCO_RET (*opens[])(mco_trans_h, mco_cursor_h) = {Item_list_cursor, Item_by_id_index_cursor,
                                                     Item_by_name_index_cursor};
    for (int way = 0; way < 6; way++) {
        WRITE();
        OK(opens[way / 2](t, &c) || (way % 2 ? mco_cursor_last : mco_cursor_first)(t, &c));
        count = 0;
        do {
            count += (int)at(&c);
            OK(Item_delete(&o));
        } while (!(way % 2 ? mco_cursor_prev : mco_cursor_next)(t, &c));
        EQUAL(count, 450);
        OK(mco_trans_rollback(t));
    }
    WRITE();
    CHECK(!Item_ordered_search(t, &c, MCO_GE, 25) && at(&c) == 30 && !Item_delete(&o));
    COMMIT();
    READ();
    CHECK(!mco_cursor_next(t, &c) && at(&c) == 40);
}

static void amounts(void) {
    WRITE();
    for (uint4 id = 20000; id > 0; id--) {
        add(id);
    }
    for (int round = 0; round < 2; round++) {
        OK(Item_tags_alloc(&o, 60000));
        for (uint2 item = 0; item < 60000; item++) {
            OK(Item_tags_put(&o, item, "abcdefg", item % 7) || Item_picture_append(&o, text, 16));
        }
        OK(Item_checkpoint(&o));
        for (uint2 item = 0; item < 60000; item++) {
            CHECK(!Item_tags_at(&o, item, text, 16, &length) && length == item % 7);
        }
        COMMIT();
        WRITE();
        OK(Item_by_id_find(t, 1, &o));
    }
    uint4 left = 20000;
    OK(Item_list_cursor(t, &c));
    for (; !(left % 2 ? mco_cursor_first : mco_cursor_last)(t, &c); left--) {
        OK(Item_from_cursor(t, &c, &o) || Item_delete(&o));
    }
    EQUAL(left, 0);
    for (uint4 id = 1; id < 4; id++) {
        add(id);
        CHECK(!Item_checkpoint(&o) && !mco_cursor_last(t, &c) && at(&c) == id);
        CHECK(!mco_cursor_first(t, &c) && at(&c) == 1);
    }
}

static void *count_up(void *unused) {
    OK(mco_db_connect("shop", &db));
    for (int round = 0; round < 100; round++) {
        uint4 rank;
        WRITE();
        if (Item_by_id_find(t, 1, &o)) {
            add(1);
        }
        OK(Item_rank_get(&o, &rank) || Item_rank_put(&o, rank + 1));
        COMMIT();
    }
    OK(mco_db_disconnect(db));
    return unused;
}

static void turns(const char *program) {
    pthread_t threads[3];
    mco_db_h other;
    mco_trans_h second;
    int status;
    READ();
    if (fork() == 0) {
        _exit(execl(program, program, "worker", (char *)NULL));
    }
    for (int one = 0; one < 3; one++) {
        OK(pthread_create(&threads[one], NULL, count_up, NULL));
    }
    for (int one = 0; one < 3; one++) {
        pthread_join(threads[one], NULL);
    }
    CHECK(wait(&status) > 0 && status == 0);
    EQUAL(mco_trans_upgrade(t), MCO_E_UPGRADE_FAILED);
    COMMIT();
    WRITE();
    CHECK(!Item_by_id_find(t, 1, &o) && !Item_rank_get(&o, &number) && number == 400);
    OK(mco_db_connect("shop", &other));
    FAILS(mco_trans_start(other, MCO_UPDATE, 0, &second), MCO_E_TRANSACT, "another connection");
    OK(mco_db_disconnect(other));
}

static MCO_RET note_kind(mco_trans_h own, Item *item, MCO_EVENT_TYPE type, void *to) {
    EQUAL(mco_trans_commit(own), MCO_E_TRANSACT);
    return type == MCO_EVENT_DELETE ? MCO_E_ACCESS : Item_kind_get(item, to);
}

static void *await_items(void *connection) {
    MCO_RET rc;
    while ((rc = mco_async_event_wait(connection, MCO_EVENT_added)) == MCO_S_OK) {
        __atomic_store_n(&number, 1, __ATOMIC_SEQ_CST);
    }
    CHECK(rc == MCO_S_EVENT_RELEASED && !mco_db_disconnect(connection));
    return NULL;
}

static void events(void) {
    pthread_t thread;
    mco_db_h other;
    small[0] = 9;
    WRITE();
    OK(mco_register_added_handler(t, note_kind, small));
    OK(mco_register_moved_handler(t, note_kind, small + 1, MCO_BEFORE_UPDATE));
    OK(mco_register_moved_handler(t, note_kind, small + 2, MCO_AFTER_UPDATE));
    OK(mco_register_removed_handler(t, note_kind, NULL));
    add(1);
    OK(Item_kind_put(&o, 1) || Item_kind_put(&o, 2) || Item_rank_put(&o, 1));
    OK(mco_unregister_moved_handler(t, note_kind) || Item_kind_put(&o, 3));
    CHECK(small[0] == 0 && small[1] == 1 && small[2] == 2);
    CHECK(Item_delete(&o) == MCO_E_ACCESS && mco_trans_commit(t) == MCO_E_TRANSACT);
    OK(mco_db_connect("shop", &other) || pthread_create(&thread, NULL, await_items, other));
    for (uint4 id = 0; !__atomic_load_n(&number, __ATOMIC_SEQ_CST); poll(NULL, 0, 5)) {
        WRITE();
        add(id++);
        COMMIT();
    }
    OK(mco_async_event_release_all(db) || pthread_join(thread, NULL));
}

static MCO_RET count_call(mco_trans_h own, Item *item, MCO_EVENT_TYPE type, void *calls) {
    (void)own, (void)item, (void)type;
    ++*(uint4 *)calls;
    return MCO_S_OK;
}

static void retry(void) {
    WRITE();
    OK(mco_register_added_handler(t, count_call, &number) || mco_trans_rollback(t));
    WRITE();
    OK(mco_register_added_handler(t, count_call, &number));
    add(1);
    EQUAL(number, 1);
}

static void release(void) {
    mco_db_h other;
    OK(mco_db_connect("shop", &other) || mco_async_event_release_all(db));
    EQUAL(mco_async_event_wait(other, MCO_EVENT_added), MCO_S_EVENT_RELEASED);
    for (uint4 id = 0; id < 4; id++) {
        WRITE();
        add(id);
        COMMIT();
        if (id == 0) {
            OK(mco_async_event_release_all(db));
        }
        EQUAL(mco_async_event_wait(other, MCO_EVENT_added), id == 1 ? MCO_S_EVENT_RELEASED : 0);
    }
    OK(mco_db_disconnect(other));
}

// The key also holds for a folder that the environment names.
static void cipher_key(void) {
    mco_device_t both[] = {{.type = MCO_MEMORY_CONV, .size = 1000},
                           {.type = MCO_MEMORY_FILE, .assignment = MCO_MEMORY_ASSIGN_PERSISTENT}};
    mco_db_params_t params = {.cipher_key = "key"};
    strcpy(both[1].dev.file.name, "other");
    setenv("QUORATE_OPTIONS", "folder=sealed.quorate", 1);
    OK(mco_db_open_dev("sealed", shop_get_dictionary(), both, 2, &params) ||
       mco_db_close("sealed"));
    unsetenv("QUORATE_OPTIONS");
    strcpy(both[1].dev.file.name, "sealed");
    OK(mco_db_open_dev("sealed", shop_get_dictionary(), both, 2, &params) ||
       mco_db_close("sealed"));
    params.cipher_key = NULL;
    FAILS(mco_db_open_dev("sealed", shop_get_dictionary(), both, 2, &params), MCO_E_DISK, "no key");
}

static void devices(void) {
    mco_device_t memory = {.type = MCO_MEMORY_CONV, .size = 1000};
    mco_db_params_t params = {.cipher_key = "key"};
    MCO_RET rc = MCO_S_OK;
    EQUAL(open_shop(MCO_MEMORY_CONV, NULL), MCO_E_INSTANCE_DUPLICATE);
    EQUAL(mco_db_close("shop"), MCO_E_OPENED_SESSIONS);
    EQUAL(mco_cluster_listen(db), MCO_E_CLUSTER_NOT_INITIALIZED);
    for (int round = 0; round < 2; round++) {
        close_shop();
        OK(open_shop(MCO_MEMORY_FILE, NULL));
        WRITE();
        add(1);
        EQUAL(mco_trans_commit(t), round ? MCO_S_DUPLICATE : MCO_S_OK);
    }
    close_shop();
    EQUAL(mco_db_connect("shop", &db), MCO_E_NOINSTANCE);
    EQUAL(mco_db_open_dev("shop", shop_get_dictionary(), &memory, 1, &params), MCO_E_UNSUPPORTED);
    params.cipher_key = NULL;
    cipher_key();
    setenv("QUORATE_OPTIONS", "colour=red", 1);
    FAILS(open_shop(MCO_MEMORY_CONV, NULL), MCO_E_ILLEGAL_PARAM, "colour");
    unsetenv("QUORATE_OPTIONS");
    OK(mco_db_open_dev("shop", shop_get_dictionary(), &memory, 1, &params));
    OK(mco_db_connect("shop", &db));
    while (!rc) {
        WRITE();
        add(number++);
        OK(Item_tags_alloc(&o, 1000));
        rc = mco_trans_commit(t);
    }
    CHECK(rc == MCO_E_NOMEM && number > 20);
    mco_puint left = 0, all = 0;
    CHECK(!mco_db_free_pages(db, &left) && !mco_db_total_pages(db, &all) && left < all / 10);
}

static void count_misuse(MCO_RET code) { misuses += code >= MCO_ERR_DB; }

static MCO_RET any_call(void) {
    static Item items[3];
    static mco_cursor_t places[2];
    static mco_trans_h old;
    Item *item = rand() % 20 ? &items[rand() % 3] : NULL;
    mco_cursor_h place = rand() % 20 ? &places[rand() % 2] : NULL;
    mco_trans_h own = rand() % 20 ? t : rand() % 2 ? old : NULL;
    uint2 n = (uint2)(rand() % 4);
    // clang-format off
    switch (rand() % 24) {
    case 0: case 1: return mco_trans_start(n ? db : NULL, rand() % 5, 0, &t);
    case 2: return n ? 0 : (rand() % 3 ? mco_trans_commit : mco_trans_rollback)(old = own);
    case 3: return n ? mco_trans_upgrade(own) : mco_trans_checkpoint(own);
    case 4: return Item_new(own, item) ? 0 : Item_id_put(item, (uint4)rand() % 300);
    case 5: return Item_name_put(item, rand() % 5 ? "ab\xff" : NULL, n);
    case 6: return Item_name_get(item, rand() % 5 ? text : NULL, n, NULL);
    case 7: return rand() % 50 ? Item_delete(item) : Item_delete_all(own);
    case 8: return Item_checkpoint(item);
    case 9: return Item_autoid_get(item, n ? &(autoid_t){0} : NULL);
    case 10: return Item_spots_alloc(item, n);
    case 11: return n % 2 ? Item_spots_put(item, n, &spot) : Item_spots_at(item, n, &spot);
    case 12: return n ? Item_home_write_handle(item, &spot) : Item_home_erase(item);
    case 13: return n % 2 ? Spot_x_put(&spot, 1) : Spot_x_get(&spot, n ? small : NULL);
    case 14: return Item_by_name_search(own, place, rand() % 7, "ab\xff", n);
    case 15: return Item_of_kind_search(own, place, MCO_EQ, 0);
    case 16: return (n % 2 ? Item_list_cursor : Item_by_autoid_index_cursor)(own, place);
    case 17: case 18: return (n % 2 ? mco_cursor_next : mco_cursor_prev)(own, place);
    case 19: return Item_by_name_locate(own, place, item);
    case 20: return Item_by_name_compare(own, place, "a", 1, &(int){0});
    case 21: return Item_id_get(item, n ? &number : NULL);
    default: return Item_from_cursor(own, place, item);
    }
    // clang-format on
}

static void wrong_calls(void) {
    mco_error_set_handler(count_misuse);
    WRITE();
    add(1);
    COMMIT();
    mco_trans_h old = t;
    WRITE();
    FAILS(Item_id_get(&o, &number), MCO_E_INVALID_HANDLE, "has ended");
    FAILS(mco_trans_commit(old), MCO_E_INVALID_HANDLE, "has ended");
    FAILS(Item_new(t, NULL), MCO_E_INVALID_HANDLE, "null");
    EQUAL(misuses, 3);
    srand(1);
    for (int round = 0; round < 50000; round++) {
        CHECK(any_call() != MCO_E_CORE);
    }
}

static void bytes(void) {
    WRITE();
    add(1);
    OK(Item_name_put(&o, "\xff", 1) || Item_code_put(&o, "\xfe\0a", 4));
    COMMIT();
    READ();
    OK(Item_by_name_find(t, "\xff", 1, &o) || Item_by_code_find(t, "\xfe\0a", 3, 0, &o));
}

#define TEST(name) !strcmp(argv[1], #name) ? name():

int main(int argc, char **argv) {
    EQUAL(argc, 2);
    alarm(200);
    if (!strcmp(argv[1], "worker")) {
        count_up(NULL);
        OK(mco_db_connect("shop", &db));
        WRITE();
        _exit(0); // with the turn
    }
    OK(open_shop(strcmp(argv[1], "turns") ? MCO_MEMORY_CONV : MCO_MEMORY_NAMED, NULL));
    // clang-format off
    TEST(fields) TEST(drafts) TEST(cursors) TEST(amounts) TEST(events) TEST(devices)
    TEST(wrong_calls) TEST(bytes) TEST(retry) TEST(release) turns(argv[0]);
    // clang-format on
    close_shop();
    return mco_runtime_stop();
}
