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
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.OptionalLong;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;

/**
 * The rules of one channel. Threads and tasks may share it: calls take turns, and each caller gets its own answer.
 * To evaluate in parallel, open one for each thread.
 *
 * {@snippet :
 * Rules rules = Rules.open(games, "my_game/prod");
 * rules.update(); // Once a frame.
 * Answer answer = rules.begin("wave_start").player(player).set("players", 4).decide();
 * }
 *
 * <p>A failed call throws {@link CairnException}, and a call after {@link #close} throws
 * {@link IllegalStateException}. Every {@code long} is a valid seed or player id.
 */
public final class Rules implements AutoCloseable {
    /** The zone or shard of the host's agent, which is the default. */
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
                Native.function("cairn_evaluate", ADDRESS, ADDRESS, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS, ADDRESS);
        static final MethodHandle ROLL =
                Native.function("cairn_roll", ADDRESS, ADDRESS, JAVA_INT, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS);
        static final MethodHandle FRESH_SEED = Native.link("cairn_fresh_seed", FunctionDescriptor.of(JAVA_LONG));
    }

    /** The optional settings of {@link Rules#open(Path, String, Options)}. */
    public static final class Options {
        private String zone;
        private String shard;
        private String bundle;

        /** Starts with the agent's zone and shard, and without a bundle. */
        public Options() {}

        /** Selects the parameter overrides of another zone than the agent's. */
        public Options zone(String zone) {
            this.zone = zone;
            return this;
        }

        /** Selects the parameter overrides of another shard than the agent's. */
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
    private final boolean[] finished = new boolean[1];
    /** Held during a call, also on an evaluation, and until its result is copied. */
    private final ReentrantLock lock = new ReentrantLock();
    /** The workspace of the version in effect, from its first {@code begin}. */
    private Workspace workspace;
    /** That one, and the earlier ones that may be in use. {@link #close} reads it without the lock. */
    private final List<Workspace> workspaces = new CopyOnWriteArrayList<>();

    private Rules(Handle.Command open) {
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

    /** Evaluates the rules on a generated context. Loot that has pity is refused. */
    public Answer eval(Context context) {
        return eval(context, null);
    }

    /** Evaluates the rules on a generated context, with the player's pity counters, which are empty at first. */
    public Answer eval(Context context, List<Miss> misses) {
        byte[] bytes = context.bytes();
        return locked((rules, arena) -> Answer.of(arena, misses, (pity, pityCount, out, seedOut) -> (int)
                C.EVAL.invokeExact(
                        rules, arena.allocateFrom(JAVA_BYTE, bytes), (long) bytes.length, pity, pityCount, out, seedOut)));
    }

    /** Begins an evaluation by name, of a trigger or of {@code timer.NAME}, on the version in effect. */
    public Evaluation begin(String on) {
        return begin(on, _ -> 0);
    }

    /** Begins an evaluation with a time in milliseconds since 1970 (0 for the clock), a seed and a player. */
    public Evaluation begin(String on, long nowMs, long seed, long player) {
        return begin(on, Evaluation.head(nowMs, seed, player));
    }

    /** Begins an evaluation for a player with a UUID; see {@link #playerId(UUID)}. */
    public Evaluation begin(String on, long nowMs, long seed, UUID player) {
        return begin(on, nowMs, seed, playerId(player));
    }

    private Evaluation begin(String on, Evaluation.Head head) {
        return locked((rules, arena) -> {
            if (workspace == null || !workspace.isCurrent(rules)) {
                follow(true);
                workspace = new Workspace(lock, rules, Native.string(arena, on));
                workspaces.add(workspace);
            }
            return new Evaluation(this, workspace, on, head);
        });
    }

    /**
     * Rolls a loot table {@code count} times, with a fresh seed. A table with pity needs the player's misses, and one
     * with conditional entries needs {@link Evaluation#rollBegun}.
     */
    public Answer roll(String table, int count) {
        return roll(table, count, null);
    }

    /** Rolls a loot table with a fresh seed, and the player's pity counters. */
    public Answer roll(String table, int count, List<Miss> misses) {
        return roll(table, count, locked((_, _) -> (long) C.FRESH_SEED.invokeExact()), misses);
    }

    /** Rolls a loot table with this seed, and the player's pity counters or null. */
    public Answer roll(String table, int count, long seed, List<Miss> misses) {
        return locked((rules, arena) -> Answer.of(arena, misses, (pity, pityCount, out, seedOut) -> {
            seedOut.set(JAVA_LONG, 0, seed);
            return (int) C.ROLL.invokeExact(
                    rules, Native.string(arena, table), Native.unsigned("count", count), seed, pity, pityCount, out);
        }));
    }

    /** The compiler prints this name, as the upgrade step, for a call of an {@link Evaluation}'s method on the rules. */
    private interface CallItOnTheResultOfBegin {}

    private void set(CallItOnTheResultOfBegin step) {}

    private void setDecimal(CallItOnTheResultOfBegin step) {}

    private void rate(CallItOnTheResultOfBegin step) {}

    private void active(CallItOnTheResultOfBegin step) {}

    private void decide(CallItOnTheResultOfBegin step) {}

    private void rollBegun(CallItOnTheResultOfBegin step) {}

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
            return new RequestScope(out.get(ADDRESS, 0), follow(changedOut.get(JAVA_BOOLEAN, 0)));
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
     * Releases the channel. Any thread or shutdown hook may call it, more than once. A running call completes,
     * evaluations end, and answers and pinned content stay valid. It also runs after an exception, so health gates
     * count a crash if the process then fails: see {@link #finish}.
     */
    @Override
    public void close() {
        workspaces.forEach(Workspace::close);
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
            return follow(out.get(JAVA_BOOLEAN, 0));
        });
    }

    /** Retires the workspace after a change, and frees the retired ones that no evaluation needs. */
    private boolean follow(boolean isChanged) {
        if (isChanged) {
            workspace = null;
        }
        for (int at = workspaces.size() - 1; at >= 0; at--) {
            if (workspaces.get(at) != workspace && !workspaces.get(at).isLeased()) {
                workspaces.remove(at).close();
            }
        }
        return isChanged;
    }

    private <T> T describe(MethodHandle function, int bytes, Function<MemorySegment, T> read) {
        return locked((rules, arena) -> {
            MemorySegment out = arena.allocate(bytes, Long.BYTES);
            Native.check((int) function.invokeExact(rules, out));
            return read.apply(out);
        });
    }
}
