// Quorate for C applications written for eXtremeDB. It is source compatible, not binary compatible.
// The manual's page is compatibility/extremedb-c.md. quorate_message() explains each error.

#ifndef QUORATE_MCO_H
#define QUORATE_MCO_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef int8_t int1;
typedef int16_t int2;
typedef int32_t int4;
typedef int64_t int8;
typedef uint8_t uint1;
typedef uint16_t uint2;
typedef uint32_t uint4;
typedef uint64_t uint8;
typedef int8 mco_int8;
typedef uint8 mco_uint8;
typedef uint8 autoid_t;
typedef uint4 mco_date;
typedef uint4 mco_time;
typedef uint8 mco_datetime;
typedef uint4 timer_unit;
typedef size_t mco_size_t;
typedef ptrdiff_t mco_size_sig_t;
typedef size_t mco_offs_t;
typedef size_t mco_puint;
typedef size_t mco_counter_t;
typedef int mco_bool;
enum { MCO_NO, MCO_YES };

// clang-format off
#define QUORATE_MCO_CODES(X) \
    X(MCO_S_OK, 0) \
    X(MCO_S_BUSY, 1) \
    X(MCO_S_NOTFOUND, 4) \
    X(MCO_S_CURSOR_END, 5) \
    X(MCO_S_CURSOR_EMPTY, 6) \
    X(MCO_S_DUPLICATE, 7) \
    X(MCO_S_EVENT_RELEASED, 8) \
    X(MCO_E_CORE, 49) \
    X(MCO_E_INVALID_HANDLE, 50) \
    X(MCO_E_NOMEM, 51) \
    X(MCO_E_ACCESS, 52) \
    X(MCO_E_TRANSACT, 53) \
    X(MCO_E_INDEXLIMIT, 54) \
    X(MCO_E_EMPTYVECTOREL, 55) \
    X(MCO_E_UNSUPPORTED, 56) \
    X(MCO_E_EMPTYOPTIONAL, 57) \
    X(MCO_E_EMPTYBLOB, 58) \
    X(MCO_E_CURSOR_INVALID, 59) \
    X(MCO_E_CURSOR_MISMATCH, 60) \
    X(MCO_E_CURSOR_CLOSED, 61) \
    X(MCO_E_DELETED, 62) \
    X(MCO_E_LONG_TRANSACTION, 63) \
    X(MCO_E_INSTANCE_DUPLICATE, 64) \
    X(MCO_E_UPGRADE_FAILED, 65) \
    X(MCO_E_NOINSTANCE, 66) \
    X(MCO_E_OPENED_SESSIONS, 67) \
    X(MCO_E_SESLIMIT, 68) \
    X(MCO_E_ILLEGAL_PARAM, 69) \
    X(MCO_E_WRITE_STREAM, 70) \
    X(MCO_E_READ_STREAM, 71) \
    X(MCO_E_LOAD_DICT, 72) \
    X(MCO_E_LOAD_DATA, 73) \
    X(MCO_E_CONFLICT, 87) \
    X(MCO_E_IN_DOUBT, 99) \
    X(MCO_E_DISK, 100) \
    X(MCO_E_NW, 300) \
    X(MCO_E_CLUSTER, 900) \
    X(MCO_E_CLUSTER_NOT_INITIALIZED, 901) \
    X(MCO_E_CLUSTER_INVALID_PARAMETER, 902) \
    X(MCO_E_CLUSTER_STOPPED, 903) \
    X(MCO_E_CLUSTER_PROTOCOLERR, 904) \
    X(MCO_E_CLUSTER_NOQUORUM, 905) \
    X(MCO_E_CLUSTER_BUSY, 906) \
    X(MCO_E_CLUSTER_INCOMPATIBLE_MODE, 907) \
    X(MCO_E_CLUSTER_SYNC, 908) \
    X(MCO_ERR_DB, 100000) \
    X(MCO_ERR_TRN, 110000) \
    X(MCO_ERR_CURSOR, 120000) \
    X(MCO_ERR_OBJECT_HANDLE, 130000)
