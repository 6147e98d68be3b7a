// Quorate, through the code of `quorate schema compile`.

#include "bench.h"
#include "contender.h"

static quorate_con *con;

void typed_load(uint64_t records) {
    quorate_db *db;
    MUST(bench_open(NULL, &db) || quorate_connect(db, &con));
    for (uint64_t first = 0; first < records; first += BATCH) {
        MUST(quorate_begin(con, QUORATE_WRITE));
        for (uint64_t at = first; at < first + BATCH; at++) {
            bench_Record_values values = {
                .number = key_of(at), .balance = key_of(at), .note = {NOTE_BYTES, note}};
            MUST(bench_Record_insert(con, &values, NULL));
        }
        MUST(quorate_commit(con));
    }
}

uint64_t typed_read(uint64_t key) {
    bench_Record record;
    MUST(quorate_begin(con, QUORATE_READ) || bench_Record_find_by_tree(con, key, &record));
    uint64_t balance = bench_Record_balance(&record);
    MUST(quorate_commit(con));
    return balance;
}

uint64_t typed_read_hashed(uint64_t key) {
    bench_Record record;
    MUST(quorate_begin(con, QUORATE_READ) || bench_Record_find_by_hash(con, key, &record));
    uint64_t balance = bench_Record_balance(&record);
    MUST(quorate_commit(con));
    return balance;
}

uint64_t typed_update(uint64_t key) {
    bench_Record record;
    MUST(quorate_begin(con, QUORATE_WRITE) || bench_Record_find_by_tree(con, key, &record));
    uint64_t balance = bench_Record_balance(&record);
    MUST(bench_Record_set_balance(&record, balance ^ FLIP) || quorate_commit(con));
    return balance;
}
