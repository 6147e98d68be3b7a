/* Notes the SQLite files that a program writes as ordinary files, so that the guard spares them.
 *
 * SQLite writes by position, through a descriptor that can also read. So a header that passes
 * through `write`, or lies in a file that was open only for writing, is not SQLite's work.
 * uploads.rs reads the notes, and describes them.
 */
#include "preload.h"

#define LIST ".quorate-uploads"
#define MAGIC "SQLite format 3"
#define HEADER_BYTES 100
#define SMALLEST_PAGE_BYTES 512

/* As Folder::mark_copy. The guard knows those files without a note. */
#define LAST_WRITER 96
#define COPY "QRTE"

/* FNV-1a. */
static uint64_t hash_byte(uint64_t hash, unsigned char byte) {
    return (hash ^ byte) * 0x100000001B3;
}

/* Whoever may write to the folder may write to the list, also after giving up root's rights. */
static int open_list(int folder, const struct stat *owner) {
    int flags = O_WRONLY | O_APPEND | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
    int list = NEXT(openat)(folder, LIST, flags | O_CREAT | O_EXCL, 0600);
    if (list < 0) return NEXT(openat)(folder, LIST, flags);
    NEXT(fchown)(list, owner->st_uid, -1);
    NEXT(fchown)(list, -1, owner->st_gid);
    NEXT(fchmod)(list, owner->st_mode & 0666);
    return list;
}

static void append(int list, const unsigned char *header, uint64_t inode) {
    uint64_t hash = 0xCBF29CE484222325;
    for (int at = 0; at < HEADER_BYTES; at++) hash = hash_byte(hash, header[at]);
    for (int at = 0; at < 8; at++) hash = hash_byte(hash, inode >> 8 * at);
    char line[17] = {[16] = '\n'};
    for (int at = 0; at < 16; at++) line[at] = "0123456789abcdef"[hash >> (60 - 4 * at) & 15];
    if (NEXT(write)(list, line, sizeof line) < 0) return; /* the guard then reports the file */
}

/* Also for a file outside of the folder, since many servers rename an upload into place. */
__attribute__((noinline)) static void note(int file, const unsigned char *header) {
    struct stat found, owner;
    const char *path = setting("FOLDER");
    if (!path || real_fstat(file, &found) || !S_ISREG(found.st_mode)) return;
    int folder = NEXT(openat)(AT_FDCWD, path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return;
    char own[PATH_MAX];
    int can_get_in = !real_fstat(folder, &owner) &&
                     (found.st_dev == owner.st_dev || (path_of(file, own) && within_folder(own)));
    int list = can_get_in ? open_list(folder, &owner) : -1;
    NEXT(close)(folder);
    if (list < 0) return;
    append(list, header, found.st_ino);
    NEXT(close)(list);
}

void note_written_bytes(int file, const void *bytes, ssize_t length) {
    if (length < HEADER_BYTES || memcmp(bytes, MAGIC, sizeof MAGIC)) return;
    int before = errno;
    if (memcmp((const char *)bytes + LAST_WRITER, COPY, strlen(COPY))) note(file, bytes);
    errno = before;
}

/* A second descriptor ends the process's locks on the file, as closing the first is about to. */
void note_written_file(int file) {
    struct stat found;
    if (real_fstat(file, &found) || !S_ISREG(found.st_mode)) return;
    if (!found.st_size || found.st_size % SMALLEST_PAGE_BYTES) return;
    char link[LINK_BYTES], header[HEADER_BYTES];
    int readable = NEXT(openat)(AT_FDCWD, link_of(file, link), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (readable < 0) return;
    ssize_t length = NEXT(read)(readable, header, sizeof header);
    NEXT(close)(readable);
    note_written_bytes(file, header, length);
}
