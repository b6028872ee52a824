// Cairn for C++17: game rules from local memory. Linux (glibc 2.28 or later), macOS and Windows.
//
// A single-header wrapper for cairn.h, without exceptions, RTTI or macros. Use it with the types
// that `cairn codegen --lang cpp` generates. See docs/games.md.
#pragma once

#include "cairn.h"

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

// Rule sets become lowercase namespaces in here, so all SDK names start with a capital letter.
namespace cairn {

/// Internal: shares the ownership of a native evaluation, so that it is not reused while its answer is read.
class Lease {
public:
    Lease() = default;
    Lease(const Lease& other) noexcept : shared_(other.shared_) {
        if (shared_) shared_->owners.fetch_add(1, std::memory_order_relaxed);
    }
    Lease(Lease&& other) noexcept : shared_(std::exchange(other.shared_, nullptr)) {}
    Lease& operator=(Lease other) noexcept {
        std::swap(shared_, other.shared_);
        return *this;
    }
    ~Lease() {
        if (shared_ && shared_->owners.fetch_sub(1, std::memory_order_acq_rel) == 1) destroy(shared_);
    }

private:
    friend class Evaluation;
    friend class Rules;
    struct Shared {
        std::atomic<unsigned> owners{1};
        cairn_evaluation* raw = cairn_evaluation_new();
    };
    explicit Lease(Shared* shared) : shared_(shared) {}
    static Lease create() { return Lease(new Shared); }
    static void destroy(Shared* shared) {
        cairn_evaluation_free(shared->raw);
        delete shared;
    }
    /// Shares the first of `spares` that nothing else owns, or else creates one.
    template <typename Spares>
    static Lease claim(const Spares& spares) {
        for (const Lease& spare : spares) {
            unsigned alone = 1;
            if (spare.shared_ && spare.shared_->owners.compare_exchange_strong(alone, 2, std::memory_order_acquire)) {
                return Lease(spare.shared_);
            }
        }
        return create();
    }
    cairn_evaluation* get() const { return shared_ ? shared_->raw : nullptr; }

    Shared* shared_ = nullptr;
};

/// A sequence whose elements are converted on access, for use in range-based for loops.
template <typename Thing, typename Raw>
class List {
public:
    class Iterator {
    public:
        explicit Iterator(const Raw* at) : at_(at) {}
        Thing operator*() const { return Thing(*at_); }
        Iterator& operator++() {
            ++at_;
            return *this;
        }
        bool operator==(const Iterator& other) const { return at_ == other.at_; }
        bool operator!=(const Iterator& other) const { return at_ != other.at_; }

    private:
        const Raw* at_;
    };

    List(const Raw* first, std::size_t count, Lease owner = {})
        : first_(first), count_(count), owner_(std::move(owner)) {}
    std::size_t size() const { return count_; }
    bool empty() const { return count_ == 0; }
    Thing operator[](std::size_t index) const { return Thing(first_[index]); }
    Iterator begin() const { return Iterator(first_); }
    Iterator end() const { return Iterator(first_ + count_); }

private:
    const Raw* first_;
    std::size_t count_;
    Lease owner_;
};

/// A string from the rules. Valid until the next call on the handle that returned it.
struct Text : std::string_view {
    explicit Text(const cairn_text& text) : std::string_view(text.length ? text.data : "", text.length) {}
};

/// A parameter, or a value of an outcome: `raw` is a decimal times 1,000,000, milliseconds, an index.
struct Value {
    explicit Value(const cairn_value& value)
        : name(Text(value.name)), type(value.type), raw(value.raw), text(Text(value.text)) {}

    std::string_view name;
    cairn_type type;
    std::int64_t raw;
    /// The name of an enum value or the text of a symbol; otherwise empty.
    std::string_view text;
};

/// A parameter's value for one player and time.
template <typename Type>
struct Resolved {
    Type value;
    /// The override that supplied the value, or "default". Valid as long as the value's text.
    std::string_view variant;
};

/// An item dropped by a loot table.
struct Drop {
    explicit Drop(const cairn_drop& drop) : item(Text(drop.item)), count(drop.count) {}

    std::string_view item;
    std::uint32_t count;
};

/// An outcome emitted by a rule that fired. Pass it to `decode` of the type generated for its
/// label.
class Outcome {
public:
    explicit Outcome(const cairn_outcome& outcome)
        : rule(Text(outcome.rule)),
          label(Text(outcome.label)),
          broadcast(outcome.broadcast),
          values(outcome.values, outcome.value_count),
          drops(outcome.drops, outcome.drop_count) {}

    std::string_view rule;
    std::string_view label;
    /// Whether the rule uses `broadcast`. This publishes nothing.
    bool broadcast;
    List<Value, cairn_value> values;
    List<Drop, cairn_drop> drops;

    /// A map-style lookup result, for generated code.
    class Found {
    public:
        std::string_view first;
        std::int64_t second = 0;
        const Found* operator->() const { return this; }
        bool operator==(const Found& other) const { return found_ == other.found_; }
        bool operator!=(const Found& other) const { return found_ != other.found_; }

