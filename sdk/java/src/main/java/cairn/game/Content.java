package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.util.ArrayList;
import java.util.List;

/**
 * The data tables, plain files, and text and list parameters of one version, from {@link Rules#pin}. Any number of
 * threads may read it, also after a tick or after the rules are closed.
 *
 * <p>An unknown name or a wrong type throws {@link CairnException}. Tables and rows are views, which throw
 * {@link IllegalStateException} after {@link #close}. Cells and files are copies.
 */
public final class Content implements AutoCloseable {
    private static final MethodHandle PIN = Native.function("cairn_pin", ADDRESS, ADDRESS);
    private static final MethodHandle UNPIN = Native.link("cairn_unpin", FunctionDescriptor.ofVoid(ADDRESS));
    private static final MethodHandle PARAM = Native.leaf("cairn_content_param", ADDRESS, ADDRESS, ADDRESS, ADDRESS);
    private static final MethodHandle PARAM_FOR =
            Native.leaf("cairn_content_param_for", ADDRESS, ADDRESS, ADDRESS, JAVA_LONG, JAVA_LONG, ADDRESS, ADDRESS);
    private static final MethodHandle TABLE = Native.leaf("cairn_content_table", ADDRESS, ADDRESS, ADDRESS, ADDRESS);
    private static final MethodHandle FILE = Native.function("cairn_content_file", ADDRESS, ADDRESS, ADDRESS);
    private static final MethodHandle FILE_AT =
            Native.link("cairn_content_file_at", FunctionDescriptor.of(JAVA_BOOLEAN, ADDRESS, JAVA_LONG, ADDRESS));
    private static final int FILE_BYTES = 32;

    private final Handle pin;

    Content(MemorySegment rules) {
        pin = new Handle("Content", UNPIN, true, (out, _) -> (int) PIN.invokeExact(rules, out));
    }

    /** Reads a text or list parameter. */
    public Cell param(String name) {
        return param(name, null);
    }

    /** Reads a parameter that must have a type, such as {@code text} or {@code list(int)}. */
    public Cell param(String name, String type) {
        return pin.shared((content, arena) -> {
            MemorySegment out = Native.struct(Cell.BYTES);
            Native.check((int) PARAM.invokeExact(content, Native.string(arena, name), Native.string(arena, type), out));
            return new Cell(out);
        });
    }

    /** Reads a text or list parameter for a player and a time; see {@link Rules#paramFor}. */
    public Resolved<Cell> paramFor(String name, long player, long nowMs) {
        return pin.shared((content, arena) -> {
            MemorySegment out = Native.struct(Cell.BYTES);
            MemorySegment variant = Native.struct(Native.TEXT_BYTES);
            Native.check((int) PARAM_FOR.invokeExact(
                    content, Native.string(arena, name), MemorySegment.NULL, player, nowMs, out, variant));
            return new Resolved<>(new Cell(out), Native.text(variant, 0));
        });
    }

    /** Copies a plain file, by a path such as {@code config/server.yaml}. */
    public byte[] file(String path) {
        return pin.shared((content, arena) -> {
            MemorySegment file = arena.allocate(FILE_BYTES, Long.BYTES);
            Native.check((int) FILE.invokeExact(content, Native.string(arena, path), file));
            return Native.bytes(file, 16);
        });
    }

    /** Returns the paths of the files, in ascending order. */
    public List<String> paths() {
        return pin.shared((content, arena) -> {
            MemorySegment file = arena.allocate(FILE_BYTES, Long.BYTES);
            var paths = new ArrayList<String>();
            while ((boolean) FILE_AT.invokeExact(content, (long) paths.size(), file)) {
                paths.add(Native.text(file, 0));
            }
            return List.copyOf(paths);
        });
    }

    /** Finds a data table. */
    public Table table(String name) {
        return table(name, null);
    }

    /** Finds a data table whose key column must have the name {@code key}. */
    public Table table(String name, String key) {
        return pin.shared((content, arena) -> {
            MemorySegment out = Native.struct(Table.BYTES);
            Native.check((int) TABLE.invokeExact(content, Native.string(arena, name), Native.string(arena, key), out));
            return new Table(pin, out);
        });
    }

    /** Releases the version once running reads end. Otherwise it stays mapped until it is garbage-collected. */
    @Override
    public void close() {
        pin.close();
    }
}
