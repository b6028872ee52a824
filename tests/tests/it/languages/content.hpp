// Answers the shared cases about content, with cairn.hpp and the types generated from the earlier rule set.
#include <cctype>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <new>
#include <string>

#include "cairn.hpp"
#include "earlier.hpp"

static thread_local std::size_t allocations = 0;

void* operator new(std::size_t bytes) {
    ++allocations;
    if (void* memory = std::malloc(bytes)) return memory;
    throw std::bad_alloc();
}
void operator delete(void* memory) noexcept { std::free(memory); }
void operator delete(void* memory, std::size_t) noexcept { std::free(memory); }

namespace content {

namespace earlier = cairn::earlier;

static std::string show(bool flag) { return flag ? "true" : "false"; }
static std::string show(std::int64_t raw) { return std::to_string(raw); }
static std::string show(std::string_view text) {
    std::string all = "'";
    for (const unsigned char byte : text) {
        char escaped[4];
        std::snprintf(escaped, sizeof escaped, std::isalnum(byte) ? "%c" : "%%%02X", byte);
        all += escaped;
    }
    return all + "'";
}
static std::string show(earlier::Rarity rarity) { return show(earlier::rarity_names.at(std::size_t(rarity))); }
static std::string show(const cairn::Cell& cell);
template <typename Item>
static std::string show(const cairn::Items<Item>& items);
template <typename Value>
static std::string show(const std::optional<Value>& value) { return value ? show(*value) : "-"; }

template <typename Items>
static std::string list(const Items& items) {
    std::string all;
    for (const auto& item : items) all += (all.empty() ? "" : ",") + show(item);
    return "[" + all + "]";
}
template <typename Item>
static std::string show(const cairn::Items<Item>& items) { return list(items); }
static std::string show(const cairn::Cell& cell) {
    if (cell.items()) return show(cell.items());
    if (cell.text()) return show(cell.text());
    return cell.flag() ? show(cell.flag()) : show(cell.raw());
}

template <typename... Cells>
static std::string cells(const Cells&... each) { return ((" " + show(each)) + ...).substr(1); }

static std::string unescaped(const std::string& key) {
    std::string all;
    for (std::size_t at = 0; at < key.size(); at += key[at] == '%' ? 3 : 1) {
        all += key[at] == '%' ? char(std::stoi(key.substr(at + 1, 2), nullptr, 16)) : key[at];
    }
    return all;
}

/// The names that the last error quotes.
static std::string refusal() {
    std::string all = "refused";
    bool quoted = false;
    for (const char letter : std::string(cairn::Rules::error())) {
        if (letter == '`') quoted = !quoted;
        if (quoted) all += letter == '`' ? ' ' : letter;
    }
    return all;
}

template <typename Table>
static std::string opened(const cairn::Content& content) { return Table::open(content) ? "opened" : refusal(); }
template <typename Value>
static std::string param(const Value& value) { return value ? show(value) : refusal(); }

static std::string typed(const cairn::Content& content, const std::string& what, const std::string& key) {
    if (what == "weapons") {
        const auto table = earlier::WeaponsTable::open(content).value();
        const auto row = table.row(key);
        if (!row) return "none";
        return cells(row->steps(), row->rarity(), row->id(), row->tiers(), row->melee(), row->crit(), row->name(),
                     row->damage(), row->upgrade(), row->serial(), row->tags(), row->slots(), row->reforged());
    }
    if (what == "levels") {
        const auto table = earlier::LevelsTable::open(content).value();
        const auto row = table.row(std::stoll(key));
        return row ? cells(row->gems(), row->coins(), row->level()) : "none";
    }
    if (what == "stats") {
        const auto table = earlier::StatsTable::open(content).value();
        const auto row = table.row(earlier::Rarity::Rare, key, -3, true);
        // A string literal must not be taken for a bool.
        if (!content.table("stats")->row_by_parts("rare", std::string("mage"), -3, false)) return "no untyped row";
        return row ? show(row->hp()) : "none";
    }
    if (what == "waves") {
        const auto table = earlier::WavesTable::open(content).value();
        const auto row = table.row(std::stoll(key));
        return row ? show(row->foes()) : "none";
    }
    if (what == "swapped") return opened<earlier::SwappedTable>(content);
    if (what == "homes") return opened<earlier::HomesTable>(content);
    if (what == "renamed") return opened<earlier::RenamedTable>(content);
    if (what == "retyped") return opened<earlier::RetypedTable>(content);
    if (what == "rekeyed") return opened<earlier::RekeyedTable>(content);
    if (what == "loosened") return opened<earlier::LoosenedTable>(content);
    if (what == "class") return opened<earlier::ClassTable>(content);
    const earlier::ContentParams params(content);
    if (what == "motd") return param(params.motd());
    if (what == "rewards") return param(params.rewards());
    if (what == "tiers") return param(params.tiers());
    return what == "tips" ? param(params.tips()) : param(params.version());
}

static std::string answer(const cairn::Content& content, const std::string& kind, const std::string& what,
                          const std::map<std::string, std::string>& words) {
    const std::string key = words.empty() ? "" : unescaped(words.begin()->second);
    if (kind == "typed") return typed(content, what, key);
    if (kind == "value") return content.param(what.c_str()) ? show(content.param(what.c_str())) : "refused";
    if (kind == "file") return content.file(what.c_str()) ? show(content.file(what.c_str())) : "refused";
    if (kind == "files") return list(content.paths());
    const auto table = content.table(what.c_str());
    if (!table) return "refused";
    if (kind == "keys") {
        std::vector<cairn::Cell> keys;
        while (const auto row = table->at(keys.size())) keys.push_back(row->cell(table->key_column()).value());
        return list(keys);
    }
    const auto row = words.count("int") ? table->row(std::stoll(key)) : table->row(key);
    if (!row) return "none";
    std::string all;
    for (std::size_t at = 0; at < table->column_count(); ++at) {
        all += " " + std::string(cairn::Text(table->column_at(at)->name)) + "=" + show(row->cell(at));
    }
    return all.substr(1);
}

/// Whether a table outlives its rules and its content, and reading it allocates nothing.
static bool borrows(const char* state, const char* channel) {
    std::optional<earlier::WeaponsTable> weapons;
    {
        cairn::Rules rules;
        rules.open(state, channel);
        weapons = earlier::WeaponsTable::open(rules.pin());
    }
    const std::size_t before = allocations;
    const auto sword = weapons.value().row("sword");
    std::int64_t sum = *weapons->row(*sword.value().upgrade())->damage();
    for (const std::int64_t step : sword->steps()) sum += step;
    return sum == 506 && !weapons->row("axe") && sword->name() == "Short sword" && allocations == before && before > 0;
}

}  // namespace content
