import static java.nio.charset.StandardCharsets.UTF_8;

import cairn.game.Answer;
import cairn.game.CairnException;
import cairn.game.Content;
import cairn.game.Context;
import cairn.game.Drop;
import cairn.game.Evaluation;
import cairn.game.Miss;
import cairn.game.Outcome;
import cairn.game.Rules;
import cairn.game.Value;
import cairn.generated.Cases;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.net.URLDecoder;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.StringJoiner;
import java.util.function.Function;
import java.util.function.LongConsumer;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Answers the shared cases with the jar and the generated types. */
record Driver(Rules rules, String what, Map<String, String> words, List<Miss> misses) {
    private long number(String name) {
        return new java.math.BigInteger(words.get(name)).longValue();
    }

    private long player(String name) {
        return Rules.playerId(URLDecoder.decode(words.get(name), UTF_8));
    }

    private static String plain(Value value) {
        return switch (value.kind()) {
            case BOOL -> Boolean.toString(value.raw() != 0);
            case ENUM, SYMBOL -> value.text();
            default -> Long.toString(value.raw());
        };
    }

    private static String loot(List<Drop> drops) {
        return "loot=" + drops.stream().map(drop -> drop.item() + "*" + drop.count()).collect(Collectors.joining(","));
    }

    private static String pity(Answer answer) {
        var all = new StringJoiner(" ", " ; pity ", "").setEmptyValue("");
        answer.misses().forEach(miss -> all.add(miss.table() + "." + miss.entry() + "=" + miss.count()));
        return all.toString();
    }

    private static String show(Answer answer) {
        var all = new StringJoiner(" ").add("fired=" + String.join(",", answer.fired()));
        if (!answer.off().isEmpty()) {
            all.add("off=" + String.join(",", answer.off()));
        }
        for (Outcome outcome : answer.outcomes()) {
            all.add(";").add(outcome.rule()).add(outcome.label()).add(outcome.broadcast() ? "cluster" : "caller");
            if (!outcome.drops().isEmpty()) {
                all.add(loot(outcome.drops()));
            }
            outcome.values().forEach(value -> all.add(value.name() + "=" + plain(value)));
            if (outcome.label().equals(Cases.CreditOutcome.LABEL)) {
                Safety.equal(outcome.raw("coins").getAsLong(), Cases.CreditOutcome.decode(outcome).get().coins());
            }
        }
        return all + pity(answer);
    }

    private void pass(String name, LongConsumer setter) {
        if (words.containsKey(name)) {
            setter.accept(number(name));
        }
    }

    private Evaluation begin(String on) {
        Evaluation evaluation = rules.begin(on);
        for (String name : words.keySet()) {
            switch (name) {
                case "count", "on" -> {}
                case "now" -> evaluation.nowMs(number(name));
                case "seed" -> evaluation.seed(number(name));
                case "player" -> evaluation.player(number(name));
                case "share" -> evaluation.setDecimal(name, BigDecimal.valueOf(number(name), 6));
                case String _ when name.startsWith("rate.") -> evaluation.rate(name.substring(5), (int) number(name));
                case String _ when name.startsWith("active.") -> evaluation.active(name.substring(7), number(name) == 1);
                default -> evaluation.set(name, number(name));
            }
        }
        return evaluation;
    }

    private void passHead(LongConsumer nowMs, LongConsumer seed, LongConsumer player) {
        pass("now", nowMs);
        pass("seed", seed);
        pass("player", player);
    }

    private Context generated() {
        if (what.equals(Cases.RedeemContext.TRIGGER)) {
            var redeem = new Cases.RedeemContext();
            passHead(redeem::nowMs, redeem::seed, redeem::player);
            pass("rate.presents", redeem::ratePresents);
            return redeem;
        }
        if (what.equals(Cases.LoginContext.TRIGGER)) {
            var login = new Cases.LoginContext();
            passHead(login::nowMs, login::seed, login::player);
            pass("rate.logins", login::rateLogins);
            pass("active.bell", raw -> login.activeBell(raw == 1));
            pass("active.night_hunt", raw -> login.activeNightHunt(raw == 1));
            return login;
        }
        var boss = new Cases.BossKillContext()
                .setLevel(number("level")).setZone(Cases.Zone.values()[(int) number("zone")])
                .setFirst(number("first") == 1).setTook(number("took"))
                .setShare(number("share")).setBorn(number("born"));
        passHead(boss::nowMs, boss::seed, boss::player);
        return boss;
    }

    /** Answers an evaluation or a roll, also one that omits inputs. */
    private String ask(Function<Driver, Answer> call, Function<Answer, String> show) {
        try {
            Answer first = call.apply(this);
            if (words.containsKey("seed")) {
                Safety.equal(number("seed"), first.seed());
                return show.apply(first);
            }
            var replay = new Driver(rules, what, new HashMap<>(words), misses);
            replay.words.put("seed", Long.toString(first.seed()));
            return call.apply(this).seed() != first.seed() && call.apply(replay).equals(first) ? "fresh" : "not fresh";
        } catch (CairnException error) {
            var omitted = Pattern.compile("needs (?:the counter )?`([^`]+)`").matcher(error.getMessage());
            return omitted.find() ? "omitted " + omitted.group(1) : "refused";
        }
    }

