// Each service, used well and wrongly. The arguments are a case and two free addresses.

#include "common.h"

#include <errno.h>
#include <sys/epoll.h>

static const char *here, *there;
static quorate_db *db;

#define NODE "node", here, "node_id", "0"

static int refused(quorate_options *options) {
    int result = quorate_open("test", SCHEMA, options, &db);
    CHECK(!db);
    OK(quorate_options_free(options));
    return result;
}

// Frees the options of the call before.
static quorate_options *once(quorate_options *options) {
    static quorate_options *last;
    OK(last ? quorate_options_free(last) : 0);
    return last = options;
}

static void *cancel(void *options) {
    poll(NULL, 0, 50);
    OK(quorate_options_cancel(options));
    return NULL;
}

static void opening(void) {
    quorate_options *options = OPTIONS("folder", "data", "durability", "10ms", "status", there);
    FAILS(quorate_options_set(options, "colour", "red"), QUORATE_BAD_OPTION, "colour");
    FAILS(quorate_options_set(options, "node_id", "-1"), QUORATE_BAD_OPTION, "whole number");
    MISUSE(quorate_options_set(options, "folder", NULL));
    MISUSE(quorate_options_node(NULL, here, 1));
    MISUSE(quorate_open("test", SCHEMA, options, NULL));
    FAILS(quorate_visit(here, options, &db), QUORATE_BAD_OPTION, "not apply to a guest");
    FAILS(quorate_attach("none", options, &db), QUORATE_BAD_OPTION, "not apply to a worker");
    EQUAL(quorate_attach("none", NULL, &db), QUORATE_NOT_OPENED);
    FAILS(quorate_open("a", "declare database a;\nclass {", NULL, &db), QUORATE_BAD_SCHEMA,
          "line 2");
    FAILS(refused(OPTIONS("heartbeat_ms", "50")), QUORATE_BAD_OPTION, "heartbeat_ms");
    FAILS(refused(OPTIONS("durability", "sync")), QUORATE_BAD_OPTION, "folder");
    FAILS(refused(OPTIONS("backup_folder", "a")), QUORATE_BAD_OPTION, "backup_folder");
    FAILS(refused(OPTIONS("nodes", here)), QUORATE_BAD_OPTION, "node_id");
    FAILS(refused(OPTIONS("memory", "1KiB")), QUORATE_BAD_OPTION, "64 KiB");
    FAILS(refused(OPTIONS("node", here)), QUORATE_BAD_OPTION, "node_id");
    FAILS(refused(OPTIONS(NODE, "ca_file_pem", "ca")), QUORATE_BAD_OPTION, "pkey_file_pem");
    EQUAL(refused(OPTIONS(NODE, "node", there, "connect_timeout_ms", "200")), QUORATE_NO_QUORUM);
    CHECK(!strstr(quorate_message(), "listen()"));

    db = opened(options);
    MISUSE(quorate_options_free(options));
    OK(store(db, 1, "one"));
    char *text;
    OK(quorate_status(db, &text));
    CHECK(strstr(text, "\"records\":1"));
    free(text);
    OK(quorate_schema(db, &text));
    CHECK(strstr(text, "class Item"));
    free(text);
    FAILS(quorate_stop(db), QUORATE_UNSUPPORTED, "quorate_options_node");
    OK(quorate_close(db));
    MISUSE(quorate_close(db));
    MISUSE(quorate_status(db, &text));
    options = OPTIONS("folder", "data", "status", there);
    const char *other = "declare database test; class Item { blob number; };";
    EQUAL(quorate_open("test", other, options, &db), QUORATE_BAD_SCHEMA);
    EQUAL(count_of(db = opened(options)), 1);
    OK(quorate_close(db));

    pthread_t thread;
    options = OPTIONS(NODE, "node", there, "connect_timeout_ms", "100000");
    OK(pthread_create(&thread, NULL, cancel, options));
    FAILS(quorate_open("test", SCHEMA, options, &db), QUORATE_NOT_OPENED, "cancelled");
    OK(pthread_join(thread, NULL));
    OK(quorate_options_free(options));
}