    private:
        friend class Outcome;
        bool found_ = false;
    };
    Found find(std::string_view name) const {
        Found found;
        for (const Value value : values) {
            if (value.name == name) {
                found.first = value.name;
                found.second = value.raw;
                found.found_ = true;
            }
        }
        return found;
    }
    Found end() const { return Found(); }
};

/// One player's pity counters. Store them with the player and pass them to every evaluation and roll,
/// which update them. A call without them fails if it needs pity.
class Misses {
public:
    struct Entry {
        std::string table;
        std::string entry;
        std::uint32_t misses;
    };
    std::vector<Entry> entries;

private:
    friend class Answer;
    std::vector<cairn_misses> lend() const {
        std::vector<cairn_misses> lent;
        lent.reserve(entries.size());
        for (const Entry& known : entries) {
            lent.push_back({{known.table.data(), known.table.size()}, {known.entry.data(), known.entry.size()},
                            known.misses});
        }
        return lent;
    }
    void keep(const cairn_answer& answer) {
        std::vector<Entry> kept;
        kept.reserve(answer.misses_count);
        for (std::size_t at = 0; at < answer.misses_count; ++at) {
            const cairn_misses& known = answer.misses[at];
            kept.push_back({std::string(Text(known.table)), std::string(Text(known.entry)), known.misses});
        }
        entries = std::move(kept);
    }
};

/// The result of an evaluation or a roll. Converts to true on success; otherwise `Rules::error` has
/// the reason. Valid until the next call on the same `Rules`, or, if it comes from an `Evaluation`, until that
/// is decided or rolled again.
class Answer {
public:
    explicit operator bool() const { return made_; }
    /// The seed of its draws. Pass it back, with the same inputs, to replay them.
    std::uint64_t seed() const { return seed_; }
    List<Text, cairn_text> fired() const& { return {raw_.fired, raw_.fired_count}; }
    /// Rules disabled by a kill switch.
    List<Text, cairn_text> off() const& { return {raw_.off, raw_.off_count}; }
    List<Outcome, cairn_outcome> outcomes() const& { return {raw_.outcomes, raw_.outcome_count}; }
    /// All drops, in outcome order.
    List<Drop, cairn_drop> drops() const& { return {raw_.drops, raw_.drop_count}; }

    // A range-based for loop outlives a temporary answer, so these lists own its memory.
    List<Text, cairn_text> fired() && { return {raw_.fired, raw_.fired_count, owner_}; }
    List<Text, cairn_text> off() && { return {raw_.off, raw_.off_count, owner_}; }
    List<Outcome, cairn_outcome> outcomes() && { return {raw_.outcomes, raw_.outcome_count, owner_}; }
    List<Drop, cairn_drop> drops() && { return {raw_.drops, raw_.drop_count, owner_}; }

private:
    friend class Evaluation;
    friend class Rules;
    /// Passes the misses to `ask`, which fills the answer, and updates them.
    template <typename Ask>
    static Answer of(Misses* misses, const Ask& ask) {
        const std::vector<cairn_misses> lent = misses ? misses->lend() : std::vector<cairn_misses>();
        Answer answer;
        answer.made_ = ask(lent.data(), misses ? lent.size() : CAIRN_NO_MISSES, answer) == CAIRN_OK;
        if (misses && answer.made_) misses->keep(answer.raw_);
        return answer;
    }

    cairn_answer raw_{};
    std::uint64_t seed_ = 0;
    bool made_ = false;
    Lease owner_;
};

/// One evaluation by name, from `Rules::begin`. It owns its inputs, stays on the version on which it began, and
/// obeys kill switches. Any thread may use it, one at a time, and it may outlive its `Rules`.
///
/// Once a call that begins or sets it has failed, it converts to false, and so do its answers. `Rules::error` has
/// the reason.
class [[nodiscard]] Evaluation {
public:
    Evaluation() = default;
    Evaluation(Evaluation&&) = default;
    Evaluation& operator=(Evaluation&&) = default;
    explicit operator bool() const { return ok_ && lease_.get(); }