    private String eval() {
        String byName = ask(driver -> driver.begin(what).decide(misses), Driver::show);
        var generated = Set.of(Cases.BossKillContext.TRIGGER, Cases.LoginContext.TRIGGER, Cases.RedeemContext.TRIGGER);
        if (!byName.equals("refused") && generated.contains(what)) {
            Safety.equal(byName, ask(driver -> rules.eval(driver.generated(), misses), Driver::show));
        }
        return byName;
    }

    private Answer roll() {
        int count = (int) number("count");
        if (words.containsKey("on")) {
            return begin(words.get("on")).rollBegun(what, count, misses);
        }
        return words.containsKey("seed") ? rules.roll(what, count, number("seed"), misses) : rules.roll(what, count, misses);
    }

    private String answer(String kind) {
        switch (kind) {
            case "eval":
                return eval();
            case "tick":
                return rules.tick() ? "changed" : "unchanged";
            case "update":
                return rules.update() ? "changed" : "unchanged";
            case "share":
                return Contract.share(rules);
            case "serve":
                rules.serveRequests(java.time.Duration.ofMinutes(1), false);
                for (int status : new int[] {200, 503, 0, 504}) {
                    try (var request = rules.request()) {
                        request.setLongLived();
                        if (status == 0) {
                            throw new ArithmeticException();
                        }
                        request.setStatus(status);
                        if (status == 504) {
                            request.setOk(true);
                        }
                    } catch (ArithmeticException _) {
                        continue;
                    }
                }
                return "served";
            case "idle":
                rules.idle();
                return "idle";
            case "fail":
                if (what.equals("exiting")) {
                    Runtime.getRuntime().addShutdownHook(new Thread(rules::close));
                    System.exit(1);
                }
                try (rules) {
                    throw new IllegalStateException(what);
                }
            case "signal":
                rules.signal(false, what);
                return "signalled";
            case "param":
                Safety.equal(rules.param("coins").raw(), new Cases.Params(rules).coins().getAsLong());
                return rules.rawParam(what).isPresent() ? plain(rules.param(what)) : "none";
            case "player":
                return Long.toUnsignedString(player("text"));
            case "param_for":
                var found = rules.paramFor(what, player("player"), number("now"));
                if (what.equals("spawns")) {
                    var typed = Cases.Params.typed(rules.paramsFor(player("player"), number("now")));
                    Safety.equal(found.value().raw(), typed.spawns().getAsLong());
                }
                return plain(found.value()) + " variant=" + found.variant();
            case "value_for":
                try (Content content = rules.pin()) {
                    var cell = content.paramFor(what, player("player"), number("now"));
                    return ContentDriver.show(cell.value()) + " variant=" + cell.variant();
                }
            case "roll":
                return ask(Driver::roll, rolled -> loot(rolled.drops()) + pity(rolled));
            default:
                try (Content content = rules.pin()) {
                    return ContentDriver.answer(content, kind, what, words);
                }
        }
    }

    public static void main(String[] arguments) {
        var scopes = new HashMap<String, Rules>();
        new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().forEach(line -> {
            String[] all = line.split(" ");
            var words = new LinkedHashMap<String, String>(Map.of("at", "/"));
            var misses = new ArrayList<Miss>();
            Stream.of(all).skip(2).map(word -> word.split("=", 2)).forEach(pair -> {
                String[] name = pair[0].split("\\.");
                if (pair[0].startsWith("pity.")) {
                    misses.add(new Miss(name[1], name[2], Integer.parseUnsignedInt(pair[1])));
                } else {
                    words.put(pair[0], pair[1]);
                }
            });
            Rules rules = scopes.computeIfAbsent(words.remove("at"), at -> {
                String[] scope = at.equals("host") ? new String[] {Rules.HOST, Rules.HOST} : at.split("/", 2);
                var options = new Rules.Options().zone(scope[0]).shard(scope[1]);
                return Rules.open(Path.of(arguments[0]), arguments[1], options);
            });
            if (all[0].equals("stop")) {
                Contract.closeAtExit(rules);
                System.exit(0);
            }
            if (all[0].equals("pin")) {
                scopes.put(all[1], rules.pinned());
                System.out.println("pinned");
                return;
            }
            try {
                List<Miss> pity = words.remove("pity") == null ? misses : null;
                System.out.println(new Driver(rules, all[1], words, pity).answer(all[0]));
            } catch (CairnException _) {
                System.out.println("refused");
            }
        });
        scopes.values().forEach(Rules::finish);
    }
}
