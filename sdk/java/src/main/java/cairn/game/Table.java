package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.util.AbstractList;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.StringJoiner;
import java.util.function.Function;

/** A data table of a {@link Content}. A lookup takes constant time, and refuses a key of the wrong type. */
public final class Table {
    static final int BYTES = 40;
    private static final int COLUMN_BYTES = 24;
    private static final MethodHandle COLUMN =
            Native.leaf("cairn_table_column", ADDRESS, ADDRESS, ADDRESS, JAVA_BOOLEAN, ADDRESS);
    private static final MethodHandle COLUMN_AT = Native.leaf("cairn_table_column_at", ADDRESS, JAVA_LONG, ADDRESS);
    private static final MethodHandle ROW = Native.leaf("cairn_table_row", ADDRESS, ADDRESS, JAVA_LONG, ADDRESS);
    private static final MethodHandle ROW_INT = Native.leaf("cairn_table_row_int", ADDRESS, JAVA_LONG, ADDRESS);
    private static final MethodHandle ROW_AT = Native.leaf("cairn_table_row_at", ADDRESS, JAVA_LONG, ADDRESS);

    /**
     * The declaration of a column.
     *
     * @param name its name
     * @param kind the type of its cells, or of their items
     * @param list whether a cell is a list
     * @param optional whether a cell may be empty
     */
    public record Column(String name, Cell.Kind kind, boolean list, boolean optional) {}

    private final Handle pin;
    private final MemorySegment table;
    private final int rowCount;
    private final int columnCount;
    private final int keyColumn;

    Table(Handle pin, MemorySegment table) {
        this.pin = pin;
        this.table = table;
        rowCount = (int) table.get(JAVA_LONG, 16);
        columnCount = (int) table.get(JAVA_LONG, 24);
        keyColumn = (int) table.get(JAVA_LONG, 32);
    }

    /** Returns the index of the key column. */
    public int keyColumn() {
        return keyColumn;
    }

    /** Returns the columns, by index. */
    public List<Column> columns() {
        return pin.shared((_, _) -> {
            MemorySegment out = Native.struct(COLUMN_BYTES);
            var columns = new ArrayList<Column>();
            for (long index = 0; index < columnCount; index++) {
                Native.check((int) COLUMN_AT.invokeExact(table, index, out));
                Cell.Kind kind = Cell.Kind.values()[out.get(JAVA_INT, 16)];
                columns.add(
                        new Column(Native.text(out, 0), kind, out.get(JAVA_BOOLEAN, 20), out.get(JAVA_BOOLEAN, 21)));
            }
            return List.copyOf(columns);
        });
    }

    /** Returns a column's index, which is valid for this version only. */
    public int column(String name) {
        return column(name, null, true);
    }

    /** Returns the index of a column that must have a type, and may be optional only with {@code allowEmpty}. */
    public int column(String name, String type, boolean allowEmpty) {
        return pin.shared((_, arena) -> {
            MemorySegment index = Native.struct(Long.BYTES);
            Native.check((int) COLUMN.invokeExact(
                    table, Native.string(arena, name), Native.string(arena, type), allowEmpty, index));
            return (int) index.get(JAVA_LONG, 0);
        });
    }

    /** Looks up a row whose key is text, a symbol or the name of an enum value. */
    public Optional<Row> row(String key) {
        MemorySegment bytes = MemorySegment.ofArray(key.getBytes(UTF_8));
        return find((out, _) -> (int) ROW.invokeExact(table, bytes, bytes.byteSize(), out));
    }

    /** Looks up a row whose key is an int. */
    public Optional<Row> row(long key) {
        return find((out, _) -> (int) ROW_INT.invokeExact(table, key, out));
    }

    /**
     * Looks up a row whose key has several columns. Each part is a string, an integer or a boolean, in the order of
     * the key. An enum part is the value's name.
     */
    public Optional<Row> rowByParts(Object... parts) {
        var key = new StringJoiner(",");
        for (Object part : parts) {
            key.add(switch (part) {
                case String text -> text.replace("\\", "\\\\").replace(",", "\\,");
                case Long _, Integer _, Short _, Byte _, Boolean _ -> part.toString();
                default -> throw new IllegalArgumentException(
                        "a key part must be a string, an integer or a boolean, not " + part.getClass().getName());
            });
        }
        return row(key.toString());
    }

    /** Returns a view of the rows, in ascending order of their keys. */
    public List<Row> rows() {
        return rows(Function.identity());
    }

    /** Returns a view of the rows that converts each one when it is read. */
    public <T> List<T> rows(Function<Row, T> convert) {
        return new AbstractList<>() {
            @Override
            public int size() {
                return rowCount;
            }

            @Override
            public T get(int index) {
                long position = Objects.checkIndex(index, rowCount);
                return convert.apply(find((out, _) -> (int) ROW_AT.invokeExact(table, position, out)).orElseThrow());
            }
        };
    }

    private Optional<Row> find(Handle.Command lookup) {
        return pin.shared((_, arena) -> {
            MemorySegment row = Native.struct(Row.BYTES);
            Native.check(lookup.apply(row, arena));
            return row.get(JAVA_BOOLEAN, 0) ? Optional.of(new Row(pin, this, row)) : Optional.empty();
        });
    }
}
