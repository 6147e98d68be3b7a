// LMDB at its fastest: no syncs, a writable map, integer keys, and a reader that is renewed.

#include <lmdb.h>
#include <string.h>
#include <unistd.h>

#include "contender.h"

// Many large transactions leave long lists of free pages, which slow every later commit down. So
// `fresh` is loaded in one transaction, and `batched` in the same steps as Quorate.
static MDB_env *fresh, *batched;
static MDB_dbi table; // the main table has one number everywhere
static MDB_txn *reader;

static MDB_env *loaded(uint64_t records, uint64_t batch) {
    MDB_env *env;
    char bytes[8 + NOTE_BYTES];
    memcpy(bytes + 8, note, NOTE_BYTES);
    MUST(mdb_env_create(&env) || mdb_env_set_mapsize(env, 2000 * records));
    MUST(mdb_env_open(env, ".", MDB_NOSYNC | MDB_WRITEMAP | MDB_NOMEMINIT | MDB_NOTLS, 0600));
    MUST(unlink("data.mdb") || unlink("lock.mdb"));
    MDB_txn *txn;
    MUST(mdb_txn_begin(env, NULL, 0, &txn) || mdb_dbi_open(txn, NULL, MDB_INTEGERKEY, &table));
    for (uint64_t at = 0; at < records; at++) {
        if (at % batch == 0) MUST(mdb_txn_commit(txn) || mdb_txn_begin(env, NULL, 0, &txn));
        uint64_t key = key_of(at);
        memcpy(bytes, &key, 8);
        MUST(mdb_put(txn, table, &(MDB_val){8, &key}, &(MDB_val){sizeof bytes, bytes}, 0));
    }
    MUST(mdb_txn_commit(txn));
    return env;
}

void lmdb_load(uint64_t records) {
    fresh = loaded(records, records);
    batched = loaded(records, BATCH);
    MUST(mdb_txn_begin(fresh, NULL, MDB_RDONLY, &reader));
    mdb_txn_reset(reader);
}

uint64_t lmdb_read(uint64_t key) {
    MDB_val value;
    uint64_t balance;
    MUST(mdb_txn_renew(reader) || mdb_get(reader, table, &(MDB_val){8, &key}, &value));
    memcpy(&balance, value.mv_data, 8);
    mdb_txn_reset(reader);
    return balance;
}

static uint64_t update(MDB_env *env, uint64_t key) {
    MDB_txn *txn;
    MDB_cursor *cursor;
    MDB_val name = {8, &key}, value;
    uint64_t words[2 + NOTE_BYTES / 8];
    MUST(mdb_txn_begin(env, NULL, 0, &txn) || mdb_cursor_open(txn, table, &cursor));
    MUST(mdb_cursor_get(cursor, &name, &value, MDB_SET));
    value.mv_data = memcpy(words, value.mv_data, 8 + NOTE_BYTES);
    words[0] ^= FLIP;
    MUST(mdb_cursor_put(cursor, &name, &value, MDB_CURRENT) || mdb_txn_commit(txn));
    return words[0];
}

uint64_t lmdb_update(uint64_t key) { return update(fresh, key); }
uint64_t lmdb_update_batched(uint64_t key) { return update(batched, key); }
