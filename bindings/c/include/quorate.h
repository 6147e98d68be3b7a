// Quorate for C. Later releases only add to this interface. The manual's page is guides/c.md.
//
// A function that returns `int` gives 0 for success, a positive number for an answer such as
// QUORATE_NOT_FOUND, and a negative one for an error, which quorate_message() explains.
//
// The library checks all that it can. You promise the rest:
// - A pointer is null, or valid for its type and count during the call. A name ends with a zero.
// - A record or cursor is all zeros, or as the library has filled it.
// - Any thread may use a database. One thread at a time uses any other object, and a connection
//   together with its records and cursors.
// - A callback returns: it does not throw, call longjmp or end its thread. No thread is cancelled
//   inside of a call, and no signal handler makes one.

#ifndef QUORATE_H
#define QUORATE_H

// cbindgen writes this file from bindings/c/src.

#include <stddef.h>
#include <stdint.h>

// Success.
#define QUORATE_OK 0

// There is no such record.
#define QUORATE_NOT_FOUND 1

// There are no more records, rows or changes.
#define QUORATE_END 2

// Nothing has come within the time limit. Ask again.
#define QUORATE_PENDING 3

// A feed has dropped changes that were not read in time. Read the data anew.
#define QUORATE_LAGGED 4

// A null pointer, a closed object, an unknown flag, or a call at the wrong time.
#define QUORATE_MISUSE -1

// No transaction is open, or that of a record or cursor has ended.
#define QUORATE_NO_TRANSACTION -2

// There is no class, field, index or procedure of this name.
#define QUORATE_UNKNOWN_NAME -3

// A value has the wrong type, is out of range, or is text that is not UTF-8.
#define QUORATE_BAD_VALUE -4

// A unique index has this key already.
#define QUORATE_DUPLICATE -5

// The record was deleted.
#define QUORATE_GONE -6

// The transaction or the database only reads.
#define QUORATE_READ_ONLY -7

// Not committed, because of a concurrent transaction. Run it again.
#define QUORATE_CONFLICT -8

// Not committed, because too much has changed since it began. Run it again.
#define QUORATE_SNAPSHOT_TOO_OLD -9

// The database has no more memory.
#define QUORATE_FULL -10

// The transaction was open for longer than `transaction_limit_ms`.
#define QUORATE_EXPIRED -11

// Old transactions hold too much memory. End them.
#define QUORATE_SNAPSHOT_ENDED -12

// Something is over its limit.
#define QUORATE_TOO_LARGE -13

// Not done, because too few nodes are reachable, or a worker has no owner.
#define QUORATE_NO_QUORUM -14

// Not committed, because the disk has failed or is full.
#define QUORATE_NOT_STORED -15

// It may have committed, or commit yet. Ask `quorate_outcome` before you run it again.
#define QUORATE_IN_DOUBT -16

// It has committed, but not all nodes show it yet. Do not run it again.
#define QUORATE_NOT_EVERYWHERE -17

// Not committed, because a question for its outcome came first.
#define QUORATE_FENCED -18

// Not done: the cluster has refused it.
#define QUORATE_REJECTED -19

// The node has stopped, or the database is closed.
#define QUORATE_STOPPED -20

// The secret, certificate or role does not allow this.
#define QUORATE_DENIED -21

// All connections are in use, or something that must be closed first is open.
#define QUORATE_BUSY -22

// The object belongs to the parent process.
#define QUORATE_FORKED -23

// An option is unknown, or has a wrong value.
#define QUORATE_BAD_OPTION -24

// The schema has errors, or does not fit the data.
#define QUORATE_BAD_SCHEMA -25

// The database was not opened for another reason.
#define QUORATE_NOT_OPENED -26

// The system has refused a file, a socket or a thread.
#define QUORATE_SYSTEM -27

// This build of the library, or this kind of database, cannot do that.
#define QUORATE_UNSUPPORTED -28

// A bug in Quorate. The outcome of a commit with this result is not known.
#define QUORATE_INTERNAL -29

// The kind of a value that is null.
#define QUORATE_NULL 0

// A `boolean`: `as.u` is 0 or 1.
#define QUORATE_BOOLEAN 1

// `as.i`: a signed number, an enum's member, a `date` in days or a `datetime` in nanoseconds since
// 1970. Either kind of integer is accepted wherever its number fits.
#define QUORATE_SIGNED 2

// `as.u`: an unsigned number, an `autoid`, or a `time` in nanoseconds since midnight.
#define QUORATE_UNSIGNED 3

// `as.d`: a `double`, or a `float`, which is rounded when it is stored.
#define QUORATE_DOUBLE 4

