package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.Linker;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/**
 * A copy of a table cell, of a text or list parameter, or of a list's item. Reading an empty cell, or reading a
 * value as another type, throws {@link CairnException}.
 */
public final class Cell {
    static final int BYTES = 64;
    private static final Kind[] KINDS = Kind.values();
    private static final MethodHandle NEXT = Native.link(
            "cairn_list_next", FunctionDescriptor.of(JAVA_BOOLEAN, ADDRESS, ADDRESS), Linker.Option.critical(true));

    /** The type of a cell. */
    public enum Kind {
        /** An optional cell without a value. */
        EMPTY,
        /** A bool. */
        BOOL,
        /** An integer. */
        INT,
        /** A decimal, times 1,000,000. */
        DECIMAL,
        /** Milliseconds. */
        DURATION,
        /** Milliseconds since 1970. */
        INSTANT,
        /** An enum value, with its name and its index in this version. */
        ENUM,
        /** Text or a symbol. */
        TEXT,
        /** A list. */
        LIST
    }

    private final Kind kind;
    private final long raw;
    private final String text;
    private final List<Cell> items;

    /** The caller keeps the content pinned. */
    Cell(MemorySegment cell) throws Throwable {
        kind = KINDS[cell.get(JAVA_INT, 0)];
        raw = cell.get(JAVA_LONG, 8);
        text = Native.text(cell, 16);
        items = kind == Kind.LIST ? drain(cell) : List.of();
    }

    private static List<Cell> drain(MemorySegment list) throws Throwable {
        MemorySegment item = Native.struct(BYTES);
        var items = new ArrayList<Cell>();
        while ((boolean) NEXT.invokeExact(list, item)) {
            items.add(new Cell(item));
        }
        return Collections.unmodifiableList(items);
    }

    /** Returns the type of the value. */
    public Kind kind() {
        return kind;
    }

    /** Returns whether this is an optional cell without a value. */
    public boolean isEmpty() {
        return kind == Kind.EMPTY;
    }

    /** Returns an integer, a decimal times 1,000,000, milliseconds, an enum's index, or 0 or 1. */
    public long raw() {
        require(kind != Kind.EMPTY && kind != Kind.TEXT && kind != Kind.LIST, "a number");
        return raw;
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

    /** Returns the text, the symbol, or the name of the enum value. */
    public String text() {
        require(kind == Kind.TEXT || kind == Kind.ENUM, "text");
        return text;
    }

    /** Returns the items of a list. */
    public List<Cell> items() {
        require(kind == Kind.LIST, "a list");
        return items;
    }

    /** Returns the position of the enum value's name, or -1 if it is not listed or the cell is empty. */
    public int indexIn(List<String> names) {
        if (isEmpty()) {
            return -1;
        }
        String name = text();
        return raw < names.size() && names.get((int) raw).equals(name) ? (int) raw : names.indexOf(name);
    }

    @Override
    public String toString() {
        return switch (kind) {
            case EMPTY, TEXT, ENUM -> text;
            case BOOL -> Boolean.toString(flag());
            case LIST -> items.toString();
            case INT, DECIMAL, DURATION, INSTANT -> Long.toString(raw);
        };
    }

    private void require(boolean matches, String expected) {
        if (!matches) {
            throw CairnException.refused("the cell is " + kind + ", expected " + expected);
        }
    }
}
