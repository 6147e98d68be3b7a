/* Notes the SQLite files that a program writes as ordinary files, so that the guard spares them.
 *
 * SQLite writes by position, through a descriptor that can also read. So it is not SQLite's work if
 * a header passes through `write`, or if a descriptor is closed that can only write or stands at
 * the file's end. uploads.rs reads the notes, and describes them.
 */
#include "preload.h"

#define LIST ".quorate-uploads"
#define MAGIC "SQLite format 3"
#define HEADER_BYTES 100
#define LINE_BYTES 17
#define SMALLEST_PAGE_BYTES 512

/* As Folder::mark_copy. The guard knows those files without a note. */
#define LAST_WRITER 96
#define COPY "QRTE"

/* The descriptors, modulo this number, to which the first bytes of a header were just written. It
 * is only a hint to look at the file after the next write, and a wrong one costs only that look. */
#define HINTS 4096
static char has_begun[HINTS];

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

static int append(const char line[LINE_BYTES], const struct stat *owner) {
    int folder = NEXT(openat)(AT_FDCWD, setting("FOLDER"), O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return 0;
    int list = open_list(folder, owner);
    NEXT(close)(folder);
    if (list < 0) return 0;
    ssize_t length = NEXT(write)(list, line, LINE_BYTES);
    NEXT(close)(list);
    return length == LINE_BYTES;
}

static void note(const unsigned char *header, uint64_t inode, const struct stat *owner) {
    if (memcmp(header, MAGIC, sizeof MAGIC) || !memcmp(header + LAST_WRITER, COPY, strlen(COPY))) {
        return;
    }
    uint64_t hash = 0xCBF29CE484222325;
    for (int at = 0; at < HEADER_BYTES; at++) hash = hash_byte(hash, header[at]);
    for (int at = 0; at < 8; at++) hash = hash_byte(hash, inode >> 8 * at);
    char line[LINE_BYTES] = {[16] = '\n'};
    for (int at = 0; at < 16; at++) line[at] = "0123456789abcdef"[hash >> (60 - 4 * at) & 15];
    if (append(line, owner)) return;
    /* A worker may have the right to write only in a directory below the folder. */
    line[16] = 0;
    ask("upload", line, "", -1);
}

/* True for a file in the folder, or one that a rename can bring there, as many servers do with an
 * upload. It also describes the folder. */
__attribute__((noinline)) static int can_get_in(int file, const struct stat *found,
                                                struct stat *owner) {
    char path[PATH_MAX];
    const char *folder = setting("FOLDER");
    if (!folder || real_stat(AT_FDCWD, folder, owner, 0)) return 0;
    return found->st_dev == owner->st_dev || (path_of(file, path) && within_folder(path));
}

/* Returns false if the file's header is still incomplete. `header` is null if it is to be read. */
static int note_written(int file, const unsigned char *header) {
    unsigned char own[HEADER_BYTES];
    struct stat found, owner;
    if (real_fstat(file, &found) || !S_ISREG(found.st_mode)) return 1;
    if (found.st_size < HEADER_BYTES) return 0;
    if (!header && NEXT(pread)(file, own, sizeof own, 0) == sizeof own) header = own;
    if (header && can_get_in(file, &found, &owner)) note(header, found.st_ino, &owner);
    return 1;
}

void note_written_bytes(int file, const void *bytes, ssize_t length) {
    if (length <= 0) return;
    size_t compared = (size_t)length < sizeof MAGIC ? (size_t)length : sizeof MAGIC;
    int begins = !memcmp(bytes, MAGIC, compared);
    char *hint = &has_begun[file % HINTS];
    if (!begins && !__atomic_load_n(hint, __ATOMIC_RELAXED)) return;
    int before = errno;
    int is_done = note_written(file, begins && length >= HEADER_BYTES ? bytes : NULL);
    __atomic_store_n(hint, !is_done, __ATOMIC_RELAXED);
    errno = before;
}

void note_written_file(int file) {
    struct stat found, owner;
    if (real_fstat(file, &found) || !S_ISREG(found.st_mode)) return;
    if (!found.st_size || found.st_size % SMALLEST_PAGE_BYTES) return;
    int access = NEXT(fcntl)(file, F_GETFL) & O_ACCMODE;
    if (access == O_RDWR && lseek(file, 0, SEEK_CUR) == found.st_size) note_written(file, NULL);
    /* Opening the file again would break a lease, and its signal would end the program. */
    if (access != O_WRONLY || NEXT(fcntl)(file, F_GETLEASE) == F_WRLCK) return;
    if (!can_get_in(file, &found, &owner)) return;
    /* A second descriptor ends the process's locks on the file, as closing the first is about to.
     */
    char link[LINK_BYTES];
    int readable = NEXT(openat)(AT_FDCWD, link_of(file, link), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (readable < 0) return;
    note_written(readable, NULL);
    NEXT(close)(readable);
}
