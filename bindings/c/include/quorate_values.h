// The inline part of quorate.h, which includes this file.

#ifndef QUORATE_VALUES_H
#define QUORATE_VALUES_H

#include <string.h>

#include "quorate.h"

static inline quorate_value quorate_of_kind(uint32_t kind, size_t size) {
    quorate_value made = {kind, size, {0}};
    return made;
}

static inline quorate_value quorate_null(void) { return quorate_of_kind(QUORATE_NULL, 0); }

static inline quorate_value quorate_boolean(int truth) {
    quorate_value made = quorate_of_kind(QUORATE_BOOLEAN, 0);
    made.as.u = truth != 0;
    return made;
}

static inline quorate_value quorate_signed(int64_t number) {
    quorate_value made = quorate_of_kind(QUORATE_SIGNED, 0);
    made.as.i = number;
    return made;
}

static inline quorate_value quorate_unsigned(uint64_t number) {
    quorate_value made = quorate_of_kind(QUORATE_UNSIGNED, 0);
    made.as.u = number;
    return made;
}

static inline quorate_value quorate_double(double number) {
    quorate_value made = quorate_of_kind(QUORATE_DOUBLE, 0);
    made.as.d = number;
    return made;
}

static inline quorate_value quorate_text(const char *text, size_t size) {
    quorate_value made = quorate_of_kind(QUORATE_TEXT, size);
    made.as.text = text;
    return made;
}

// Text that ends with a zero. The function that gets the value refuses a null pointer.
static inline quorate_value quorate_string(const char *text) {
    return quorate_text(text, text ? strlen(text) : 1);
}

static inline quorate_value quorate_bytes(const void *bytes, size_t size) {
    quorate_value made = quorate_of_kind(QUORATE_BYTES, size);
    made.as.bytes = bytes;
    return made;
}

static inline quorate_value quorate_ref(quorate_handle handle) {
    quorate_value made = quorate_of_kind(QUORATE_REF, 0);
    made.as.handle = handle;
    return made;
}

static inline quorate_value quorate_list(const quorate_value *items, size_t count) {
    quorate_value made = quorate_of_kind(QUORATE_LIST, count);
    made.as.items = items;
    return made;
}

static inline quorate_value quorate_struct(const quorate_field *members, size_t count) {
    quorate_value made = quorate_of_kind(QUORATE_STRUCT, count);
    made.as.members = members;
    return made;
}

// For generated code: true if record->bytes are valid, current, and have this layout. A connection
// begins with its stamp, which stays readable after quorate_disconnect.
static inline int quorate_in_place(const quorate_record *record, uint64_t layout) {
    return record && record->layout == layout &&
           memcmp(record->con, &record->stamp, sizeof record->stamp) == 0;
}

#endif
