// The process is the user's. The arguments are a case and two free addresses.

#include "common.h"

#include <glob.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>

static const char *here, *there;
static char large[100000];

static quorate_db *node(void) {
    return opened(OPTIONS("node", here, "node_id", "0", "folder", "data", "shared", "test",
                          "status", there, "coordination", "true"));
}

// Closes the node under its guest and worker, and leaves those and a new node open.
static void *use_all(void *unused) {
    quorate_db *all[4] = {node(), opened(OPTIONS("folder", "alone"))};
    OK(quorate_visit(here, NULL, &all[2]));
    OK(quorate_attach("test", NULL, &all[3]));
    char deep[2000] = "SELECT number", *text;
    for (int at = 0; at < 90; at++) {
        strcat(deep, " + number");
    }
    strcat(deep, " FROM Item");
    for (int at = 0; at < 4; at++) {
        quorate_feed *feed;
        quorate_change change;
        OK(quorate_subscribe(all[at], (const char *[]){"Item"}, 1, 0, 0, &feed));
        EQUAL(quorate_feed_next(feed, 20, &change), QUORATE_PENDING);
        for (int number = 0; number < 10; number++) {
            OK(store(all[at], at * 100 + number, number % 2 ? large : ""));
            OK(quorate_feed_next(feed, -1, &change));
        }
        OK(quorate_feed_close(feed));
        OK(run_sql(all[at], deep));
        OK(quorate_status(all[at], &text));
        free(text);
        UNTIL(count_of(all[2]) == count_of(all[0]));
    }
    OK(quorate_backup(all[0], "backup", 0, NULL));
    OK(quorate_close(all[1]));
    OK(quorate_close(all[0]));
    EQUAL(count_of(node()), 30);
    return unused;
}

static void masks(void) {
    use_all(NULL);
    glob_t tasks;
    OK(glob("/proc/self/task/*/status", 0, NULL, &tasks));
    CHECK(tasks.gl_pathc > 5);
    const int signals[] = {SIGINT, SIGTERM, SIGPIPE, SIGALRM, SIGCHLD, SIGXFSZ, SIGRTMAX};
    for (size_t task = 0; task < tasks.gl_pathc; task++) {
        FILE *file = fopen(tasks.gl_pathv[task], "r");
        unsigned long long mask = 0;
        int id = 0, threads = 0;
        for (char line[4096]; file && fgets(line, sizeof line, file);) {
            sscanf(line, "Pid: %d", &id);
            sscanf(line, "Threads: %d", &threads);
            sscanf(line, "SigBlk: %llx", &mask);
        }
        // A thread that has just ended shows no threads.
        for (size_t at = 0; threads && at < sizeof signals / sizeof *signals; at++) {
            EQUAL(mask >> (signals[at] - 1) & 1, id != getpid());
        }
        OK(file ? fclose(file) : 0);
    }
    globfree(&tasks);
    CHECK(signal(SIGPIPE, SIG_DFL) == SIG_DFL && signal(SIGXFSZ, SIG_DFL) == SIG_DFL);
}

static volatile sig_atomic_t caught;

static void note(int number) { caught = number; }

static void storm(void) {
    OK(sigaction(SIGALRM, &(struct sigaction){.sa_handler = note}, NULL));
    OK(setitimer(ITIMER_REAL, &(struct itimerval){{0, 200}, {0, 200}}, NULL));
    use_all(NULL);
    OK(setitimer(ITIMER_REAL, &(struct itimerval){{0, 0}, {0, 0}}, NULL));
    CHECK(caught);
}

static void small_stack(void) {
    pthread_attr_t attributes;
    pthread_t thread;
    long least = sysconf(_SC_THREAD_STACK_MIN);
    OK(pthread_attr_init(&attributes));
    OK(pthread_attr_setstacksize(&attributes, least > 65536 ? (size_t)least : 65536));
    OK(pthread_create(&thread, &attributes, use_all, NULL));
    OK(pthread_join(thread, NULL));
}

static void file_limit(void) {
    quorate_db *all[] = {opened(OPTIONS("folder", "alone")), node()}, *db;
    quorate_db *shared = opened(OPTIONS("shared", "memory"));
    OK(setrlimit(RLIMIT_FSIZE, &(struct rlimit){50000, 50000}));
    for (int at = 0; at < 100; at++) {
        OK(store(shared, at, large));
    }
    OK(run_sql(shared, "SELECT name || number FROM Item ORDER BY 1"));
    EQUAL(quorate_backup(shared, "backup", 0, NULL), QUORATE_SYSTEM);
    CHECK(access("backup", F_OK));
    CHECK(quorate_open("test", SCHEMA, OPTIONS("shared", "other"), &db) < 0);
    for (int at = 0; at < 2; at++) {
        quorate_con *con = connected(all[at]);
        OK(quorate_begin(con, QUORATE_WRITE));
        OK(insert(con, 1, large));
        CHECK(quorate_commit_with(con, 0, 200) < 0);
        OK(quorate_disconnect(con));
        OK(quorate_close(all[at]));
    }
}

static void forks(void) {
    quorate_db *db = node();
    quorate_con *con = connected(db);
    quorate_feed *feed;
    quorate_sql *sql;
    OK(quorate_subscribe(db, NULL, 0, 0, 0, &feed));
    OK(quorate_sql_open(db, &sql));
    for (int at = 0; at < 5; at++) {
        int status;
        if (fork() == 0) {
            alarm(60);
            EQUAL(quorate_begin(con, 0), QUORATE_FORKED);
            EQUAL(quorate_feed_close(feed), QUORATE_FORKED);
            EQUAL(quorate_sql_close(sql), QUORATE_FORKED);
            EQUAL(quorate_close(db), QUORATE_FORKED);
            OK(quorate_attach("test", NULL, &db));
            exit(store(db, at, ""));
        }
        CHECK(wait(&status) > 0 && status == 0);
    }
    EQUAL(count_of(db), 5);
}

static void dying_peer(void) {
    pid_t owner = fork();
    if (owner == 0) {
        alarm(60);
        node();
        pause();
    }
    quorate_db *all[2];
    quorate_con *cons[2];
    OK(quorate_attach("test", OPTIONS("wait_ms", "60000"), &all[0]));
    OK(quorate_visit(here, NULL, &all[1]));
    for (int at = 0; at < 2; at++) {
        OK(store(all[at], at, ""));
        OK(quorate_begin(cons[at] = connected(all[at]), QUORATE_WRITE));
        OK(insert(cons[at], 9, large));
    }
    OK(kill(owner, SIGKILL));
    EQUAL(wait(NULL), owner);
    for (int at = 0; at < 2; at++) {
        CHECK(quorate_commit_with(cons[at], 0, 100) < 0);
        OK(quorate_disconnect(cons[at]));
        OK(quorate_close(all[at]));
    }
}

static quorate_db *last;

static void close_last(void) {
    OK(store(last, 2, ""));
    OK(run_sql(last, "DELETE FROM Item"));
    OK(quorate_close(last));
    MISUSE(quorate_close(last));
}

static void at_exit(void) {
    OK(atexit(close_last));
    OK(store(last = node(), 1, ""));
    OK(run_sql(last, "DELETE FROM Item"));
    MISUSE(quorate_close(NULL));
}

int main(int argc, char **argv) {
    EQUAL(argc, 4);
    here = argv[2], there = argv[3];
    memset(large, 'x', sizeof large - 1);
    CASE(masks);
    CASE(storm);
    CASE(small_stack);
    CASE(file_limit);
    CASE(forks);
    CASE(dying_peer);
    CASE(at_exit);
    return 2;
}
