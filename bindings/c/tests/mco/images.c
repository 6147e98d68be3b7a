// Saving, loading and extending a standalone database, and the options of the runtime.

#include "kit.h"
#include <sys/wait.h>
#include <unistd.h>

// A stream in memory that moves few bytes at a time, and fails at `failure`.
static struct {
    char bytes[8 << 20];
    size_t size, at, failure;
} image;

static mco_size_t part(mco_size_t size, size_t left) {
    size = size < left ? size : left;
    return size < 50000 ? size : 50000;
}

static mco_size_sig_t write_part(void *stream, const void *from, mco_size_t size) {
    CHECK(stream == &image && db); // only the calling thread has a `db`
    if (image.size >= image.failure) return -1;
    size = part(size, sizeof image.bytes - image.size);
    memcpy(image.bytes + image.size, from, size);
    image.size += size;
    return (mco_size_sig_t)size;
}

// As fwrite(from, size, 1, file) would.
static mco_size_sig_t write_items(void *stream, const void *from, mco_size_t size) {
    return write_part(stream, from, size) < 0 ? -1 : 1;
}

static mco_size_sig_t read_part(void *stream, void *to, mco_size_t size) {
    CHECK(stream == &image);
    if (image.at >= image.failure) return -1;
    size = part(size, image.size - image.at);
    memcpy(to, image.bytes + image.at, size);
    image.at += size;
    return (mco_size_sig_t)size;
}

static void save(mco_stream_write writer) {
    image.size = 0, image.failure = SIZE_MAX;
    OK(mco_db_save(&image, writer, db));
}

static mco_device_t devices[2] = {
    {.type = MCO_MEMORY_CONV, .size = 1 << 20},
    {.type = MCO_MEMORY_FILE, .assignment = MCO_MEMORY_ASSIGN_PERSISTENT, .dev.file.name = "f"}};
static mco_db_params_t params;

static MCO_RET load(uint2 count) {
    image.at = 0;
    MCO_RET rc =
        mco_db_load(&image, read_part, "shop", shop_get_dictionary(), devices, count, &params);
    return rc ? rc : mco_db_connect("shop", &db);
}

static uint4 items;
static char picture[1 << 20];

static MCO_RET add_large(void) {
    WRITE();
    add(items);
    OK(Item_picture_put(&o, picture, 40000));
    MCO_RET rc = mco_trans_commit(t);
    items += !rc;
    return rc;
}

static uint4 fill(void) {
    uint4 before = items;
    MCO_RET rc;
    while (!(rc = add_large())) continue;
    EQUAL(rc, MCO_E_NOMEM);
    return items - before;
}

static void expect_items(uint4 count) {
    READ();
    for (uint4 id = 0; id < count; id++) OK(Item_by_id_find(t, id, &o));
    EQUAL(Item_by_id_find(t, count, &o), MCO_S_NOTFOUND);
    COMMIT();
}

static void open_small(void) {
    OK(mco_db_open("shop", shop_get_dictionary(), NULL, 1 << 20, 128));
    OK(mco_db_connect("shop", &db));
}

static mco_size_sig_t write_and_commit(void *stream, const void *from, mco_size_t size) {
    OK(add_large());
    return write_part(stream, from, size);
}

static void snapshot(void) {
    open_small();
    while (items < 5) OK(add_large());
    save(write_and_commit);
    CHECK(items > 5);
    EQUAL(load(1), MCO_E_INSTANCE_DUPLICATE);
    close_shop();
    size_t end = image.size;
    image.size += 100; // the program's own data
    OK(load(1));
    EQUAL(image.at, end);
    expect_items(items = 5);
    OK(add_large());
    WRITE();
    EQUAL(mco_db_save(&image, write_part, db), MCO_E_TRANSACT);
    COMMIT();
    image.size = 0, image.failure = 1;
    FAILS(mco_db_save(&image, write_part, db), MCO_E_WRITE_STREAM, "returned -1");
    image.size = 0, image.failure = SIZE_MAX;
    FAILS(mco_db_save(&image, write_items, db), MCO_E_WRITE_STREAM, "keeps returning 1");
    EQUAL(mco_db_save(&image, NULL, db), MCO_E_INVALID_HANDLE);
}

