/* Preloaded into a server. Each sync adds a byte to the file $DISK/syncs, and then waits for as
 * long as the file $DISK/hangs exists. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_by(long call, int fd) {
    char path[4096];
    snprintf(path, sizeof path, "%s/syncs", getenv("DISK"));
    int tally = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (tally < 0 || write(tally, ".", 1) != 1) abort();
    close(tally);
    snprintf(path, sizeof path, "%s/hangs", getenv("DISK"));
    while (access(path, F_OK) == 0) usleep(10000);
    return syscall(call, fd);
}

int fsync(int fd) { return sync_by(SYS_fsync, fd); }

int fdatasync(int fd) { return sync_by(SYS_fdatasync, fd); }