    /// Sets a field to a raw value: a decimal times 1,000,000, milliseconds or an enum index.
    Evaluation& set(const char* field, std::int64_t raw) & {
        ok_ = ok_ && cairn_evaluation_set(lease_.get(), field, raw) == CAIRN_OK;
        return *this;
    }
    Evaluation set(const char* field, std::int64_t raw) && { return std::move(set(field, raw)); }
    /// Sets a field from a string: `12`, `1.25`, `true`, `1m30s`, `crypt`.
    Evaluation& set_text(const char* field, const char* text) & {
        ok_ = ok_ && cairn_evaluation_set_text(lease_.get(), field, text) == CAIRN_OK;
        return *this;
    }
    Evaluation set_text(const char* field, const char* text) && { return std::move(set_text(field, text)); }
    /// Sets a counter. Each one that a rule reads must be set, even to 0.
    Evaluation& rate(const char* counter, std::uint32_t count) & {
        ok_ = ok_ && cairn_evaluation_rate(lease_.get(), counter, count) == CAIRN_OK;
        return *this;
    }
    Evaluation rate(const char* counter, std::uint32_t count) && { return std::move(rate(counter, count)); }
    /// Sets whether a timer is active, overriding its schedule.
    Evaluation& active(const char* timer, bool is_active) & {
        ok_ = ok_ && cairn_evaluation_active(lease_.get(), timer, is_active) == CAIRN_OK;
        return *this;
    }
    Evaluation active(const char* timer, bool is_active) && { return std::move(active(timer, is_active)); }
    /// Sets the player, which a rule that reads `bucket` needs.
    Evaluation& player(std::uint64_t id) & {
        ok_ = ok_ && cairn_evaluation_set_player(lease_.get(), id) == CAIRN_OK;
        return *this;
    }
    Evaluation player(std::uint64_t id) && { return std::move(player(id)); }
    /// Sets the seed, to replay an answer. Without it, each decision and roll draws a fresh one.
    Evaluation& seed(std::uint64_t value) & {
        ok_ = ok_ && cairn_evaluation_set_seed(lease_.get(), value) == CAIRN_OK;
        return *this;
    }
    Evaluation seed(std::uint64_t value) && { return std::move(seed(value)); }
    /// Sets the time, in milliseconds since 1970. Without it, the evaluation reads the system clock.
    Evaluation& now_ms(std::int64_t time) & {
        ok_ = ok_ && cairn_evaluation_set_time(lease_.get(), time) == CAIRN_OK;
        return *this;
    }
    Evaluation now_ms(std::int64_t time) && { return std::move(now_ms(time)); }

    /// Evaluates the rules. The inputs are kept, and can be changed and decided again.
    Answer decide(Misses* misses = nullptr) & { return ask(lease_, misses, cairn_evaluation_decide); }
    Answer decide(Misses* misses = nullptr) && { return ask(std::move(lease_), misses, cairn_evaluation_decide); }
    /// Rolls a loot table, whose conditional entries the inputs decide.
    Answer roll(const char* table, std::uint32_t count = 1, Misses* misses = nullptr) {
        return ask(lease_, misses, [&](cairn_evaluation* raw, auto... rest) {
            return cairn_evaluation_roll(raw, table, count, rest...);
        });
    }

private:
    friend class Rules;
    template <typename Call>
    Answer ask(Lease lease, Misses* misses, const Call& call) const {
        if (!ok_) return Answer();
        return Answer::of(misses, [&](const cairn_misses* kept, std::size_t count, Answer& into) {
            into.owner_ = std::move(lease);
            return call(into.owner_.get(), kept, count, &into.raw_, &into.seed_);
        });
    }

    Lease lease_;
    bool ok_ = true;
};

template <typename Item>
class Items;

/// The value of a table cell, of a text or list parameter, or of a list's item. Each accessor returns nothing
/// for an empty cell or a value of another type. A cell and its text are valid while their `Content` lives.
class Cell {
public:
    Cell() = default;
    explicit Cell(const cairn_cell& cell) : cell_(cell) {}

    cairn_cell_type type() const { return cell_.type; }
    /// Whether it is an optional cell without a value.
    bool is_empty() const { return cell_.type == CAIRN_CELL_EMPTY; }
    /// An integer, a decimal times 1,000,000, milliseconds, an enum's index, 0 or 1.
    std::optional<std::int64_t> raw() const {
        if (is_empty() || cell_.type == CAIRN_CELL_TEXT || cell_.type == CAIRN_CELL_LIST) return std::nullopt;
        return cell_.raw;
    }
    std::optional<bool> flag() const {
        if (cell_.type != CAIRN_CELL_BOOL) return std::nullopt;
        return cell_.raw != 0;
    }
    /// The text, the symbol, or the name of the enum value.
    std::optional<std::string_view> text() const {
        if (cell_.type != CAIRN_CELL_TEXT && cell_.type != CAIRN_CELL_ENUM) return std::nullopt;
        return Text(cell_.text);
    }
    /// The items of a list.
    std::optional<Items<Cell>> items() const;
    /// The items of a list, each passed through `convert`.
    template <typename Item>
    std::optional<Items<Item>> items(Item (*convert)(const Cell&)) const {
        if (cell_.type != CAIRN_CELL_LIST) return std::nullopt;
        return Items<Item>(cell_, convert);
    }
    /// For generated code: the enum value with this name. Its index may differ between versions.
    template <typename Enum, typename Names>
    std::optional<Enum> named(const Names& names) const {
        const std::optional<std::string_view> name = text();
        const auto same = static_cast<std::size_t>(cell_.raw);
        if (same < names.size() && names[same] == name) return static_cast<Enum>(same);
        for (std::size_t at = 0; at < names.size(); ++at) {
            if (names[at] == name) return static_cast<Enum>(at);
        }
        return std::nullopt;
    }

private:
    cairn_cell cell_{};
};

/// The items of a list, for use in range-based for loops. Valid while their `Content` lives.
template <typename Item>
class Items {
public:
    class Iterator {
    public:
        Iterator(const cairn_cell& list, Item (*convert)(const Cell&)) : rest_(list), convert_(convert) { ++*this; }
        Item operator*() const { return convert_(Cell(item_)); }
        Iterator& operator++() {
            left_ = rest_.raw;
            cairn_list_next(&rest_, &item_);
            return *this;
        }
        bool operator==(const Iterator& other) const { return left_ == other.left_; }
        bool operator!=(const Iterator& other) const { return left_ != other.left_; }