// clang-format on
#define QUORATE_MCO_NUMBER(name, number) name = number,
#define QUORATE_MCO_NAME(name, number) code == number ? #name:

typedef int MCO_RET;
enum { QUORATE_MCO_CODES(QUORATE_MCO_NUMBER) MCO_ERR_LAST };

typedef int MCO_TRANS_TYPE;
enum { MCO_READ_ONLY, MCO_UPDATE, MCO_READ_WRITE, MCO_EXCLUSIVE };
typedef int MCO_TRANS_PRIORITY;
enum {
    MCO_TRANS_IDLE = -2,
    MCO_TRANS_BACKGROUND,
    MCO_TRANS_FOREGROUND,
    MCO_TRANS_HIGH,
    MCO_TRANS_ISR
};
typedef int MCO_TRANS_ISOLATION_LEVEL;
enum { MCO_DEFAULT_ISOLATION_LEVEL, MCO_READ_COMMITTED, MCO_REPEATABLE_READ, MCO_SERIALIZABLE = 4 };
typedef int MCO_OPCODE;
enum {
    MCO_NOP,
    MCO_LT,
    MCO_LE,
    MCO_EQ,
    MCO_GE,
    MCO_GT,
    MCO_OVERLAP,
    MCO_CONTAIN,
    MCO_EX,
    MCO_BEST,
    MCO_PREF,
    MCO_NEXT_MATCH,
    MCO_NEIGHBOURHOOD
};
typedef int MCO_EVENT_TYPE;
enum { MCO_EVENT_NEW, MCO_EVENT_UPDATE, MCO_EVENT_DELETE, MCO_EVENT_CLASS_UPDATE };
typedef int MCO_HANDLING_ORDER;
enum { MCO_BEFORE_UPDATE, MCO_AFTER_UPDATE };
typedef int MCO_LOG_TYPE;
enum { NO_LOG, REDO_LOG, UNDO_LOG };
enum { MCO_COMMIT_SYNC_FLUSH, MCO_COMMIT_BUFFERED, MCO_COMMIT_DELAYED, MCO_COMMIT_NO_SYNC };

enum { MCO_MEMORY_NULL, MCO_MEMORY_CONV, MCO_MEMORY_NAMED, MCO_MEMORY_FILE };
enum {
    MCO_MEMORY_ASSIGN_DATABASE,
    MCO_MEMORY_ASSIGN_CACHE,
    MCO_MEMORY_ASSIGN_PERSISTENT,
    MCO_MEMORY_ASSIGN_LOG
};
enum {
    MCO_FILE_OPEN_DEFAULT = 0,
    MCO_FILE_OPEN_TRUNCATE = 1,
    MCO_FILE_OPEN_EXISTING = 2,
    MCO_FILE_OPEN_NO_BUFFERING = 4
};
enum { MCO_DB_MODE_MVCC_AUTO_VACUUM = 1, MCO_DB_USE_CRC_CHECK = 2 };
enum {
    MCO_RT_OPTION_EXTHEAPS,
    MCO_RT_OPTION_DB_SAVE_CRC,
    MCO_RT_OPTION_MARK_LAST_OBJ,
    MCO_RT_CRC_ALGORITHM,
    MCO_RT_MAX_PATRICIA_DEPTH,
    MCO_RT_MAX_DYNAMIC_PIPES,
    MCO_RT_OPTION_CLASS_LOAD_MERGE,
    MCO_RT_OPTION_DATETIME_PRECISION,
    MCO_RT_OPTION_UNIX_SHM_MASK,
    // With 1, a node accepts writes after mco_cluster_detach. They never reach the cluster.
    QUORATE_MCO_DETACHED_WRITES = 1000
};

#define MCO_MAX_MEMORY_NAME 64
#define MCO_MAX_FILE_NAME 256

