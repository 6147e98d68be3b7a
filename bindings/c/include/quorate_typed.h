// What the code of `quorate schema compile` builds on. Applications use only the first part.

#ifndef QUORATE_TYPED_H
#define QUORATE_TYPED_H

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

#include "quorate.h"

// UTF-8 without a closing zero. The size comes first, so that the compiler objects to
// `.name = "text"`, which would otherwise be an empty text.
typedef struct quorate_str {
    size_t size;
    const char *data;
} quorate_str;

typedef struct quorate_blob {
    size_t size;
    const void *data;
} quorate_blob;

// The quorate_str of text that ends with a zero.
#define QUORATE_STR(text) quorate_typed_str(quorate_string(text))

// The two arguments for printf's "%.*s". It evaluates `str` twice.
#define QUORATE_PRINT(str) (int)(str).size, (str).data

// Initializers for a field that is nullable or has a default. Without one it gets its default.
#ifdef __cplusplus
#define QUORATE_SOME(...) {{}, 1, __VA_ARGS__}
#else
#define QUORATE_SOME(...) {.state = 1, .if_given = __VA_ARGS__}
#endif
#define QUORATE_NONE {.state = -1}

// Assigns to such a field.
#define QUORATE_PUT(field, ...) ((void)((field).state = 1, (field).if_given = (__VA_ARGS__)))

// The rest is for generated code.

// A bare zero would look like a member that is left out, so the compiler must object to it. If
// gcc's warnings are off, any other bare value lands in `guard`, and quorate_typed_given refuses
// it.
#if defined(__cplusplus)
enum quorate_wrap_it_in_QUORATE_SOME : uintptr_t {};
#define QUORATE_GUARD quorate_wrap_it_in_QUORATE_SOME guard
#elif defined(__clang__)
#define QUORATE_GUARD                                                                              \
    __extension__ int wrap_it_in_QUORATE_SOME[0];                                                  \
    const void *guard
#else
// It holds for the rest of the application's file, so it must not be an error.
#pragma GCC diagnostic warning "-Wmissing-braces"
#define QUORATE_GUARD const struct quorate_wrap_it_in_QUORATE_SOME *guard
#endif

#define QUORATE_OPTIONAL(type)                                                                     \
    struct {                                                                                       \
        QUORATE_GUARD;                                                                             \
        int state;                                                                                 \
        type if_given;                                                                             \
    }

#define QUORATE_INLINE static inline __attribute__((unused))
#define QUORATE_OUTLINE static __attribute__((noinline, unused))

QUORATE_INLINE quorate_str quorate_typed_str(quorate_value value) {
    quorate_str made = {value.size, value.as.text};
    return made;
}

QUORATE_INLINE quorate_blob quorate_typed_blob(quorate_value value) {
    quorate_blob made = {value.size, value.as.bytes};
    return made;
}

// Images are unaligned and little-endian, but autoids are big-endian.
QUORATE_INLINE uint64_t quorate_typed_load(const quorate_record *record, size_t at, size_t size) {
    uint64_t number = 0;
    memcpy(&number, record->bytes + at, size);
    return __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? __builtin_bswap64(number) : number;
}

QUORATE_INLINE uint64_t quorate_typed_autoid(const quorate_record *record, size_t at) {
    return __builtin_bswap64(quorate_typed_load(record, at, 8));
}

