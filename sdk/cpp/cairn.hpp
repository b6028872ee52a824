// Cairn for C++17: game rules from local memory. Linux on x86-64, glibc 2.28 or later.
//
// A single-header wrapper for cairn.h, without exceptions, RTTI or macros. Use it with the types
// that `cairn codegen --lang cpp` generates. See docs/games.md.
#pragma once

#include "cairn.h"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

// Rule sets become lowercase namespaces in here, so all SDK names start with a capital letter.
namespace cairn {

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

    List(const Raw* first, std::size_t count) : first_(first), count_(count) {}
    std::size_t size() const { return count_; }
    bool empty() const { return count_ == 0; }
    Thing operator[](std::size_t index) const { return Thing(first_[index]); }
    Iterator begin() const { return Iterator(first_); }
    Iterator end() const { return Iterator(first_ + count_); }

private:
    const Raw* first_;
    std::size_t count_;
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
/// which update them.
class Misses {
public:
    struct Entry {
        std::string table;
        std::string entry;
        std::uint32_t misses;
    };
    std::vector<Entry> entries;

private:
    friend class Rules;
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
/// the reason. Valid until the next call on the same `Rules`.
class Answer {
public:
    explicit operator bool() const { return made_; }
    List<Text, cairn_text> fired() const { return {raw_.fired, raw_.fired_count}; }
    /// Rules disabled by a kill switch.
    List<Text, cairn_text> off() const { return {raw_.off, raw_.off_count}; }
    List<Outcome, cairn_outcome> outcomes() const { return {raw_.outcomes, raw_.outcome_count}; }
    /// All drops, in outcome order.
    List<Drop, cairn_drop> drops() const { return {raw_.drops, raw_.drop_count}; }

private:
    friend class Rules;
    cairn_answer raw_{};
    bool made_ = false;
};

/// The rules of one channel, for one thread.
class Rules {
public:
    Rules() = default;
    Rules(Rules&& other) noexcept : rules_(std::exchange(other.rules_, nullptr)) {}
    Rules& operator=(Rules&& other) noexcept {
        std::swap(rules_, other.rules_);
        return *this;
    }
    Rules(const Rules&) = delete;
    Rules& operator=(const Rules&) = delete;
    ~Rules() { cairn_close(rules_); }

    /// What the last call on this thread that failed has to say.
    static const char* error() { return cairn_error(); }

    /// Opens `RULESET/NAME` in an agent's state directory, for a zone and shard. `bundle` is a fallback file
    /// shipped with the game, used until the agent activates a version.
    cairn_status open(const char* state, const char* channel, const char* zone = nullptr,
                      const char* shard = nullptr, const char* bundle = nullptr) {
        cairn_close(std::exchange(rules_, nullptr));
        return cairn_open(state, channel, zone, shard, bundle, &rules_);
    }
    bool is_open() const { return rules_ != nullptr; }

    /// Polls for a new version; call it about once a frame. Returns true if the version or the kill switches
    /// changed. If a version cannot be read, `status` reports it and the old one stays in effect.
    bool tick(cairn_status* status = nullptr) {
        bool changed = false;
        const cairn_status ended = cairn_tick(rules_, &changed);
        if (status) *status = ended;
        return ended == CAIRN_OK && changed;
    }
    /// The version in effect.
    std::optional<cairn_version> live() const {
        cairn_version version;
        return cairn_live(rules_, &version) == CAIRN_OK ? std::optional<cairn_version>(version) : std::nullopt;
    }

    /// A parameter by name.
    std::optional<Value> param(const char* name) const {
        cairn_value value;
        return cairn_param(rules_, name, &value) == CAIRN_OK ? std::optional<Value>(Value(value)) : std::nullopt;
    }
    /// For generated code: `hunt::Params(rules.params(hunt::param_names))`.
    template <typename Names>
    auto params(const Names& names) const {
        return [this, &names](std::uint16_t index) -> std::optional<std::int64_t> {
            const std::optional<Value> value = param(names[index].data());
            return value ? std::optional<std::int64_t>(value->raw) : std::nullopt;
        };
    }

    /// Evaluates the rules on a context of generated code, for a player.
    template <typename Context>
    Answer eval(const Context& context, Misses* misses = nullptr) {
        const auto* const bytes = context.bytes();
        return answer(misses, [&](const cairn_misses* kept, std::size_t count, cairn_answer* into) {
            return cairn_eval(rules_, bytes ? bytes->data() : nullptr, bytes ? bytes->size() : 0, kept, count, into);
        });
    }

    /// Begins an evaluation by name, of a trigger or of `timer.NAME`; then `set` every field and call
    /// `decide`.
    bool begin(const char* on, std::int64_t now_ms, std::uint64_t seed, std::uint64_t player) {
        return cairn_begin(rules_, on, now_ms, seed, player) == CAIRN_OK;
    }
    bool set(const char* field, std::int64_t raw) { return cairn_set(rules_, field, raw) == CAIRN_OK; }
    bool set_text(const char* field, const char* text) { return cairn_set_text(rules_, field, text) == CAIRN_OK; }
    bool rate(const char* counter, std::uint32_t count) { return cairn_rate(rules_, counter, count) == CAIRN_OK; }
    bool active(const char* timer, bool active) { return cairn_active(rules_, timer, active) == CAIRN_OK; }
    Answer decide(Misses* misses = nullptr) {
        return answer(misses, [&](const cairn_misses* kept, std::size_t count, cairn_answer* into) {
            return cairn_decide(rules_, kept, count, into);
        });
    }

    /// Rolls a loot table; conditional entries are excluded.
    Answer roll(const char* table, std::uint32_t count, std::uint64_t seed, Misses* misses = nullptr) {
        return answer(misses, [&](const cairn_misses* kept, std::size_t kept_count, cairn_answer* into) {
            return cairn_roll(rules_, table, count, seed, kept, kept_count, into);
        });
    }
    /// Rolls a loot table, evaluating conditional entries against the context started by `begin`.
    Answer roll_begun(const char* table, std::uint32_t count, Misses* misses = nullptr) {
        return answer(misses, [&](const cairn_misses* kept, std::size_t kept_count, cairn_answer* into) {
            return cairn_roll_begun(rules_, table, count, kept, kept_count, into);
        });
    }

private:
    template <typename Ask>
    Answer answer(Misses* misses, const Ask& ask) {
        const std::vector<cairn_misses> lent = misses ? misses->lend() : std::vector<cairn_misses>();
        Answer answer;
        answer.made_ = ask(lent.data(), lent.size(), &answer.raw_) == CAIRN_OK;
        if (misses && answer.made_) misses->keep(answer.raw_);
        return answer;
    }

    cairn_rules* rules_ = nullptr;
};

}  // namespace cairn
