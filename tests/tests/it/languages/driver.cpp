// Answers the shared cases with cairn.hpp and the types that `cairn codegen` wrote.
#include <atomic>
#include <chrono>
#include <map>
#include <memory>
#include <cstdlib>
#include <iostream>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

#include "cairn.hpp"
#include "cases.hpp"
#include "content.hpp"

using Words = std::map<std::string, std::string>;

static std::string text(std::string_view view) { return std::string(view); }

static std::string plain(const cairn::Value& value) {
    if (value.type == CAIRN_BOOL) return value.raw ? "true" : "false";
    if (value.type == CAIRN_ENUM || value.type == CAIRN_SYMBOL) return text(value.text);
    return std::to_string(value.raw);
}

template <typename Drops>
static std::string fallen(const Drops& drops) {
    std::string all;
    for (const auto drop : drops) all += (all.empty() ? "" : ",") + text(drop.item) + "*" + std::to_string(drop.count);
    return all;
}

template <typename Names>
static std::string joined(const Names& names) {
    std::string all;
    for (const auto name : names) all += (all.empty() ? "" : ",") + text(name);
    return all;
}

static std::string missed(const cairn::Misses& misses) {
    std::string all;
    for (const auto& one : misses.entries) all += " " + one.table + "." + one.entry + "=" + std::to_string(one.misses);
    return all.empty() ? "" : " ; pity" + all;
}

/// Names the omitted input, if that is why the last call failed.
static std::string refusal() {
    const std::string message = cairn::Rules::error();
    for (const std::string needs : {"needs `", "needs the counter `"}) {
        const auto at = message.find(needs);
        if (at == std::string::npos) continue;
        const std::string rest = message.substr(at + needs.size());
        return "omitted " + rest.substr(0, rest.find('`'));
    }
    return "refused";
}

static std::string decided(const cairn::Answer& answer, const cairn::Misses& misses) {
    std::string all = "fired=" + joined(answer.fired());
    if (!answer.off().empty()) all += " off=" + joined(answer.off());
    for (const auto outcome : answer.outcomes()) {
        all += " ; " + text(outcome.rule) + " " + text(outcome.label) + (outcome.broadcast ? " cluster" : " caller");
        if (!outcome.drops.empty()) all += " loot=" + fallen(outcome.drops);
        for (const auto value : outcome.values) all += " " + text(value.name) + "=" + plain(value);
        // The generated type of the label takes the outcome as it is.
        if (outcome.label == cairn::cases::CreditOutcome::label) {
            const auto credit = cairn::cases::CreditOutcome::decode(outcome);
            if (!credit || credit->coins != outcome.find("coins")->second) return "the generated type has other values";
        }
    }
    return all + missed(misses);
}

static std::int64_t number(const Words& words, const std::string& name) {
    const auto found = words.find(name);
    return found == words.end() ? 0 : std::stoll(found->second);
}

static std::uint64_t id(const Words& words, const std::string& name) { return std::stoull(words.at(name)); }

/// What all generated contexts have.
template <typename Context>
static bool common(Context& context, const Words& words) {
    if (words.count("seed")) context.seed(id(words, "seed"));
    if (words.count("player")) context.player(id(words, "player"));
    if (words.count("rate.logins")) context.rate_logins(id(words, "rate.logins"));
    if (words.count("rate.presents")) context.rate_presents(id(words, "rate.presents"));
    if (words.count("active.night_hunt")) context.active_night_hunt(number(words, "active.night_hunt") == 1);
    if (words.count("active.tide")) context.active_tide(number(words, "active.tide") == 1);
    if (words.count("active.bell")) context.active_bell(number(words, "active.bell") == 1);
    return !words.count("now") || context.now_ms(number(words, "now"));
}

static bool common(cairn::cases::BossKillContext& context, const Words& words) {
    // A field that is missing is left unset, and the context has no bytes then.
    bool fits = common<>(context, words);
    if (words.count("level")) fits = fits && context.set_level(number(words, "level"));
    if (words.count("zone")) fits = fits && context.set_zone(static_cast<cairn::cases::Zone>(number(words, "zone")));
    if (words.count("first")) fits = fits && context.set_first(number(words, "first") == 1);
    if (words.count("took")) fits = fits && context.set_took(number(words, "took"));
    if (words.count("share")) fits = fits && context.set_share(number(words, "share"));
    if (words.count("born")) fits = fits && context.set_born(number(words, "born"));
    return fits;
}