static void refusals(void) {
    open_small();
    OK(mco_db_extend_dev("shop", devices));
    fill();
    save(write_part);
    close_shop();
    for (uint2 count = 1; count <= 2; count++) {
        devices[0].size = params.disk_max_database_size = 1 << 20;
        FAILS(load(count), MCO_E_NOMEM, "larger memory device");
        devices[0].size = 2 << 20;
        image.size--;
        FAILS(load(count), MCO_E_READ_STREAM, "truncated");
        image.bytes[++image.size / 2] ^= 1;
        FAILS(load(count), MCO_E_LOAD_DATA, "damaged");
        image.bytes[image.size / 2] ^= 1;
        image.failure = image.size / 2;
        FAILS(load(count), MCO_E_READ_STREAM, "returned -1");
        image.failure = SIZE_MAX;
        EQUAL(mco_db_connect("shop", &db), MCO_E_NOINSTANCE);
        CHECK(access("f.quorate", F_OK));
        OK(load(count));
        expect_items(items);
        close_shop();
    }
    FAILS(load(2), MCO_E_DISK, "already");
    OK(mco_db_open_dev("shop", shop_get_dictionary(), devices, 2, &params));
    OK(mco_db_connect("shop", &db));
    expect_items(items);
    OK(mco_db_extend_dev("shop", devices));
    CHECK(fill() > 20);
}

// A dictionary is the text of its schema.
#define SCHEMA(members)                                                                            \
    ((mco_dictionary_h)(const void *)"declare database shop; class A {" members "};")

static MCO_RET load_as(mco_dictionary_h schema) {
    image.at = 0;
    MCO_RET rc = mco_db_load(&image, read_part, "shop", schema, devices, 1, &params);
    return rc ? rc : mco_db_close("shop");
}

static void schemas(void) {
    mco_dictionary_h own = SCHEMA("int4 b was a; drop field z; int4 c = 1; TTL_count 5;");
    OK(mco_db_open("shop", own, NULL, 1 << 20, 128) || mco_db_connect("shop", &db));
    save(write_part);
    close_shop();
    OK(load_as(own));
    OK(load_as(SCHEMA("int4 b was a; drop field z; TTL_count 5;")));
    OK(load_as(SCHEMA("int4 b was a; drop field z; int4 c = 2; TTL_count 5;")));
    FAILS(load_as(SCHEMA("int8 b was a; drop field z; int4 c = 1; TTL_count 5;")), MCO_E_LOAD_DICT,
          "signed<8>");
    FAILS(load_as(shop_get_dictionary()), MCO_E_LOAD_DICT, "different schema");
    open_small();
}

static void encrypted(void) {
    params.cipher_key = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
    OK(mco_db_open_dev("shop", shop_get_dictionary(), devices, 2, &params));
    OK(mco_db_connect("shop", &db));
    OK(add_large());
    save(write_part);
    close_shop();
    devices[1].dev.file.name[0] = 'g';
    OK(load(2));
    EQUAL(image.at, image.size);
    expect_items(1);
    params.cipher_key = NULL;
    close_shop();
    FAILS(load(1), MCO_E_LOAD_DATA, "cipher_key");
    open_small();
}

