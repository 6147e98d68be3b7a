// Quorate for C. Later releases only add to this interface. The manual's page is guides/c.md.
//
// A function that returns `int` gives 0 for success, a positive number for an answer such as
// QUORATE_NOT_FOUND, and a negative one for an error, which quorate_message() explains.
//
// The library checks all that it can. You promise the rest:
// - A pointer is null, or valid for its type and count during the call. A name ends with a zero.
// - A record or cursor is all zeros, or as the library has filled it.
// - Any thread may use a database or options. One thread at a time uses any other object, and a
//   connection together with its records and cursors.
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

// Nothing arrived within the time limit. Call again.
#define QUORATE_PENDING 3

// A feed has dropped changes that were not read in time. Read the data again.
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

// The transaction or the database is read-only.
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

// It may have committed, or may still commit. Call `quorate_outcome` before you run it again.
#define QUORATE_IN_DOUBT -16

// It has committed, but not all nodes show it yet. Do not run it again.
#define QUORATE_NOT_EVERYWHERE -17

// Not committed, because its outcome was queried before it could commit.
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

// A wait or a procedure has reached its time limit. Nothing was written.
#define QUORATE_TIMED_OUT -30

// The outcome of so old a commit is no longer known.
#define QUORATE_FORGOTTEN -31

// The procedure did not return 0. Nothing was written.
#define QUORATE_PROCEDURE_FAILED -32

// The procedure has committed, but its reply is lost. Do not call it again.
#define QUORATE_REPLY_LOST -33

// The statement has wrong syntax, or an unknown name.
#define QUORATE_BAD_SQL -34

// The statement would violate a unique key, NOT NULL or a reference.
#define QUORATE_CONSTRAINT -35

// Not begun, because the data may lack acknowledged commits. Try again later.
#define QUORATE_NOT_FRESH -36

// Not begun, because the data may be older than `max_age_ms`. Try again later.
#define QUORATE_TOO_OLD -37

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

// The transaction only reads, unless it has `QUORATE_WRITE` too.
#define QUORATE_READ 8

// The transaction may write. It has snapshot isolation.
#define QUORATE_WRITE 1

// The commit also fails if anything that the transaction has read was changed.
#define QUORATE_SERIALIZABLE 2

// The commit waits until all live nodes show it.
#define QUORATE_EVERYWHERE 4

// The transaction sees all commits that any node has acknowledged. While this node holds a read
// lease, that needs no message.
#define QUORATE_CURRENT 64

// The transaction sees what this node shows, whatever the option `freshness` says.
#define QUORATE_LOCAL 128

// A range leaves out the keys that begin with its low bound.
#define QUORATE_EXCLUDE_LOW 8

// A range leaves out the keys that begin with its high bound.
#define QUORATE_EXCLUDE_HIGH 16

// The last part of a prefix is only the beginning of a text.
#define QUORATE_TEXT_PREFIX 32

// The node has connected.
#define QUORATE_EVENT_CONNECTED 1

// The connection to the node is lost.
#define QUORATE_EVENT_DISCONNECTED 2

// The cluster has formed.
#define QUORATE_EVENT_FORMED 3

// This node is joining a cluster that runs.
#define QUORATE_EVENT_JOINING 4

// The node has joined.
#define QUORATE_EVENT_JOINED 5

// The node has left cleanly.
#define QUORATE_EVENT_LEFT 6

// The node was added to the member list, removed from it, or changed in it.
#define QUORATE_EVENT_ROSTER 7

// The node's rank is now `number`.
#define QUORATE_EVENT_RANK 8

// The node is the leader; -1 if there is none.
#define QUORATE_EVENT_LEADER 9

// This node and those connected to it are a quorum.
#define QUORATE_EVENT_QUORUM_GAINED 10

// The quorum is lost or vetoed.
#define QUORATE_EVENT_QUORUM_LOST 11

// A state transfer has done `number` of `total` bytes.
#define QUORATE_EVENT_TRANSFER 12