static cairn::Evaluation begin(cairn::Rules& rules, const std::string& on, const Words& words) {
    cairn::Evaluation evaluation = rules.begin(on.c_str());
    for (const auto& [name, value] : words) {
        if (name == "now") evaluation.now_ms(std::stoll(value));
        else if (name == "seed") evaluation.seed(std::stoull(value));
        else if (name == "player") evaluation.player(std::stoull(value));
        else if (name.compare(0, 7, "active.") == 0) evaluation.active(name.c_str() + 7, value == "1");
        else if (name.compare(0, 5, "rate.") == 0) evaluation.rate(name.c_str() + 5, static_cast<std::uint32_t>(std::stoul(value)));
        else if (name != "count" && name != "on" && name != "pity") evaluation.set(name.c_str(), std::stoll(value));
    }
    return evaluation;
}

/// Answers `eval` or `roll` with `call`, which returns nothing if a generated setter refuses a value.
template <typename Call>
static std::string ask(const std::string& kind, Words words, const cairn::Misses& stored, const Call& call) {
    std::uint64_t seed = 0;
    bool is_made = false;
    const auto once = [&]() -> std::string {
        cairn::Misses misses = stored;
        const std::optional<cairn::Answer> answer = call(words, words.count("pity") ? nullptr : &misses);
        if (!(is_made = answer && *answer)) return answer ? refusal() : "refused";
        seed = answer->seed();
        if (words.count("seed") && seed != id(words, "seed")) return "another seed";
        return kind == "roll" ? "loot=" + fallen(answer->drops()) + missed(misses) : decided(*answer, misses);
    };
    const std::string first = once();
    if (!is_made || words.count("seed")) return first;
    const std::uint64_t first_seed = seed;
    once();
    if (seed == first_seed) return "the same seed";
    words["seed"] = std::to_string(first_seed);
    return once() == first ? "fresh" : "another replay";
}

/// Returns `by_name` if the generated context agrees with it.
template <typename Context>
static std::string generated(cairn::Rules& rules, const Words& asked, const cairn::Misses& stored, const std::string& by_name) {
    const std::string typed = ask("eval", asked, stored, [&](const Words& words, cairn::Misses* misses) {
        Context context;
        return common(context, words) ? std::optional(rules.eval(context, misses)) : std::nullopt;
    });
    return typed == by_name ? typed : "generated: " + typed + ", by name: " + by_name;
}

static std::string evaluate(cairn::Rules& rules, const std::string& kind, const std::string& what, const Words& asked,
                            const cairn::Misses& stored) {
    const std::string by_name = ask(kind, asked, stored, [&](const Words& words, cairn::Misses* misses) {
        if (kind == "eval") return begin(rules, what, words).decide(misses);
        const auto count = static_cast<std::uint32_t>(id(words, "count"));
        if (words.count("on")) return begin(rules, words.at("on"), words).roll(what.c_str(), count, misses);
        if (words.count("seed")) return rules.roll(what.c_str(), count, id(words, "seed"), misses);
        return rules.roll(what.c_str(), count, misses);
    });
    using namespace cairn::cases;
    if (what == BossKillContext::name) return generated<BossKillContext>(rules, asked, stored, by_name);
    if (what == LoginContext::name) return generated<LoginContext>(rules, asked, stored, by_name);
    if (what == RedeemContext::name) return generated<RedeemContext>(rules, asked, stored, by_name);
    return by_name;
}

static bool greets(const cairn::Answer& answer, std::uint32_t logins) {
    return decided(answer, {}).find("logins=" + std::to_string(logins) + " ") != std::string::npos;
}

/// Interleaves more evaluations than the rules reuse, and finishes them after the rules are closed.
static bool interleaves(cairn::Rules rules) {
    std::vector<cairn::Evaluation> all;
    for (std::uint32_t at = 0; at < 6; ++at) all.push_back(rules.begin("login", 1, 1, 1).rate("logins", at % 4));
    for (const auto outcome : rules.begin("login").player(1).rate("logins", 3).decide().outcomes()) {
        if (!rules.begin("login").player(1).rate("logins", 2).decide()) return false;
        if (outcome.label == "greeting" && outcome.find("logins")->second != 3) return false;
    }
    if (rules.begin("login", 1, 1, 1).rate("nobody", 1).rate("logins", 1).decide()) return false;
    if (text(cairn::Rules::error()).find("`nobody`") == std::string::npos) return false;
    rules.close();
    for (std::uint32_t at = 0; at < 6; ++at) {
        if (!greets(all[at].decide(), at % 4)) return false;
    }
    return !rules.begin("login");
}

/// Two threads get their own answers, until the version has changed. Only `begin` needs the handle.
static std::string share(cairn::Rules& rules) {
    if (!interleaves(rules.pinned())) return "another evaluation's answer";
    std::atomic<bool> changed{false}, wrong{false};
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
    const auto work = [&](std::uint32_t caller) {
        for (int answers = 0; !changed && std::chrono::steady_clock::now() < deadline;) {
            auto evaluation = rules.begin("login", 1, 1, 1);
            if (!evaluation) continue;
            const auto found = std::move(evaluation).rate("logins", caller).decide();
            std::this_thread::yield();
            if (!greets(found, caller)) wrong = true;
            if (++answers > 100 && rules.update()) changed = true;
        }
    };
    std::thread other(work, 1U);
    work(2);
    other.join();
    return wrong ? "another thread's answer" : "shared";
}

