package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;

/**
 * The state of a publisher or a consumer.
 *
 * @param pending the events without a receipt, or the events that were polled and not acknowledged
 * @param problem the current error; empty while healthy
 */
public record Health(long pending, String problem) {
    static final int BYTES = 264;

    static Health read(MemorySegment health) {
        return new Health(health.get(JAVA_LONG, 0), health.getString(8));
    }
}