typedef struct quorate_mco_connection *mco_db_h;
typedef struct quorate_mco_transaction *mco_trans_h;
typedef const struct quorate_mco_dictionary *mco_dictionary_h;
typedef void (*mco_error_handler_f)(MCO_RET);
// Both run in the calling thread, and return the number of bytes moved, or -1. That may be fewer
// than `size`; 0 is the end of the input, or a failure of the output.
typedef mco_size_sig_t (*mco_stream_write)(void *stream, const void *from, mco_size_t size);
typedef mco_size_sig_t (*mco_stream_read)(void *stream, void *to, mco_size_t size);

typedef struct {
    unsigned type;
    unsigned assignment;
    mco_size_t size;
    union {
        struct {
            void *ptr;
            int flags;
        } conv;
        struct {
            char name[MCO_MAX_MEMORY_NAME];
            unsigned flags;
            void *hint;
        } named;
        struct {
            char name[MCO_MAX_FILE_NAME];
            int flags;
        } file;
    } dev;
} mco_device_t, *mco_device_h;

typedef struct {
    uint4 db_max_connections;
    uint4 mode_mask;
    mco_offs_t disk_max_database_size;
    const char *cipher_key;
    // The rest changes nothing.
    uint2 mem_page_size;
    uint4 disk_page_size;
    MCO_LOG_TYPE db_log_type;
    struct {
        int default_commit_policy;
    } log_params;
    uint2 hash_load_factor;
    uint2 max_classes;
    uint2 max_indexes;
    uint4 ddl_dict_size;
    const char *license_key;
} mco_db_params_t;

typedef struct {
    uint1 mco_shm_supported;
    uint1 mco_disk_supported;
    uint1 mco_cluster_supported;
    uint1 multithreaded;
    uint1 events_supported;
} mco_runtime_info_t;

// The inside of each handle of an object. `bytes` may be read while `*session` equals `stamp`.
typedef struct {
    const uint64_t *session;
    uint64_t stamp;
    const unsigned char *bytes;
    uint64_t id, creation;
    uint32_t class_id, has_layout;
} quorate_mco_object;

// It may be copied with `=`, outlives its transaction, and needs no closing.
typedef struct {
    uint64_t inside[100];
} mco_cursor_t, *mco_cursor_h;

const char *quorate_message(void);
// Reports a null pointer for inline and generated code.
MCO_RET quorate_mco_null(const char *what);

#define mco_error_set_handler quorate_mco_error_set_handler
#define mco_runtime_stop quorate_mco_runtime_stop
#define mco_runtime_setoption quorate_mco_runtime_setoption
#define mco_db_open_dev quorate_mco_db_open_dev
#define mco_db_extend_dev quorate_mco_db_extend_dev
#define mco_db_save quorate_mco_db_save
#define mco_db_load quorate_mco_db_load
#define mco_db_close quorate_mco_db_close
#define mco_db_connect quorate_mco_db_connect
#define mco_db_disconnect quorate_mco_db_disconnect
#define mco_trans_start_ex quorate_mco_trans_start_ex
#define mco_trans_set_default_isolation_level quorate_mco_trans_set_default_isolation_level
#define mco_trans_commit quorate_mco_trans_commit
#define mco_trans_rollback quorate_mco_trans_rollback
#define mco_trans_checkpoint quorate_mco_trans_checkpoint
#define mco_trans_upgrade quorate_mco_trans_upgrade
#define mco_trans_type quorate_mco_trans_type
#define mco_get_last_error quorate_mco_get_last_error
#define mco_cursor_first quorate_mco_cursor_first
#define mco_cursor_last quorate_mco_cursor_last
#define mco_cursor_next quorate_mco_cursor_next
#define mco_cursor_prev quorate_mco_cursor_prev
#define mco_cursor_check quorate_mco_cursor_check
#define mco_cursor_close quorate_mco_cursor_close
#define mco_async_event_wait quorate_mco_async_event_wait
#define mco_async_event_release quorate_mco_async_event_release

