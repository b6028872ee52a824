package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;
import static java.lang.foreign.ValueLayout.JAVA_BYTE;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.foreign.Arena;
import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.OptionalLong;
import java.util.UUID;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;

/**
 * The rules of one channel. Threads and tasks may share it: calls take turns, and each caller gets its own answer.
 * To evaluate in parallel, open one for each thread.
 *
 * {@snippet :
 * Rules rules = Rules.open(games, "my_game/prod", new Rules.Options().zone(Rules.HOST).shard(Rules.HOST));
 * rules.update(); // Once a frame.
 * Answer answer = rules.begin("wave_start", nowMs, seed, player).set("players", 4).decide();
 * }
 *
 * <p>A failed call throws {@link CairnException}, and a call after {@link #close} throws
 * {@link IllegalStateException}. Every {@code long} is a valid seed or player id.
 */
public final class Rules implements AutoCloseable {
    /** In place of a zone or shard, selects that of the host's agent. */
    public static final String HOST = "@host";

    /** Linked on first use, so that {@link Rules#playerId(UUID)} works without the library. */
    private static final class C {
        static final MethodHandle OPEN =
                Native.function("cairn_open", ADDRESS, ADDRESS, ADDRESS, ADDRESS, ADDRESS, ADDRESS);
        static final MethodHandle OPEN_PINNED = Native.function("cairn_open_pinned", ADDRESS, ADDRESS);
        static final MethodHandle CLOSE = Native.link("cairn_close", FunctionDescriptor.ofVoid(ADDRESS));
        static final MethodHandle RELEASE = MethodHandles.insertArguments(
                Native.link("cairn_release", FunctionDescriptor.ofVoid(ADDRESS, JAVA_BOOLEAN)), 1, false);
        static final MethodHandle IDLE = Native.function("cairn_idle", ADDRESS);
        static final MethodHandle SERVE = Native.function("cairn_serve_requests", ADDRESS, JAVA_INT, JAVA_BOOLEAN);
        static final MethodHandle REQUEST = Native.function("cairn_request_begin", ADDRESS, ADDRESS, ADDRESS);
        static final MethodHandle TICK = Native.function("cairn_tick", ADDRESS, ADDRESS);
        static final MethodHandle UPDATE = Native.function("cairn_update", ADDRESS, ADDRESS);
        static final MethodHandle SIGNAL = Native.function("cairn_signal", ADDRESS, JAVA_BOOLEAN, ADDRESS);
        static final MethodHandle LIVE = Native.function("cairn_live", ADDRESS, ADDRESS);
        static final MethodHandle BACKEND = Native.function("cairn_rules_backend", ADDRESS, ADDRESS);
        static final MethodHandle PLAYER_ID = Native.function("cairn_player_id", ADDRESS, JAVA_LONG, ADDRESS);
        static final MethodHandle PARAM =
                Native.function("cairn_param_for", ADDRESS, ADDRESS, JAVA_LONG, JAVA_LONG, ADDRESS, ADDRESS);
        static final MethodHandle EVAL =
                Native.function("cairn_eval", ADDRESS, ADDRESS, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS);
        static final MethodHandle BEGIN =
                Native.function("cairn_begin", ADDRESS, ADDRESS, JAVA_LONG, JAVA_LONG, JAVA_LONG);
        static final MethodHandle SET = Native.function("cairn_set", ADDRESS, ADDRESS, JAVA_LONG);
        static final MethodHandle SET_TEXT = Native.function("cairn_set_text", ADDRESS, ADDRESS, ADDRESS);
        static final MethodHandle RATE = Native.function("cairn_rate", ADDRESS, ADDRESS, JAVA_INT);
        static final MethodHandle ACTIVE = Native.function("cairn_active", ADDRESS, ADDRESS, JAVA_BOOLEAN);
        static final MethodHandle DECIDE = Native.function("cairn_decide", ADDRESS, ADDRESS, JAVA_LONG, ADDRESS);
        static final MethodHandle ROLL =
                Native.function("cairn_roll", ADDRESS, ADDRESS, JAVA_INT, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS);
        static final MethodHandle ROLL_BEGUN =
                Native.function("cairn_roll_begun", ADDRESS, ADDRESS, JAVA_INT, ADDRESS, JAVA_LONG, ADDRESS);
    }

