// The frame for the calls that examples/random_calls writes.

#include "check.h"
#include "r.hpp"

static quorate::Connection con = r::open().connect();
static std::optional<quorate::Transaction> tx;
static quorate::Handle<r::T> targets[3];
static std::optional<r::K> k;
static quorate::Cursor<r::K> cursor;

template <class List> auto walked(const List &list) {
    return std::distance(list.begin(), list.end());
}

static bool find(uint32_t key) { return (k = r::K::by_k(*tx).find(key)).has_value(); }

static int next() {
    auto found = cursor.next();
    return found ? int(found->k()) : -1;
}

static void restart(bool commits) {
    if (commits) tx->commit();
    tx.reset();
    tx.emplace(con.write());
}

int main() {
    for (int i = 0; i < 2; i++) {
        targets[i] = con.transact([](auto &own) { return r::T::insert(own, {}).handle(); });
        CHECK(targets[i].resolve(con));
        EQUAL(r::T::from_handle(con.read(), targets[i])->autoid(), i + 1);
    }
    restart(false);
#include "calls.hpp"
}