static std::string answer(cairn::Rules& rules, const std::string& kind, const std::string& what, const Words& words,
                          cairn::Misses& misses) {
    cairn_status status;
    if (kind == "tick") return rules.tick(&status) ? "changed" : status == CAIRN_OK ? "unchanged" : "refused";
    if (kind == "update") return rules.update() ? "changed" : "unchanged";
    if (kind == "share") return share(rules);
    if (kind == "stop") {
        static cairn::Rules until_exit = std::move(rules);
        std::atexit([] {
            until_exit.close();
            std::cout << (until_exit.idle() || until_exit.param("coins") ? "open" : "closed") << std::endl;
        });
        std::exit(0);
    }
    if (kind == "serve") {
        if (!rules.serve_requests(60000)) return "refused";
        rules.request().set_long_lived();
        rules.request().set_status(503);
        try {
            const cairn::RequestScope request = rules.request();
            throw 1;
        } catch (int) {
        }
        cairn::RequestScope request = rules.request();
        request.set_status(503);
        request.set_ok(true);
        return "served";
    }
    if (kind == "idle") return rules.idle() ? "idle" : "refused";
    if (kind == "fail") {
        static cairn::Rules until_exit;
        if (what == "exiting") until_exit = std::move(rules);
        try {
            const cairn::Rules unwound = std::move(rules);
            throw what;
        } catch (const std::string&) {
            std::exit(1);
        }
    }
    if (kind == "signal") return rules.signal(false, what.c_str()) ? "signalled" : "refused";
    if (kind == "param") {
        const auto value = rules.param(what.c_str());
        return value ? plain(*value) : "none";
    }
    const auto player = [&](const char* word) { return cairn::Rules::player_id(content::unescaped(words.at(word))).value(); };
    if (kind == "player") return std::to_string(player("text"));
    if (kind == "param_for") {
        const auto reader = rules.params_for(cairn::cases::typed_params, player("player"), number(words, "now"));
        const auto spawns = cairn::cases::Params(reader).spawns();
        const auto found = rules.param_for(what.c_str(), player("player"), number(words, "now"));
        if (what == "spawns" && spawns != found.value().value.raw) return "the generated type has other parameters";
        return found ? plain(found->value) + " variant=" + text(found->variant) : "refused";
    }
    if (kind == "value_for") {
        const auto pinned = rules.pin();
        const auto found = pinned.param_for(what.c_str(), player("player"), number(words, "now"));
        return found ? content::show(found->value) + " variant=" + text(found->variant) : "refused";
    }
    if (kind == "eval" || kind == "roll") return evaluate(rules, kind, what, words, misses);
    return content::answer(rules.pin(), kind, what, words);
}

int main(int count, char** arguments) {
    if (count != 3) return 2;
    if (!content::borrows(arguments[1], arguments[2])) return 5;
    std::map<std::string, cairn::Rules> places;
    for (std::string line; std::getline(std::cin, line);) {
        std::istringstream in(line);
        std::string kind, what, place = "/";
        in >> kind >> what;
        Words words;
        cairn::Misses misses;
        for (std::string word; in >> word;) {
            const auto equals = word.find('=');
            const std::string name = word.substr(0, equals), value = word.substr(equals + 1);
            const auto dot = name.find('.', 5);
            if (name == "at") place = value;
            else if (name.compare(0, 5, "pity.") != 0) words[name] = value;
            else misses.entries.push_back({name.substr(5, dot - 5), name.substr(dot + 1), static_cast<std::uint32_t>(std::stoul(value))});
        }
        cairn::Rules& rules = places[place];
        if (place == "host") place = CAIRN_HOST "/" CAIRN_HOST;
        const auto slash = place.find('/');
        const std::string zone = place.substr(0, slash), shard = place.substr(slash + 1);
        if (!rules.is_open() && rules.open(arguments[1], arguments[2], zone.c_str(), shard.c_str()) != CAIRN_OK) {
            std::cerr << cairn::Rules::error() << '\n';
            return 1;
        }
        const auto live = rules.live();
        if (!live || cairn::Text(live->schema) != cairn::cases::schema) return 3;
        const auto params = cairn::cases::Params(rules.params(cairn::cases::typed_params));
        if (!params.coins() || *params.coins() != rules.param("coins")->raw) return 4;
        if (kind == "pin") {
            places[what] = rules.pinned();
            std::cout << (places[what].is_open() ? "pinned" : "refused") << std::endl;
            continue;
        }
        std::cout << answer(rules, kind, what, words, misses) << std::endl;
    }
    for (auto& place : places) place.second.close();
}