// `size` bytes of UTF-8 at `as.text`, without a closing zero.
#define QUORATE_TEXT 5

// `size` bytes at `as.bytes`.
#define QUORATE_BYTES 6

// A `ref`: `as.handle`.
#define QUORATE_REF 7

// A vector or array: `size` values at `as.items`.
#define QUORATE_LIST 8

// A struct: `size` members at `as.members`. The others stay as they are; in a new struct, and in
// each item of a list that is given whole, they get their defaults.
#define QUORATE_STRUCT 9

// The flags of a transaction that only reads.
#define QUORATE_READ 0

// The transaction may write. It has snapshot isolation.
#define QUORATE_WRITE 1

// The commit also fails if anything that the transaction has read was changed.
#define QUORATE_SERIALIZABLE 2

// The commit waits until all live nodes show it.
#define QUORATE_EVERYWHERE 4

// A range leaves out the keys that begin with its low bound.
#define QUORATE_EXCLUDE_LOW 8

// A range leaves out the keys that begin with its high bound.
#define QUORATE_EXCLUDE_HIGH 16

// The last part of a prefix is only the beginning of a text.
#define QUORATE_TEXT_PREFIX 32

// A connection. It runs one transaction at a time, for one thread at a time.
typedef struct quorate_con quorate_con;

// An open database, for all threads.
typedef struct quorate_db quorate_db;

// How a database is opened. Any thread may use it. Opening makes a copy.
typedef struct quorate_options quorate_options;

// The work of `quorate_transact`. It returns 0 to commit, and any other number to roll back.
typedef int (*quorate_body)(struct quorate_con *con, void *context);

// The id of a commit, for `quorate_outcome`. All zeros if it has none.
typedef struct quorate_commit_id {
    uint64_t origin[2];
    uint64_t sequence;
} quorate_commit_id;

// What is known of a commit.
typedef struct quorate_receipt {
    // Its log index, or that of its snapshot if it wrote nothing. 0 unless it has committed.
    uint64_t index;
    struct quorate_commit_id id;
} quorate_receipt;

// Names an index, for any database and through changes of the schema.
typedef struct quorate_index {
    const char *class_name;
    const char *name;
    // A hash of the two names, which spares each call their comparison. 0 if there is none.
    uint64_t id;
} quorate_index;

// Names a record beyond its transaction; that of a new record needs `quorate_resolve` for this. A
// handle of a deleted record finds nothing, and so does one that is all zeros.
typedef struct quorate_handle {
    uint64_t id;
    uint64_t creation;
    uint32_t class_id;
    uint32_t scope;
} quorate_handle;

// The content of a value: see the kinds.
typedef union quorate_content {
    uint64_t u;
    int64_t i;
    double d;
    const char *text;
    const void *bytes;
    struct quorate_handle handle;
    const struct quorate_value *items;
    const struct quorate_field *members;
} quorate_content;

// Any value. It owns nothing. `quorate_values.h` has functions that make one.
typedef struct quorate_value {
    uint32_t kind;
    size_t size;
    union quorate_content as;
} quorate_value;

// A record in a transaction. It shows that transaction's later writes too, may be copied, and
// needs no freeing. Programs use `handle`, and leave the rest to generated code.
typedef struct quorate_record {
    struct quorate_handle handle;
    // Null if no record was found.
    struct quorate_con *con;
    uint64_t stamp;
    uint64_t layout;
    const uint8_t *bytes;
    size_t size;
} quorate_record;

// A value for a field of a class, or for a member of a struct.
typedef struct quorate_field {
    const char *name;
    struct quorate_value value;
} quorate_field;

// A position among records. It ends with its transaction, and a copy is the same cursor. The
// transaction may write while it walks: a pass meets no record twice.
typedef struct quorate_cursor {
    struct quorate_con *con;
    uint64_t stamp;
    uint32_t slot;
    uint32_t generation;
} quorate_cursor;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

// The message of this thread's last error: what happened, and what to do. It is never null, and
// valid until the thread's next error.
const char *quorate_message(void);

// The result that belongs to `quorate_message`. Like `errno`, success does not reset it.
int quorate_last_error(void);

// The library's version, such as "0.2.0".
const char *quorate_version(void);

// Makes the options of a database alone in memory.
int quorate_options_new(struct quorate_options **options);

// Sets an option, such as "folder", "node_id" or "heartbeat_ms": see reference/c.md. Opening
// refuses an option that does not apply.
int quorate_options_set(struct quorate_options *options, const char *name, const char *value);