static void backups(void) {
    const char *files[] = {"full", "more", "missing"};
    uint64_t index;
    db = opened(OPTIONS("folder", "data"));
    OK(store(db, 1, "one"));
    OK(quorate_backup(db, "full", 0, &index));
    FAILS(quorate_backup(db, "full", 0, NULL), QUORATE_SYSTEM, "full");
    OK(store(db, 2, "two"));
    EQUAL(quorate_backup(db, "more", 99, NULL), QUORATE_REJECTED);
    OK(quorate_backup(db, "more", index, NULL));
    MISUSE(quorate_backup(db, NULL, 0, NULL));
    OK(quorate_close(db));
    MISUSE(quorate_backup(db, "late", 0, NULL));
    MISUSE(quorate_restore("test", NULL, 0, NULL, &db));
    FAILS(quorate_restore("test", files, 3, NULL, &db), QUORATE_SYSTEM, "missing");
    EQUAL(quorate_restore("test", files + 1, 1, NULL, &db), QUORATE_NOT_OPENED);
    EQUAL(quorate_restore("test", files, 1, once(OPTIONS("folder", "data")), &db),
          QUORATE_NOT_OPENED);
    OK(quorate_restore("test", files, 2, once(OPTIONS(NODE)), &db));
    EQUAL(count_of(db), 2);
    OK(quorate_close(db));
}

static void tickets(void) {
    quorate_con *con = connected(db = opened(OPTIONS(NODE, "folder", "data")));
    quorate_ticket *all[20];
    quorate_receipt receipt;
    uint64_t index;
    EQUAL(quorate_commit_async(con, 0, 0, all), QUORATE_NO_TRANSACTION);
    for (int at = 0; at < 20; at++) {
        OK(quorate_begin(con, QUORATE_WRITE));
        OK(insert(con, at, ""));
        MISUSE(quorate_fresh(con, 0, 0));
        MISUSE(quorate_commit_async(con, 0, 0, NULL));
        MISUSE(quorate_commit_async(con, 64, 0, all + at));
        OK(quorate_commit_async(con, 0, 0, all + at));
    }
    for (int at = 0; at < 20; at++) {
        OK(quorate_ticket_wait(all[at], -1, &receipt));
        OK(at ? quorate_ticket_free(all[at]) : 0);
    }
    OK(quorate_outcome(db, receipt.id, &index));
    EQUAL(index, receipt.index);
    receipt.id.origin[0]++;
    EQUAL(quorate_outcome(db, receipt.id, NULL), QUORATE_NOT_FOUND);
    receipt.id.sequence = 0;
    EQUAL(quorate_outcome(db, receipt.id, NULL), QUORATE_BAD_VALUE);
    OK(quorate_fresh(con, 0, 0));
    EQUAL(quorate_fresh(con, index + 1000, 10), QUORATE_TIMED_OUT);
    FAILS(quorate_close(db), QUORATE_BUSY, "quorate_disconnect");
    OK(quorate_stop(db));
    EQUAL(quorate_begin(con, QUORATE_WRITE), QUORATE_STOPPED);
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
    OK(quorate_ticket_wait(all[0], 0, NULL));
    OK(quorate_ticket_free(all[0]));
    MISUSE(quorate_ticket_wait(all[0], 0, NULL));
    EQUAL(count_of(db = opened(OPTIONS(NODE, "folder", "data"))), 20);
    OK(quorate_close(db));
}

static void tickets_in_epoll(void) {
    quorate_con *con = connected(db = opened(OPTIONS(NODE, "folder", "data")));
    int poller = epoll_create1(0), fd, again;
    for (int at = 0; at < 50; at++) {
        quorate_ticket *ticket;
        OK(quorate_begin(con, QUORATE_WRITE));
        OK(at ? insert(con, at, "") : 0); // one has its result before it has a descriptor
        OK(quorate_commit_async(con, 0, 0, &ticket));
        MISUSE(quorate_ticket_fd(ticket, NULL));
        OK(quorate_ticket_fd(ticket, &fd));
        OK(quorate_ticket_fd(ticket, &again));
        EQUAL(again, fd);
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = ticket};
        OK(epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event));
    }
    for (int left = 50; left > 0;) {
        struct epoll_event event;
        EQUAL(epoll_wait(poller, &event, 1, 60000), 1);
        int result = quorate_ticket_wait(event.data.ptr, 0, NULL);
        if (result == QUORATE_PENDING) continue;
        OK(result);
        OK(quorate_ticket_fd(event.data.ptr, &fd));
        OK(epoll_ctl(poller, EPOLL_CTL_DEL, fd, NULL));
        OK(quorate_ticket_free(event.data.ptr));
        MISUSE(quorate_ticket_fd(event.data.ptr, &fd));
        EQUAL(fd, -1);
        left--;
    }
    EQUAL(count_of(db), 49);
    OK(close(poller));
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
}

