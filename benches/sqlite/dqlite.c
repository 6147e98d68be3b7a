// A node of dqlite with a client of the leader, which is node 1: dqlite ID FOLDER PORT LEADERS_PORT
//
// Its library has no client. This one sends one message for each run of a prepared statement.

#include <arpa/inet.h>
#include <dqlite.h>
#include <netinet/tcp.h>

#include "contender.h"

enum { OPEN = 3, PREPARE = 4, EXEC = 5, QUERY = 6, FINALIZE = 7, ADD = 12, ASSIGN = 13 };
enum { FAILURE = 0, VOTER = 0, ONE_INTEGER = 0x0101 };

// Words in little-endian order. The first has the count of the others, and the message's type.
static uint64_t out[256], in[1024], words, statement;
static int leader, is_query;

static const char *reason(void) { return (char *)&in[2]; }
static void word(uint64_t value) { out[++words] = value; }
static size_t words_of(const char *text) { return strlen(text) / 8 + 1; }

static void text(const char *value) {
    out[words + words_of(value)] = 0;
    strcpy((char *)&out[words + 1], value);
    words += words_of(value);
}

// Sends the words, and returns SQLite's code.
static int ask(uint64_t type) {
    out[0] = words | type << 32;
    ssize_t size = 8 * (words + 1), more;
    MUST(write(leader, out, size) != size);
    for (size = words = 0; size < 8 || size < 8 + 8 * (uint32_t)in[0]; size += more) {
        MUST((more = read(leader, (char *)in + size, sizeof in - size)) <= 0);
    }
    return (uint8_t)(in[0] >> 32) == FAILURE ? (int)in[1] : SQLITE_OK;
}

static void prepare(const char *sql) {
    word(0), text(sql), MUST(ask(PREPARE));
    statement = in[1];
    is_query = strncmp(sql, "SELECT", 6) == 0;
}

static void finalize(void) { word(statement), MUST(ask(FINALIZE)); }

static int64_t execute(int64_t key) {
    // It refuses a second writer. Asking again at once would only slow the first.
    for (;; usleep(5000)) {
        word(statement);
        if (key >= 0) word(ONE_INTEGER), word(key);
        int code = ask(is_query ? QUERY : EXEC);
        if ((code & 0xff) == SQLITE_BUSY) continue;
        MUST(code);
        if (!is_query) return 0;
        uint64_t *at = &in[2];
        for (uint64_t column = 0; column < in[1]; column++) at += words_of((char *)at);
        return at[1]; // after the columns' names and the row's types
    }
}

int main(int argc, char **argv) {
    MUST(argc != 5);
    dqlite_node *node;
    char address[32];
    int id = atoi(argv[1]), on = 1;
    snprintf(address, sizeof address, "127.0.0.1:%s", argv[3]);
    MUST(dqlite_node_create(id, address, argv[2], &node));
    MUST(dqlite_node_set_bind_address(node, address));
    MUST(dqlite_node_start(node));

    struct sockaddr_in to = {AF_INET, htons(atoi(argv[4])), {htonl(INADDR_LOOPBACK)}, {0}};
    uint64_t protocol = 1;
    leader = socket(AF_INET, SOCK_STREAM, 0);
    MUST(connect(leader, (struct sockaddr *)&to, sizeof to));
    MUST(setsockopt(leader, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on));
    MUST(write(leader, &protocol, 8) != 8);
    if (id > 1) {
        word(id), text(address), MUST(ask(ADD));
        word(id), word(VOTER), MUST(ask(ASSIGN));
    }
    text("app"), word(0), text("volatile"), MUST(ask(OPEN));
    return serve();
}