    private:
        cairn_cell rest_;
        Item (*convert_)(const Cell&);
        cairn_cell item_{};
        std::int64_t left_ = 0;
    };

    Items() = default;
    std::size_t size() const { return static_cast<std::size_t>(list_.raw); }
    bool empty() const { return list_.raw == 0; }
    Iterator begin() const { return Iterator(list_, convert_); }
    Iterator end() const { return Iterator(cairn_cell{}, convert_); }

private:
    friend class Cell;
    Items(const cairn_cell& list, Item (*convert)(const Cell&)) : list_(list), convert_(convert) {}

    cairn_cell list_{};
    Item (*convert_)(const Cell&) = nullptr;
};

inline std::optional<Items<Cell>> Cell::items() const {
    return items<Cell>([](const Cell& item) { return item; });
}

/// A row of a data table. Valid while its `Table` or `Content` lives.
class Row {
public:
    explicit Row(const cairn_row& row) : row_(row) {}

    /// The cell of a column, by the index from `Table::column`; nothing if the index is out of range.
    std::optional<Cell> cell(std::size_t column) const {
        cairn_cell found;
        if (cairn_row_cell(&row_, column, &found) != CAIRN_OK) return std::nullopt;
        return Cell(found);
    }

private:
    cairn_row row_;
};

/// A data table of one version, which it keeps pinned. A lookup takes constant time and allocates nothing.
class Table {
public:
    /// The number of rows.
    std::size_t size() const { return table_.row_count; }
    std::size_t column_count() const { return table_.column_count; }
    /// The index of the key column.
    std::size_t key_column() const { return table_.key_column; }
    /// A column's index in this version. With a `type`, such as "int" or "list(text)", the column must have
    /// that type, and may be optional only if `allow_empty` is set. `Rules::error` explains a failure.
    std::optional<std::size_t> column(const char* name, const char* type = nullptr, bool allow_empty = false) const {
        std::size_t index;
        if (cairn_table_column(&table_, name, type, allow_empty, &index) != CAIRN_OK) return std::nullopt;
        return index;
    }
    /// The declaration of the column with this index.
    std::optional<cairn_column> column_at(std::size_t index) const {
        cairn_column found;
        if (cairn_table_column_at(&table_, index, &found) != CAIRN_OK) return std::nullopt;
        return found;
    }

    /// The row with this text, symbol or enum name as its key; nothing if the key is missing. A key of the
    /// wrong type also finds nothing, and sets `status` to CAIRN_REFUSED.
    std::optional<Row> row(std::string_view key, cairn_status* status = nullptr) const {
        cairn_row found;
        return result(cairn_table_row(&table_, key.data(), key.size(), &found), found, status);
    }
    /// The same for a table whose key is an int.
    std::optional<Row> row(std::int64_t key, cairn_status* status = nullptr) const {
        cairn_row found;
        return result(cairn_table_row_int(&table_, key, &found), found, status);
    }
    /// The row with a key of several columns. Each part is text, an integer or a bool, in the order of the key.
    /// An enum part is the value's name. Unlike other lookups, it may allocate.
    template <typename First, typename... Rest>
    std::optional<Row> row_by_parts(const First& first, const Rest&... rest) const {
        static_assert(sizeof...(Rest) > 0, "use `row` for a key of one column");
        std::string key;
        append_part(key, first);
        (append_part(key += ',', rest), ...);
        return row(key);
    }
    /// The row at a position below `size`. Rows are in ascending order of their keys.
    std::optional<Row> at(std::size_t position) const {
        cairn_row found;
        return result(cairn_table_row_at(&table_, position, &found), found, nullptr);
    }

private:
    friend class Content;
    Table(std::shared_ptr<const cairn_content> pin, const cairn_table& table) : pin_(std::move(pin)), table_(table) {}
    template <typename Part>
    static void append_part(std::string& key, const Part& part) {
        if constexpr (std::is_same_v<Part, bool>) {
            key += part ? "true" : "false";
        } else if constexpr (std::is_integral_v<Part>) {
            key += std::to_string(part);
        } else {
            for (const char letter : std::string_view(part)) {
                if (letter == ',' || letter == '\\') key += '\\';
                key += letter;
            }
        }
    }
    static std::optional<Row> result(cairn_status ended, const cairn_row& found, cairn_status* status) {
        if (status) *status = ended;
        return found.found ? std::optional<Row>(Row(found)) : std::nullopt;
    }

