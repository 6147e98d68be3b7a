// A feed tells expiry from other changes.

#include <quorate.hpp>

#include "check.h"

int main() {
    for (bool sweeps : {true, false}) {
        quorate::Database db("test",
                             "declare database test; class T { datetime at; expires<at>; };",
                             quorate::Options().set("sweeping", sweeps ? "true" : "false"));
        auto feed = db.subscribe();
        auto con = db.connect();
        con.transact([](auto &tx) { OK(quorate_insert(tx.raw(), "T", nullptr, 0, nullptr)); });
        CHECK(!feed.next(60000).is_expiry);
        CHECK(feed.next(sweeps ? 60000 : 100).is_expiry == sweeps);
        CHECK(!feed.next(0).is_expiry);
        EQUAL(quorate_feed_is_expiry(feed.raw(), nullptr), QUORATE_MISUSE);
    }
}