// A cluster stop continues without the node, which does not respond.
#define QUORATE_EVENT_DEPARTED 13

// Two processes claim to be the node.
#define QUORATE_EVENT_DUPLICATE 14

// The node's data differs from the others'.
#define QUORATE_EVENT_DIVERGED 15

// The cluster was recovered, and has a new epoch.
#define QUORATE_EVENT_EPOCH 16

// The callback was too slow, and has missed `number` events.
#define QUORATE_EVENT_LAGGED 17

// The kind of a change, and a flag of `quorate_subscribe`: a record is new.
#define QUORATE_INSERTED 1

// A record was written again.
#define QUORATE_UPDATED 2

// A record was deleted.
#define QUORATE_DELETED 4

// The feed begins with `QUORATE_LAGGED`, so that the same code reads the first state.
#define QUORATE_STATE_FIRST 8

// The level of a line about a failure.
#define QUORATE_LOG_ERROR 1

// Something needs attention.
#define QUORATE_LOG_WARNING 2

// Elections, nodes that come and go, and the like.
#define QUORATE_LOG_INFO 3

// Details.
#define QUORATE_LOG_DEBUG 4

// A connection. It runs one transaction at a time, for one thread at a time.
typedef struct quorate_con quorate_con;

// An open database, for all threads.
typedef struct quorate_db quorate_db;

// The changes of a database, in the order of their commits.
typedef struct quorate_feed quorate_feed;

// How a database is opened. Any thread or forked child may use it. Opening makes a copy.
typedef struct quorate_options quorate_options;

// A connection for SQL. It runs one statement at a time.
typedef struct quorate_sql quorate_sql;

// A commit that is in progress.
typedef struct quorate_ticket quorate_ticket;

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
// needs no freeing. Applications use `handle`, and leave the rest to generated code.
typedef struct quorate_record {
    struct quorate_handle handle;
    // Null if no record was found.
    struct quorate_con *con;
    uint64_t stamp;
    uint64_t layout;
    // In an empty record: null, or the connection whose commit a getter's false zero must stop.
    const uint8_t *bytes;
    size_t size;
} quorate_record;

// A value for a field of a class, or for a member of a struct.
typedef struct quorate_field {
    const char *name;
    struct quorate_value value;
} quorate_field;

// A position among records. It ends with its transaction, and a copy is the same cursor. The
// transaction may write while it walks: a pass meets no record twice, except for each of its
// elements in an index through a vector.
typedef struct quorate_cursor {
    struct quorate_con *con;
    uint64_t stamp;
    uint32_t slot;
    uint32_t generation;
} quorate_cursor;

// An area with its edges. It may be a point, or have infinite sides.
typedef struct quorate_rect {
    double x0;
    double y0;
    double x1;
    double y1;
} quorate_rect;

// Copies a tie-breaker's content to `buffer`, whose `room` is at least 4096 bytes. Returns the
// content's size, which is 0 if it was never written, or a negative errno.
typedef int (*quorate_read_callback)(void *buffer, size_t room, void *context);

// Replaces the content by `wanted` if it equals `expected`, in one atomic step for both machines.
// Returns 1 once `wanted` is durable, 0 if the content was different, or a negative errno.
typedef int (*quorate_swap_callback)(const void *expected,
                                     size_t expected_size,
                                     const void *wanted,
                                     size_t wanted_size,
                                     void *context);

// An event of the cluster, valid during the callback. Later releases may add kinds.
typedef struct quorate_event {
    uint32_t kind;
    // The id of the node that it is about, or -1.
    int64_t node;
    // That node's address, or else this node's.
    const char *address;
    uint64_t number;
    uint64_t total;
} quorate_event;

// Receives the events of a cluster, one after the other.
typedef void (*quorate_event_callback)(const struct quorate_event *event, void *context);

// Gets the ids of the other connected nodes. It returns 0 if this node must not lead or commit.
typedef int (*quorate_quorum_callback)(const uint32_t *nodes, size_t count, void *context);