// Adds a node, as "host:port", to the cluster's list. All nodes have the same list, and "node_id"
// is the own place in it, from 0. `rank` is the node's voting weight, usually 1.
int quorate_options_node(struct quorate_options *options, const char *address, uint32_t rank);

// Each node or guest that waits to open with these options, now or later, gives up with
// `QUORATE_NOT_OPENED`.
int quorate_options_cancel(struct quorate_options *options);

// Frees options. The databases that were opened with them go on.
int quorate_options_free(struct quorate_options *options);

// Opens a database with the text of its schema: in memory if `options` is null. A node waits for
// its cluster, at most for "connect_timeout_ms", and then runs in threads of the library.
int quorate_open(const char *name,
                 const char *schema,
                 const struct quorate_options *options,
                 struct quorate_db **db);

// Opens a guest: a live copy of the database of the node at `address`. It may write, and has no
// vote. `options` may be null.
int quorate_visit(const char *address,
                  const struct quorate_options *options,
                  struct quorate_db **db);

// Opens a worker: it maps the database that another process has opened with this `name` as its
// option "shared". `options` may be null.
int quorate_attach(const char *name, const struct quorate_options *options, struct quorate_db **db);

// Closes a database, and waits until its data is stored. `QUORATE_BUSY` while it has connections.
// A node keeps its vote, so the others count on its return.
int quorate_close(struct quorate_db *db);

// Stops the whole cluster: waits until each live node has called this. The data stays readable
// until `quorate_close`.
int quorate_stop(struct quorate_db *db);

// Takes this node and its vote out of the cluster, which goes on. The data stays readable until
// `quorate_close`.
int quorate_detach(struct quorate_db *db);

// Makes a connection. Each thread needs its own, and should keep it.
int quorate_connect(struct quorate_db *db, struct quorate_con **con);

// Closes a connection, and rolls its open transaction back.
int quorate_disconnect(struct quorate_con *con);

// Begins a transaction on the newest state that this node shows. It waits for no other.
int quorate_begin(struct quorate_con *con, uint32_t flags);

// Commits, and waits until the commit is replicated and visible here. The transaction ends, even
// if the commit fails.
int quorate_commit(struct quorate_con *con);

// As `quorate_commit`. `flags` is 0 or `QUORATE_EVERYWHERE`; a `limit_ms` of 0 is the default.
int quorate_commit_with(struct quorate_con *con, uint32_t flags, uint32_t limit_ms);

// Ends the transaction without a trace. Without an open transaction it does nothing, so that an
// error's message survives the cleaning up.
int quorate_rollback(struct quorate_con *con);

// Runs `body` in a transaction that may write, and commits. After a conflict it runs `body` again,
// so that must have no other effects. If `body` does not return 0, its number is the result.
int quorate_transact(struct quorate_con *con, uint32_t flags, quorate_body body, void *context);

// Gives the receipt of the connection's last commit, also after `QUORATE_IN_DOUBT`.
int quorate_last_commit(struct quorate_con *con, struct quorate_receipt *receipt);

// Marks the transaction's writes so far.
int quorate_savepoint(struct quorate_con *con, uint64_t *savepoint);

// Takes back all writes since a savepoint. It stays, and later savepoints are gone.
int quorate_rollback_to(struct quorate_con *con, uint64_t savepoint);

// Forgets a savepoint and all later ones. The writes stay.
int quorate_release(struct quorate_con *con, uint64_t savepoint);

// Names an index. The two strings must live as long as the result is used.
struct quorate_index quorate_index_named(const char *class_name, const char *name);

// Finds the first record with this key, which has a value for each of the index's `parts`.
// `QUORATE_NOT_FOUND` if there is none.
int quorate_find(struct quorate_con *con,
                 const struct quorate_index *index,
                 const struct quorate_value *key,
                 size_t parts,
                 struct quorate_record *record);

// Finds `count` keys of `parts` values each, faster than one by one. The record of a key that is
// not there has a null `con`.
int quorate_find_many(struct quorate_con *con,
                      const struct quorate_index *index,
                      const struct quorate_value *keys,
                      size_t parts,
                      size_t count,
                      struct quorate_record *records);

// Finds the record of a handle, or gives `QUORATE_NOT_FOUND`. Unless `class_name` is null, a
// record of another class is an error.
int quorate_read(struct quorate_con *con,
                 const char *class_name,
                 struct quorate_handle handle,
                 struct quorate_record *record);

// Makes a new record's handle permanent, after the commit that inserted it and before the
// connection's next such commit. `QUORATE_NOT_FOUND` if that transaction deleted the record again,
// or if this node learned of the commit by a state transfer: then find the record by its key.
int quorate_resolve(struct quorate_con *con, struct quorate_handle *handle);

