// Quorate for C++17: objects that own those of quorate.h, and exceptions for its errors. The rules
// at the head of quorate.h hold here too, and `raw()` gives the C object for its other functions.
// The manual's page is guides/cpp.md.

#ifndef QUORATE_HPP
#define QUORATE_HPP

#include <exception>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "quorate.h"

// gcc compares the parameters of templates with the application's later globals, such as `con`.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"

namespace quorate {

// Any error. `code()` is a negative result of quorate.h.
class Error : public std::runtime_error {
  public:
    Error(int result, const char *message) : std::runtime_error(message), code_(result) {}
    int code() const noexcept { return code_; }

  private:
    int code_;
};

// The error with one result, as in `catch (const quorate::ErrorOf<QUORATE_EXPIRED> &)`.
template <int Result> struct ErrorOf : Error {
    explicit ErrorOf(const char *message) : Error(Result, message) {}
};

using BadValue = ErrorOf<QUORATE_BAD_VALUE>;
using Conflict = ErrorOf<QUORATE_CONFLICT>;
using Duplicate = ErrorOf<QUORATE_DUPLICATE>;
using Full = ErrorOf<QUORATE_FULL>;
using Gone = ErrorOf<QUORATE_GONE>;
using InDoubt = ErrorOf<QUORATE_IN_DOUBT>;
using Misuse = ErrorOf<QUORATE_MISUSE>;
using NoQuorum = ErrorOf<QUORATE_NO_QUORUM>;
using NoTransaction = ErrorOf<QUORATE_NO_TRANSACTION>;

// Throws the exception for a result, with the thread's last message.
template <int Known = -1> [[noreturn, gnu::cold]] void raise_error(int result) {
    if (result == Known) throw ErrorOf<Known>(quorate_message());
    if constexpr (Known > -64) // beyond the last result, so that new ones need no change here
        raise_error<Known - 1>(result);
    else
        throw Error(result, quorate_message());
}

// Gives the result of a function of quorate.h, or throws if it is an error.
inline int check(int result) {
    if (result < 0) raise_error(result);
    return result;
}

// A new object of the library, which `close` ends. It keeps its `parent` open until then.
template <class Raw, class Function, class... Arguments>
std::shared_ptr<Raw> own(int (*close)(Raw *), std::shared_ptr<void> parent, Function make,
                         Arguments... arguments) {
    Raw *made = nullptr;
    check(make(arguments..., &made));
    return {made, [close, kept = std::move(parent)](Raw *raw) { close(raw); }};
}

// How a database is opened.
class Options {
  public:
    Options() : raw_(own(quorate_options_free, nullptr, quorate_options_new)) {}
    Options(Options &&) = default;
    Options &operator=(Options &&) = default;
    quorate_options *raw() const noexcept { return raw_.get(); }

    Options &set(const std::string &name, const std::string &value) {
        check(quorate_options_set(raw(), name.c_str(), value.c_str()));
        return *this;
    }

    Options &node(const std::string &address, uint32_t rank = 1) {
        check(quorate_options_node(raw(), address.c_str(), rank));
        return *this;
    }

  private:
    friend class Database;

    // The library would take a null pointer for the defaults, and store nothing on disk.
    const quorate_options *given() const {
        if (!raw_) throw Misuse("not opened: the options object was moved from");
        return raw();
    }

    std::shared_ptr<quorate_options> raw_;
};

// A transaction. It is rolled back unless it is committed.
class Transaction {
  public:
    // The open transaction of a C connection, as in a callback. Its owner ends it.
    static Transaction borrow(quorate_con *con) noexcept { return {con, false}; }

    Transaction(Transaction &&other) noexcept
        : con_(std::exchange(other.con_, nullptr)), is_own_(other.is_own_) {}
    ~Transaction() {
        if (con_ && is_own_) quorate_rollback(con_);
    }

    quorate_con *raw() const {
        if (!con_) throw NoTransaction("the transaction has ended. Begin a new one");
        return con_;
    }

    void commit() { end(quorate_commit(raw())); }
    void commit(uint32_t flags, uint32_t limit_ms = 0) {
        end(quorate_commit_with(raw(), flags, limit_ms));
    }
    void rollback() {
        if (con_) end(quorate_rollback(con_));
    }

  private:
    friend class Connection;
    Transaction(quorate_con *con, bool is_own) noexcept : con_(con), is_own_(is_own) {}

    void end(int result) {
        // After a misuse the library's transaction may be open or not.
        if (result == QUORATE_MISUSE && is_own_) quorate_rollback(con_);
        if (result != QUORATE_MISUSE || is_own_) con_ = nullptr;
        check(result);
    }

    quorate_con *con_;
    bool is_own_;
};

// True for a string_view, also in an optional, a pair or a container.
template <class Type> inline constexpr bool has_view = false;
template <template <class...> class Outer, class... Inner>
inline constexpr bool has_view<Outer<Inner...>> =
    std::is_same_v<Outer<Inner...>, std::string_view> || (has_view<std::decay_t<Inner>> || ...);

// A connection, for one thread at a time. It must outlive its transactions.
class Connection {
  public:
    Connection(Connection &&) = default;
    Connection &operator=(Connection &&) = default;
    quorate_con *raw() const noexcept { return raw_.get(); }