// One transaction's change of one record. All of it is valid until the next `quorate_feed_next`.
typedef struct quorate_change {
    uint32_t kind;
    // Not 0 if the feed has no further change of this transaction.
    uint32_t is_last;
    // The log index of the transaction, or of `state`.
    uint64_t index;
    const char *class_name;
    // Empty for a new record.
    struct quorate_record before;
    // Empty for a deleted record.
    struct quorate_record after;
    // After `QUORATE_LAGGED`: an open transaction that reads. The next change is the first that it
    // does not show.
    struct quorate_con *state;
} quorate_change;

// Gets a line of the log, which is valid during the call.
typedef void (*quorate_log_callback)(uint32_t level, const char *line, void *context);

// Runs in a new thread of the library, with a name such as "quorate-listener".
typedef void (*quorate_thread_callback)(const char *name, void *context);

// Works in the open transaction of `con`, and returns 0 to commit. It may run again after a
// conflict, and in several threads concurrently. `arguments` is not aligned. To give the caller a
// reason, return `quorate_fail(con, QUORATE_PROCEDURE_FAILED, "reason")`.
typedef int (*quorate_procedure)(struct quorate_con *con,
                                 const void *arguments,
                                 size_t size,
                                 void *context);

// What is known of a statement before its rows.
typedef struct quorate_sql_result {
    size_t columns;
    // The names of the columns, valid until the next statement.
    const char *const *names;
    uint64_t changed_rows;
    // The log index of the connection's last commit, or the id after `QUORATE_IN_DOUBT`.
    struct quorate_receipt receipt;
    // Not 0 if a transaction of BEGIN is still open, also after an error.
    uint32_t in_transaction;
} quorate_sql_result;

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

// Makes the options of a standalone database in memory.
int quorate_options_new(struct quorate_options **options);

// Sets an option, such as "folder", "node_id" or "heartbeat_ms": see reference/c.md. Opening
// refuses an option that does not apply.
int quorate_options_set(struct quorate_options *options, const char *name, const char *value);

// Adds a node, as "host:port", to the cluster's list. All nodes have the same list, and "node_id"
// is this node's position in it, from 0. `rank` is the node's voting weight, usually 1.
int quorate_options_node(struct quorate_options *options, const char *address, uint32_t rank);

// Each node or guest that waits to open with these options, now or later, gives up with
// `QUORATE_NOT_OPENED`.
int quorate_options_cancel(struct quorate_options *options);

// Frees options. The databases that were opened with them stay open.
int quorate_options_free(struct quorate_options *options);

// Opens a database with the text of its schema: in memory if `options` is null. A node waits for
// its cluster, at most for "connect_timeout_ms", and then runs in threads of the library.
int quorate_open(const char *name,
                 const char *schema,
                 const struct quorate_options *options,
                 struct quorate_db **db);

