package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;

/** A row of a data table. It is valid until its {@link Content} is closed. */
public final class Row {
    static final int BYTES = 56;
    private static final MethodHandle CELL = Native.leaf("cairn_row_cell", ADDRESS, JAVA_LONG, ADDRESS);

    private final Handle pin;
    private final Table table;
    private final MemorySegment row;

    Row(Handle pin, Table table, MemorySegment row) {
        this.pin = pin;
        this.table = table;
        this.row = row;
    }

    /** Reads a cell by the name of its column. */
    public Cell cell(String column) {
        return cell(table.column(column));
    }

    /** Reads a cell by an index from {@link Table#column(String)}, which is faster. */
    public Cell cell(int column) {
        return pin.shared((_, _) -> {
            MemorySegment cell = Native.struct(Cell.BYTES);
            Native.check((int) CELL.invokeExact(row, (long) Native.unsigned("column", column), cell));
            return new Cell(cell);
        });
    }
}