static void close_under_way(void) {
    for (int is_node = 0; is_node < 2; is_node++) {
        quorate_options *options = is_node ? OPTIONS(NODE, "folder", "a") : OPTIONS("folder", "b");
        quorate_ticket *all[200];
        int committed = 0, doubtful = 0;
        OK(quorate_open("test", SCHEMA, options, &db));
        quorate_con *con = connected(db);
        for (int at = 0; at < 200; at++) {
            OK(quorate_begin(con, QUORATE_WRITE));
            OK(insert(con, at, ""));
            OK(quorate_commit_async(con, 0, 0, all + at));
        }
        OK(quorate_disconnect(con));
        OK(quorate_close(db));
        for (int at = 0; at < 200; at++) {
            int result = quorate_ticket_wait(all[at], -1, NULL);
            committed += result == QUORATE_OK;
            doubtful += result == QUORATE_IN_DOUBT;
            OK(quorate_ticket_free(all[at]));
        }
        int stored = count_of(db = opened(options));
        CHECK(committed <= stored && stored <= committed + doubtful);
        OK(quorate_close(db));
    }
}

static void undone_insert(void) {
    quorate_con *con = connected(db = opened(NULL));
    quorate_record undone;
    uint64_t savepoint;
    OK(quorate_begin(con, QUORATE_WRITE));
    OK(quorate_savepoint(con, &savepoint));
    OK(quorate_insert(con, "Item", NULL, 0, &undone));
    OK(quorate_rollback_to(con, savepoint));
    OK(insert(con, 1, "later"));
    EQUAL(quorate_delete(&undone), QUORATE_GONE);
    OK(quorate_disconnect(con));
    OK(quorate_close(db));
}

static void *write_many(void *unused) {
    for (int at = 0; at < 2000; at++) {
        OK(store(db, at, ""));
    }
    OK(quorate_close(db));
    return unused;
}

static void descriptor(void) {
    quorate_feed *feed;
    quorate_change change;
    quorate_value value;
    struct pollfd watch = {-1, POLLIN, 0};
    pthread_t thread;
    OK(quorate_subscribe(db = opened(NULL), NULL, 0, 0, 0, &feed));
    OK(quorate_feed_fd(feed, &watch.fd));
    EQUAL(quorate_feed_next(feed, 1, &change), QUORATE_PENDING);
    EQUAL(poll(&watch, 1, 0), 0);
    OK(pthread_create(&thread, NULL, write_many, NULL));
    int seen = 0;
    for (int result = 0; result != QUORATE_END;) {
        EQUAL(poll(&watch, 1, 60000), 1);
        if ((result = quorate_feed_next(feed, 0, &change)) == QUORATE_OK) {
            OK(quorate_get(&change.after, "number", &value));
            EQUAL(value.as.i, seen++);
        }
    }
    EQUAL(seen, 2000);
    OK(pthread_join(thread, NULL));
    OK(quorate_feed_close(feed));
    MISUSE(quorate_feed_fd(feed, &watch.fd));
}