    /** The optional settings of {@link Rules#open(Path, String, Options)}. */
    public static final class Options {
        private String zone;
        private String shard;
        private String bundle;

        /** Starts without a zone, a shard or a bundle. */
        public Options() {}

        /** Selects the parameter overrides of a zone. {@link Rules#HOST} is the agent's own. */
        public Options zone(String zone) {
            this.zone = zone;
            return this;
        }

        /** Selects the parameter overrides of a shard. {@link Rules#HOST} is the agent's own. */
        public Options shard(String shard) {
            this.shard = shard;
            return this;
        }

        /** Names a file from {@code cairn build --out}, which applies until an agent activates a version. */
        public Options bundle(Path bundle) {
            this.bundle = bundle.toString();
            return this;
        }
    }

    private final Handle handle;
    /** One flag, shared with the destructor, which must not refer to this object. */
    private final boolean[] finished;
    /** Held during a call, and until its result is copied. */
    private final ReentrantLock lock;
    private final Drafts drafts;
    /** The evaluation for which {@code begin} returned this object; otherwise null. */
    private Drafts.Draft bound;

    private Rules(Rules rules, Drafts.Draft draft) {
        handle = rules.handle;
        finished = rules.finished;
        lock = rules.lock;
        drafts = rules.drafts;
        bound = draft;
    }

    private Rules(Handle.Command open) {
        finished = new boolean[1];
        lock = new ReentrantLock();
        drafts = new Drafts();
        MethodHandle isFinished =
                MethodHandles.insertArguments(MethodHandles.arrayElementGetter(boolean[].class), 0, finished, 0);
        handle = new Handle("Rules", MethodHandles.guardWithTest(isFinished, C.CLOSE, C.RELEASE), true, open);
    }

    /** Opens the channel {@code RULESET/NAME} in an agent's games directory. A version must be live. */
    public static Rules open(Path games, String channel) {
        return open(games, channel, new Options());
    }

    /** Opens a channel for a zone or shard, or with a fallback bundle. */
    public static Rules open(Path games, String channel, Options options) {
        return new Rules((out, arena) -> (int) C.OPEN.invokeExact(
                Native.string(arena, games.toString()),
                Native.string(arena, channel),
                Native.string(arena, options.zone),
                Native.string(arena, options.shard),
                Native.string(arena, options.bundle),
                out));
    }

    /**
     * Returns rules that stay on the version in effect, for one match. Their {@link #update} applies only kill
     * switches. Closing them reports neither an exit nor a crash.
     */
    public Rules pinned() {
        return locked((rules, _) -> new Rules((out, _) -> (int) C.OPEN_PINNED.invokeExact(rules, out)));
    }

    /** Returns the player id of a UUID, as the HTTP API derives it: the XOR of its halves. */
    public static long playerId(UUID player) {
        return player.getMostSignificantBits() ^ player.getLeastSignificantBits();
    }

    /** Returns the player id of a number, a UUID or a name, as audiences and the HTTP API derive it. */
    public static long playerId(String player) {
        try (Arena arena = Arena.ofConfined()) {
            MemorySegment text = arena.allocateFrom(JAVA_BYTE, player.getBytes(UTF_8));
            MemorySegment id = arena.allocate(JAVA_LONG);
            Native.check((int) C.PLAYER_ID.invokeExact(text, text.byteSize(), id));
            return id.get(JAVA_LONG, 0);
        } catch (Throwable thrown) {
            throw Native.unchecked(thrown);
        }
    }