void mco_error_set_handler(mco_error_handler_f handler);
MCO_RET mco_runtime_stop(void);
// The first refusal of each option is also printed on standard error.
MCO_RET mco_runtime_setoption(int option, int value);

MCO_RET mco_db_open_dev(const char *name, mco_dictionary_h dictionary, const mco_device_t *devices,
                        mco_size_t count, const mco_db_params_t *params);
// Only the device's size counts: the library allocates the memory itself.
MCO_RET mco_db_extend_dev(const char *name, const mco_device_t *device);
// Writes one snapshot of all classes but local ones, while other connections keep working.
MCO_RET mco_db_save(void *stream, mco_stream_write writer, mco_db_h db);
// Opens a new database with all data of an image, or none. It reads nothing after the image.
MCO_RET mco_db_load(void *stream, mco_stream_read reader, const char *name,
                    mco_dictionary_h dictionary, const mco_device_t *devices, uint2 count,
                    const mco_db_params_t *params);
MCO_RET mco_db_close(const char *name);
MCO_RET mco_db_connect(const char *name, mco_db_h *db);
MCO_RET mco_db_disconnect(mco_db_h db);

MCO_RET mco_trans_start_ex(mco_db_h db, MCO_TRANS_TYPE type, MCO_TRANS_PRIORITY priority,
                           MCO_TRANS_ISOLATION_LEVEL level, mco_trans_h *t);
// The transaction has ended afterwards, whatever the result.
MCO_RET mco_trans_commit(mco_trans_h t);
MCO_RET mco_trans_rollback(mco_trans_h t);
MCO_RET mco_trans_checkpoint(mco_trans_h t);
MCO_RET mco_trans_upgrade(mco_trans_h t);
MCO_RET mco_trans_type(mco_trans_h t, MCO_TRANS_TYPE *type);
// Returns the previous level, or 0 after an error.
MCO_TRANS_ISOLATION_LEVEL mco_trans_set_default_isolation_level(mco_db_h db,
                                                                MCO_TRANS_ISOLATION_LEVEL level);
// The error that keeps the transaction from committing, or MCO_S_OK.
MCO_RET mco_get_last_error(mco_trans_h t);

MCO_RET mco_cursor_first(mco_trans_h t, mco_cursor_h cursor);
MCO_RET mco_cursor_last(mco_trans_h t, mco_cursor_h cursor);
MCO_RET mco_cursor_next(mco_trans_h t, mco_cursor_h cursor);
MCO_RET mco_cursor_prev(mco_trans_h t, mco_cursor_h cursor);
MCO_RET mco_cursor_check(mco_trans_h t, mco_cursor_h cursor);
MCO_RET mco_cursor_close(mco_trans_h t, mco_cursor_h cursor);

MCO_RET mco_async_event_wait(mco_db_h db, unsigned event);
MCO_RET mco_async_event_release(mco_db_h db, unsigned event);

static inline MCO_RET mco_runtime_start(void) { return MCO_S_OK; }

static inline MCO_RET mco_db_kill(const char *name) { return mco_db_close(name); }

static inline MCO_RET mco_async_event_release_all(mco_db_h db) {
    return mco_async_event_release(db, 0);
}

static inline MCO_RET mco_trans_start(mco_db_h db, MCO_TRANS_TYPE type, MCO_TRANS_PRIORITY priority,
                                      mco_trans_h *t) {
    return mco_trans_start_ex(db, type, priority, MCO_DEFAULT_ISOLATION_LEVEL, t);
}

static inline MCO_RET mco_db_params_init(mco_db_params_t *params) {
    if (!params) {
        return quorate_mco_null("params");
    }
    memset(params, 0, sizeof *params);
    params->db_max_connections = 100;
    params->mem_page_size = 128;
    params->db_log_type = REDO_LOG;
    return MCO_S_OK;
}

