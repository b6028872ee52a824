package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BYTE;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.foreign.Arena;
import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.Linker;
import java.lang.foreign.MemoryLayout;
import java.lang.foreign.MemorySegment;
import java.lang.foreign.SymbolLookup;
import java.lang.invoke.MethodHandle;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/**
 * The conventions of {@code cairn.h}: functions, statuses, strings and arrays.
 *
 * <p>Every supported platform is 64-bit and little-endian, so a structure has the same offsets on all of them.
 * They are part of the stable C ABI, and appear in the class that reads the structure.
 */
@SuppressWarnings("restricted")
final class Native {
    /** The size of a {@code cairn_text}. */
    static final int TEXT_BYTES = 16;

    private static final SymbolLookup LIBRARY = Library.load();
    private static final MemorySegment MEMORY = MemorySegment.NULL.reinterpret(Long.MAX_VALUE);
    private static final MethodHandle ERROR = link("cairn_error", FunctionDescriptor.of(ADDRESS));

    static {
        // The message belongs to the OS thread. Linking on first use could block, and move a virtual thread to
        // another carrier between a failed call and the read of its message.
        lastError();
    }

    private Native() {}

    static MethodHandle link(String name, FunctionDescriptor type, Linker.Option... options) {
        MemorySegment symbol = LIBRARY.find(name).orElseThrow(() -> new UnsatisfiedLinkError(
                "the Cairn library has no " + name + ": -Dcairn.library must name the release of this jar"));
        return Linker.nativeLinker().downcallHandle(symbol, type, options);
    }

    /** Links a function that returns a status. */
    static MethodHandle function(String name, MemoryLayout... arguments) {
        return link(name, FunctionDescriptor.of(JAVA_INT, arguments));
    }

    /** The same for a short function that never blocks. It may be passed the results of {@link #struct}. */
    static MethodHandle leaf(String name, MemoryLayout... arguments) {
        return link(name, FunctionDescriptor.of(JAVA_INT, arguments), Linker.Option.critical(true));
    }

    /** Allocates a zeroed, aligned structure on the Java heap. */
    static MemorySegment struct(int bytes) {
        return MemorySegment.ofArray(new long[bytes / Long.BYTES]);
    }

    static void check(int status) {
        if (status != 0) {
            String message = lastError();
            throw new CairnException(Status.of(status), message);
        }
    }

    private static String lastError() {
        try {
            return MEMORY.getString(((MemorySegment) ERROR.invokeExact()).address());
        } catch (Throwable thrown) {
            throw unchecked(thrown);
        }
    }

    /** Method handles declare {@code Throwable}, although a downcall throws no checked exception. */
    static RuntimeException unchecked(Throwable thrown) {
        if (thrown instanceof Error error) {
            throw error;
        }
        return thrown instanceof RuntimeException exception ? exception : new IllegalStateException(thrown);
    }

    /** Converts to a C string; null stays null. A NUL is refused, because it would silently truncate. */
    static MemorySegment string(Arena arena, String text) {
        if (text == null) {
            return MemorySegment.NULL;
        }
        if (text.indexOf('\0') >= 0) {
            throw CairnException.refused("a string has a NUL character at index " + text.indexOf('\0'));
        }
        return arena.allocateFrom(text);
    }

    /** Copies the bytes of the pointer and length at {@code offset}. */
    static byte[] bytes(MemorySegment struct, long offset) {
        return MEMORY.asSlice(struct.get(JAVA_LONG, offset), struct.get(JAVA_LONG, offset + 8)).toArray(JAVA_BYTE);
    }

    /** Copies the {@code cairn_text} at {@code offset}. */
    static String text(MemorySegment struct, long offset) {
        return struct.get(JAVA_LONG, offset + 8) == 0 ? "" : new String(bytes(struct, offset), UTF_8);
    }

    /** Copies the array of the pointer and count at {@code offset}. */
    static <T> List<T> list(MemorySegment struct, long offset, long itemBytes, Function<MemorySegment, T> read) {
        long first = struct.get(JAVA_LONG, offset);
        int count = Math.toIntExact(struct.get(JAVA_LONG, offset + 8));
        if (count == 0) {
            return List.of();
        }
        var items = new ArrayList<T>(count);
        for (int index = 0; index < count; index++) {
            items.add(read.apply(MEMORY.asSlice(first + index * itemBytes, itemBytes)));
        }
        return Collections.unmodifiableList(items);
    }

    /** Refuses a negative count, which the library would read as a large one. */
    static int unsigned(String name, int value) {
        if (value < 0) {
            throw CairnException.refused(name + " is " + value + ", expected 0 or more");
        }
        return value;
    }

    /** Converts a timeout, limiting it to between 0 and 24 days. */
    static int millis(Duration timeout) {
        return Math.clamp(TimeUnit.MILLISECONDS.convert(timeout), 0, Integer.MAX_VALUE);
    }
}