    /**
     * Polls for a new version; call it once a frame. Returns whether the version or the kill switches changed, or a
     * scheduled override may have begun or ended. If a version or a kill switch cannot be loaded, the current rules
     * stay in effect, while the library logs the cause to standard error, tells the agent and retries.
     */
    public boolean update() {
        return poll(C.UPDATE);
    }

    /** Like {@link #update}, but throws {@link CairnException} if a lasting fault prevents loading. */
    public boolean tick() {
        return poll(C.TICK);
    }

    /**
     * Reports the game's own verdict on the version in effect. A failure fails this host's canary, and lasts until
     * this object signals success or another version is live. The reason may be null.
     */
    public void signal(boolean ok, String reason) {
        String text = reason == null ? null : reason.replace('\0', ' ');
        run((rules, arena) -> (int) C.SIGNAL.invokeExact(rules, ok, Native.string(arena, text)));
    }

    /** Returns the version in effect, whether the agent is running, and how stale the rules may be. */
    public Live live() {
        return describe(C.LIVE, Live.BYTES, Live::read);
    }

    /** Returns the back end that evaluates the version in effect. */
    public Backend backend() {
        return describe(C.BACKEND, Backend.BYTES, Backend::read);
    }

    /** Pins the version in effect, to read its content. After an update that returns true, close it and pin again. */
    public Content pin() {
        return locked((rules, _) -> new Content(rules));
    }

    /** Reads a parameter's current value, without a player. For text and lists, see {@link #pin}. */
    public Value param(String name) {
        return locked((rules, arena) -> {
            MemorySegment value = arena.allocate(Value.BYTES, Long.BYTES);
            Native.check(
                    (int) C.PARAM.invokeExact(rules, Native.string(arena, name), 0L, 0L, value, MemorySegment.NULL));
            return Value.read(value);
        });
    }

    /** Reads a parameter for a player (0 for none), at milliseconds since 1970 (0 for the system clock). */
    public Resolved<Value> paramFor(String name, long player, long nowMs) {
        return locked((rules, arena) -> {
            MemorySegment value = arena.allocate(Value.BYTES, Long.BYTES);
            MemorySegment variant = arena.allocate(Native.TEXT_BYTES, Long.BYTES);
            Native.check((int) C.PARAM.invokeExact(rules, Native.string(arena, name), player, nowMs, value, variant));
            return new Resolved<>(Value.read(value), Native.text(variant, 0));
        });
    }

    /** Reads a parameter's raw value; empty if the version has no such parameter, or if it is text or a list. */
    public OptionalLong rawParam(String name) {
        return paramsFor(0, 0).apply(name);
    }

    /** Like {@link #rawParam}, for a player and a time: {@code Params.typed(rules.paramsFor(player, nowMs))}. */
    public Function<String, OptionalLong> paramsFor(long player, long nowMs) {
        return name -> locked((rules, arena) -> {
            MemorySegment value = arena.allocate(Value.BYTES, Long.BYTES);
            int status = (int) C.PARAM.invokeExact(
                    rules, Native.string(arena, name), player, nowMs, value, MemorySegment.NULL);
            return status == 0 ? OptionalLong.of(Value.read(value).raw()) : OptionalLong.empty();
        });
    }

    /** Evaluates the rules on a generated context. */
    public Answer eval(Context context) {
        return eval(context, List.of());
    }

    /** Evaluates the rules on a generated context, with the player's pity counters. */
    public Answer eval(Context context, List<Miss> misses) {
        byte[] bytes = context.bytes();
        return answer(misses, (rules, arena, pity, pityCount, out) -> (int) C.EVAL.invokeExact(
                rules, arena.allocateFrom(JAVA_BYTE, bytes), (long) bytes.length, pity, pityCount, out));
    }