QUORATE_INLINE float quorate_typed_float(const quorate_record *record, size_t at) {
    uint32_t bits = quorate_typed_load(record, at, 4) & UINT32_MAX;
    float number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

QUORATE_INLINE double quorate_typed_double(const quorate_record *record, size_t at) {
    uint64_t bits = quorate_typed_load(record, at, 8);
    double number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

// An application linked with -Ofast would convert a subnormal float to zero, in both directions.
QUORATE_INLINE double quorate_typed_widen(float number) {
    uint32_t bits;
    memcpy(&bits, &number, sizeof bits);
    if (bits & 0x7F800000 || !(bits & 0x7FFFFF)) return (double)number;
    return (bits & 0x7FFFFF) * (bits >> 31 ? -1.0 : 1.0) * (double)__FLT_DENORM_MIN__;
}

QUORATE_INLINE float quorate_typed_narrow(double number) {
    double size = __builtin_fabs(number);
    uint32_t bits;
    float tiny;
    if (!(__builtin_isgreater(size, 0.0) && size < (double)__FLT_MIN__)) return (float)number;
    bits = (uint32_t)(size / (double)__FLT_DENORM_MIN__) | (number < 0 ? 0x80000000 : 0);
    memcpy(&tiny, &bits, sizeof tiny);
    return tiny;
}

// The variable field whose end is noted at `at`. All but the first start at the end before.
QUORATE_INLINE quorate_value quorate_typed_span(const quorate_record *record, size_t header,
                                                size_t at, bool is_first) {
    size_t start = is_first ? 0 : quorate_typed_load(record, at - 4, 4) & UINT32_MAX;
    size_t end = quorate_typed_load(record, at, 4) & UINT32_MAX;
    return quorate_bytes(record->bytes + header + start, end - start);
}

// Whether the caller's type, of `size` bytes, holds a value exactly. The field may be wider now.
QUORATE_INLINE bool quorate_typed_fits(const quorate_value *value, uint32_t kind, size_t size) {
    if (kind == QUORATE_SIGNED || kind == QUORATE_UNSIGNED) {
        uint64_t most = UINT64_MAX >> (64 - 8 * size + (kind == QUORATE_SIGNED));
        if (value->kind == QUORATE_SIGNED && value->as.i < 0)
            return kind == QUORATE_SIGNED && ~value->as.u <= most;
        return (value->kind == QUORATE_SIGNED || value->kind == QUORATE_UNSIGNED) &&
               value->as.u <= most;
    }
    if (value->kind != kind) return false;
    return kind != QUORATE_DOUBLE || size == 8 ||
           !__builtin_islessgreater(quorate_typed_widen(quorate_typed_narrow(value->as.d)),
                                    value->as.d);
}

// QUORATE_NOT_FOUND for a null that the application expects. Without success the value is zero.
QUORATE_OUTLINE int quorate_typed_get(const quorate_record *record, const char *path,
                                      const size_t *at, size_t count, uint32_t kind, size_t size,
                                      bool nullable, quorate_value *value) {
    char message[512];
    int result = quorate_get_at(record, path, at, count, value);
    bool is_null = value->kind == QUORATE_NULL;
    if (result == QUORATE_OK && quorate_typed_fits(value, kind, size)) return result;
    memset(value, 0, sizeof *value);
    if (kind == QUORATE_TEXT || kind == QUORATE_BYTES) value->as.text = "";
    if (result != QUORATE_OK) return result;
    if (is_null && nullable) return QUORATE_NOT_FOUND;
    snprintf(message, sizeof message,
             "%.300s holds %s that this application's older schema does not allow; nothing was "
             "changed. Rebuild the application with the current schema",
             path, is_null ? "a null" : "a value");
    return quorate_fail(NULL, QUORATE_BAD_VALUE, message);
}

// For getters without a result: what a caller computes from a false zero must not be stored.
QUORATE_OUTLINE quorate_value quorate_typed_read(const quorate_record *record, const char *path,
                                                 const size_t *at, size_t count, uint32_t kind,
                                                 size_t size, bool nullable) {
    quorate_value value;
    int result = quorate_typed_get(record, path, at, count, kind, size, nullable, &value);
    quorate_con *con = record ? record->con : NULL;
    if (record && !con) memcpy(&con, &record->bytes, sizeof con);
    if (result < 0) quorate_fail(con, result, quorate_message());
    return value;
}

QUORATE_INLINE int quorate_typed_no_pointer(void) {
    return quorate_fail(NULL, QUORATE_MISUSE, "a pointer to values is null; nothing was changed");
}

// The memory for the lists and structs of one write, and the error in making them.
typedef struct quorate_arena {
    quorate_field *blocks; // each begins with a link to the one before
    int result;
} quorate_arena;

// Room for `count` fields or values that are made of `source`. Null after an error.
QUORATE_INLINE void *quorate_typed_room(quorate_arena *arena, const void *source, size_t count) {
    quorate_field *block;
    if (!source)
        arena->result = quorate_typed_no_pointer();
    else if (count > 64u << 20)
        arena->result =
            quorate_fail(NULL, QUORATE_TOO_LARGE,
                         "a list has more items than a record holds; nothing was changed");
    if (arena->result != QUORATE_OK) return NULL;
    block = (quorate_field *)malloc((count + 1) * sizeof *block);
    if (!block) {
        arena->result = quorate_fail(NULL, QUORATE_SYSTEM, "malloc failed; nothing was changed");
        return NULL;
    }
    memcpy(block, &arena->blocks, sizeof(void *));
    arena->blocks = block;
    return block + 1;
}

// Frees the memory, and gives the result.
QUORATE_INLINE int quorate_typed_end(quorate_arena *arena) {
    while (arena->blocks) {
        quorate_field *block = arena->blocks;
        memcpy(&arena->blocks, block, sizeof(void *));
        free(block);
    }
    return arena->result;
}

QUORATE_INLINE bool quorate_typed_given(quorate_arena *arena, const void *guard, int state) {
    if (guard)
        arena->result = quorate_fail(
            NULL, QUORATE_MISUSE,
            "a field that is nullable or has a default got a bare value; nothing was changed. "
            "Wrap it in QUORATE_SOME");
    return state != 0;
}

#endif