// Reads a field, or a part of one such as "stops[2].name". Text and bytes are valid until the
// transaction ends, whatever it writes. Of a list or struct you get only the kind and the size.
// The members of a null struct are null. A new record gets its `autoid` when you first read it.
int quorate_get(const struct quorate_record *record, const char *path, struct quorate_value *value);

// As `quorate_get`. Each "[]" in the path takes the next of `count` positions from `at`.
int quorate_get_at(const struct quorate_record *record,
                   const char *path,
                   const size_t *at,
                   size_t count,
                   struct quorate_value *value);

// Makes a negative `result` the thread's last error, and returns it. Unless `con` is null, its open
// transaction will fail to commit. This is for generated getters, which return no result.
int quorate_fail(struct quorate_con *con, int result, const char *message);

// Inserts a record with `count` fields; the others get their defaults. `record` may be null.
int quorate_insert(struct quorate_con *con,
                   const char *class_name,
                   const struct quorate_field *fields,
                   size_t count,
                   struct quorate_record *record);

// Changes `count` fields together, which is faster than one by one. A name may be a path.
int quorate_update(const struct quorate_record *record,
                   const struct quorate_field *fields,
                   size_t count);

// Changes a field, or a part of one. Changing one item takes as long as writing its whole list.
int quorate_set(const struct quorate_record *record, const char *path, struct quorate_value value);

// As `quorate_set`, with positions as for `quorate_get_at`.
int quorate_set_at(const struct quorate_record *record,
                   const char *path,
                   const size_t *at,
                   size_t count,
                   struct quorate_value value);

// Replaces `removed` items of a vector, from `position` on, with `added` `items`. `SIZE_MAX` is
// the vector's end. The other items stay whole, also with members that the program does not know.
int quorate_splice(const struct quorate_record *record,
                   const char *path,
                   const size_t *at,
                   size_t count,
                   size_t position,
                   size_t removed,
                   const struct quorate_value *items,
                   size_t added);

// Adds to an integer field that is in no index. Under snapshot isolation, concurrent additions do
// not conflict. The sum stops at the least and the greatest number of the field's type.
int quorate_add(const struct quorate_record *record, const char *field, int64_t delta);

// Deletes a record. Reading its fields afterwards gives `QUORATE_GONE`.
int quorate_delete(const struct quorate_record *record);

// Opens a cursor on all records of a class, in no useful order. It only goes forward.
int quorate_scan(struct quorate_con *con, const char *class_name, struct quorate_cursor *cursor);

// Opens a cursor before the keys that begin with these `parts`; with none, on the whole index. A
// hash index takes all of its parts or none. `flags` is 0 or `QUORATE_TEXT_PREFIX`.
int quorate_prefix(struct quorate_con *con,
                   const struct quorate_index *index,
                   const struct quorate_value *key,
                   size_t parts,
                   uint32_t flags,
                   struct quorate_cursor *cursor);

// Opens a cursor before the keys from `low` to `high`, in the order of a tree index. A bound has
// leading parts of a key; with none that side is open. Both are included unless `flags` say no.
int quorate_range(struct quorate_con *con,
                  const struct quorate_index *index,
                  const struct quorate_value *low,
                  size_t low_parts,
                  const struct quorate_value *high,
                  size_t high_parts,
                  uint32_t flags,
                  struct quorate_cursor *cursor);

// Moves to the next record, at first to the first. Each move gives `QUORATE_END` if there is none.
int quorate_cursor_next(const struct quorate_cursor *cursor, struct quorate_record *record);

// Moves to the previous record.
int quorate_cursor_prev(const struct quorate_cursor *cursor, struct quorate_record *record);

// Moves to the first record of the range.
int quorate_cursor_first(const struct quorate_cursor *cursor, struct quorate_record *record);

// Moves to the last record of the range.
int quorate_cursor_last(const struct quorate_cursor *cursor, struct quorate_record *record);

// Moves to the first record of the range at or after these leading `parts` of a key.
int quorate_cursor_seek(const struct quorate_cursor *cursor,
                        const struct quorate_value *key,
                        size_t parts,
                        struct quorate_record *record);

// Moves forward over as many records as `records` has `room` for, and gives their `count`.
int quorate_cursor_fill(const struct quorate_cursor *cursor,
                        struct quorate_record *records,
                        size_t room,
                        size_t *count);

// Frees a cursor before its transaction ends. Does nothing if it is not open.
void quorate_cursor_close(const struct quorate_cursor *cursor);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* QUORATE_H */

#include "quorate_values.h"
