/* Asks the companion about a database. service.rs has the other side, and describes the messages.
 */
#include "preload.h"
#include <stddef.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>

/* The commits of this thread and of this process, and the latter at the thread's last stat. */
static __thread uint64_t commits, all_commits_seen;
static uint64_t all_commits;

/* Quorate's library calls this after each commit. */
EXPORTED void quorate_run_committed(void) {
    commits++;
    __atomic_fetch_add(&all_commits, 1, __ATOMIC_RELAXED);
}

/* Names this thread. It changes with each commit of the thread, and with each child that has ended,
 * since a copy must have what those wrote. */
static void name_asker(char asker[3 * 16 + 1]) {
    struct rusage children = {0};
    getrusage(RUSAGE_CHILDREN, &children);
    uint64_t parts[] = {syscall(SYS_gettid), commits, children.ru_minflt};
    for (int at = 0; at < 3 * 16; at++) asker[at] = 'a' + (parts[at / 16] >> at % 16 * 4 & 15);
    asker[3 * 16] = 0;
}

/* Any user can take the socket's name once the companion has ended. */
static int is_companion(int socket) {
    struct ucred peer;
    socklen_t bytes = sizeof peer;
    const char *user = setting("USER");
    return user && !getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &bytes) &&
           peer.uid == strtoul(user, NULL, 10);
}

static int connect_to_companion(int socket) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const char *name = setting("SOCKET");
    size_t length = name ? strlen(name) : sizeof address.sun_path;
    if (length >= sizeof address.sun_path) return 0;
    memcpy(address.sun_path + 1, name, length);
    socklen_t bytes = offsetof(struct sockaddr_un, sun_path) + 1 + length;
    return !TEMP_FAILURE_RETRY(connect(socket, (struct sockaddr *)&address, bytes)) &&
           is_companion(socket);
}

static int send_word(int socket, const char *word) {
    ssize_t bytes = word ? strlen(word) + 1 : 0;
    return word && TEMP_FAILURE_RETRY(send(socket, word, bytes, MSG_NOSIGNAL)) == bytes;
}

static int receive(int socket, void *into, int64_t bytes) {
    for (ssize_t part; bytes > 0; bytes -= part, into = (char *)into + part) {
        part = TEMP_FAILURE_RETRY(NEXT(read)(socket, into, bytes));
        if (part <= 0) return 0;
    }
    return 1;
}

/* Through a pipe, which is faster than a buffer that fits on a small stack. */
static int pass_on(int socket, int into, int64_t bytes) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC)) return 0;
    for (ssize_t piped = 0, part = 1; bytes > 0 && part > 0; bytes -= part, piped -= part) {
        if (!piped) piped = TEMP_FAILURE_RETRY(splice(socket, NULL, ends[1], NULL, bytes, 0));
        part = piped > 0 ? TEMP_FAILURE_RETRY(splice(ends[0], NULL, into, NULL, piped, 0)) : -1;
    }
    NEXT(close)(ends[0]);
    NEXT(close)(ends[1]);
    return bytes == 0;
}

static struct answer converse(int socket, const char *verb, const char *path, const char *other,
                              int into) {
    char asker[3 * 16 + 1], text[1024];
    name_asker(asker);
    const char *words[] = {setting("TOKEN"), asker, verb, path, other};
    for (size_t at = 0; at < sizeof words / sizeof *words; at++) {
        if (!send_word(socket, words[at])) return (struct answer){.code = NO_COMPANION};
    }
    shutdown(socket, SHUT_WR);
    struct answer answer;
    /* If standard error was closed, one of ours may have its number. */
    int can_say = socket != STDERR_FILENO && into != STDERR_FILENO;
    if (!receive(socket, &answer, sizeof answer) || (uint64_t)answer.text_bytes >= sizeof text ||
        !receive(socket, text, answer.text_bytes)) {
        if (can_say)
            say(path,
                "may or may not have changed: the companion of `quorate sqlite run` has ended");
        return (struct answer){.code = EIO};
    }
    text[answer.text_bytes] = 0;
    if (*text && can_say) say(path, text);
    if (into >= 0 && !answer.code && !pass_on(socket, into, answer.bytes)) {
        if (can_say)
            say(path,
                "was not read: its snapshot broke off, or does not fit into memory. Retry, or "
                "use `quorate sqlite export`");
        answer.code = EIO;
    }
    return answer;
}

struct answer ask(const char *verb, const char *path, const char *other, int into) {
    struct answer answer = {.code = NO_COMPANION};
    if (!strcmp(verb, "read") &&
        __atomic_load_n(&all_commits, __ATOMIC_RELAXED) != all_commits_seen)
        verb = "read newest";
    int own = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (own < 0) return (struct answer){.code = errno};
    if (connect_to_companion(own)) answer = converse(own, verb, path, other, into);
    NEXT(close)(own);
    if (!strcmp(verb, "size")) all_commits_seen = __atomic_load_n(&all_commits, __ATOMIC_RELAXED);
    return answer;
}