    /**
     * Begins an evaluation by name, of a trigger or of {@code timer.NAME}, at a time in milliseconds since 1970.
     * Set every field next, then call {@link #decide()}, which uses the version that is then in effect.
     *
     * <p>The result is a view of these rules that continues this evaluation, on any thread and beside any others.
     * Use it in asynchronous tasks, and to decide again on shared rules. Calls on the original object continue the
     * calling thread's evaluation or, with a single caller, the latest one. Closing either object closes both.
     */
    public Rules begin(String on, long nowMs, long seed, long player) {
        Handle.Command begin =
                (rules, arena) -> (int) C.BEGIN.invokeExact(rules, Native.string(arena, on), nowMs, seed, player);
        return locked((rules, arena) -> {
            bound = null;
            return new Rules(this, drafts.begin(begin, rules, arena));
        });
    }

    /** Begins an evaluation for a player with a UUID; see {@link #playerId(UUID)}. */
    public Rules begin(String on, long nowMs, long seed, UUID player) {
        return begin(on, nowMs, seed, playerId(player));
    }

    /**
     * Sets a field to a raw value: an integer, milliseconds or an enum index. For a decimal, 2 means 0.000002: use
     * {@link #setDecimal}.
     */
    public Rules set(String field, long raw) {
        return input(Drafts.Kind.FIELD, field, (rules, arena) ->
                (int) C.SET.invokeExact(rules, Native.string(arena, field), raw));
    }

    /** Sets a field of the type decimal to this number, which has at most six fractional digits. */
    public Rules setDecimal(String field, BigDecimal value) {
        return set(field, value.stripTrailingZeros().toPlainString());
    }

    /** Sets a field of the type bool. */
    public Rules set(String field, boolean value) {
        return set(field, Boolean.toString(value));
    }

    /** Sets a field from a string: {@code 12}, {@code 1.25}, {@code 1m30s}, {@code crypt}. */
    public Rules set(String field, String text) {
        return input(Drafts.Kind.FIELD, field, (rules, arena) ->
                (int) C.SET_TEXT.invokeExact(rules, Native.string(arena, field), Native.string(arena, text)));
    }

    /** Sets a counter: how often its trigger occurred for the player within its window. */
    public Rules rate(String counter, int count) {
        return input(Drafts.Kind.COUNTER, counter, (rules, arena) ->
                (int) C.RATE.invokeExact(rules, Native.string(arena, counter), Native.unsigned("count", count)));
    }

    /** Sets whether a timer is active, overriding its schedule. */
    public Rules active(String timer, boolean active) {
        return input(Drafts.Kind.TIMER, timer, (rules, arena) ->
                (int) C.ACTIVE.invokeExact(rules, Native.string(arena, timer), active));
    }

    /** Evaluates the rules on the context started by {@code begin}. */
    public Answer decide() {
        return decide(List.of());
    }

    /** Evaluates the rules on the context started by {@code begin}, with the player's pity counters. */
    public Answer decide(List<Miss> misses) {
        return answerBegun(false, misses, (rules, _, pity, pityCount, out) ->
                (int) C.DECIDE.invokeExact(rules, pity, pityCount, out));
    }

    /** Rolls a loot table {@code count} times, with the player's pity counters. Conditional entries are excluded. */
    public Answer roll(String table, int count, long seed, List<Miss> misses) {
        return answer(misses, (rules, arena, pity, pityCount, out) -> (int) C.ROLL.invokeExact(
                rules, Native.string(arena, table), Native.unsigned("count", count), seed, pity, pityCount, out));
    }

    /** Rolls a loot table. The context started by {@code begin} gives the seed and decides conditional entries. */
    public Answer rollBegun(String table, int count, List<Miss> misses) {
        return answerBegun(true, misses, (rules, arena, pity, pityCount, out) -> (int) C.ROLL_BEGUN.invokeExact(
                rules, Native.string(arena, table), Native.unsigned("count", count), pity, pityCount, out));
    }