// Opens the node that a settings file of `quorate serve` describes, with its ports and backups. It
// waits for its cluster until `quorate_options_cancel`. `schema` and `options` may be null.
int quorate_open_node(const char *file,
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
// A node keeps its vote, so the others count on its return. In a callback it does not wait,
// because the database may need that thread to end.
int quorate_close(struct quorate_db *db);

// Stops the whole cluster: waits until each live node has called this. The data stays readable
// until `quorate_close`.
int quorate_stop(struct quorate_db *db);

// Takes this node and its vote out of the cluster, which keeps running. The data stays readable
// until `quorate_close`. Fails with `QUORATE_NO_QUORUM`, and stays a member, if the other working
// nodes would be no quorum.
int quorate_detach(struct quorate_db *db);

// Makes a connection. Each thread needs its own, and should keep it.
int quorate_connect(struct quorate_db *db, struct quorate_con **con);

// Closes a connection, and rolls its open transaction back.
int quorate_disconnect(struct quorate_con *con);

// Begins a transaction on the newest state that this node shows. It waits for no other
// transaction. It may wait for the cluster with `QUORATE_CURRENT`, or by the options `freshness`
// and `max_age_ms`.
int quorate_begin(struct quorate_con *con, uint32_t flags);

// Commits, and waits until the commit is replicated and visible here. The transaction ends, even
// if the commit fails.
int quorate_commit(struct quorate_con *con);

// As `quorate_commit`. `flags` is 0 or `QUORATE_EVERYWHERE`; a `limit_ms` of 0 is the default.
int quorate_commit_with(struct quorate_con *con, uint32_t flags, uint32_t limit_ms);

// Ends the transaction without a trace. Without an open transaction it does nothing, so that an
// error's message survives the cleaning up.
int quorate_rollback(struct quorate_con *con);

// Runs `body` in a transaction, which may write unless `flags` is `QUORATE_READ`, and commits.
// After a conflict it runs `body` again, so that must have no other effects. If `body` does not
// return 0, the transaction is rolled back and that number is the result. But `QUORATE_END`
// after a write gives `QUORATE_MISUSE`, since a loop's last result is easily returned by mistake.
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

// Makes a negative `result` the thread's last error, and returns it. Unless `con` is null, its
// open transaction will fail to commit. This is for generated getters, which return no result.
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
// the vector's end. The other items stay whole, also with members that the application does not
// know.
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

// Finds the record with the longest key that `key` begins with, or gives `QUORATE_NOT_FOUND`. The
// index is a `prefix`, or a tree of text or bytes. `key` has its leading parts, and then the text,
// bytes, list of booleans or address. The most bits that count may follow an address.
int quorate_longest_prefix(struct quorate_con *con,
                           const struct quorate_index *index,
                           const struct quorate_value *key,
                           size_t parts,
                           struct quorate_record *record);

// Opens a cursor on all records with such keys, the longest first. The cursors of this search and
// the following ones only go forward.
int quorate_prefixes_of(struct quorate_con *con,
                        const struct quorate_index *index,
                        const struct quorate_value *key,
                        size_t parts,
                        struct quorate_cursor *cursor);

// Opens a cursor on the records of a spatial index that touch `area`, in no order.
int quorate_overlapping(struct quorate_con *con,
                        const struct quorate_index *index,
                        struct quorate_rect area,
                        struct quorate_cursor *cursor);

// Likewise, on those that lie wholly inside `area`.
int quorate_within(struct quorate_con *con,
                   const struct quorate_index *index,
                   struct quorate_rect area,
                   struct quorate_cursor *cursor);

// Likewise, on those that cover all of `area`.
int quorate_containing(struct quorate_con *con,
                       const struct quorate_index *index,
                       struct quorate_rect area,
                       struct quorate_cursor *cursor);

// Likewise, on all by their distance from a point, the nearest first. It searches only as far as
// the cursor moves.
int quorate_nearest(struct quorate_con *con,
                    const struct quorate_index *index,
                    double x,
                    double y,
                    struct quorate_cursor *cursor);

// The distance in the plane of the last record that a cursor of `quorate_nearest` gave.
int quorate_cursor_distance(const struct quorate_cursor *cursor, double *distance);

// Gives a pair the application's own tie-breaker in place of the option "arbiter": one register
// that both machines reach, and that never goes back to an earlier content. A thread of the
// library reads it once a second, and writes at most 256 bytes once a minute. See
// operating/pairs.md.
int quorate_options_tie_breaker(struct quorate_options *options,
                                quorate_read_callback read,
                                quorate_swap_callback swap,
                                void *context);

// Gives a running node the arbiter at `address`, or none for null, until it is closed. The pair
// changes over once both nodes have the same; `quorate_status` shows that.
int quorate_set_arbiter(struct quorate_db *db, const char *address);

// As `quorate_set_arbiter`, with a tie-breaker. Every tie-breaker's `context` must stay valid
// until `quorate_close`, also after its replacement.
int quorate_set_tie_breaker(struct quorate_db *db,
                            quorate_read_callback read,
                            quorate_swap_callback swap,
                            void *context);

// Writes a backup to a new file, whole or not at all, while the database is in use. `index` may be
// null, and gets the backup's log index. `since` is 0, or on disk the index of an earlier backup,
// for only the commits after it. If the data directory has a key, the backup is encrypted with it.
int quorate_backup(struct quorate_db *db, const char *path, uint64_t since, uint64_t *index);

// As `quorate_backup`, encrypted with `key`: 64 hexadecimal digits, or a passphrase.
int quorate_backup_with_key(struct quorate_db *db,
                            const char *path,
                            uint64_t since,
                            const char *key,
                            uint64_t *index);

// As `quorate_open`, with the schema and data of `count` files: a full backup, and its increments
// in order. A "folder" must hold no database yet. The options "key" and "former_key" read
// encrypted backups, and "key" encrypts the data directory.
int quorate_restore(const char *name,
                    const char *const *paths,
                    size_t count,
                    const struct quorate_options *options,
                    struct quorate_db **db);

// Between transactions: waits until this node shows the log index of a receipt, or for an `index`
// of 0 all commits that any node has acknowledged. A `limit_ms` of 0 is the default.
int quorate_fresh(struct quorate_con *con, uint64_t index, uint32_t limit_ms);

// Settles a commit that was in doubt. 0: it has committed, at `index`, which may be null.
// `QUORATE_NOT_FOUND`: it has not, and never will. After `QUORATE_IN_DOUBT` or
// `QUORATE_NO_QUORUM` ask again.
int quorate_outcome(struct quorate_db *db, struct quorate_commit_id id, uint64_t *index);

// As `quorate_commit_with`, but gives a ticket instead of waiting for the result. Such commits
// may take effect in any order. Until then later transactions do not see their writes.
// `quorate_resolve` does not know their new records.
int quorate_commit_async(struct quorate_con *con,
                         uint32_t flags,
                         uint32_t limit_ms,
                         struct quorate_ticket **ticket);

// Gives the commit's result, as often as you ask, or `QUORATE_PENDING` after `timeout_ms`; -1
// waits for the result. `receipt` may be null. If it is not, a guest or worker waits for the
// commit's id even after the timeout.
int quorate_ticket_wait(struct quorate_ticket *ticket,
                        int timeout_ms,
                        struct quorate_receipt *receipt);

// Gives a descriptor for `poll` or `epoll`. When it is readable, call `quorate_ticket_wait` with
// a timeout of 0 and no receipt; after `QUORATE_PENDING` keep watching. Do not read or close it,
// and stop watching it before `quorate_ticket_free`.
int quorate_ticket_fd(struct quorate_ticket *ticket, int *fd);

// Frees a ticket. Its commit continues.
int quorate_ticket_free(struct quorate_ticket *ticket);

// The node calls `callback` in a thread of the library, even before the opening has returned.
int quorate_options_on_event(struct quorate_options *options,
                             quorate_event_callback callback,
                             void *context);

// As `quorate_options_on_event`, when the reachable nodes change. The callback can veto a quorum
// but not make one, and has "quorum_callback_limit_ms" for that.
int quorate_options_on_quorum(struct quorate_options *options,
                              quorate_quorum_callback callback,
                              void *context);

// Follows the later changes of `count` classes, or of all for 0, from whichever node. Without a
// kind in `flags` it has all kinds. Unread changes may take `max_bytes`; 0 is the default.
int quorate_subscribe(struct quorate_db *db,
                      const char *const *classes,
                      size_t count,
                      uint32_t flags,
                      size_t max_bytes,
                      struct quorate_feed **feed);

// Gives the next change, or `QUORATE_PENDING` after `timeout_ms`; -1 waits without a limit.
// `QUORATE_LAGGED` follows an overflow, a state transfer or a change of the schema: read the data
// again through `state`. `QUORATE_END` follows the last change of a closed database.
int quorate_feed_next(struct quorate_feed *feed, int timeout_ms, struct quorate_change *change);

// Gives 1 if the last `quorate_feed_next` gave the delete of a record that had expired, else 0.
int quorate_feed_is_expiry(struct quorate_feed *feed, int *is_expiry);

// Gives a descriptor for `poll` or `epoll`. When it is readable, call `quorate_feed_next` until
// `QUORATE_PENDING`. Do not read or close it, and stop watching it before `quorate_feed_close`.
int quorate_feed_fd(struct quorate_feed *feed, int *fd);

// Closes a feed, before or after its database.
int quorate_feed_close(struct quorate_feed *feed);

// Gives the log's lines up to `level` to `callback`, in a thread of the library. A null callback
// ends that, once the waiting lines are delivered. A forked child begins without one.
int quorate_on_log(uint32_t level, quorate_log_callback callback, void *context);

// Each later thread of the library first calls `callback`, which may set its affinity or priority.
// It must not use a database, which may be waiting for the thread. A null callback ends that. A
// forked child begins without one.
int quorate_on_thread_start(quorate_thread_callback callback, void *context);

// Gives the database a procedure, before it can lead or has workers. Give all nodes the same.
int quorate_options_procedure(struct quorate_options *options,
                              const char *name,
                              quorate_procedure procedure,
                              void *context);

// In a procedure: appends a copy of these bytes to its reply.
int quorate_reply(struct quorate_con *con, const void *bytes, size_t size);

// Runs a procedure on the leader, between transactions, and waits until its writes are visible
// here. `limit_ms` bounds both the wait and the run; 0 leaves their defaults. `reply` may be null;
// its bytes are valid until the next `quorate_call`. `quorate_last_commit` has the receipt.
int quorate_call(struct quorate_con *con,
                 const char *name,
                 const void *arguments,
                 size_t size,
                 uint32_t limit_ms,
                 struct quorate_value *reply);

// Gives the health, the members and the counts, as the status port's /status.json. `free` it.
int quorate_status(struct quorate_db *db, char **json);

// Gives the schema that the database has now. `free` it.
int quorate_schema(struct quorate_db *db, char **text);

// Makes a connection for SQL. Outside of BEGIN each statement is a transaction of its own.
int quorate_sql_open(struct quorate_db *db, struct quorate_sql **sql);

// Prepares one statement, binds copies of `count` values to its parameters, and runs it. A recent
// text is not compiled again. The rows of the statement before end. `result` may be null.
int quorate_sql_run(struct quorate_sql *sql,
                    const char *statement,
                    const struct quorate_value *values,
                    size_t count,
                    struct quorate_sql_result *result);

// Moves to the statement's next row, or gives `QUORATE_END`. Until then it holds its snapshot.
int quorate_sql_step(struct quorate_sql *sql);

// Reads a column of the row, from 0: null, signed, double, text or bytes. The value is valid until
// the next step or statement.
int quorate_sql_column(struct quorate_sql *sql, size_t column, struct quorate_value *value);

// Closes a connection for SQL, and rolls its open transaction back.
int quorate_sql_close(struct quorate_sql *sql);

// Gives the application's own SQLite a VFS with the files of this database, so that it opens
// "file:app?vfs=quorate" if `vfs` is "quorate". A second call with that name replaces the database
// for new connections. `quorate_close` undoes this call, even if it gives `QUORATE_BUSY`: the
// connections of SQLite then fail, and must still be closed.
//
// It uses the SQLite that last ran `sqlite3_quorate_init`, or else the shared library that the
// application is linked with. That SQLite must stay loaded.
int quorate_sqlite_register(struct quorate_db *db, const char *vfs);

// The entry point of this library as an extension of SQLite: see guides/sqlite.md. Only SQLite
// calls it, for `sqlite3_load_extension` or `sqlite3_auto_extension`, and it gives SQLite's codes.
int sqlite3_quorate_init(void *connection, char **message, const void *routines);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* QUORATE_H */

#include "quorate_values.h"
