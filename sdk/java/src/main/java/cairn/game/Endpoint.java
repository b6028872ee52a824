package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_INT;

import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.time.Duration;
import java.util.function.Function;

/** The functions that {@code cairn_publisher} and {@code cairn_consumer} have in common. */
final class Endpoint<T> {
    static final Duration CLOSE_TIMEOUT = Duration.ofSeconds(5);
    /** A native wait cannot be interrupted, so a longer one is split. */
    private static final int WAIT_MS_MAX = 50;

    private final MethodHandle next;
    private final MethodHandle flush;
    private final MethodHandle health;
    private final MethodHandle free;
    private final int itemBytes;
    private final Function<MemorySegment, T> read;

    /** {@code read} copies the result of {@code PREFIX_next}, and returns null if the queue was empty. */
    Endpoint(String prefix, int itemBytes, Function<MemorySegment, T> read) {
        next = Native.function(prefix + "_next", ADDRESS, JAVA_INT, ADDRESS);
        flush = Native.function(prefix + "_flush", ADDRESS, JAVA_INT);
        health = Native.function(prefix + "_health", ADDRESS, ADDRESS);
        // A timeout of 0: close() has flushed and reported the result already.
        free = MethodHandles.insertArguments(Native.function(prefix + "_close", ADDRESS, JAVA_INT), 1, 0);
        this.itemBytes = itemBytes;
        this.read = read;
    }

    /** Garbage collection does not free the handle, because that would discard what is still queued. */
    Handle open(String name, Handle.Command open) {
        return new Handle(name, free, false, open);
    }

    T next(Handle handle, int waitMs) {
        return handle.exclusive((pointer, arena) -> {
            MemorySegment item = arena.allocate(itemBytes, Long.BYTES);
            Native.check((int) next.invokeExact(pointer, waitMs, item));
            return read.apply(item);
        });
    }

    T await(Handle handle, Duration timeout) throws InterruptedException {
        for (int left = Native.millis(timeout); !Thread.interrupted(); left -= WAIT_MS_MAX) {
            T item = next(handle, Math.min(left, WAIT_MS_MAX));
            if (item != null || left <= WAIT_MS_MAX) {
                return item;
            }
            // A virtual thread occupies its carrier during a native wait.
            Thread.yield();
        }
        throw new InterruptedException();
    }

    Handle.Command flush(Duration timeout) {
        int millis = Native.millis(timeout);
        return (pointer, _) -> (int) flush.invokeExact(pointer, millis);
    }

    Health health(Handle handle) {
        return handle.shared((pointer, arena) -> {
            MemorySegment out = arena.allocate(Health.BYTES, Long.BYTES);
            Native.check((int) health.invokeExact(pointer, out));
            return Health.read(out);
        });
    }
}
