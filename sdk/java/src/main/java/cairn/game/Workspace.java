package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;

import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.locks.ReentrantLock;

/**
 * The library's evaluation object for one version, which all {@link Evaluation}s of that version use in turn, under
 * the lock of their rules. A chain of calls has no end at which one of its own could be freed, and a cleaner for each
 * would be slow and late.
 */
final class Workspace {
    static final MethodHandle BEGIN = Native.function("cairn_evaluation_begin", ADDRESS, ADDRESS, ADDRESS);
    private static final MethodHandle NEW = Native.link("cairn_evaluation_new", FunctionDescriptor.of(ADDRESS));
    private static final MethodHandle FREE = Native.link("cairn_evaluation_free", FunctionDescriptor.ofVoid(ADDRESS));
    private static final MethodHandle IS_CURRENT =
            Native.link("cairn_evaluation_is_current", FunctionDescriptor.of(JAVA_BOOLEAN, ADDRESS, ADDRESS));
    private static final int EVALUATIONS_PER_LEASE = 1024;

    private final ReentrantLock lock;
    private final Handle handle;
    /**
     * Evaluations hold the leases, so the version is in use until those are collected. A new lease every so often
     * keeps them in the young generation, which is collected soon.
     */
    private final List<WeakReference<Object>> leases = new ArrayList<>();
    /** The number of the latest evaluation. */
    long count;
    /** The number of the evaluation whose inputs it holds, or 0. */
    long loaded;

    /** Takes the current version of {@code rules}, which must have the trigger {@code on}. */
    Workspace(ReentrantLock lock, MemorySegment rules, MemorySegment on) {
        this.lock = lock;
        handle = new Handle("Rules", FREE, true, (out, _) -> {
            out.set(ADDRESS, 0, (MemorySegment) NEW.invokeExact());
            return 0;
        });
        try {
            handle.shared(Handle.checked((evaluation, _) -> (int) BEGIN.invokeExact(evaluation, rules, on)));
        } catch (CairnException error) {
            close();
            throw error;
        }
    }

    boolean isCurrent(MemorySegment rules) {
        return handle.shared((evaluation, _) -> (boolean) IS_CURRENT.invokeExact(evaluation, rules));
    }

    /** Counts a new evaluation, and returns the lease that it must hold. */
    Object lease() {
        Object lease = count++ % EVALUATIONS_PER_LEASE == 0 ? null : leases.getLast().get();
        if (lease == null) {
            leases.removeIf(earlier -> earlier.refersTo(null));
            lease = new Object();
            leases.add(new WeakReference<>(lease));
        }
        return lease;
    }

    boolean isLeased() {
        return leases.stream().anyMatch(lease -> !lease.refersTo(null));
    }

    <T> T locked(Handle.Call<T> call) {
        lock.lock();
        try {
            return handle.shared(call);
        } finally {
            lock.unlock();
        }
    }

    void close() {
        handle.close();
    }
}