static void feeds(void) {
    const char *classes[] = {"Item", "None", NULL};
    quorate_feed *feed;
    quorate_change change, old;
    quorate_value value;
    OK(store(db = opened(OPTIONS("folder", "data")), 0, "old"));
    EQUAL(quorate_subscribe(db, classes, 2, 0, 0, &feed), QUORATE_UNKNOWN_NAME);
    MISUSE(quorate_subscribe(db, classes, 3, 0, 0, &feed));
    OK(quorate_subscribe(db, classes, 1, QUORATE_STATE_FIRST, 1000, &feed));
    MISUSE(quorate_feed_next(feed, 0, NULL));
    EQUAL(quorate_feed_next(feed, -1, &change), QUORATE_LAGGED);
    OK(run_sql(db, "UPDATE Item SET name = 'new'"));
    OK(run_sql(db, "DELETE FROM Item"));
    EQUAL(count_in(change.state), 1);
    EQUAL(insert(change.state, 1, ""), QUORATE_READ_ONLY);
    MISUSE(quorate_commit(change.state));
    MISUSE(quorate_disconnect(change.state));
    OK(quorate_feed_next(feed, -1, &old));
    CHECK(old.kind == QUORATE_UPDATED && old.is_last && !strcmp(old.class_name, "Item"));
    EQUAL(quorate_delete(&old.after), QUORATE_NO_TRANSACTION);
    CHECK(!quorate_get(&old.before, "name", &value) && is_text(value, "old"));
    CHECK(!quorate_get(&old.after, "name", &value) && is_text(value, "new"));
    CHECK(old.after.layout && quorate_in_place(&old.after, old.after.layout));
    OK(quorate_feed_next(feed, -1, &change));
    CHECK(change.kind == QUORATE_DELETED && !change.after.con);
    EQUAL(quorate_get(&old.after, "name", &value), QUORATE_NO_TRANSACTION);
    OK(run_sql(db, "ALTER TABLE Item ADD COLUMN size INTEGER DEFAULT 7"));
    EQUAL(quorate_feed_next(feed, 60000, &change), QUORATE_LAGGED);
    for (int at = 0; at < 12; at++) {
        OK(store(db, at, ""));
    }
    while (quorate_feed_next(feed, 0, &change) == QUORATE_OK) {
        CHECK(!quorate_get(&change.after, "size", &value) && value.as.i == 7);
    }
    OK(quorate_close(db));
    EQUAL(count_of(db = opened(OPTIONS("folder", "data"))), 12);
    OK(quorate_close(db));
    EQUAL(count_in(change.state), 12);
    OK(quorate_feed_close(feed));
    MISUSE(quorate_get(&old.after, "name", &value));
}

static int add(quorate_con *con, const void *arguments, size_t size, void *context) {
    MISUSE(quorate_commit(con));
    MISUSE(quorate_disconnect(con));
    MISUSE(quorate_call(con, "add", NULL, 0, 0, NULL));
    OK(quorate_reply(con, context, 4));
    OK(quorate_reply(con, arguments, size));
    int result = insert(con, (int64_t)size, "");
    return size == 0   ? quorate_fail(con, QUORATE_PROCEDURE_FAILED, "empty")
           : size == 1 ? 7
                       : result;
}

static quorate_options *with_add(quorate_options *options) {
    MISUSE(quorate_options_procedure(options, "add", NULL, NULL));
    OK(quorate_options_procedure(options, "add", add, "got "));
    EQUAL(quorate_options_procedure(options, "add", add, NULL), QUORATE_BAD_OPTION);
    return options;
}

static void call_and_close(quorate_db *caller, const char *text) {
    quorate_con *con = connected(caller);
    quorate_value reply;
    int before = count_of(caller);
    FAILS(quorate_call(con, "add", NULL, 0, 60000, &reply), QUORATE_PROCEDURE_FAILED, "empty");
    FAILS(quorate_call(con, "add", "x", 1, 60000, NULL), QUORATE_PROCEDURE_FAILED, "returned 7");
    EQUAL(quorate_call(con, "none", NULL, 0, 0, NULL), QUORATE_UNKNOWN_NAME);
    MISUSE(quorate_call(con, "add", NULL, 1, 0, NULL));
    MISUSE(quorate_reply(con, "x", 1));
    OK(quorate_call(con, "add", text + 4, strlen(text) - 4, 60000, &reply));
    CHECK(is_text(reply, text));
    EQUAL(count_of(caller), before + 1);
    OK(quorate_disconnect(con));
    OK(quorate_close(caller));
}

