import static java.nio.charset.StandardCharsets.UTF_8;

import cairn.game.CairnException;
import cairn.game.Outcome;
import cairn.game.Value;
import cairn.generated.Time;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.UUID;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Fills contexts, decodes outcomes and reads parameters with generated code. It needs no native library. */
final class Driver {
    private static long number(String word) {
        return new java.math.BigInteger(word).longValue();
    }

    /** Counts are signed in Java, so the largest one stands in for the largest unsigned one. */
    private static long count(String word) {
        return number(word) & Long.MAX_VALUE;
    }

    private static byte[] boss(String[] t) {
        return new Time.BossKillContext()
                .nowMs(number(t[1])).seed(number(t[2])).player(number(t[3]))
                .rateClaims(count(t[4])).activeNightHunt(t[5].equals("1"))
                .setLevel(number(t[6])).setZone(Time.Zone.values()[Integer.parseInt(t[7])]).setFirst(t[8].equals("1"))
                .setTook(number(t[9])).setShare(number(t[10])).setBorn(number(t[11])).setType(number(t[12]))
                .bytes();
    }

    private static byte[] empty(String[] t) {
        return new Time.EmptyContext()
                .nowMs(number(t[1])).seed(number(t[2])).player(new UUID(-5, number(t[3]) ^ -5))
                .rateClaims(count(t[4])).activeNightHunt(t[5].equals("1"))
                .bytes();
    }

    private static String show(Object... values) {
        return Stream.of(values).map(value -> switch (value) {
            case OptionalLong number -> number.isPresent() ? show(number.getAsLong()) : "-";
            case Optional<?> optional -> optional.isPresent() ? show(optional.get()) : "-";
            case Time.Zone zone -> zone.text();
            default -> value.toString();
        }).collect(Collectors.joining(" "));
    }

    private static Outcome outcome(String label, String[] t) {
        List<Value> values = Stream.of(t).skip(1).map(word -> word.split("="))
                .map(pair -> new Value(pair[0], Value.Kind.INT, number(pair[1]), "")).toList();
        return new Outcome("rule", label, false, values, List.of());
    }

    /** Adds the name of each parameter that the generated code reads to {@code names}. */
    private static String params(String[] t, List<String> names) {
        var params = new Time.Params(name -> {
            names.add(name);
            return t[names.size()].equals("-") ? OptionalLong.empty() : OptionalLong.of(number(t[names.size()]));
        });
        return show(params.dropBonus(), params.where(), params.on());
    }

    private static String answer(String[] t) {
        return switch (t[0]) {
            case "boss" -> HexFormat.of().formatHex(boss(t));
            case "empty" -> HexFormat.of().formatHex(empty(t));
            case "params" -> params(t, new ArrayList<>());
            case "drop" -> Time.DropOutcome.decode(outcome("drop", t))
                    .map(d -> show(d.n(), d.where(), d.first(), d.took(), d.share(), d.mood())).orElse("refused");
            default -> Stream.of("drop", "dragon.spawn")
                    .filter(label -> Time.DragonSpawnEvent.decode(outcome(label, t)).isPresent())
                    .collect(Collectors.joining());
        };
    }

    public static void main(String[] arguments) {
        var names = new ArrayList<String>();
        params("params - - -".split(" "), names);
        String zones = Stream.of(Time.Zone.values()).map(Time.Zone::text).collect(Collectors.joining(","));
        System.out.println(show(Time.Schema.HASH, Time.Schema.CONTEXT, String.join(",", names), zones));
        new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().forEach(line -> {
            try {
                System.out.println(answer(line.split(" ")));
            } catch (CairnException | ArrayIndexOutOfBoundsException _) {
                // A Java enum has no value for an index that is out of range.
                System.out.println("refused");
            }
        });
    }
}
