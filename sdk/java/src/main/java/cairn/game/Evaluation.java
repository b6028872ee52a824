package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.ref.Reference;
import java.math.BigDecimal;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/**
 * One evaluation by name, from {@link Rules#begin(String)}: set every field, then decide or roll.
 *
 * <p>It owns its inputs, and stays on the version on which it began, so begin a new one for each event. Any thread may
 * continue it, and it needs no closing. A call that throws changes nothing.
 */
public final class Evaluation {
    private static final MethodHandle TIME = Native.function("cairn_evaluation_set_time", ADDRESS, JAVA_LONG);
    private static final MethodHandle SEED = Native.function("cairn_evaluation_set_seed", ADDRESS, JAVA_LONG);
    private static final MethodHandle PLAYER = Native.function("cairn_evaluation_set_player", ADDRESS, JAVA_LONG);
    private static final MethodHandle SET = Native.function("cairn_evaluation_set_int", ADDRESS, ADDRESS, JAVA_LONG);
    private static final MethodHandle SET_TEXT = Native.function("cairn_evaluation_set_text", ADDRESS, ADDRESS, ADDRESS);
    private static final MethodHandle RATE = Native.function("cairn_evaluation_rate", ADDRESS, ADDRESS, JAVA_INT);
    private static final MethodHandle ACTIVE =
            Native.function("cairn_evaluation_active", ADDRESS, ADDRESS, JAVA_BOOLEAN);
    private static final MethodHandle DECIDE =
            Native.function("cairn_evaluation_decide", ADDRESS, ADDRESS, JAVA_LONG, ADDRESS, ADDRESS);
    private static final MethodHandle ROLL = Native.function(
            "cairn_evaluation_roll", ADDRESS, ADDRESS, JAVA_INT, ADDRESS, JAVA_LONG, ADDRESS, ADDRESS);

    /** Sets the inputs that were passed to {@code begin}, and returns a status. */
    interface Head {
        int apply(MemorySegment evaluation) throws Throwable;
    }

    private enum Kind { TIME, SEED, PLAYER, FIELD, COUNTER, TIMER }

    private record Input(Kind kind, String name) {}

    /** Keeps the rules from being closed by garbage collection. */
    private final Rules rules;
    private final Workspace workspace;
    private final Object lease;
    private final long number;
    private final String on;
    private final Head head;
    private final Map<Input, Handle.Command> inputs = new HashMap<>();

    Evaluation(Rules rules, Workspace workspace, String on, Head head) {
        this.rules = rules;
        this.workspace = workspace;
        this.lease = workspace.lease();
        this.number = workspace.count;
        this.on = on;
        this.head = head;
        loaded((_, _) -> null);
    }

    static Head head(long nowMs, long seed, long player) {
        return evaluation -> {
            Native.check(nowMs == 0 ? 0 : (int) TIME.invokeExact(evaluation, nowMs));
            Native.check((int) SEED.invokeExact(evaluation, seed));
            return (int) PLAYER.invokeExact(evaluation, player);
        };
    }

    /** Sets the time, in milliseconds since 1970. The default is the clock. */
    public Evaluation nowMs(long nowMs) {
        return input(Kind.TIME, null, (evaluation, _) -> (int) TIME.invokeExact(evaluation, nowMs));
    }

    /** Sets the seed, such as {@link Answer#seed} for a replay. Without one, each decision and roll draws its own. */
    public Evaluation seed(long seed) {
        return input(Kind.SEED, null, (evaluation, _) -> (int) SEED.invokeExact(evaluation, seed));
    }

    /** Sets the player, who is required where a rule reads {@code bucket}. */
    public Evaluation player(long player) {
        return input(Kind.PLAYER, null, (evaluation, _) -> (int) PLAYER.invokeExact(evaluation, player));
    }

    /** Sets a player with a UUID; see {@link Rules#playerId(UUID)}. */
    public Evaluation player(UUID player) {
        return player(Rules.playerId(player));
    }

