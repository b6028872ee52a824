package cairn.game;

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
 */
public record Answer(
        List<String> fired, List<String> off, List<Outcome> outcomes, List<Drop> drops, List<Miss> misses) {
    static final int BYTES = 80;

    static Answer read(MemorySegment answer) {
        return new Answer(
                Native.list(answer, 0, 16, text -> Native.text(text, 0)),
                Native.list(answer, 16, 16, text -> Native.text(text, 0)),
                Native.list(answer, 32, Outcome.BYTES, Outcome::read),
                Native.list(answer, 48, Drop.BYTES, Drop::read),
                Native.list(answer, 64, Miss.BYTES, Miss::read));
    }
}
