package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;

/**
 * A parameter, or a value of an outcome.
 *
 * @param name the name in the rules
 * @param kind the type of {@code raw}
 * @param raw the value as a number
 * @param text the name of an enum value or the text of a symbol; otherwise empty
 */
public record Value(String name, Kind kind, long raw, String text) {
    static final int BYTES = 48;
    private static final Kind[] KINDS = Kind.values();

    /** The type of a raw value. */
    public enum Kind {
        /** 0 or 1. */
        BOOL,
        /** An integer. */
        INT,
        /** A decimal, times 1,000,000. */
        DECIMAL,
        /** Milliseconds. */
        DURATION,
        /** Milliseconds since 1970. */
        INSTANT,
        /** The index of an enum value. */
        ENUM,
        /** The index of a string in this version. */
        SYMBOL
    }

    static Value read(MemorySegment value) {
        Kind kind = KINDS[value.get(JAVA_INT, 16)];
        return new Value(Native.text(value, 0), kind, value.get(JAVA_LONG, 24), Native.text(value, 32));
    }
}