// Opens a database in plain memory of this size. `memory` stays untouched.
static inline MCO_RET mco_db_open(const char *name, mco_dictionary_h dictionary, void *memory,
                                  mco_size_t size, uint2 page_size) {
    mco_device_t device;
    mco_db_params_t params;
    memset(&device, 0, sizeof device);
    device.type = MCO_MEMORY_CONV;
    device.assignment = MCO_MEMORY_ASSIGN_DATABASE;
    device.size = size;
    device.dev.conv.ptr = memory;
    mco_db_params_init(&params);
    params.mem_page_size = page_size;
    return mco_db_open_dev(name, dictionary, &device, 1, &params);
}

// Memory has no pages here, so it is counted in this unit.
#define QUORATE_MCO_PAGE_BYTES 128
MCO_RET quorate_mco_pages(mco_db_h db, mco_bool only_free, mco_puint *pages);

static inline MCO_RET mco_db_free_pages(mco_db_h db, mco_puint *pages) {
    return quorate_mco_pages(db, MCO_YES, pages);
}

static inline MCO_RET mco_db_total_pages(mco_db_h db, mco_puint *pages) {
    return quorate_mco_pages(db, MCO_NO, pages);
}

static inline MCO_RET mco_db_page_size(mco_db_h db, uint2 *bytes) {
    if (!db || !bytes) {
        return quorate_mco_null(db ? "bytes" : "db");
    }
    *bytes = QUORATE_MCO_PAGE_BYTES;
    return MCO_S_OK;
}

// Applications choose their devices by the first two flags, so those select plain memory.
static inline void mco_get_runtime_info(mco_runtime_info_t *info) {
    const mco_runtime_info_t answers = {0, 0, 1, 1, 1};
    if (info) {
        *info = answers;
    }
}

static inline const char *mco_strerror(MCO_RET code) {
    return QUORATE_MCO_CODES(QUORATE_MCO_NAME) "unknown";
}

static inline const char *mco_ret_string(MCO_RET code, int *length) {
    if (length) {
        *length = (int)strlen(mco_strerror(code));
    }
    return mco_strerror(code);
}

// All that follows is for generated code.

// The inside of each handle of a struct.
typedef struct {
    quorate_mco_object object;
    uint32_t depth, steps[33];
} quorate_mco_struct;

// Numbers count through a schema's classes, and through its indexes.
typedef struct {
    const char *name;
    uint64_t layout;
    uint32_t number;
} quorate_mco_class;

typedef struct {
    const quorate_mco_class *of;
    const char *name;
    uint32_t number;
} quorate_mco_index;

// A form is 'u', 'i' or 'f' for numbers of `width` bytes, 's' for a string, 'c' for char<n>, 'b'
// for bytes and '{' for a struct. A member's handle is a quorate_mco_struct.
typedef struct {
    const char *name;
    uint32_t position;
    uint8_t form, width, is_member;
} quorate_mco_field;

// A part of a key: the bits of a number (of a double for 'f'), or the size of `data`. The form 'r'
// is a double of a rectangle, and 'm' a mask whose size counts bits.
typedef struct {
    uint64_t bits;
    const void *data;
    uint8_t form;
} quorate_mco_key;

// In place of an item's position: the field itself.
#define QUORATE_MCO_WHOLE UINT32_MAX

MCO_RET quorate_mco_new(mco_trans_h, const quorate_mco_class *, void *);
MCO_RET quorate_mco_announce(void *);
MCO_RET quorate_mco_delete(void *, mco_bool announces);
MCO_RET quorate_mco_delete_all(mco_trans_h, const quorate_mco_class *);
MCO_RET quorate_mco_checkpoint(void *);
MCO_RET quorate_mco_autoid(const void *, autoid_t *);
MCO_RET quorate_mco_get(const void *, const quorate_mco_field *, uint4 item, uint4 count, void *);
MCO_RET quorate_mco_put(void *, const quorate_mco_field *, uint4 item, uint4 count, const void *);
MCO_RET quorate_mco_read(const void *, const quorate_mco_field *, uint4 item, uint4 from, void *,
                         uint4 size, void *length);
