// Records, lists and indexes, for the C++ of `quorate schema compile`.
//
// A `Codec` stands for a type of the schema. Getters give its `View`, setters take its `Given`, and
// the struct `Values` holds its `Owned`. Views are valid until their transaction ends.

#ifndef QUORATE_TYPED_HPP
#define QUORATE_TYPED_HPP

#include <ctime>
#include <initializer_list>
#include <iterator>
#include <tuple>
#include <vector>

#include "quorate.hpp"
#include "quorate_typed.h"

// gcc compares the parameters of templates with the application's later globals, such as `con`.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"

namespace quorate {

// Names a record beyond its transaction. An empty one names none.
template <class Class> struct Handle {
    quorate_handle raw{};

    explicit operator bool() const noexcept { return raw.id || raw.creation; }
    bool operator==(const Handle &other) const noexcept {
        return raw.id == other.raw.id && raw.creation == other.raw.creation &&
               raw.scope == other.raw.scope;
    }
    bool operator!=(const Handle &other) const noexcept { return !(*this == other); }

    // Makes the handle of a new record permanent, right after its commit. See quorate_resolve.
    bool resolve(const Connection &con) {
        return check(quorate_resolve(con.raw(), &raw)) == QUORATE_OK;
    }
};

// The base of each generated class. Like a pointer, it can write even if it is const.
template <class Class> class Record {
  public:
    explicit Record(const quorate_record &found) noexcept : quorate_raw(found) {}
    const quorate_record *raw() const noexcept { return &quorate_raw; }
    Handle<Class> handle() const noexcept { return {quorate_raw.handle}; }
    void remove() const { check(quorate_delete(&quorate_raw)); }

  protected:
    quorate_record quorate_raw;
};

template <class Codec> class List;

namespace typed {

/// The value of the default `now`: whole seconds since 1970, in nanoseconds.
inline int64_t now() { return static_cast<int64_t>(std::time(nullptr)) * 1000000000; }

class Arena {
  public:
    Arena() = default;
    Arena(const Arena &) = delete;
    Arena &operator=(const Arena &) = delete;
    ~Arena() { quorate_typed_end(&raw_); }

    template <class Item> Item *room(size_t count) {
        void *all = quorate_typed_room(&raw_, this, count);
        if (!all) raise_error(raw_.result);
        return static_cast<Item *>(all);
    }

    quorate_value members(std::initializer_list<quorate_field> given) {
        quorate_field *all = room<quorate_field>(given.size());
        std::uninitialized_copy(given.begin(), given.end(), all);
        return quorate_struct(all, given.size());
    }

  private:
    quorate_arena raw_{};
};

// A field, or something inside one.
struct Part {
    quorate_record record;
    std::string path;

    Part member(const char *name) const { return {record, path + '.' + name}; }
    Part item(size_t position) const {
        return {record, path + '[' + std::to_string(position) + ']'};
    }

    quorate_value value(uint32_t kind, size_t size, bool nullable) const {
        quorate_value got;
        check(quorate_typed_get(&record, path.c_str(), nullptr, 0, kind, size, nullable, &got));
        return got;
    }

    template <class Codec> typename Codec::View get() const {
        return Codec::decode(*this, value(Codec::kind, Codec::size, Codec::nullable));
    }