    /**
     * Declares a web service, which is judged by its requests instead of its updates, and is idle while none is open.
     * A request has failed once it is open for {@code timeout}, usually 10 s. With {@code hasFrames}, the calls of
     * {@link #update} stay observed too, and requests do not update.
     */
    public void serveRequests(Duration timeout, boolean hasFrames) {
        int timeoutMs = Native.unsigned("timeout", Math.toIntExact(timeout.toMillis()));
        run((rules, _) -> (int) C.SERVE.invokeExact(rules, timeoutMs, hasFrames));
    }

    /**
     * Updates the rules, and begins a request, for a {@code try} block. The first call declares a service, unless
     * {@link #serveRequests} has.
     */
    public RequestScope request() {
        return locked((rules, arena) -> {
            MemorySegment changedOut = arena.allocate(JAVA_BOOLEAN);
            MemorySegment out = arena.allocate(ADDRESS);
            Native.check((int) C.REQUEST.invokeExact(rules, changedOut, out));
            boolean changed = changedOut.get(JAVA_BOOLEAN, 0);
            if (changed) {
                drafts.unload();
            }
            return new RequestScope(out.get(ADDRESS, 0), changed);
        });
    }

    /** Declares that the game stops ticking on purpose. Until the next {@link #update}, it does not count as hung. */
    public void idle() {
        run((rules, _) -> (int) C.IDLE.invokeExact(rules));
    }

    /**
     * Closes the rules and reports an orderly exit. Call it where the game ends normally, not in a {@code finally}
     * block or a shutdown hook.
     */
    public void finish() {
        // Waits for a running call, so that the report is sent before the process can exit.
        lock.lock();
        try {
            finished[0] = true;
            close();
        } finally {
            lock.unlock();
        }
    }

    /**
     * Releases the channel. Any thread or shutdown hook may call it, more than once. A running call completes, and
     * answers and pinned content stay valid. It also runs after an exception, so health gates count a crash if the
     * process then fails: see {@link #finish}.
     */
    @Override
    public void close() {
        handle.close();
    }

    private <T> T locked(Handle.Call<T> call) {
        lock.lock();
        try {
            return handle.shared(call);
        } finally {
            lock.unlock();
        }
    }

    private void run(Handle.Command command) {
        locked(Handle.checked(command));
    }

    private boolean poll(MethodHandle function) {
        return locked((rules, arena) -> {
            MemorySegment out = arena.allocate(JAVA_BOOLEAN);
            Native.check((int) function.invokeExact(rules, out));
            boolean changed = out.get(JAVA_BOOLEAN, 0);
            if (changed) {
                drafts.unload();
            }
            return changed;
        });
    }

    private Drafts.Draft draft(boolean isRoll) {
        return bound != null ? bound : drafts.find(isRoll);
    }

    private Rules input(Drafts.Kind kind, String name, Handle.Command set) {
        return locked((rules, arena) -> {
            drafts.set(draft(false), kind, name, set, rules, arena);
            return this;
        });
    }

    private <T> T describe(MethodHandle function, int bytes, Function<MemorySegment, T> read) {
        return locked((rules, arena) -> {
            MemorySegment out = arena.allocate(bytes, Long.BYTES);
            Native.check((int) function.invokeExact(rules, out));
            return read.apply(out);
        });
    }

    private interface Evaluation {
        int apply(MemorySegment rules, Arena arena, MemorySegment pity, long pityCount, MemorySegment out)
                throws Throwable;
    }

    private Answer answerBegun(boolean isRoll, List<Miss> misses, Evaluation evaluation) {
        return answer(misses, (rules, arena, pity, pityCount, out) -> {
            drafts.load(draft(isRoll), rules, arena);
            return evaluation.apply(rules, arena, pity, pityCount, out);
        });
    }

    private Answer answer(List<Miss> misses, Evaluation evaluation) {
        return locked((rules, arena) -> {
            MemorySegment pity = Miss.write(arena, misses);
            MemorySegment out = arena.allocate(Answer.BYTES, Long.BYTES);
            Native.check(evaluation.apply(rules, arena, pity, pity.byteSize() / Miss.BYTES, out));
            return Answer.read(out);
        });
    }
}
