package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;

/**
 * A parameter, or a value of an outcome. Reading it as another type throws {@link CairnException}.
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

    /** Returns a bool. */
    public boolean flag() {
        require(kind == Kind.BOOL, "a bool");
        return raw != 0;
    }

    /** Returns an integer. */
    public long integer() {
        require(kind == Kind.INT, "an integer");
        return raw;
    }

    /** Returns a decimal, exactly. */
    public BigDecimal decimal() {
        require(kind == Kind.DECIMAL, "a decimal");
        return BigDecimal.valueOf(raw, 6);
    }

    /** Returns a duration. */
    public Duration duration() {
        require(kind == Kind.DURATION, "a duration");
        return Duration.ofMillis(raw);
    }

    /** Returns an instant. */
    public Instant instant() {
        require(kind == Kind.INSTANT, "an instant");
        return Instant.ofEpochMilli(raw);
    }

    private void require(boolean matches, String expected) {
        if (!matches) {
            throw CairnException.refused("`" + name + "` is " + kind + ", expected " + expected);
        }
    }

    static Value read(MemorySegment value) {
        Kind kind = KINDS[value.get(JAVA_INT, 16)];
        return new Value(Native.text(value, 0), kind, value.get(JAVA_LONG, 24), Native.text(value, 32));
    }
}