    std::shared_ptr<const cairn_content> pin_;
    cairn_table table_;
};

/// The data tables, plain files, and text and list parameters of one version, from `Rules::pin`. The version
/// stays mapped while any copy of this object, or any of its tables, lives. Any number of threads may read it.
/// An unknown name returns nothing, and `Rules::error` has the reason.
class Content {
public:
    /// Content without a version, on which every call fails.
    Content() = default;
    explicit operator bool() const { return pin_ != nullptr; }

    /// A text or list parameter. With a `type`, such as "text" or "list(int)", it must have that type.
    std::optional<Cell> param(const char* name, const char* type = nullptr) const {
        cairn_cell found;
        if (cairn_content_param(pin_.get(), name, type, &found) != CAIRN_OK) return std::nullopt;
        return Cell(found);
    }
    /// The same for a player and a time; see `Rules::param_for`.
    std::optional<Resolved<Cell>> param_for(const char* name, std::uint64_t player, std::int64_t now_ms,
                                            const char* type = nullptr) const {
        cairn_cell found;
        cairn_text variant;
        const cairn_status status = cairn_content_param_for(pin_.get(), name, type, player, now_ms, &found, &variant);
        if (status != CAIRN_OK) return std::nullopt;
        return Resolved<Cell>{Cell(found), Text(variant)};
    }
    /// The bytes of a plain file, by a path such as "config/server.yaml".
    std::optional<std::string_view> file(const char* path) const {
        cairn_file found;
        if (cairn_content_file(pin_.get(), path, &found) != CAIRN_OK) return std::nullopt;
        return std::string_view(reinterpret_cast<const char*>(found.data), found.length);
    }
    /// The paths of the files, in ascending order.
    std::vector<std::string> paths() const {
        std::vector<std::string> all;
        for (cairn_file found; cairn_content_file_at(pin_.get(), all.size(), &found);) all.emplace_back(Text(found.path));
        return all;
    }
    /// A data table. With a `key`, its key column must have that name.
    std::optional<Table> table(const char* name, const char* key = nullptr) const {
        cairn_table found;
        if (cairn_content_table(pin_.get(), name, key, &found) != CAIRN_OK) return std::nullopt;
        return Table(pin_, found);
    }

private:
    friend class Rules;
    std::shared_ptr<const cairn_content> pin_;
};

/// The back end that executes the rules; see `cairn_backend`.
struct Backend {
    std::string name, reason;
};

/// One request of a web service, from `Rules::request` until it is destroyed, on any thread. It has failed if an
/// exception destroys it or its status is 500 and up, unless `set_ok` says otherwise, and once it is overdue.
class RequestScope {
public:
    RequestScope(RequestScope&& other) noexcept
        : request_(std::exchange(other.request_, nullptr)), status_(other.status_), ok_(other.ok_),
          changed_(other.changed_) {}
    RequestScope(const RequestScope&) = delete;
    RequestScope& operator=(const RequestScope&) = delete;
    ~RequestScope() {
        cairn_request_end(request_, ok_.value_or(status_ < 500 && std::uncaught_exceptions() <= exceptions_));
    }

    /// False if it could not begin; `Rules::error` has the reason.
    explicit operator bool() const { return request_ != nullptr; }
    /// What `Rules::update` would have returned when it began.
    bool is_changed() const { return changed_; }
    /// Records the HTTP status of the response.
    void set_status(int status) { status_ = status; }
    /// Sets the result, whatever the status.
    void set_ok(bool ok) { ok_ = ok; }
    /// Declares a long poll or a stream, which is never overdue.
    void set_long_lived() { cairn_request_long_lived(request_); }

private:
    friend class Rules;
    explicit RequestScope(cairn_rules* rules) { cairn_request_begin(rules, &changed_, &request_); }
    cairn_request* request_ = nullptr;
    int status_ = 0, exceptions_ = std::uncaught_exceptions();
    std::optional<bool> ok_;
    bool changed_ = false;
};

/// The rules of one channel, for one thread.
class Rules {
public:
    Rules() = default;
    Rules(Rules&& other) noexcept { *this = std::move(other); }
    Rules& operator=(Rules&& other) noexcept {
        std::swap(rules_, other.rules_);
        std::swap(is_pinned_, other.is_pinned_);
        spares_.swap(other.spares_);
        return *this;
    }
    Rules(const Rules&) = delete;
    Rules& operator=(const Rules&) = delete;
    /// Also runs after an error, so it counts as a crash if the process then fails. Call `close` first.
    ~Rules() { cairn_release(rules_, !is_pinned_ && std::uncaught_exceptions() > 0); }

    /// Closes the rules now. With `failed`, health gates count a crash; otherwise an orderly exit.
    void close(bool failed = false) {
        if (failed) cairn_release(rules_, true);
        else cairn_close(rules_);
        rules_ = nullptr;
        spares_ = {};
    }

    /// What the last call on this thread that failed has to say.
    static const char* error() { return cairn_error(); }