static void procedures(void) {
    const char *secret = "a secret that is long enough for this";
    quorate_db *other;
    call_and_close(opened(with_add(OPTIONS("max_connections", "4"))), "got alone");
    db = opened(with_add(OPTIONS(NODE, "shared", "test", "secret", secret, "coordination", "1")));
    EQUAL(quorate_visit(here, once(OPTIONS("secret", "another secret of some length")), &other),
          QUORATE_NOT_OPENED);
    OK(quorate_visit(here, once(OPTIONS("secret", secret)), &other));
    call_and_close(other, "got guest");
    OK(quorate_attach("test", NULL, &other));
    call_and_close(other, "got worker");
    call_and_close(db, "got node");

    EQUAL(quorate_open_node("node.toml", SCHEMA, NULL, &db), QUORATE_BAD_OPTION);
    FILE *file = fopen("node.toml", "w");
    fprintf(file, "folder = 'data'\nnodes = ['%s']\nzookeeper = '%s'\n", here, there);
    fputs("secret_file = 'secret'\n", file);
    OK(fclose(file));
    OK(quorate_open_node("node.toml", SCHEMA, once(with_add(OPTIONS("max_connections", "4"))),
                         &db));
    call_and_close(db, "got file");
}

static void statements(void) {
    quorate_sql *sql;
    quorate_sql_result result;
    quorate_value value, row[] = {quorate_signed(1), quorate_string("one")};
    const char *text = "INSERT INTO Item VALUES (?, ?)";
    OK(quorate_sql_open(db = opened(NULL), &sql));
    MISUSE(quorate_sql_step(sql));
    MISUSE(quorate_sql_run(sql, NULL, NULL, 0, NULL));
    EQUAL(quorate_sql_run(sql, "SELEKT", NULL, 0, NULL), QUORATE_BAD_SQL);
    EQUAL(quorate_sql_run(sql, text, row, 1, NULL), QUORATE_BAD_VALUE);
    OK(quorate_sql_run(sql, text, row, 2, &result));
    CHECK(result.changed_rows == 1 && result.receipt.index && !result.in_transaction);
    OK(quorate_sql_run(sql, "BEGIN", NULL, 0, NULL));
    EQUAL(quorate_sql_run(sql, text, row, 2, &result), QUORATE_CONSTRAINT);
    CHECK(result.in_transaction);
    OK(quorate_sql_run(sql, "SELECT name FROM Item", NULL, 0, NULL));
    EQUAL(quorate_sql_run(sql, "SELECT '\xe9'", NULL, 0, &result), QUORATE_BAD_VALUE);
    CHECK(result.in_transaction);
    MISUSE(quorate_sql_step(sql));
    OK(quorate_sql_run(sql, "SELECT name, number / 2.0 FROM Item", NULL, 0, &result));
    CHECK(result.columns == 2 && !strcmp(result.names[0], "name"));
    MISUSE(quorate_sql_column(sql, 0, &value));
    OK(quorate_sql_step(sql));
    MISUSE(quorate_sql_column(sql, 2, &value));
    CHECK(!quorate_sql_column(sql, 1, &value) && value.as.d == 0.5);
    OK(quorate_sql_column(sql, 0, &value));
    OK(quorate_sql_run(sql, "SELECT ?", &value, 1, NULL));
    OK(quorate_sql_step(sql));
    CHECK(!quorate_sql_column(sql, 0, &value) && is_text(value, "one"));
    EQUAL(quorate_sql_step(sql), QUORATE_END);
    EQUAL(quorate_sql_step(sql), QUORATE_END);
    OK(quorate_sql_run(sql, "DELETE FROM Item", NULL, 0, NULL));
    EQUAL(quorate_close(db), QUORATE_BUSY);
    OK(quorate_sql_close(sql));
    MISUSE(quorate_sql_step(sql));
    EQUAL(count_of(db), 1);
    OK(quorate_close(db));
}

static int lines, listeners, is_open, entered, left;

static void log_once(uint32_t level, const char *line, void *context) {
    CHECK(level <= QUORATE_LOG_INFO && *line && context == &lines);
    OK(quorate_on_log(0, NULL, NULL));
    RAISE(lines);
}

static void on_thread(const char *name, void *wanted) {
    if (!strcmp(name, wanted)) {
        RAISE(listeners);
    }
}

static void on_event(const quorate_event *event, void *closes) {
    CHECK(!strcmp(event->address, here));
    RAISE(entered);
    UNTIL(LOAD(is_open));
    OK(closes ? quorate_close(db) : poll(NULL, 0, 100));
    RAISE(left);
}

