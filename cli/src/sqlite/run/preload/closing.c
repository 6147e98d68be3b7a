/* close ends the lock on a database, and is the last moment to notice an upload. */
#include "preload.h"

static int is_write_only(int file) {
    int before = errno, flags = NEXT(fcntl)(file, F_GETFL);
    errno = before;
    return flags >= 0 && (flags & O_ACCMODE) == O_WRONLY;
}

static void before_closing(int file) {
    int before = errno;
    if (is_write_only(file)) note_written_file(file);
    release_placeholder(file);
    errno = before;
}

STAND_IN(int, close, int file) {
    before_closing(file);
    return NEXT(close)(file);
}

STAND_IN(int, fclose, FILE *stream) {
    int before = errno, file = fileno(stream);
    errno = before;
    /* A small file is still in the stream's buffer. */
    int unflushed = is_write_only(file) && fflush(stream) ? errno : 0;
    before_closing(file);
    int code = NEXT(fclose)(stream);
    return unflushed ? (errno = unflushed, EOF) : code;
}