    [[nodiscard]] Transaction read(uint32_t flags = 0) & { return start(QUORATE_READ | flags); }
    [[nodiscard]] Transaction write(uint32_t flags = 0) & { return start(QUORATE_WRITE | flags); }

    // Runs `body(tx)`, commits, and gives its value. After a conflict it runs `body` again. An
    // exception rolls the transaction back, and reaches the caller.
    template <class Body> auto transact(Body &&body, uint32_t flags = 0) {
        using Result = std::decay_t<std::invoke_result_t<Body &, Transaction &>>;
        if constexpr (std::is_void_v<Result>) {
            run([&](Transaction &tx) { body(tx); }, flags);
        } else {
            static_assert(!has_view<Result>,
                          "the view would end with the transaction: return a std::string");
            std::optional<Result> result;
            run([&](Transaction &tx) { result.emplace(body(tx)); }, flags);
            return std::move(result).value();
        }
    }

  private:
    friend class Database;
    explicit Connection(std::shared_ptr<quorate_con> con) : raw_(std::move(con)) {}

    Transaction start(uint32_t flags) {
        check(quorate_begin(raw(), flags));
        return {raw(), true};
    }

    template <class Body> void run(Body body, uint32_t flags) {
        struct Call {
            Body &work;
            std::exception_ptr thrown;
        } call{body, nullptr};
        quorate_body enter = [](quorate_con *con, void *context) noexcept {
            try {
                Transaction tx = Transaction::borrow(con);
                static_cast<Call *>(context)->work(tx);
                return 0;
            } catch (...) {
                static_cast<Call *>(context)->thrown = std::current_exception();
                return 100; // no result of the library
            }
        };
        int result = quorate_transact(raw(), flags, enter, &call);
        if (result != QUORATE_OK && call.thrown) std::rethrow_exception(call.thrown);
        check(result);
    }

    std::shared_ptr<quorate_con> raw_;
};

// An answer of a feed, valid until its next one.
struct Change {
    int result; // QUORATE_OK, QUORATE_PENDING, QUORATE_LAGGED or QUORATE_END
    quorate_change raw;
    bool is_expiry = false; // the delete of a record that had expired

    // Empty if there is no such record, or if it is of another class.
    template <class Class> std::optional<Class> before() const { return as<Class>(raw.before); }
    template <class Class> std::optional<Class> after() const { return as<Class>(raw.after); }

    // After QUORATE_LAGGED: the data that the next change follows.
    Transaction state() const { return Transaction::borrow(raw.state); }

  private:
    template <class Class> std::optional<Class> as(const quorate_record &record) const {
        if (!record.con || strcmp(raw.class_name, Class::quorate_class) != 0) return std::nullopt;
        return Class(record);
    }
};

// The changes of a database, in the order of their commits. It does not keep the database open.
class Feed {
  public:
    Feed(Feed &&) = default;
    Feed &operator=(Feed &&) = default;
    quorate_feed *raw() const noexcept { return raw_.get(); }

    // See quorate_feed_next.
    [[nodiscard]] Change next(int timeout_ms = -1) {
        Change change{};
        change.result = check(quorate_feed_next(raw(), timeout_ms, &change.raw));
        int is_expiry = 0;
        check(quorate_feed_is_expiry(raw(), &is_expiry));
        change.is_expiry = is_expiry != 0;
        return change;
    }

    // See quorate_feed_fd.
    int fd() {
        int descriptor = -1;
        check(quorate_feed_fd(raw(), &descriptor));
        return descriptor;
    }

  private:
    friend class Database;
    explicit Feed(std::shared_ptr<quorate_feed> feed) : raw_(std::move(feed)) {}

    std::shared_ptr<quorate_feed> raw_;
};

// An open database, for all threads. It closes with its last copy and connection.
class Database {
  public:
    Database(const std::string &name, const std::string &schema, const Options &options = {})
        : raw_(own(quorate_close, nullptr, quorate_open, name.c_str(), schema.c_str(),
                   options.given())) {}

    // A guest: see quorate_visit.
    static Database visit(const std::string &address, const Options &options = {}) {
        return Database(
            own(quorate_close, nullptr, quorate_visit, address.c_str(), options.given()));
    }

    // A worker: see quorate_attach.
    static Database attach(const std::string &name, const Options &options = {}) {
        return Database(own(quorate_close, nullptr, quorate_attach, name.c_str(), options.given()));
    }

    quorate_db *raw() const noexcept { return raw_.get(); }
    Connection connect() const {
        return Connection(own(quorate_disconnect, raw_, quorate_connect, raw()));
    }
    void stop() const { check(quorate_stop(raw())); }
    void detach() const { check(quorate_detach(raw())); }

    // See quorate_subscribe.
    Feed subscribe(const std::vector<const char *> &classes = {}, uint32_t flags = 0,
                   size_t max_bytes = 0) const {
        return Feed(own(quorate_feed_close, nullptr, quorate_subscribe, raw(), classes.data(),
                        classes.size(), flags, max_bytes));
    }

  private:
    explicit Database(std::shared_ptr<quorate_db> db) : raw_(std::move(db)) {}

    std::shared_ptr<quorate_db> raw_;
};

} // namespace quorate

#pragma GCC diagnostic pop

#endif