static void callbacks(void) {
    MISUSE(quorate_on_log(9, log_once, NULL));
    OK(quorate_on_log(QUORATE_LOG_INFO, log_once, &lines));
    OK(quorate_on_thread_start(on_thread, "quorate-listener"));
    for (int closes = 0; closes < 2; closes++) {
        quorate_options *options = OPTIONS(NODE);
        is_open = entered = left = 0;
        MISUSE(quorate_options_on_event(options, NULL, NULL));
        OK(quorate_options_on_event(options, on_event, closes ? &db : NULL));
        db = opened(options);
        RAISE(is_open);
        UNTIL(closes ? LOAD(left) : LOAD(entered) && LOAD(listeners) && LOAD(lines));
        EQUAL(quorate_close(db), closes ? QUORATE_MISUSE : QUORATE_OK);
        int ended = LOAD(left);
        poll(NULL, 0, 50);
        EQUAL(LOAD(entered), ended);
        OK(quorate_on_thread_start(NULL, NULL));
    }
    CHECK(lines == 1 && listeners == 1);
}

static int needs_company(const uint32_t *nodes, size_t count, void *unused) {
    CHECK(!unused && (count == 0 || nodes[0] == 1));
    return count > 0;
}

static void *join_and_detach(void *unused) {
    quorate_db *second = opened(OPTIONS("node", here, "node", there, "node_id", "1"));
    UNTIL(LOAD(is_open));
    OK(quorate_detach(second));
    OK(quorate_close(second));
    return unused;
}

static void veto(void) {
    pthread_t thread;
    quorate_options *options = OPTIONS(NODE, "node", there, "commit_limit_ms", "2000");
    int number = 0;
    OK(quorate_options_on_quorum(options, needs_company, NULL));
    OK(pthread_create(&thread, NULL, join_and_detach, NULL));
    db = opened(options);
    UNTIL(store(db, number++, "") == QUORATE_OK);
    RAISE(is_open);
    OK(pthread_join(thread, NULL));
    UNTIL(store(db, number++, "") == QUORATE_NO_QUORUM);
    OK(quorate_close(db));
}

static pthread_mutex_t register_lock = PTHREAD_MUTEX_INITIALIZER;
static char register_content[256];
static size_t register_size;

// With a context it fails.
static int read_register(void *buffer, size_t room, void *result) {
    if (result) return *(int *)result;
    CHECK(room >= sizeof register_content);
    OK(pthread_mutex_lock(&register_lock));
    int size = (int)register_size;
    memcpy(buffer, register_content, register_size);
    OK(pthread_mutex_unlock(&register_lock));
    return size;
}

static int swap_register(const void *expected, size_t expected_size, const void *wanted,
                         size_t wanted_size, void *unused) {
    CHECK(!unused && wanted_size <= sizeof register_content);
    OK(pthread_mutex_lock(&register_lock));
    int same = expected_size == register_size && !memcmp(expected, register_content, register_size);
    if (same) memcpy(register_content, wanted, register_size = wanted_size);
    OK(pthread_mutex_unlock(&register_lock));
    return same;
}

static int status_has(const char *words) {
    char *json;
    OK(quorate_status(db, &json));
    int has = strstr(json, words) != NULL;
    free(json);
    return has;
}

static quorate_options *of_pair(const char *id) {
    quorate_options *options = OPTIONS("node", here, "node", there, "node_id", id);
    OK(quorate_options_tie_breaker(options, read_register, swap_register, NULL));
    return options;
}

static void *open_second(void *unused) { return unused ? unused : opened(of_pair("1")); }

