package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.ref.Reference;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Owns a native object, and frees it once it is closed and its last call has returned.
 *
 * <p>A shared {@code Arena} is not enough: closing one fails during a call, and pauses every thread of the JVM.
 */
final class Handle {
    /** Uses the object. The arena is for arguments and results, and is closed afterwards. */
    interface Call<T> {
        T apply(MemorySegment pointer, Arena arena) throws Throwable;
    }

    /** A {@link Call} whose only result is a status. */
    interface Command {
        int apply(MemorySegment pointer, Arena arena) throws Throwable;
    }

    private static final int CLOSED = Integer.MIN_VALUE;

    private final String name;
    private final MemorySegment pointer;
    private final Destructor free;
    /** The number of running calls, and the bit {@link #CLOSED}. */
    private final AtomicInteger state = new AtomicInteger();
    private final AtomicBoolean busy = new AtomicBoolean();

    /** {@code open} gets the place for the pointer. If {@code collect} is set, garbage collection also frees. */
    Handle(String name, MethodHandle destructor, boolean collect, Command open) {
        this.name = name;
        try (Arena arena = Arena.ofConfined()) {
            MemorySegment out = arena.allocate(ADDRESS);
            Native.check(open.apply(out, arena));
            pointer = out.get(ADDRESS, 0);
        } catch (Throwable thrown) {
            throw Native.unchecked(thrown);
        }
        free = new Destructor(destructor, pointer, collect);
    }

    /** Runs a call that may overlap others. */
    <T> T shared(Call<T> call) {
        if (state.getAndUpdate(calls -> calls < 0 ? calls : calls + 1) < 0) {
            throw new IllegalStateException("this " + name + " is closed");
        }
        return runAndRelease(call);
    }

    /** Runs a call whose results the next such call frees. The library's own lock ends before they are copied. */
    <T> T exclusive(Call<T> call) {
        if (!busy.compareAndSet(false, true)) {
            throw CairnException.refused("another thread is reading from this " + name + ": use one at a time");
        }
        try {
            return shared(call);
        } finally {
            busy.setRelease(false);
        }
    }

    static Call<Void> checked(Command command) {
        return (pointer, arena) -> {
            Native.check(command.apply(pointer, arena));
            return null;
        };
    }

    void close() {
        close((_, _) -> 0);
    }

    /** Refuses further calls, then runs {@code last}. Calls that hold this object's monitor finish before it. */
    void close(Command last) {
        synchronized (this) {
            if (state.getAndUpdate(calls -> calls < 0 ? calls : (calls + 1) | CLOSED) < 0) {
                return;
            }
        }
        runAndRelease(checked(last));
    }

    private <T> T runAndRelease(Call<T> call) {
        try (Arena arena = Arena.ofConfined()) {
            return call.apply(pointer, arena);
        } catch (Throwable thrown) {
            throw Native.unchecked(thrown);
        } finally {
            if (state.decrementAndGet() == CLOSED) {
                free.run();
            }
            Reference.reachabilityFence(this);
        }
    }
}
