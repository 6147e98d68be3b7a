// Quorate, through mco.h.

#include "bench.h"
#include "contender.h"

static mco_db_h db;

void mco_load(uint64_t records) {
    mco_db_params_t params;
    mco_device_t memory = {.type = MCO_MEMORY_CONV, .assignment = MCO_MEMORY_ASSIGN_DATABASE};
    memory.size = 1000 * records;
    memory.dev.conv.ptr = malloc(memory.size);
    MUST(mco_runtime_start());
    mco_db_params_init(&params);
    MUST(mco_db_open_dev("bench", bench_get_dictionary(), &memory, 1, &params));
    MUST(mco_db_connect("bench", &db));
    for (uint64_t first = 0; first < records; first += BATCH) {
        mco_trans_h t;
        MUST(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
        for (uint64_t at = first; at < first + BATCH; at++) {
            Record record;
            MUST(Record_new(t, &record) || Record_number_put(&record, key_of(at)));
            MUST(Record_balance_put(&record, key_of(at)));
            MUST(Record_note_put(&record, note, NOTE_BYTES));
        }
        MUST(mco_trans_commit(t));
    }
}

uint64_t mco_read(uint64_t key) {
    mco_trans_h t;
    Record record;
    uint8 balance;
    MUST(mco_trans_start(db, MCO_READ_ONLY, MCO_TRANS_FOREGROUND, &t));
    MUST(Record_by_tree_find(t, key, &record) || Record_balance_get(&record, &balance));
    MUST(mco_trans_commit(t));
    return balance;
}

uint64_t mco_update(uint64_t key) {
    mco_trans_h t;
    Record record;
    uint8 balance;
    MUST(mco_trans_start(db, MCO_READ_WRITE, MCO_TRANS_FOREGROUND, &t));
    MUST(Record_by_tree_find(t, key, &record) || Record_balance_get(&record, &balance));
    MUST(Record_balance_put(&record, balance ^ FLIP) || mco_trans_commit(t));
    return balance;
}