static void extend(void) {
    mco_device_t more = devices[0];
    EQUAL(mco_db_extend_dev("shop", &more), MCO_E_NOINSTANCE);
    open_small();
    uint4 first = fill();
    OK(mco_db_extend_dev("shop", &more));
    CHECK(fill() - first + 1 <= 2);
    more.size = SIZE_MAX;
    FAILS(mco_db_extend_dev("shop", &more), MCO_E_NOMEM, "can grow by");
    EQUAL(mco_db_extend_dev("shop", &devices[1]), MCO_E_ILLEGAL_PARAM);
    EQUAL(mco_db_extend_dev("shop", NULL), MCO_E_INVALID_HANDLE);
    EQUAL(fill(), 0);
    // Beyond the addresses that a database of the first size needs.
    more.size = 80 << 20;
    OK(mco_db_extend_dev("shop", &more));
    for (int count = 0; count < 70; count++) {
        WRITE();
        add(items++);
        OK(Item_picture_put(&o, picture, sizeof picture));
        COMMIT();
    }
}

// One transaction adds objects until it is refused, with small objects and with large ones.
static void endless(void) {
    open_small();
    for (uint4 size = 0; size <= 40000; size += 40000) {
        uint4 count = 0;
        WRITE();
        while (!Item_new(t, &o)) {
            OK(Item_picture_put(&o, picture, size));
            CHECK(++count * (size + 64) < 2 << 20);
        }
        FAILS(Item_new(t, &o), MCO_E_NOMEM, "memory limit");
        CHECK(count * (size + 1024) > 1 << 20);
        OK(Item_delete_all(t));
        add(size);
        COMMIT();
    }
}

static void shared(void) {
    int status;
    devices[0].type = MCO_MEMORY_NAMED;
    OK(mco_db_open_dev("shop", shop_get_dictionary(), devices, 1, &params));
    OK(mco_db_connect("shop", &db));
    fill();
    if (!fork()) {
        OK(mco_db_connect("shop", &db));
        OK(mco_db_extend_dev("shop", devices));
        CHECK(fill() > 20);
        // The owner moves to more addresses, and this process follows.
        devices[0].size = 80 << 20;
        OK(mco_db_extend_dev("shop", devices));
        for (uint4 id = 1000; id < 1070; id++) {
            WRITE();
            add(id);
            OK(Item_picture_put(&o, picture, sizeof picture));
            COMMIT();
        }
        WRITE();
        for (uint4 id = 1000; id < 1070; id++) {
            OK(Item_by_id_find(t, id, &o));
            OK(Item_delete(&o));
        }
        COMMIT();
        devices[0].size = SIZE_MAX;
        FAILS(mco_db_extend_dev("shop", devices), MCO_E_NOMEM, "can grow by");
        save(write_part);
        OK(mco_db_disconnect(db));
        devices[0].type = MCO_MEMORY_CONV, devices[0].size = 2 << 20;
        OK(load(1));
        expect_items(items);
        _exit(0);
    }
    CHECK(wait(&status) > 0 && !status);
}

static void options(void) {
    OK(mco_runtime_setoption(MCO_RT_OPTION_UNIX_SHM_MASK, 0600));
    OK(mco_runtime_setoption(MCO_RT_OPTION_DB_SAVE_CRC, 1));
    for (int round = 0; round < 2; round++) {
        FAILS(mco_runtime_setoption(MCO_RT_OPTION_UNIX_SHM_MASK, 0666), MCO_E_UNSUPPORTED, "0600");
    }
    EQUAL(mco_runtime_setoption(INT32_MIN, 0), MCO_E_ILLEGAL_PARAM);
    EQUAL(mco_runtime_setoption(QUORATE_MCO_DETACHED_WRITES, 2), MCO_E_ILLEGAL_PARAM);
    open_small();
}

#define TEST(name) !strcmp(argv[1], #name) ? name():

int main(int argc, char **argv) {
    EQUAL(argc, 2);
    alarm(100);
    mco_db_params_init(&params);
    // clang-format off
    TEST(snapshot) TEST(refusals) TEST(schemas) TEST(encrypted) TEST(extend) TEST(shared)
    TEST(endless) options();
    // clang-format on
    close_shop();
    return 0;
}
