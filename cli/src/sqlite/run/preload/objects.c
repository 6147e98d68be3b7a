/* Learns of each library that the process loads, before anyone has used it.
 *
 * A stand-in for dlopen would not do: the loader searches by the caller's path, and a library that
 * was loaded with RTLD_DEEPBIND calls past all stand-ins. PHP loads its modules so, and its zip
 * module would archive placeholders. So the calls of such a library are bound anew here, and those
 * of Quorate's own library to the functions of descriptors.c.
 */
#include "preload.h"
#include <dlfcn.h>
#include <sys/mman.h>

/* `wanted` begins as an address, in `start`. */
static int find_object(struct dl_phdr_info *info, size_t bytes, void *wanted) {
    (void)bytes;
    Object *object = wanted;
    Object found = {UINTPTR_MAX,     0, info->dlpi_name, info->dlpi_addr, info->dlpi_phdr,
                    info->dlpi_phnum};
    for (int at = 0; at < found.header_count; at++) {
        if (found.headers[at].p_type != PT_LOAD) continue;
        uintptr_t start = found.base + found.headers[at].p_vaddr;
        if (start < found.start) found.start = start;
        found.end = start + found.headers[at].p_memsz;
    }
    if (object->start < found.start || found.end <= object->start) return 0;
    *object = found;
    return 1;
}

Object object_at(const void *address) {
    Object object = {.start = (uintptr_t)address};
    dl_iterate_phdr(find_object, &object);
    return object;
}

static int has(const Object *object, const void *address) {
    return object->start <= (uintptr_t)address && (uintptr_t)address < object->end;
}

/* The segment of this type that has the address, or the first of the type for null. */
static const ElfW(Phdr) * segment(const Object *object, unsigned type, const void *address) {
    for (const ElfW(Phdr) *it = object->headers; it < object->headers + object->header_count;
         it++) {
        uintptr_t offset = (uintptr_t)address - object->base - it->p_vaddr;
        if (it->p_type == type && (!address || offset < it->p_memsz)) return it;
    }
    return NULL;
}

static void overwrite(const Object *object, void **slot, void *function) {
    const ElfW(Phdr) *loaded = segment(object, PT_LOAD, slot);
    const ElfW(Phdr) *guarded = segment(object, PT_GNU_RELRO, slot);
    uintptr_t page_bytes = getpagesize(), page = (uintptr_t)slot / page_bytes * page_bytes;
    /* The loader leaves a last page writable if the segment ends within it. */
    int is_guarded =
        guarded && page + page_bytes <= object->base + guarded->p_vaddr + guarded->p_memsz;
    if (!loaded || !(loaded->p_flags & PF_W)) return;
    if (is_guarded && mprotect((void *)page, page_bytes, PROT_READ | PROT_WRITE)) return;
    *slot = function;
    if (is_guarded) mprotect((void *)page, page_bytes, PROT_READ);
}

/* It spares most calls of dlsym. A module's SQLite stays its own. */
static int may_have_stand_in(const char *name) {
    static const char *const parts[] = {"open",   "read",     "write",   "creat",  "close",
                                        "stat",   "truncate", "fcntl",   "lock",   "link",
                                        "rename", "remove",   "syscall", "fchmod", "fchown"};
    if (strnlen(name, 16) == 16 || !strncmp(name, "pthread", 7) || !strncmp(name, "sqlite3", 7))
        return 0;
    for (size_t at = 0; at < sizeof parts / sizeof *parts; at++) {
        if (strstr(name, parts[at])) return 1;
    }
    return 0;
}

/* The values of an object's dynamic section, by their tags. */
typedef uintptr_t Dynamic[DT_NUM];

/* The loader has added the base to these addresses, on most processors. */
static void *address_of(const Object *object, uintptr_t value) {
    return (void *)(value < object->base ? object->base + value : value);
}

/* `table` is DT_JMPREL for calls, which may not be bound yet, or DT_RELA for other uses. */
static void rebind_table(const Object *object, const Dynamic values, int table, size_t bytes) {
    const Object ours = object_at(rebind_table);
    const char *library = setting("LIBRARY");
    int is_quorates = library && !strcmp(object->path, library);
    const ElfW(Sym) *symbols = address_of(object, values[DT_SYMTAB]);
    const char *names = address_of(object, values[DT_STRTAB]);
    const ElfW(Rela) *first = address_of(object, values[table]);
    for (const ElfW(Rela) *it = first; it < first + bytes / sizeof *it; it++) {
        const ElfW(Sym) *symbol = &symbols[ELF64_R_SYM(it->r_info)];
        const char *name = names + symbol->st_name;
        if (symbol == symbols || symbol->st_shndx != SHN_UNDEF) continue;
        void **slot = (void **)(object->base + it->r_offset);
        void *checked = is_quorates && *slot ? checked_function(name) : NULL;
        if (checked) overwrite(object, slot, checked);
        if (checked || !may_have_stand_in(name)) continue;
        void *stand_in = has(&ours, *slot) ? NULL : dlsym(RTLD_DEFAULT, name);
        if (!has(&ours, stand_in)) continue;
        int is_unbound = table == DT_JMPREL && has(object, *slot);
        if (is_unbound || (*slot && *slot == dlsym(RTLD_NEXT, name)))
            overwrite(object, slot, stand_in);
    }
}

static void rebind(const Object *object) {
    const ElfW(Phdr) *section = segment(object, PT_DYNAMIC, NULL);
    if (!section) return;
    Dynamic values = {0};
    for (const ElfW(Dyn) *it = (void *)(object->base + section->p_vaddr); it->d_tag; it++) {
        if (it->d_tag > 0 && it->d_tag < DT_NUM) values[it->d_tag] = it->d_un.d_val;
    }
    if (values[DT_PLTREL] == DT_RELA) rebind_table(object, values, DT_JMPREL, values[DT_PLTRELSZ]);
    rebind_table(object, values, DT_RELA, values[DT_RELASZ]);
}

/* The libraries that the program starts with are bound in the usual way. */
static int has_started;

__attribute__((constructor)) static void note_start(void) { has_started = 1; }

/* The start-up code of every object calls this hook of the profiler if it exists, before any
 * constructor of that object. */
EXPORTED void __gmon_start__(void) {
    int before = errno;
    Object object = object_at(CALLER);
    if (!object.path || !*object.path || !setting("FOLDER")) return;
    if (has_started) rebind(&object);
    meet_new_sqlite(object);
    dlerror(); /* or the program would find our error */
    errno = before;
}