    template <class Codec> void set(typename Codec::Given given) const {
        Arena arena;
        check(quorate_set(&record, path.c_str(), Codec::encode(arena, given)));
    }
};

// Keeps inline getters small.
template <class Codec>
[[gnu::noinline]] typename Codec::View get(const quorate_record &record, const char *field) {
    return Part{record, field}.get<Codec>();
}

template <uint32_t Kind, class Read, class Kept = Read, class Taken = Read> struct Basic {
    using View = Read;
    using Owned = Kept;
    using Given = Taken;
    static constexpr uint32_t kind = Kind;
    static constexpr size_t size = 0;
    static constexpr bool nullable = false;
};

// A number for an integer field. It keeps its value, so that the library sees one that does not
// fit.
template <class Type> struct Exact {
    template <class From, class = std::enable_if_t<std::is_convertible_v<const From &, Type>>>
    Exact(const From &from) {
        if constexpr (std::is_floating_point_v<From>)
            value = quorate_double(static_cast<double>(from));
        else if constexpr (std::is_unsigned_v<From>)
            value = quorate_unsigned(from);
        else
            value = quorate_signed(static_cast<int64_t>(from));
    }
    quorate_value value;
};

template <class Type, uint32_t Kind> struct Number : Basic<Kind, Type> {
    static constexpr bool is_integer = std::is_integral_v<Type> && Kind != QUORATE_BOOLEAN;
    using Given = std::conditional_t<is_integer, Exact<Type>, Type>;
    static constexpr size_t size = sizeof(Type);

    static Type decode(const Part &, const quorate_value &value) {
        if constexpr (std::is_same_v<Type, float>)
            return quorate_typed_narrow(value.as.d);
        else if constexpr (Kind == QUORATE_DOUBLE)
            return static_cast<Type>(value.as.d);
        else
            return static_cast<Type>(value.as.i);
    }

    template <class From> static quorate_value encode(Arena &, From from) {
        static_assert(std::is_convertible_v<From, Given>, "the field has another type");
        if constexpr (Kind == QUORATE_BOOLEAN)
            return quorate_boolean(from);
        else if constexpr (Kind == QUORATE_DOUBLE && std::is_same_v<From, float>)
            return quorate_double(quorate_typed_widen(from));
        else if constexpr (Kind == QUORATE_DOUBLE)
            return quorate_double(static_cast<double>(from));
        else if constexpr (is_integer)
            return Given(from).value;
        else
            return quorate_signed(static_cast<int64_t>(from));
    }
};

inline std::string_view view(const quorate_value &value) { return {value.as.text, value.size}; }

// A string_view that is not made of a bare pointer, which would end at the first zero.
struct Bytes : std::string_view {
    Bytes(std::string_view all = {}) : std::string_view(all) {}
    Bytes(const std::string &all) : std::string_view(all) {}
    Bytes(const void *first, size_t count)
        : std::string_view(static_cast<const char *>(first), count) {}
    Bytes(const void *) = delete; // write {pointer, size}
};

template <uint32_t Kind> struct String : Basic<Kind, std::string_view, std::string> {
    using Given = std::conditional_t<Kind == QUORATE_TEXT, std::string_view, Bytes>;
    static std::string_view decode(const Part &, const quorate_value &value) { return view(value); }
    static quorate_value encode(Arena &, Given from) {
        return Kind == QUORATE_TEXT ? quorate_text(from.data(), from.size())
                                    : quorate_bytes(from.data(), from.size());
    }
};

template <class Class> struct Ref : Basic<QUORATE_REF, Handle<Class>> {
    static constexpr bool nullable = true;
    static Handle<Class> decode(const Part &, const quorate_value &value) {
        return {value.as.handle};
    }
    static quorate_value encode(Arena &, Handle<Class> from) { return quorate_ref(from.raw); }
};

template <class Type, class Values = typename Type::Values>
struct Struct : Basic<QUORATE_STRUCT, Type, Values, const Values &> {
    static Type decode(const Part &part, const quorate_value &) { return Type{part}; }
    static quorate_value encode(Arena &arena, const Values &from) {
        return from.quorate_encode(arena);
    }
};

template <class Codec, class Items = std::vector<typename Codec::Owned>>
struct Vector : Basic<QUORATE_LIST, List<Codec>, Items, const Items &> {
    static List<Codec> decode(const Part &part, const quorate_value &) { return List<Codec>(part); }
    static quorate_value encode(Arena &arena, const Items &from) {
        quorate_value *all = arena.room<quorate_value>(from.size());
        for (size_t i = 0; i < from.size(); i++) all[i] = Codec::encode(arena, from[i]);
        return quorate_list(all, from.size());
    }
};

template <class Codec>
struct Optional
    : Basic<Codec::kind, std::optional<typename Codec::View>, std::optional<typename Codec::Owned>,
            const std::optional<std::decay_t<typename Codec::Given>> &> {
    static constexpr size_t size = Codec::size;
    static constexpr bool nullable = true;

    static std::optional<typename Codec::View> decode(const Part &part,
                                                      const quorate_value &value) {
        if (value.kind == QUORATE_NULL) return std::nullopt;
        return Codec::decode(part, value);
    }
    template <class From>
    static quorate_value encode(Arena &arena, const std::optional<From> &from) {
        return from ? Codec::encode(arena, *from) : quorate_null();
    }
};

// The record that a call of the library fills, if there is one.
template <class Class, class Function, class... Arguments>
inline std::optional<Class> found(Function function, Arguments... arguments) {
    quorate_record record;
    if (check(function(arguments..., &record)) != QUORATE_OK) return std::nullopt;
    return Class(record);
}

template <class Class>
Class insert(const Transaction &tx, const char *name, const typename Class::Values &values) {
    Arena arena;
    quorate_value all = values.quorate_encode(arena);
    return found<Class>(quorate_insert, tx.raw(), name, all.as.members, all.size).value();
}

// Goes through the results of `source.next()`.
template <class Item, class Source> class Iterator {
  public:
    using iterator_category = std::input_iterator_tag;
    using value_type = Item;
    using difference_type = std::ptrdiff_t;
    using pointer = const Item *;
    using reference = const Item &;

    Iterator() = default;
    Iterator(Source source, std::optional<Item> first)
        : source_(std::move(source)), item_(std::move(first)) {}
    reference operator*() const { return item_.value(); }
    pointer operator->() const { return &item_.value(); }
    Iterator &operator++() {
        item_ = source_.next();
        steps_++;
        return *this;
    }
    Iterator operator++(int) {
        Iterator old = *this;
        ++*this;
        return old;
    }
    bool operator==(const Iterator &other) const {
        return !item_ == !other.item_ && (!item_ || steps_ == other.steps_);
    }
    bool operator!=(const Iterator &other) const { return !(*this == other); }

  private:
    Source source_{};
    std::optional<Item> item_;
    size_t steps_ = 0;
};

} // namespace typed

// A vector or array in a record. Each change takes as long as writing the whole list.
template <class Codec> class List {
    using View = typename Codec::View;
    using Given = typename Codec::Given;

    struct Walk {
        typed::Part list;
        size_t position, count;
        std::optional<View> next() {
            if (position == count) return std::nullopt;
            return list.item(position++).template get<Codec>();
        }
    };

  public:
    explicit List(typed::Part part) : part_(std::move(part)) {}
    size_t size() const { return part_.value(QUORATE_LIST, 0, false).size; }
    bool empty() const { return size() == 0; }
    View operator[](size_t position) const { return part_.item(position).template get<Codec>(); }
    void set(size_t position, Given item) const { part_.item(position).template set<Codec>(item); }
    void push_back(Given item) const { insert(SIZE_MAX, item); }
    void insert(size_t position, Given item) const {
        typed::Arena arena;
        quorate_value made = Codec::encode(arena, item);
        check(quorate_splice(&part_.record, part_.path.c_str(), nullptr, 0, position, 0, &made, 1));
    }
    void erase(size_t position) const {
        check(
            quorate_splice(&part_.record, part_.path.c_str(), nullptr, 0, position, 1, nullptr, 0));
    }
    typed::Iterator<View, Walk> begin() const {
        Walk walk{part_, 0, size()};
        std::optional<View> first = walk.next();
        return {std::move(walk), std::move(first)};
    }
    typed::Iterator<View, Walk> end() const { return {}; }

  private:
    typed::Part part_;
};

// Records for one pass of a range `for`, or step by step. A copy is the same cursor.
template <class Class> class Cursor {
    struct Open {
        quorate_cursor raw{};
        std::optional<Class> shown; // by an iterator, which has not yet gone past it
        ~Open() { quorate_cursor_close(&raw); }
    };

    struct Walk {
        Cursor cursor;
        std::optional<Class> next() {
            std::optional<Class> record = cursor.next();
            return cursor.open_->shown = record;
        }
    };

  public:
    // `function` is one of the library's that open a cursor.
    template <class Function, class... Arguments>
    static Cursor open(Function function, Arguments... arguments) {
        Cursor made;
        made.open_ = std::make_shared<Open>();
        check(function(arguments..., &made.open_->raw));
        return made;
    }

    const quorate_cursor *raw() const noexcept { return open_ ? &open_->raw : nullptr; }

    // The same records of a tree index, from the last to the first.
    Cursor reversed() const {
        Cursor made = *this;
        made.step_ = quorate_cursor_last;
        return made;
    }

    std::optional<Class> next() {
        auto step = step_;
        if (open_) open_->shown.reset();
        if (step == quorate_cursor_last) step_ = quorate_cursor_prev;
        return typed::found<Class>(step, raw());
    }

    // After `nearest`: the distance of the last record.
    double distance() const {
        double measured;
        check(quorate_cursor_distance(raw(), &measured));
        return measured;
    }

    typed::Iterator<Class, Walk> begin() const {
        Walk walk{*this};
        bool goes_on = open_ && open_->shown && step_ != quorate_cursor_last;
        std::optional<Class> first = goes_on ? open_->shown : walk.next();
        return {std::move(walk), first};
    }
    typed::Iterator<Class, Walk> end() const { return {}; }

  private:
    std::shared_ptr<Open> open_;
    int (*step_)(const quorate_cursor *, quorate_record *) = quorate_cursor_next;
};

// An index in a transaction. A range `for` goes through all of it.
template <class Class, class... Codecs> class Index {
  public:
    // Leading parts of a key; `std::nullopt` is a null. It borrows text, so use it as an argument.
    class Key {
      public:
        template <class... Parts> Key(const Parts &...parts) : count_(sizeof...(Parts)) {
            static_assert(sizeof...(Parts) <= sizeof...(Codecs), "the key has too many parts");
            fill<0>(parts...);
        }

      private:
        friend Index;
        template <size_t> void fill() {}
        template <size_t At, class First, class... Rest>
        void fill(const First &first, const Rest &...rest) {
            values_[At] = encode<std::tuple_element_t<At, std::tuple<Codecs...>>>(first);
            fill<At + 1>(rest...);
        }
        template <class> static quorate_value encode(std::nullopt_t) { return quorate_null(); }
        template <class Codec, class From> quorate_value encode(const std::optional<From> &from) {
            return from ? encode<Codec>(*from) : quorate_null();
        }
        template <class Codec, class From> quorate_value encode(const From &from) {
            if constexpr (Codec::kind == QUORATE_LIST) {
                return Codec::encode(items_, from);
            } else {
                typed::Arena unused;
                return Codec::encode(unused, from);
            }
        }

        quorate_value values_[sizeof...(Codecs)]{};
        size_t count_;
        std::conditional_t<((Codecs::kind == QUORATE_LIST) || ...), typed::Arena, std::tuple<>>
            items_;
    };

    Index(const Transaction &tx, const quorate_index &index) : con_(tx.raw()), index_(&index) {}
    const quorate_index *raw() const noexcept { return index_; }

    // The first record with this key.
    template <class... Parts> std::optional<Class> find(const Parts &...parts) const {
        static_assert(sizeof...(Parts) == sizeof...(Codecs), "find needs a complete key");
        return typed::found<Class>(quorate_find, con_, index_, Key(parts...).values_,
                                   sizeof...(Parts));
    }

    // All records with this key, or in a tree with these leading parts.
    template <class... Parts> Cursor<Class> match(const Parts &...parts) const {
        return prefix(Key(parts...), 0);
    }

    // The same, but the last part is the beginning of a text.
    template <class... Parts> Cursor<Class> starts_with(const Parts &...parts) const {
        return prefix(Key(parts...), QUORATE_TEXT_PREFIX);
    }

    // The record with the longest key that this one begins with. See quorate_longest_prefix.
    template <class... Parts> std::optional<Class> longest_prefix(const Parts &...parts) const {
        return typed::found<Class>(quorate_longest_prefix, con_, index_, Key(parts...).values_,
                                   sizeof...(Parts));
    }

    // All records with such keys, the longest first.
    template <class... Parts> Cursor<Class> prefixes_of(const Parts &...parts) const {
        return Cursor<Class>::open(quorate_prefixes_of, con_, index_, Key(parts...).values_,
                                   sizeof...(Parts));
    }

    // See quorate_range. `{}` leaves a side open.
    Cursor<Class> range(const Key &low, const Key &high, uint32_t flags = 0) const {
        return Cursor<Class>::open(quorate_range, con_, index_, low.values_, low.count_,
                                   high.values_, high.count_, flags);
    }

    Cursor<Class> reversed() const { return match().reversed(); }
    auto begin() const { return match().begin(); }
    auto end() const { return Cursor<Class>().end(); }

  private:
    Cursor<Class> prefix(const Key &key, uint32_t flags) const {
        return Cursor<Class>::open(quorate_prefix, con_, index_, key.values_, key.count_, flags);
    }

    quorate_con *con_;
    const quorate_index *index_;
};

// A spatial index in a transaction. An area is `{x0, y0, x1, y1}`. See quorate_overlapping.
template <class Class> class SpatialIndex {
  public:
    SpatialIndex(const Transaction &tx, const quorate_index &index)
        : con_(tx.raw()), index_(&index) {}
    const quorate_index *raw() const noexcept { return index_; }

    Cursor<Class> overlapping(const quorate_rect &area) const {
        return Cursor<Class>::open(quorate_overlapping, con_, index_, area);
    }
    Cursor<Class> within(const quorate_rect &area) const {
        return Cursor<Class>::open(quorate_within, con_, index_, area);
    }
    Cursor<Class> containing(const quorate_rect &area) const {
        return Cursor<Class>::open(quorate_containing, con_, index_, area);
    }
    Cursor<Class> nearest(double x, double y) const {
        return Cursor<Class>::open(quorate_nearest, con_, index_, x, y);
    }

  private:
    quorate_con *con_;
    const quorate_index *index_;
};

} // namespace quorate

#pragma GCC diagnostic pop

#endif
