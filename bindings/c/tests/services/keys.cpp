// Keys reach folders and backups, and one without a use is refused.

#include <fstream>
#include <quorate.hpp>

#include "check.h"

static const char *SCHEMA = "declare database test; class T { string text; };";

// Opens or restores, and closes.
static int attempt(const quorate::Options &options, const char *backup = nullptr) {
    quorate_db *db;
    int result = backup ? quorate_restore("test", &backup, 1, options.raw(), &db)
                        : quorate_open("test", SCHEMA, options.raw(), &db);
    return result ? result : quorate_close(db);
}

int main() {
    using quorate::Options;
    const std::string first(64, 'a'), second(64, 'b');
    const char *key = first.c_str(), *other = second.c_str();
    std::ofstream("key") << other << "\n";
    {
        quorate::Database db("test", SCHEMA, Options().set("folder", "a").set("key", key));
        OK(quorate_backup(db.raw(), "same", 0, nullptr));
        OK(quorate_backup_with_key(db.raw(), "own", 0, other, nullptr));
        EQUAL(quorate_backup_with_key(db.raw(), "none", 0, nullptr, nullptr), QUORATE_MISUSE);
        OK(quorate_backup(quorate::Database("plain", SCHEMA).raw(), "plain", 0, nullptr));
    }
    EQUAL(attempt(Options().set("key", key)), QUORATE_BAD_OPTION);
    EQUAL(attempt(Options().set("key", key), "plain"), QUORATE_BAD_OPTION);
    EQUAL(attempt(Options().set("folder", "a").set("former_key", key)), QUORATE_BAD_OPTION);
    EQUAL(attempt(Options().set("folder", "a").set("key", other)), QUORATE_NOT_OPENED);
    OK(attempt(Options().set("folder", "a").set("key_file", "key").set("former_key", key)));
    OK(attempt(Options().set("folder", "a").set("key", other)));
    EQUAL(attempt(Options(), "same"), QUORATE_NOT_OPENED);
    OK(attempt(Options().set("key", key), "same"));
    OK(attempt(Options().set("folder", "b").set("key", key).set("former_key_file", "key"), "own"));
    OK(attempt(Options().set("folder", "b").set("key", key)));
}
