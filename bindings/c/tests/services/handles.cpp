// A cache in a worker must recognise its records in the changes of a feed.

#include <quorate_typed.hpp>

#include "check.h"

int main() {
    using Handle = quorate::Handle<void>;
    quorate::Database owner("test", "declare database test; class Item { signed<8> number; };",
                            quorate::Options().set("shared", "test"));
    auto worker = quorate::Database::attach("test");
    auto feed = worker.subscribe();
    auto con = worker.connect();
    con.transact([](auto &tx) { OK(quorate_insert(tx.raw(), "Item", nullptr, 0, nullptr)); });
    Handle changed{feed.next(60000).raw.after.handle};
    auto tx = con.read();
    quorate_record found;
    OK(quorate_read(tx.raw(), "Item", changed.raw, &found));
    CHECK(changed == Handle{found.handle});
}
