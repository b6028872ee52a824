package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.util.List;

/**
 * The result of an evaluation or a roll. It is an immutable copy, which stays valid after later calls.
 *
 * @param fired the rules that fired
 * @param off the rules disabled by a kill switch
 * @param outcomes the outcomes of the rules that fired
 * @param drops all drops, in outcome order
 * @param misses the player's updated pity counters; store them, and pass them to the next evaluation or roll
 * @param seed the seed of the draws; with the same other inputs, it repeats this answer
 */
public record Answer(
        List<String> fired, List<String> off, List<Outcome> outcomes, List<Drop> drops, List<Miss> misses, long seed) {
    private static final int BYTES = 80;
    /** {@code CAIRN_NO_MISSES} */
    private static final long NO_MISSES = -1;

    /** A call of the library that writes an answer and its seed, and returns a status. */
    interface Call {
        int apply(MemorySegment pity, long pityCount, MemorySegment out, MemorySegment seedOut) throws Throwable;
    }

    /** Runs a call and copies its answer. Null {@code misses} are omitted. */
    static Answer of(Arena arena, List<Miss> misses, Call call) throws Throwable {
        MemorySegment pity = misses == null ? MemorySegment.NULL : Miss.write(arena, misses);
        long pityCount = misses == null ? NO_MISSES : pity.byteSize() / Miss.BYTES;
        MemorySegment answer = arena.allocate(BYTES + Long.BYTES, Long.BYTES);
        Native.check(call.apply(pity, pityCount, answer, answer.asSlice(BYTES)));
        return new Answer(
                Native.list(answer, 0, 16, text -> Native.text(text, 0)),
                Native.list(answer, 16, 16, text -> Native.text(text, 0)),
                Native.list(answer, 32, Outcome.BYTES, Outcome::read),
                Native.list(answer, 48, Drop.BYTES, Drop::read),
                Native.list(answer, 64, Miss.BYTES, Miss::read),
                answer.get(JAVA_LONG, BYTES));
    }
}