    /** Sets a field to an integer, milliseconds or an enum index. A decimal field needs {@link #setDecimal}. */
    public Evaluation set(String field, long raw) {
        return input(Kind.FIELD, field, (evaluation, arena) ->
                (int) SET.invokeExact(evaluation, Native.string(arena, field), raw));
    }

    /** Sets a field of the type decimal to this number, which has at most six fractional digits. */
    public Evaluation setDecimal(String field, BigDecimal value) {
        return set(field, value.stripTrailingZeros().toPlainString());
    }

    /** Sets a field of the type bool. */
    public Evaluation set(String field, boolean value) {
        return set(field, Boolean.toString(value));
    }

    /** Sets a field from a string: {@code 12}, {@code 1.25}, {@code 1m30s}, {@code crypt}. */
    public Evaluation set(String field, String text) {
        return input(Kind.FIELD, field, (evaluation, arena) ->
                (int) SET_TEXT.invokeExact(evaluation, Native.string(arena, field), Native.string(arena, text)));
    }

    /**
     * Sets a counter: how often its trigger occurred for the player within its window. Each counter that a rule reads
     * must be set, even to 0.
     */
    public Evaluation rate(String counter, int count) {
        return input(Kind.COUNTER, counter, (evaluation, arena) ->
                (int) RATE.invokeExact(evaluation, Native.string(arena, counter), Native.unsigned("count", count)));
    }

    /** Sets whether a timer is active, overriding its schedule. */
    public Evaluation active(String timer, boolean active) {
        return input(Kind.TIMER, timer, (evaluation, arena) ->
                (int) ACTIVE.invokeExact(evaluation, Native.string(arena, timer), active));
    }

    /** Evaluates the rules. Loot that has pity is refused. */
    public Answer decide() {
        return decide(null);
    }

    /** Evaluates the rules with the player's pity counters, which are empty at first. */
    public Answer decide(List<Miss> misses) {
        return loaded((evaluation, arena) -> Answer.of(arena, misses, (pity, pityCount, out, seedOut) ->
                (int) DECIDE.invokeExact(evaluation, pity, pityCount, out, seedOut)));
    }

    /** Rolls a loot table without pity. This evaluation gives the seed, and decides conditional entries. */
    public Answer rollBegun(String table, int count) {
        return rollBegun(table, count, null);
    }

    /** Like {@link #rollBegun(String, int)}, with the player's pity counters. */
    public Answer rollBegun(String table, int count, List<Miss> misses) {
        int times = Native.unsigned("count", count);
        return loaded((evaluation, arena) -> Answer.of(arena, misses, (pity, pityCount, out, seedOut) ->
                (int) ROLL.invokeExact(evaluation, Native.string(arena, table), times, pity, pityCount, out, seedOut)));
    }

    private Evaluation input(Kind kind, String name, Handle.Command set) {
        return loaded((evaluation, arena) -> {
            Native.check(set.apply(evaluation, arena));
            inputs.put(new Input(kind, name), set);
            return this;
        });
    }

    /** Runs a call while the workspace holds these inputs. */
    private <T> T loaded(Handle.Call<T> call) {
        try {
            return workspace.locked((evaluation, arena) -> {
                if (workspace.loaded != number) {
                    load(evaluation, arena);
                }
                return call.apply(evaluation, arena);
            });
        } finally {
            Reference.reachabilityFence(lease);
            Reference.reachabilityFence(rules);
        }
    }

    private void load(MemorySegment evaluation, Arena arena) throws Throwable {
        workspace.loaded = 0;
        Native.check((int) Workspace.BEGIN.invokeExact(evaluation, MemorySegment.NULL, Native.string(arena, on)));
        Native.check(head.apply(evaluation));
        for (Handle.Command set : inputs.values()) {
            Native.check(set.apply(evaluation, arena));
        }
        workspace.loaded = number;
    }
}
