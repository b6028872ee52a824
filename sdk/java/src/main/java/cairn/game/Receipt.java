package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;

/**
 * The result of publishing an event.
 *
 * @param kind whether the event was stored
 * @param ticket the number that {@link EventPublisher#publish(Event)} returned
 * @param id the id of a stored event; otherwise empty
 * @param code the problem's code, unless the event was stored
 * @param detail the problem's description, unless the event was stored
 */
public record Receipt(Kind kind, long ticket, String id, String code, String detail) {
    static final int BYTES = 64;

    /** Whether an event was stored. */
    public enum Kind {
        /** The agent stored the event. */
        STORED,
        /** The event was certainly not stored. */
        FAILED,
        /** An attempt may have stored the event, but none was confirmed. */
        UNKNOWN
    }

    static Receipt read(MemorySegment receipt) {
        int kind = receipt.get(JAVA_INT, 0);
        return kind == 0 ? null : new Receipt(
                Kind.values()[kind - 1],
                receipt.get(JAVA_LONG, 8),
                Native.text(receipt, 16),
                Native.text(receipt, 32),
                Native.text(receipt, 48));
    }
}