    /// Opens `RULESET/NAME` in an agent's state directory, for a zone and shard; each defaults to the agent's own.
    /// `bundle` is a fallback file shipped with the game, used until the agent activates a version.
    cairn_status open(const char* state, const char* channel, const char* zone = nullptr,
                      const char* shard = nullptr, const char* bundle = nullptr) {
        close();
        is_pinned_ = false;
        return opened(cairn_open(state, channel, zone, shard, bundle, &rules_));
    }
    bool is_open() const { return rules_ != nullptr; }

    /// Returns rules that stay on the version in effect, for one match; on failure they are not open. Their
    /// `tick` applies only kill switches. Their destructor reports neither an exit nor a crash.
    Rules pinned() const {
        Rules match;
        match.is_pinned_ = match.opened(cairn_open_pinned(rules_, &match.rules_)) == CAIRN_OK;
        return match;
    }

    /// Polls for a new version; call it about once a frame. Returns true if the version or the kill switches
    /// changed, or a scheduled override may have begun or ended. If a version cannot be read, `status` reports
    /// it and the old one stays in effect.
    bool tick(cairn_status* status = nullptr) {
        bool changed = false;
        const cairn_status ended = cairn_tick(rules_, &changed);
        if (status) *status = ended;
        return ended == CAIRN_OK && changed;
    }
    /// Like `tick`. If a version or a kill switch cannot be loaded, the library logs that and retries.
    bool update() {
        bool changed = false;
        return cairn_update(rules_, &changed) == CAIRN_OK && changed;
    }
    /// Declares that the game stops ticking on purpose. Until the next `tick`, it does not count as hung.
    bool idle() { return cairn_idle(rules_) == CAIRN_OK; }
    /// Declares a web service, which is judged by its requests; see `cairn_serve_requests`.
    bool serve_requests(std::uint32_t timeout_ms = 0, bool has_frames = false) {
        return cairn_serve_requests(rules_, timeout_ms, has_frames) == CAIRN_OK;
    }
    /// Updates the rules, and begins a request. The first call declares a service, unless `serve_requests` has.
    [[nodiscard]] RequestScope request() { return RequestScope(rules_); }
    /// Reports the game's own verdict on the version in effect; a failure fails this host's canary.
    bool signal(bool ok, const char* reason = nullptr) { return cairn_signal(rules_, ok, reason) == CAIRN_OK; }
    /// The version in effect.
    std::optional<cairn_version> live() const {
        cairn_version version;
        return cairn_live(rules_, &version) == CAIRN_OK ? std::optional<cairn_version>(version) : std::nullopt;
    }
    /// Whether it runs as machine code, and if not, why.
    std::optional<Backend> backend() const {
        cairn_backend raw;
        if (cairn_rules_backend(rules_, &raw) != CAIRN_OK) return std::nullopt;
        return Backend{std::string(Text(raw.name)), std::string(Text(raw.reason))};
    }

    /// Pins the version in effect, to read its content. Pin again after a `tick` that returns true.
    Content pin() const {
        Content content;
        const cairn_content* pinned;
        if (cairn_pin(rules_, &pinned) == CAIRN_OK) content.pin_.reset(pinned, cairn_unpin);
        return content;
    }

    /// A parameter's current value, without a player. For text and lists, see `pin`.
    std::optional<Value> param(const char* name) const {
        cairn_value value;
        return cairn_param(rules_, name, &value) == CAIRN_OK ? std::optional<Value>(Value(value)) : std::nullopt;
    }
    /// A parameter for a player (0 for none), at milliseconds since 1970 (0 for the system clock).
    std::optional<Resolved<Value>> param_for(const char* name, std::uint64_t player, std::int64_t now_ms) const {
        cairn_value value;
        cairn_text variant;
        if (cairn_param_for(rules_, name, player, now_ms, &value, &variant) != CAIRN_OK) return std::nullopt;
        return Resolved<Value>{Value(value), Text(variant)};
    }
    /// For generated code: `hunt::Params(rules.params(hunt::typed_params))`.
    template <typename Names>
    auto params(const Names& names) const {
        return params_for(names, 0, 0);
    }
    /// The same for a player and a time.
    template <typename Names>
    auto params_for(const Names& names, std::uint64_t player, std::int64_t now_ms) const {
        return [this, &names, player, now_ms](std::uint16_t index) -> std::optional<std::int64_t> {
            const auto found = param_for(names[index].data(), player, now_ms);
            return found ? std::optional<std::int64_t>(found->value.raw) : std::nullopt;
        };
    }
    /// The player id of a number, a UUID or a name; nothing if the text is not UTF-8. See `cairn_player_id`.
    static std::optional<std::uint64_t> player_id(std::string_view text) {
        std::uint64_t player;
        if (cairn_player_id(text.data(), text.size(), &player) != CAIRN_OK) return std::nullopt;
        return player;
    }

    /// Evaluates the rules on a context of generated code, for a player.
    template <typename Context>
    Answer eval(const Context& context, Misses* misses = nullptr) {
        const auto* const bytes = context.bytes();
        return Answer::of(misses, [&](const cairn_misses* kept, std::size_t count, Answer& into) {
            return cairn_evaluate(rules_, bytes ? bytes->data() : nullptr, bytes ? bytes->size() : 0, kept, count,
                                  &into.raw_, &into.seed_);
        });
    }