MCO_RET quorate_mco_write(void *, const quorate_mco_field *, uint4 item, const void *, uint4 size,
                          mco_bool appends);
MCO_RET quorate_mco_size(const void *, const quorate_mco_field *, uint4 item, void *, uint1 width);
MCO_RET quorate_mco_oid_text(const char *, uint4 size);
MCO_RET quorate_mco_alloc(void *, const quorate_mco_field *, uint4 count);
MCO_RET quorate_mco_has(const void *, const quorate_mco_field *, uint1 *);
MCO_RET quorate_mco_mark(void *, const quorate_mco_field *, uint4 item, mco_bool is_there);
MCO_RET quorate_mco_enter(const void *, const quorate_mco_field *, uint4 item, mco_bool writes,
                          void *);
MCO_RET quorate_mco_find(mco_trans_h, const quorate_mco_index *, const quorate_mco_key *, size_t,
                         void *);
MCO_RET quorate_mco_cursor(mco_trans_h, const quorate_mco_class *, const quorate_mco_index *,
                           mco_cursor_h);
MCO_RET quorate_mco_search(mco_trans_h, const quorate_mco_index *, const quorate_mco_key *, size_t,
                           mco_cursor_h, MCO_OPCODE);
MCO_RET quorate_mco_compare(mco_trans_h, const quorate_mco_index *, const quorate_mco_key *, size_t,
                            mco_cursor_h, int *);
MCO_RET quorate_mco_locate(mco_trans_h, const quorate_mco_index *, mco_cursor_h, const void *);
MCO_RET quorate_mco_from_cursor(mco_trans_h, const quorate_mco_class *, mco_cursor_h, void *);
MCO_RET quorate_mco_register(mco_trans_h, unsigned event, void (*)(void), void *,
                             MCO_HANDLING_ORDER);
MCO_RET quorate_mco_unregister(mco_trans_h, unsigned event, void (*)(void));

// An application that is linked with -Ofast would convert a subnormal float to zero.
static inline double quorate_mco_widen(float number) {
    uint32_t bits;
    memcpy(&bits, &number, sizeof bits);
    if (bits & 0x7F800000 || !(bits & 0x7FFFFF)) return (double)number;
    return (bits & 0x7FFFFF) * (bits >> 31 ? -1.401298464324817e-45 : 1.401298464324817e-45);
}

static inline uint64_t quorate_mco_bits(double number) {
    uint64_t bits;
    memcpy(&bits, &number, sizeof bits);
    return bits;
}

// Copies the text whose end stands at `end` in a record, and its start before that unless it
// `is_first`. Zeros follow it up to the position `pad`, at least one, as far as there is room.
static inline uint2 quorate_mco_text(const unsigned char *record, size_t header, size_t end,
                                     mco_bool is_first, size_t pad, char *to, size_t room) {
    uint32_t from = 0, until;
    size_t length;
    if (!is_first) {
        memcpy(&from, record + end - 4, 4);
    }
    memcpy(&until, record + end, 4);
    length = until - from < room ? until - from : room;
    pad = pad < length ? length : pad;
    memcpy(to, record + header + from, length);
    memset(to + length, 0, (pad < room ? pad + 1 : room) - length);
    return (uint2)length;
}

#if defined(__BYTE_ORDER__) && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
#define QUORATE_MCO_IN_PLACE(o)                                                                    \
    ((o) && (o)->inside.bytes && *(o)->inside.session == (o)->inside.stamp)
#else
#define QUORATE_MCO_IN_PLACE(o) 0
#endif

#ifdef __cplusplus
}
#endif

#endif
