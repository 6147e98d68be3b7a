// Lifetimes, exceptions and ranges in C++, on the schema of the samples.

#include <algorithm>

#include "check.h"
#include "depot.hpp"

#define THROWS(call, Type)                                                                         \
    try {                                                                                          \
        call;                                                                                      \
        CHECK(false);                                                                              \
    } catch (const Type &) {                                                                       \
    }

using depot::Part;

template <class Range> std::string names(const Range &range) {
    std::string all;
    for (const Part &part : range) all += part.name();
    return all;
}

static void ranges(const quorate::Transaction &tx) {
    auto index = Part::by_name(tx);
    CHECK(names(index) == "abc" && names(index.reversed()) == "cba");
    CHECK(names(index.range("b", {})) == "bc");
    CHECK(names(index.range({}, std::string("c"), QUORATE_EXCLUDE_HIGH).reversed()) == "ba");
    CHECK(names(index.match("x").reversed()).empty());
    for (const auto &all : {index.match(), index.reversed()})
        CHECK(all.begin() != all.end() && names(all).size() == 3);
    auto is_c = [](const Part &part) { return part.name() == "c"; };
    EQUAL(std::distance(index.begin(), std::find_if(index.begin(), index.end(), is_c)), 2);
    EQUAL(names(Part::scan(tx)).size(), 3);
    THROWS(Part::by_number(tx).find((1ll << 32) + 1), quorate::BadValue);
}

static void errors(quorate::Connection &con) {
    auto throwing = [](auto &tx) {
        Part::insert(tx, {9, "z"});
        throw 5;
    };
    THROWS(con.transact(throwing), int);
    THROWS(con.transact([](auto &tx) { Part::insert(tx, {1}); }), quorate::Duplicate);
    THROWS(con.transact([](auto &tx) { tx.commit(); }), quorate::Misuse);
    THROWS(quorate::Options().set("colour", "red"), quorate::ErrorOf<QUORATE_BAD_OPTION>);
    THROWS(quorate::check(QUORATE_CONSTRAINT), quorate::ErrorOf<QUORATE_CONSTRAINT>);
    auto tx = con.write();
    Part part = *Part::by_number(tx).find(1);
    THROWS(part.set_name("\xff"), quorate::BadValue);
    THROWS(part.deliveries()[0], quorate::BadValue);
    THROWS(part.deliveries().erase(0), quorate::BadValue);
    THROWS(part.set_pack(70000), quorate::BadValue);
    THROWS(part.set_pack(-1), quorate::BadValue);
    part.remove();
    THROWS(part.stock(), quorate::Gone);
    tx.rollback();
    THROWS(part.stock(), quorate::NoTransaction);
    THROWS(Part::scan(tx), quorate::NoTransaction);

    // An object whose commit has failed must not end the next transaction.
    auto spoiled = con.write();
    quorate_fail(con.raw(), QUORATE_MISUSE, "spoiled");
    THROWS(spoiled.commit(), quorate::Misuse);
    auto next = con.write();
    spoiled.rollback();
    next.commit();
}

using Bytes = quorate::typed::String<QUORATE_BYTES>::Given;
static_assert(std::is_convertible_v<std::string, Bytes> && !std::is_convertible_v<char *, Bytes>);
static_assert(quorate::has_view<std::vector<std::optional<std::string_view>>>);
static_assert(!quorate::has_view<std::pair<std::string, int>>);

static void changes(const quorate::Database &db) {
    quorate::Feed feed = db.subscribe({"Part"}, QUORATE_STATE_FIRST);
    CHECK(feed.fd() >= 0);
    CHECK(names(Part::by_name(feed.next().state())) == "abc");
    EQUAL(feed.next(0).result, QUORATE_PENDING);
    db.connect().transact([](auto &tx) { Part::insert(tx, {4, "d"}); });
    quorate::Change change = feed.next();
    CHECK(!change.before<Part>() && change.after<Part>()->name() == "d");
    CHECK(change.after<Part>()->deliveries().empty());
    CHECK(!feed.next(0).after<Part>());
}

int main() {
    depot::open().connect(); // closes again, so the name is free
    auto db = depot::open();
    auto con = db.connect(), other = db.connect();
    con.transact([](auto &tx) {
        for (auto &values : {Part::Values{1, "b"}, {2, "a"}, {3, "c"}}) Part::insert(tx, values);
    });
    int runs = 0;
    auto count = [](auto &tx) {
        Part part = *Part::by_number(tx).find(1);
        part.set_stock(part.stock() + 1);
        return std::make_unique<int>(part.stock());
    };
    auto stock = con.transact([&](auto &tx) {
        if (runs++ == 0) other.transact(count);
        return count(tx);
    });
    CHECK(runs == 2 && *stock == 2);
    errors(con);
    ranges(con.read());
    changes(db);
}