    /// Begins an evaluation by name, of a trigger or of `timer.NAME`: `begin("wave").set("players", 4).decide()`.
    /// Once warm, it allocates nothing while at most four evaluations or their answers are alive.
    Evaluation begin(const char* on) {
        Evaluation begun;
        begun.lease_ = Lease::claim(spares_);
        begun.ok_ = cairn_evaluation_begin(begun.lease_.get(), rules_, on) == CAIRN_OK;
        return begun;
    }
    /// The same with a time (0 for the system clock), a seed and a player.
    Evaluation begin(const char* on, std::int64_t now_ms, std::uint64_t seed, std::uint64_t player) {
        Evaluation begun = begin(on);
        if (now_ms != 0) begun.now_ms(now_ms);
        begun.seed(seed).player(player);
        return begun;
    }

    /// Rolls a loot table with a seed. For one with conditional entries, see `Evaluation::roll`.
    Answer roll(const char* table, std::uint32_t count, std::uint64_t seed, Misses* misses = nullptr) {
        return Answer::of(misses, [&](const cairn_misses* kept, std::size_t kept_count, Answer& into) {
            into.seed_ = seed;
            return cairn_roll(rules_, table, count, seed, kept, kept_count, &into.raw_);
        });
    }
    /// The same with a fresh seed.
    Answer roll(const char* table, std::uint32_t count = 1) { return roll(table, count, cairn_fresh_seed()); }
    // A template, so that a literal 0 is a seed.
    template <typename Pity, typename = std::enable_if_t<std::is_same_v<Pity, Misses>>>
    Answer roll(const char* table, std::uint32_t count, Pity* misses) {
        return roll(table, count, cairn_fresh_seed(), misses);
    }

    // These belong to the `Evaluation`. A call does not compile, and the message has the upgrade step.
    template <bool IsAllowed = false, typename... Any>
    bool set(Any&&...) { return moved<IsAllowed, bool>(); }
    template <bool IsAllowed = false, typename... Any>
    bool set_text(Any&&...) { return moved<IsAllowed, bool>(); }
    template <bool IsAllowed = false, typename... Any>
    bool rate(Any&&...) { return moved<IsAllowed, bool>(); }
    template <bool IsAllowed = false, typename... Any>
    bool active(Any&&...) { return moved<IsAllowed, bool>(); }
    template <bool IsAllowed = false, typename... Any>
    Answer decide(Any&&...) { return moved<IsAllowed, Answer>(); }
    template <bool IsAllowed = false, typename... Any>
    Answer roll_begun(Any&&...) { return moved<IsAllowed, Answer>(); }

private:
    template <bool IsAllowed, typename Result>
    static Result moved() {
        static_assert(IsAllowed, "keep the result of `begin`, and call this on it: `auto evaluation = rules.begin(...); "
                                 "evaluation.set(...); evaluation.decide()`. `roll_begun` is `evaluation.roll`");
        return {};
    }
    cairn_status opened(cairn_status status) {
        if (status != CAIRN_OK) return status;
        for (Lease& spare : spares_) spare = Lease::create();
        return status;
    }

    cairn_rules* rules_ = nullptr;
    bool is_pinned_ = false;
    /// The native evaluations that `begin` reuses. Empty unless it is open.
    std::array<Lease, 4> spares_;
};

/// The final result of one publish; see `cairn_receipt`. It owns its strings.
struct EventReceipt {
    explicit EventReceipt(const cairn_receipt& raw)
        : kind(raw.kind), ticket(raw.ticket), id(Text(raw.id)), code(Text(raw.code)), detail(Text(raw.detail)) {}

    cairn_receipt_kind kind;
    std::uint64_t ticket;
    std::string id, code, detail;
};

/// An event, or a notice about the subscription; see `cairn_message`. It owns its strings.
struct EventMessage {
    explicit EventMessage(const cairn_message& raw)
        : kind(raw.kind), new_consumer(raw.new_consumer), sequence(raw.sequence), cursor(Text(raw.cursor)),
          id(Text(raw.id)), topic(Text(raw.topic)), channel(Text(raw.channel)), payload(Text(raw.payload)),
          key_scope(Text(raw.key_scope)), key_n(raw.key_n), time_ms(raw.time_ms), missed(raw.missed) {}

    cairn_message_kind kind;
    bool new_consumer;
    std::uint64_t sequence;
    std::string cursor, id, topic, channel, payload, key_scope;
    std::uint64_t key_n, time_ms;
    std::int64_t missed;
};

/// Publishes events in order, with batching, idempotency keys and retries. Any thread may publish, and one at
/// a time may poll. The destructor flushes for up to 5 s. See docs/sdk-events.md.
class EventPublisher {
public:
    /// See `cairn_publisher_open`. By default the environment names the agent.
    cairn_status open(const char* agent = nullptr, std::uint32_t replicas = 0, std::uint32_t timeout_ms = 0) {
        cairn_publisher* opened;
        handle_.reset();
        const cairn_status status = cairn_publisher_open(agent, replicas, timeout_ms, &opened);
        handle_.reset(opened);
        return status;
    }

