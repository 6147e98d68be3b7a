/* close ends the lock on a database, and is the last moment to notice an upload. */
#include "preload.h"
#include <stdio_ext.h>

void before_closing(int file) {
    int before = errno;
    note_written_file(file);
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
    int unflushed = file >= 0 && __fpending(stream) && fflush(stream) ? errno : 0;
    before_closing(file);
    int code = NEXT(fclose)(stream);
    return unflushed ? (errno = unflushed, EOF) : code;
}
