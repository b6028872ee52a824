package cairn.game;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.VarHandle;
import java.lang.ref.Reference;
import java.util.function.Consumer;

/**
 * Frees a native object once: on request or, optionally, when this object is garbage-collected.
 *
 * <p>A reloaded plugin must leave nothing behind. An automatic arena uses the JDK's thread, whereas a
 * {@code Cleaner} would start one per class loader. The action consists of the JDK's classes only, because a lambda
 * would keep the plugin's class loader alive, and with it any handle in a static field.
 */
final class Destructor {
    private static final MethodHandle EXCHANGE = MethodHandles.arrayElementVarHandle(MemorySegment[].class)
            .toMethodHandle(VarHandle.AccessMode.GET_AND_SET);

    private final MethodHandle free;
    private final Arena lifetime;

    /** {@code function} must accept null, which it gets from the second run on. */
    @SuppressWarnings({"restricted", "unchecked"})
    Destructor(MethodHandle function, MemorySegment pointer, boolean collect) {
        MemorySegment[] slot = {pointer};
        MethodHandle take = MethodHandles.insertArguments(EXCHANGE, 0, slot, 0, MemorySegment.NULL);
        free = MethodHandles.filterReturnValue(take, function);
        lifetime = collect ? Arena.ofAuto() : null;
        if (collect) {
            MethodHandle action = MethodHandles.dropArguments(free, 0, Object.class);
            pointer.reinterpret(lifetime, MethodHandleProxies.asInterfaceInstance(Consumer.class, action));
        }
    }

    void run() {
        try {
            free.invoke();
        } catch (Throwable thrown) {
            throw Native.unchecked(thrown);
        } finally {
            Reference.reachabilityFence(lifetime);
        }
    }
}