    /// Queues an event without blocking. Fails if it is invalid or the queue is full.
    [[nodiscard]] cairn_status publish(const cairn_event& event, std::uint64_t* ticket = nullptr) {
        return cairn_publish(handle_.get(), &event, ticket);
    }
    [[nodiscard]] cairn_status publish(const char* topic, const char* json, std::uint64_t* ticket = nullptr) {
        return publish(cairn_event{topic, json, nullptr, nullptr, 0, nullptr}, ticket);
    }
    /// Takes the next receipt, in ticket order.
    std::optional<EventReceipt> poll(std::uint32_t wait_ms = 0) {
        cairn_receipt raw{};
        cairn_publisher_next(handle_.get(), wait_ms, &raw);
        if (raw.kind == CAIRN_RECEIPT_NONE) return std::nullopt;
        return EventReceipt(raw);
    }
    /// The backlog, and the problem of the last attempt.
    std::optional<cairn_health> health() const {
        cairn_health raw;
        if (cairn_publisher_health(handle_.get(), &raw) != CAIRN_OK) return std::nullopt;
        return raw;
    }
    /// See `cairn_publisher_flush`.
    cairn_status flush(std::uint32_t timeout_ms) { return cairn_publisher_flush(handle_.get(), timeout_ms); }
    /// Flushes, and closes whatever the status.
    cairn_status close(std::uint32_t timeout_ms) { return cairn_publisher_close(handle_.release(), timeout_ms); }

private:
    struct Close {
        void operator()(cairn_publisher* handle) const { cairn_publisher_close(handle, 5000); }
    };
    std::unique_ptr<cairn_publisher, Close> handle_;
};

/// Receives each event once and in order, across lost connections and agent restarts. Any thread may
/// acknowledge, and one at a time may poll. The destructor flushes for up to 5 s.
class EventConsumer {
public:
    /// See `cairn_consumer_open`. By default the environment names the agent.
    cairn_status open(const char* name, const std::vector<const char*>& topics = {},
                      const std::vector<const char*>& channels = {}, const char* cursor = nullptr,
                      const char* agent = nullptr) {
        cairn_consumer* opened;
        handle_.reset();
        const cairn_status status = cairn_consumer_open(agent, name, topics.data(), topics.size(), channels.data(),
                                                        channels.size(), cursor, &opened);
        handle_.reset(opened);
        return status;
    }
    /// Like `open`, but skips events that are older than `max_age`: see `cairn_consumer_open_max_age`.
    cairn_status open_max_age(const char* name, std::chrono::milliseconds max_age,
                              const std::vector<const char*>& topics = {},
                              const std::vector<const char*>& channels = {}, const char* cursor = nullptr,
                              const char* agent = nullptr) {
        cairn_consumer* opened;
        handle_.reset();
        // The library refuses 0.
        const std::uint64_t ms = max_age.count() > 0 ? static_cast<std::uint64_t>(max_age.count()) : 0;
        const cairn_status status = cairn_consumer_open_max_age(agent, name, topics.data(), topics.size(),
                                                                channels.data(), channels.size(), cursor, ms, &opened);
        handle_.reset(opened);
        return status;
    }

    /// Takes the next message. `status` is `CAIRN_ENDED` once the subscription has ended permanently.
    std::optional<EventMessage> poll(cairn_status& status, std::uint32_t wait_ms = 0) {
        cairn_message raw;
        status = cairn_consumer_next(handle_.get(), wait_ms, &raw);
        if (raw.kind == CAIRN_MESSAGE_NONE) return std::nullopt;
        return EventMessage(raw);
    }
    /// Acknowledges a message and all earlier ones, without blocking. It must be from this consumer, since its last
    /// `open`. Delivery pauses at 256 unacknowledged events.
    cairn_status ack(const EventMessage& message) { return cairn_consumer_ack(handle_.get(), message.sequence); }
    /// The number of unacknowledged events, and any obstacle to delivery.
    std::optional<cairn_health> health() const {
        cairn_health raw;
        if (cairn_consumer_health(handle_.get(), &raw) != CAIRN_OK) return std::nullopt;
        return raw;
    }
    /// Waits until the acknowledgements so far are on the agent's disk.
    cairn_status flush(std::uint32_t timeout_ms) { return cairn_consumer_flush(handle_.get(), timeout_ms); }
    /// Flushes, and closes whatever the status.
    cairn_status close(std::uint32_t timeout_ms) { return cairn_consumer_close(handle_.release(), timeout_ms); }

private:
    struct Close {
        void operator()(cairn_consumer* handle) const { cairn_consumer_close(handle, 5000); }
    };
    std::unique_ptr<cairn_consumer, Close> handle_;
};

}  // namespace cairn