static void tie_breaker(void) {
    quorate_options *both = of_pair("0");
    MISUSE(quorate_options_tie_breaker(both, read_register, NULL, NULL));
    OK(quorate_options_set(both, "arbiter", there));
    FAILS(refused(both), QUORATE_BAD_OPTION, "not both");
    FAILS(refused(OPTIONS(NODE, "arbiter", here)), QUORATE_BAD_OPTION, "a node has this address");

    pthread_t thread;
    void *second;
    int results[] = {-EIO, 1 << 20};
    OK(pthread_create(&thread, NULL, open_second, NULL));
    db = opened(of_pair("0"));
    OK(pthread_join(thread, &second));
    OK(quorate_set_tie_breaker(db, read_register, swap_register, &results[0]));
    UNTIL(status_has("read returned -5: "));
    OK(quorate_set_tie_breaker(db, read_register, swap_register, &results[1]));
    UNTIL(status_has("it may return at most 4096"));
    FAILS(quorate_set_arbiter(db, there), QUORATE_BAD_OPTION, "keeps its previous arbiter");
    char absent[200];
    snprintf(absent, sizeof absent, "unix:%s/nowhere", getenv("HOME"));
    OK(quorate_set_arbiter(db, absent));
    UNTIL(status_has("unix:(hidden)") && status_has("cannot use its arbiter"));
    CHECK(!status_has("nowhere"));
    OK(quorate_set_arbiter(db, NULL));
    UNTIL(!status_has("unix:(hidden)"));
    OK(quorate_set_tie_breaker(db, read_register, swap_register, NULL));
    UNTIL(status_has("\"can_lose\":1"));
    OK(quorate_close(second));
    UNTIL(status_has("\"alone\":0"));
    OK(store(db, 1, "alone"));
    OK(quorate_close(db));
    db = opened(NULL);
    EQUAL(quorate_set_arbiter(db, here), QUORATE_UNSUPPORTED);
    OK(quorate_close(db));
}

static int store_seven(quorate_con *con, void *runs) {
    if (++*(int *)runs == 1) OK(store(db, 7, "first"));
    return *(int *)runs == 1 ? insert(con, 7, "lost") : insert(con, 8, "second");
}

static int begun(quorate_con *con, uint32_t flags) {
    int result = quorate_begin(con, QUORATE_READ | flags);
    OK(quorate_rollback(con));
    return result;
}

static quorate_db *guest_with(quorate_options *options) {
    quorate_db *guest;
    OK(quorate_options_set(options, "timeout_ms", "1500"));
    OK(quorate_visit(here, options, &guest));
    OK(quorate_options_free(options));
    return guest;
}

static void freshness(void) {
    db = opened(OPTIONS(NODE, "freshness", "current"));
    quorate_db *guests[] = {guest_with(OPTIONS("freshness", "local")),
                            guest_with(OPTIONS("freshness", "current")),
                            guest_with(OPTIONS("max_age_ms", "200"))};
    quorate_con *plain = connected(guests[0]), *current = connected(guests[1]);
    quorate_con *aged = connected(guests[2]);
    quorate_sql *sql;
    int runs = 0;
    OK(quorate_sql_open(guests[0], &sql));
    OK(quorate_sql_run(sql, "PRAGMA freshness = current", NULL, 0, NULL));
    MISUSE(begun(plain, QUORATE_CURRENT | QUORATE_LOCAL));
    OK(quorate_transact(plain, QUORATE_CURRENT, store_seven, &runs));
    EQUAL(runs, 2);
    EQUAL(count_of(guests[1]), 2);
    OK(quorate_close(db));

    OK(begun(plain, 0));
    EQUAL(quorate_transact(plain, QUORATE_CURRENT, store_seven, &runs), QUORATE_NOT_FRESH);
    EQUAL(quorate_sql_run(sql, "SELECT * FROM Item", NULL, 0, NULL), QUORATE_NOT_FRESH);
    FAILS(begun(current, 0), QUORATE_NOT_FRESH, "QUORATE_LOCAL");
    OK(begun(current, QUORATE_LOCAL));
    UNTIL(begun(aged, QUORATE_LOCAL) == QUORATE_TOO_OLD);
    OK(quorate_sql_close(sql));
    OK(quorate_disconnect(plain) || quorate_disconnect(current) || quorate_disconnect(aged));
    for (int at = 0; at < 3; at++) {
        OK(quorate_close(guests[at]));
    }
}

int main(int argc, char **argv) {
    EQUAL(argc, 4);
    here = argv[2], there = argv[3];
    CASE(opening);
    CASE(backups);
    CASE(tickets);
    CASE(tickets_in_epoll);
    CASE(close_under_way);
    CASE(undone_insert);
    CASE(descriptor);
    CASE(feeds);
    CASE(procedures);
    CASE(statements);
    CASE(callbacks);
    CASE(veto);
    CASE(tie_breaker);
    CASE(freshness);
    return 2;
}
